// RevocationList: a reference-counted wrapper of OpenSSL's certificate revocation list (CRL; RFC 5280, 5).
//
// A list counts without a valid signature: it comes from the file that also says which CAs are trusted.
// Unsafe code is allowed in this file (see TidyTests).

import COpenSSL

// WHY: @unchecked: the first lookup sorts the entries, and `CABundle` makes it before it shares the list.
final class RevocationList: @unchecked Sendable {
    /// Identifies a CA, which may keep its name when it gets a new key.
    struct Authority: Hashable {
        let name: String
        /// The fingerprint of the first known CA certificate whose key has signed the list.
        let signer: String?
        /// The list's authority key identifier, if the signer is unknown.
        let keyID: [UInt8]?
    }

    private let pointer: OpaquePointer
    /// In the format of `X509Certificate.subject`.
    let issuerName: String
    /// When the CA issued this list, and when it will have issued the next one, in seconds since 1970.
    let issuedAt: Int
    let validUntil: Int
    /// The SHA-256 of the whole list, in hexadecimal.
    let fingerprint: String

    /// Takes over the caller's reference.
    init(owning pointer: OpaquePointer) {
        self.pointer = pointer
        issuerName = X509Certificate.text(X509_CRL_get_issuer(pointer))
        issuedAt = X509_CRL_get0_lastUpdate(pointer).map { X509Certificate.seconds($0) } ?? 0
        validUntil = X509_CRL_get0_nextUpdate(pointer).map { X509Certificate.seconds($0) } ?? .max
        fingerprint = X509Certificate.digest { X509_CRL_digest(pointer, EVP_sha256(), $0, $1) }
    }

    deinit { X509_CRL_free(pointer) }

    /// The list in DER.
    var bytes: [UInt8] { DER.encoded { i2d_X509_CRL(pointer, $0) } }

    func isSigned(by certificate: X509Certificate) -> Bool {
        defer { ERR_clear_error() }
        guard certificate.subject == issuerName, let key = X509_get0_pubkey(certificate.pointer) else { return false }
        return X509_CRL_verify(pointer, key) == 1
    }

    /// Only results for the same `certificates` are comparable.
    func authority(among certificates: [X509Certificate]) -> Authority {
        if let signer = certificates.first(where: isSigned) {
            return Authority(name: issuerName, signer: signer.fingerprint, keyID: nil)
        }
        let index = X509_CRL_get_ext_by_NID(pointer, Int32(clamping: NID_authority_key_identifier), -1)
        let keyID = index < 0 ? nil : X509_EXTENSION_get_data(X509_CRL_get_ext(pointer, index))
        return Authority(name: issuerName, signer: nil, keyID: keyID.map(X509Certificate.bytes))
    }

    /// Whether the list has the issuer and serial number of one of OpenSSL's certificates.
    func revokes(_ certificate: OpaquePointer) -> Bool { X509_CRL_get0_by_cert(pointer, nil, certificate) == 1 }
}

/// The certificates that one list of a `CABundle` revokes.
struct Revocations: Sendable {
    let list: RevocationList
    /// The CAs with the list's issuer name whose certificates it doesn't cover.
    let successors: [X509Certificate]

    func contains(_ certificate: OpaquePointer) -> Bool {
        guard list.revokes(certificate) else { return false }
        defer { ERR_clear_error() }
        return !successors.contains { X509_get0_pubkey($0.pointer).map { X509_verify(certificate, $0) == 1 } ?? false }
    }
}
