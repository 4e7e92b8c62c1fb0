// SigningKey: a locally generated private key (ECDSA, P-256) for signatures and certificate signing requests.
// Unsafe code is allowed in this file (see TidyTests).

import COpenSSL

public final class SigningKey: Sendable {
    let key: PrivateKey

    /// Generates a new key.
    public init() throws(TLSError) {
        try TLSLibrary.require()
        let state = EVP_PKEY_CTX_new_id(Int32(EVP_PKEY_EC), nil)
        defer { EVP_PKEY_CTX_free(state) }
        var made: OpaquePointer?
        guard EVP_PKEY_keygen_init(state) == 1, EVP_PKEY_CTX_set_group_name(state, "P-256") == 1,
            EVP_PKEY_generate(state, &made) == 1, let made
        else { throw TLSPolicy.failed("a new key") }
        key = PrivateKey(owning: made)
    }

    /// Loads a key that `bytes` exported; nil for any other input.
    public init?(_ bytes: [UInt8]) {
        guard TLSLibrary.problem == nil else { return nil }
        defer { ERR_clear_error() }
        let read = bytes.withUnsafeBufferPointer { buffer in
            var cursor = buffer.baseAddress
            return d2i_AutoPrivateKey(nil, &cursor, buffer.count)
        }
        guard let read else { return nil }
        key = PrivateKey(owning: read)
        guard key.kind == .ecdsa, publicInfo.count == Self.infoBytes else { return nil }
    }

    /// The private key in DER. Keep it secret.
    public var bytes: [UInt8] { key.bytes }

    /// The private key in PEM form.
    public var pem: String { PEMText.write(bytes, "PRIVATE KEY") }

    /// The coordinates of the public key, 32 bytes each.
    public var coordinates: (x: [UInt8], y: [UInt8]) {
        let point = publicInfo.suffix(64)
        return (Array(point.prefix(32)), Array(point.suffix(32)))
    }

    /// Signs with ECDSA and SHA-256. Returns r and s, 32 bytes each, in the JOSE form (RFC 7518, 3.4).
    public func signature(of bytes: [UInt8]) throws(TLSError) -> [UInt8] {
        guard let numbers = DER.numbers(ofSignature: try sign(bytes), size: 32) else {
            throw TLSPolicy.failed("a signature")
        }
        return numbers
    }

    /// Builds a certificate signing request for these names (PKCS #10, RFC 2986), in DER.
    public func request(for names: [String]) throws(TLSError) -> [UInt8] {
        let extensions = DER.sequence(Self.names(names))
        let attribute = DER.sequence(DER.identifier("1.2.840.113549.1.9.14"), DER.set(extensions))
        return try signed(DER.sequence(DER.integer(0), DER.sequence(), publicInfo, DER.element(0xa0, attribute)))
    }

    /// Builds the self-signed certificate that answers a CA's tls-alpn-01 challenge (RFC 8737).
    /// - Parameter digest: the SHA-256 of the key authorization, 32 bytes.
    public func challenge(for name: String, digest: [UInt8]) throws(TLSError) -> TLSCertificate {
        let isCritical = DER.yes
        let proof = DER.sequence(
            DER.identifier("1.3.6.1.5.5.7.1.31"), isCritical, DER.octets(DER.octets(digest)))
        let commonName = DER.sequence(DER.identifier("2.5.4.3"), DER.element(0x0c, Array("challenge".utf8)))
        let subject = DER.sequence(DER.set(commonName))
        // The CA ignores the validity period, so fixed dates avoid reading a clock.
        let validity = DER.sequence(
            DER.element(0x17, Array("000101000000Z".utf8)), DER.element(0x17, Array("491231235959Z".utf8)))
        let content = DER.sequence(
            DER.element(0xa0, DER.integer(2)), DER.integer(1), Self.algorithm, subject, validity, subject, publicInfo,
            DER.element(0xa3, DER.sequence(Self.names([name]), proof)))
        let text = PEMText.write(try signed(content), "CERTIFICATE") + pem
        return try TLSCertificate(name, pem: Array(text.utf8))
    }

    // MARK: -

    /// SubjectPublicKeyInfo: 27 bytes that are always the same, then the point.
    private static let infoBytes = 91
    private static let algorithm = DER.sequence(DER.identifier("1.2.840.10045.4.3.2"))

    private var publicInfo: [UInt8] { DER.encoded { i2d_PUBKEY(key.pointer, $0) } }

    /// Builds the subjectAltName extension.
    private static func names(_ names: [String]) -> [UInt8] {
        let list = names.flatMap { name in
            SocketAddress(address: name, port: 0).map { DER.element(0x87, $0.hostBytes) }
                ?? DER.element(0x82, Array(name.utf8))
        }
        return DER.sequence(DER.identifier("2.5.29.17"), DER.octets(DER.element(0x30, list)))
    }

    private func signed(_ content: [UInt8]) throws(TLSError) -> [UInt8] {
        DER.sequence(content, Self.algorithm, DER.bits(try sign(content)))
    }

    /// Returns the signature in DER.
    private func sign(_ bytes: [UInt8]) throws(TLSError) -> [UInt8] {
        let state = EVP_MD_CTX_new()
        defer { EVP_MD_CTX_free(state) }
        var signature = [UInt8](repeating: 0, count: 128)
        var count = signature.count
        guard EVP_DigestSignInit(state, nil, EVP_sha256(), nil, key.pointer) == 1,
            EVP_DigestSign(state, &signature, &count, bytes, bytes.count) == 1
        else { throw TLSPolicy.failed("a signature") }
        return Array(signature.prefix(count))
    }
}

enum PEMText {
    static func write(_ bytes: [UInt8], _ label: String) -> String {
        let text = Array(Base64.encode(bytes))
        let lines = stride(from: 0, to: text.count, by: 64).map { String(text[$0..<min(text.count, $0 + 64)]) }
        return "-----BEGIN \(label)-----\n\(lines.joined(separator: "\n"))\n-----END \(label)-----\n"
    }
}
