// X509Certificate: a reference-counted wrapper of OpenSSL's certificate object, with accessors for its fields.
// Unsafe code is allowed in this file (see TidyTests).

import COpenSSL
import Glibc

// WHY: @unchecked: certificates are never modified here, and OpenSSL locks the values that it caches.
final class X509Certificate: @unchecked Sendable {
    let pointer: OpaquePointer

    /// Takes over the caller's reference.
    init(owning pointer: OpaquePointer) { self.pointer = pointer }

    deinit { X509_free(pointer) }

    /// The lower-case host names and the addresses in subjectAltName. Clients ignore all other names (RFC 9525, 2).
    var names: [String] {
        guard let list = X509_get_ext_d2i(pointer, Int32(clamping: NID_subject_alt_name), nil, nil) else { return [] }
        let names = OpaquePointer(list)
        defer { GENERAL_NAMES_free(names) }
        return (0..<OPENSSL_sk_num(names)).compactMap { index in
            guard let element = OPENSSL_sk_value(names, index) else { return nil }
            var kind: Int32 = 0
            guard let value = GENERAL_NAME_get0_value(OpaquePointer(element), &kind),
                [GEN_DNS, GEN_IPADD].contains(Int(clamping: kind))
            else { return nil }
            let string = OpaquePointer(value)
            let bytes = UnsafeBufferPointer(
                start: ASN1_STRING_get0_data(string), count: Int(clamping: ASN1_STRING_length(string)))
            return kind == GEN_DNS ? String(decoding: bytes, as: UTF8.self).lowercased() : Self.address(bytes)
        }
    }

    private static func address(_ bytes: UnsafeBufferPointer<UInt8>) -> String? {
        guard bytes.count == 4 || bytes.count == 16 else { return nil }
        // An IPv4 address is padded with zeros.
        func half(_ start: Int) -> UInt64 {
            (start..<start + 8).reduce(0) { $0 << 8 | UInt64(truncatingIfNeeded: bytes.byte($1) ?? 0) }
        }
        return SocketAddress(high: half(0), low: half(8), port: 0, isIPv6: bytes.count == 16).host
    }

    /// `CN=alice,O=Example` (RFC 4514), in ASCII.
    var subject: String { Self.text(X509_get_subject_name(pointer)) }

    /// The subject's first common name, as it is encoded; empty if there is none.
    var commonName: [UInt8] {
        let name = X509_get_subject_name(pointer)
        let index = X509_NAME_get_index_by_NID(name, Int32(clamping: NID_commonName), -1)
        return index < 0 ? [] : X509_NAME_ENTRY_get_data(X509_NAME_get_entry(name, index)).map(Self.bytes) ?? []
    }

    /// The issuer's name, in the format of `subject`.
    var issuerName: String { Self.text(X509_get_issuer_name(pointer)) }

    /// The issuer's organization, or its whole name if it has none.
    var issuer: String {
        let name = issuerName
        let organization = name.split(separator: ",").first { $0.hasPrefix("O=") }?.dropFirst(2)
        return organization.map(String.init) ?? (name.hasPrefix("CN=") ? String(name.dropFirst(3)) : name)
    }

    /// See `TLSCertificate.renewalID`.
    var renewalID: String? {
        guard let authority = X509_get0_authority_key_id(pointer), let serial = X509_get0_serialNumber(pointer) else {
            return nil
        }
        var number = Self.bytes(serial)
        // A DER integer needs a leading zero here, or it would be negative.
        if number.first.map({ $0 >= 0x80 }) ?? true { number.insert(0, at: 0) }
        return "\(Base64.urlText(Self.bytes(authority))).\(Base64.urlText(number))"
    }

    static func bytes(_ string: OpaquePointer) -> [UInt8] {
        Array(
            UnsafeBufferPointer(start: ASN1_STRING_get0_data(string), count: Int(clamping: ASN1_STRING_length(string))))
    }

    /// The certificate in DER.
    var bytes: [UInt8] { DER.encoded { i2d_X509(pointer, $0) } }

    static func text(_ name: OpaquePointer?) -> String {
        guard let text = BIO_new(BIO_s_mem()) else { return "" }
        defer { BIO_free(text) }
        X509_NAME_print_ex(text, name, 0, UInt(XN_FLAG_RFC2253))
        return withUnsafeTemporaryAllocation(of: UInt8.self, capacity: 1_024) { buffer in
            let count = BIO_read(text, buffer.baseAddress, Int32(clamping: buffer.count))
            return String(decoding: buffer.prefix(Int(clamping: max(0, count))), as: UTF8.self)
        }
    }

    /// The SHA-256 of the whole certificate, in hexadecimal.
    var fingerprint: String { Self.digest { X509_digest(pointer, EVP_sha256(), $0, $1) } }

    /// Returns the output of one of OpenSSL's digest functions, in hexadecimal.
    static func digest(_ compute: (UnsafeMutablePointer<UInt8>?, UnsafeMutablePointer<UInt32>) -> Int32) -> String {
        withUnsafeTemporaryAllocation(of: UInt8.self, capacity: 64) { digest in
            var length: UInt32 = 0
            guard compute(digest.baseAddress, &length) == 1 else { return "" }
            return digest.prefix(Int(clamping: length)).hexadecimal()
        }
    }

    /// Seconds since 1970.
    var validFrom: Int { Self.seconds(X509_get0_notBefore(pointer)) }
    var validUntil: Int { Self.seconds(X509_get0_notAfter(pointer)) }

    static func seconds(_ time: OpaquePointer?) -> Int {
        var parts = tm()
        return ASN1_TIME_to_tm(time, &parts) == 1 ? timegm(&parts) : 0
    }

    var isSelfSigned: Bool { X509_self_signed(pointer, 0) == 1 }

    /// Whether this CA certificate has issued `other`.
    func hasIssued(_ other: X509Certificate) -> Bool {
        defer { ERR_clear_error() }
        guard X509_check_issued(pointer, other.pointer) == X509_V_OK else { return false }
        // The key identifiers have been compared. That spares a site with thousands of certificates their signatures.
        if X509_get0_authority_key_id(other.pointer) != nil { return true }
        return X509_get0_pubkey(pointer).map { X509_verify(other.pointer, $0) != 0 } ?? false
    }

    /// Whether extendedKeyUsage is absent or allows this side of a TLS connection (RFC 5280, 4.2.1.12).
    func hasPurpose(isServer: Bool) -> Bool {
        let wanted = XKU_ANYEKU | (isServer ? XKU_SSL_SERVER | XKU_SGC : XKU_SSL_CLIENT)
        return Int(clamping: X509_get_extended_key_usage(pointer)) & wanted != 0
    }

    /// Whether keyUsage is absent or allows signatures, which all of Triad's ciphers need.
    var maySign: Bool { Int(clamping: X509_get_key_usage(pointer)) & KU_DIGITAL_SIGNATURE != 0 }
}

/// A wrapper of OpenSSL's private key object.
final class PrivateKey: @unchecked Sendable {
    let pointer: OpaquePointer

    init(owning pointer: OpaquePointer) { self.pointer = pointer }

    deinit { EVP_PKEY_free(pointer) }

    /// The key in DER (PKCS #8). Keep it secret.
    var bytes: [UInt8] {
        let info = EVP_PKEY2PKCS8(pointer)
        defer { PKCS8_PRIV_KEY_INFO_free(info) }
        return DER.encoded { i2d_PKCS8_PRIV_KEY_INFO(info, $0) }
    }

    var kind: TLSCertificate.KeyKind {
        switch Int(clamping: EVP_PKEY_get_base_id(pointer)) {
        case EVP_PKEY_RSA: .rsa
        case EVP_PKEY_EC: .ecdsa
        case EVP_PKEY_ED25519: .ed25519
        default: .other
        }
    }
}

extension X509Certificate {
    /// Whether the private key matches this certificate.
    func fits(_ key: PrivateKey) -> Bool {
        defer { ERR_clear_error() }
        return X509_check_private_key(pointer, key.pointer) == 1
    }
}

extension DER {
    /// Returns the object that one of OpenSSL's d2i functions makes of `bytes`. The caller frees it.
    static func decoded(
        _ bytes: [UInt8], _ read: (UnsafeMutablePointer<UnsafePointer<UInt8>?>, Int) -> OpaquePointer?
    ) -> OpaquePointer? {
        defer { ERR_clear_error() }
        return bytes.withUnsafeBufferPointer { buffer in
            var cursor = buffer.baseAddress
            return buffer.isEmpty ? nil : read(&cursor, buffer.count)
        }
    }

    /// Returns the output of one of OpenSSL's i2d functions.
    static func encoded(_ write: (UnsafeMutablePointer<UnsafeMutablePointer<UInt8>?>?) -> Int32) -> [UInt8] {
        var bytes = [UInt8](repeating: 0, count: Int(clamping: max(0, write(nil))))
        bytes.withUnsafeMutableBufferPointer { buffer in
            var cursor = buffer.baseAddress
            _ = write(&cursor)
        }
        return bytes
    }
}
