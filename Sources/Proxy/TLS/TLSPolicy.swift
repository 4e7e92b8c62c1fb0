// TLSPolicy: the versions, ciphers, curves and options of every TLS connection, from clients and to servers.
// Unsafe code is allowed in this file (see TidyTests).

import COpenSSL
import Synchronization

/// The names of the cipher suites of `TLSPolicy`, by IANA number.
enum TLSCipher {
    static func name(_ number: UInt16) -> StaticString {
        switch number {
        case 0x1301: "TLS_AES_128_GCM_SHA256"
        case 0x1302: "TLS_AES_256_GCM_SHA384"
        case 0x1303: "TLS_CHACHA20_POLY1305_SHA256"
        case 0xc02b: "ECDHE-ECDSA-AES128-GCM-SHA256"
        case 0xc02f: "ECDHE-RSA-AES128-GCM-SHA256"
        case 0xc02c: "ECDHE-ECDSA-AES256-GCM-SHA384"
        case 0xc030: "ECDHE-RSA-AES256-GCM-SHA384"
        case 0xcca9: "ECDHE-ECDSA-CHACHA20-POLY1305"
        case 0xcca8: "ECDHE-RSA-CHACHA20-POLY1305"
        default: "other"
        }
    }
}

extension TLSCiphers {
    /// The ciphers that a list in OpenSSL's syntax selects on this machine, such as `HIGH:!aNULL`, whether or not Triad
    /// supports them. nil without OpenSSL, or if the list selects nothing.
    public static func selected(by list: String) -> [String]? {
        guard TLSLibrary.problem == nil, let template = SSL_CTX_new(TLS_server_method()) else { return nil }
        defer {
            SSL_CTX_free(template)
            ERR_clear_error()
        }
        guard SSL_CTX_set_ciphersuites(template, "") == 1, SSL_CTX_set_cipher_list(template, list) == 1 else {
            return nil
        }
        let all = SSL_CTX_get_ciphers(template)
        return (0..<max(OPENSSL_sk_num(all), 0)).map {
            String(cString: SSL_CIPHER_get_name(OpaquePointer(OPENSSL_sk_value(all, $0))))
        }
    }
}

enum TLSPolicy {
    /// The first list that OpenSSL accepts is used. The post-quantum key exchange, which protects recorded traffic,
    /// needs OpenSSL 3.5. A client sends key shares for the groups with a star, so that servers with and without it need
    /// no second ClientHello. FIPS mode has no X25519.
    private static let groups = [
        "*X25519MLKEM768:*X25519:P-256:P-384", "X25519MLKEM768:X25519:P-256:P-384", "X25519:P-256:P-384", "P-256:P-384",
    ]

    /// Creates the SSL_CTX from which OpenSSL makes connections. The caller frees it.
    /// - Parameter method: TLS_server_method or TLS_client_method.
    static func template(
        _ method: OpaquePointer?, versionMin: TLSVersion, ciphers: TLSCiphers = TLSCiphers()
    ) throws(TLSError) -> OpaquePointer {
        guard let template = SSL_CTX_new(method) else { throw failed("a TLS context") }
        SSL_CTX_set_options(
            template,
            UInt64(
                SSL_OP_NO_RENEGOTIATION | SSL_OP_NO_COMPRESSION | SSL_OP_CIPHER_SERVER_PREFERENCE
                    | SSL_OP_PRIORITIZE_CHACHA))
        // An idle connection has no buffers; a busy one borrows them from the thread (copenssl_keep_blocks).
        // Send only the file's chain: OpenSSL would otherwise search the CAs for a missing one on every connection.
        SSL_CTX_set_mode(
            template, SSL_MODE_RELEASE_BUFFERS | SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER | SSL_MODE_NO_AUTO_CHAIN)
        SSL_CTX_set_read_ahead(template, 1)
        SSL_CTX_set_max_cert_list(template, TLSLimits.handshakeBytesMax)
        SSL_CTX_set_info_callback(template) { ssl, stage, _ in TLSTransport.count(ssl, stage) }
        let isSet =
            SSL_CTX_set_min_proto_version(template, Int(versionMin.rawValue)) == 1
            && SSL_CTX_set_cipher_list(template, ciphers.v12.joined(separator: ":")) == 1
            && SSL_CTX_set_ciphersuites(template, ciphers.v13.joined(separator: ":")) == 1
            && groups.contains { SSL_CTX_set1_groups_list(template, $0) == 1 }
        guard isSet else {
            SSL_CTX_free(template)
            throw failed("TLS, because its policy (openssl.cnf) allows none of Triad's ciphers")
        }
        // A rejected list of groups leaves an error.
        ERR_clear_error()
        return template
    }

    /// Makes connections trust the certificates that these CAs issued.
    static func trust(_ caBundle: CABundle, _ template: OpaquePointer) {
        for certificate in caBundle.certificates {
            X509_STORE_add_cert(SSL_CTX_get_cert_store(template), certificate.pointer)
        }
    }

    /// Encodes an ALPN list: each protocol is preceded by its length (RFC 7301, 3.1).
    static func list(_ protocols: [String]) -> [UInt8] {
        protocols.flatMap { [UInt8(truncatingIfNeeded: $0.utf8.count)] + Array($0.utf8) }
    }

    /// OpenSSL's reason for refusing to serve this certificate, or nil. Its security level (openssl.cnf) may require
    /// longer keys or stronger signatures.
    static func refusal(of certificate: TLSCertificate) -> String? {
        validator.withLock { validator in
            guard let template = validator.template, let identity = TLSIdentity(certificate) else { return nil }
            ERR_clear_error()
            defer { ERR_clear_error() }
            if identity.add(toTemplate: template) { return nil }
            return ERR_reason_error_string(ERR_peek_error()).map { String(cString: $0) } ?? "no reason given"
        }
    }

    /// A shared SSL_CTX that only validates certificates. A site may have thousands of them, and one context for each
    /// would take a second.
    private struct Validator {
        let template = try? TLSPolicy.template(TLS_server_method(), versionMin: .v12)
    }
    private static let validator = Mutex(Validator())

    static func failed(_ what: String) -> TLSError {
        defer { ERR_clear_error() }
        return TLSError("OpenSSL failed to set up \(what); check the system's OpenSSL installation")
    }
}

/// A certificate, chain and key, ready for use in connections. Each thread has its own copy of the key, because threads
/// that share an RSA key contend for its lock.
final class TLSIdentity {
    private let certificate: TLSCertificate
    private let key: OpaquePointer
    /// The intermediate certificates, which `certificate` keeps alive.
    private let chain: OpaquePointer

    /// Returns nil if out of memory.
    init?(_ certificate: TLSCertificate) {
        guard let key = EVP_PKEY_dup(certificate.key.pointer) else { return nil }
        guard let chain = OPENSSL_sk_new_null() else {
            EVP_PKEY_free(key)
            return nil
        }
        self.certificate = certificate
        self.key = key
        self.chain = chain
        for issuer in certificate.issuers { OPENSSL_sk_push(chain, UnsafeRawPointer(issuer.pointer)) }
    }

    deinit {
        OPENSSL_sk_free(chain)
        EVP_PKEY_free(key)
    }

    func isSame(as other: TLSIdentity) -> Bool { certificate == other.certificate }

    /// Adds the certificate to those that one connection can present.
    func add(toConnection ssl: OpaquePointer?) -> Bool {
        SSL_use_cert_and_key(ssl, certificate.own.pointer, key, chain, 1) == 1
    }

    /// Adds the certificate for all connections of an SSL_CTX.
    func add(toTemplate template: OpaquePointer) -> Bool {
        SSL_CTX_use_cert_and_key(template, certificate.own.pointer, key, chain, 1) == 1
    }
}
