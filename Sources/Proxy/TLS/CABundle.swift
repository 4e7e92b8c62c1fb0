// CABundle: the CAs that are trusted to issue a peer's certificate, and the revocation lists in their file.

public struct CABundle: Sendable, Equatable {
    public let file: String
    let certificates: [X509Certificate]
    /// Only `TLSServer` checks them, for client certificates.
    private(set) var revocationLists: [RevocationList]

    /// See `TLSCertificate.fingerprint`. Computed once, because every server's settings are compared by them.
    public let fingerprints: [String]
    /// Names the file and the remedy if a revocation list in it can't be parsed, or an error page stands in its place.
    public let damage: String?
    /// Describes the file's other content that may be meant as a revocation list.
    private let unknownContent: [String]

    public init(file: String) throws(TLSError) {
        try TLSLibrary.require()
        try self.init(PEMFile(file))
    }

    /// - Parameter origin: the source of the certificates, used in place of a file name.
    public init(_ origin: String, pem: [UInt8]) throws(TLSError) {
        try TLSLibrary.require()
        try self.init(PEMFile(origin, bytes: pem))
    }

    private init(_ pem: PEMFile) throws(TLSError) {
        let contents = try pem.contents()
        file = pem.path
        certificates = contents.certificates
        revocationLists = contents.revocationLists
        fingerprints = certificates.map(\.fingerprint)
        damage = contents.damage.map { "\(pem.path): \($0)" }
        unknownContent = contents.unknown
        // OpenSSL sorts a list at its first lookup, which must not happen in two workers at once.
        for list in revocationLists { _ = list.revokes(certificates[0].pointer) }
    }

    /// The CAs in the PEM form that `init(_:pem:)` reads, for passing them to another process.
    public var pem: String { certificates.map { PEMText.write($0.bytes, "CERTIFICATE") }.joined() }

    /// The revocation lists in PEM, which may follow `pem`.
    public var revocationPEM: String { revocationLists.map { PEMText.write($0.bytes, "X509 CRL") }.joined() }

    public var revocationFingerprints: [String] { revocationLists.map(\.fingerprint) }

    /// Each list, with the CAs whose certificates it can't revoke.
    var revocations: [Revocations] {
        revocationLists.map { Revocations(list: $0, successors: successors(of: $0)) }
    }

    /// The CAs that have the name of the list's signer and a newer key. Their serial numbers may have begun anew.
    private func successors(of list: RevocationList) -> [X509Certificate] {
        let namesakes = certificates.filter { $0.subject == list.issuerName }
        guard namesakes.count > 1, let since = namesakes.filter(list.isSigned).map(\.validFrom).min() else { return [] }
        return namesakes.filter { other in
            if list.isSigned(by: other) { return false }
            // If neither key is the newer one, each CA's own list decides.
            if other.validFrom == since { return revocationLists.contains { $0.isSigned(by: other) } }
            return other.validFrom > since
        }
    }

    /// Why clients that were revoked may be admitted, each reason with the file and the remedy.
    /// - Parameter now: seconds since 1970.
    public func revocationProblems(now: Int) -> [String] {
        let unknown = unknownContent.map {
            "\(file): it contains \($0), which has no effect; remove that, or replace it with a revocation list in PEM or DER"
        }
        return unknown + expiryProblems(now: now)
    }

    private func expiryProblems(now: Int) -> [String] {
        if revocationLists.allSatisfy({ $0.validUntil > now }) { return [] }
        let expiries = Dictionary(
            revocationLists.map { ($0.authority(among: certificates), $0.validUntil) }, uniquingKeysWith: max)
        return expiries.filter { $0.value <= now }.map { authority, expiry in
            "\(file): the revocation list of \(authority.name) expired on \(TLSCertificate.day(expiry)), so clients that "
                + "were revoked since then are admitted; replace it with the CA's current list"
        }.sorted()
    }

    /// Adds the revocation lists of `former` that this bundle has lost or replaced with older ones, unless their CA is gone.
    /// - Returns: the names of the CAs whose lists were added.
    public mutating func keepRevocationLists(of former: CABundle) -> [String] {
        let present = Set(revocationFingerprints)
        let missing = former.revocationLists.filter { !present.contains($0.fingerprint) }
        if missing.isEmpty { return [] }
        let known = certificates + former.certificates
        let trusted = Set(fingerprints)
        let removedNames = Set(former.certificates.map(\.subject)).subtracting(certificates.map(\.subject))
        let latest = Dictionary(
            revocationLists.map { ($0.authority(among: known), $0.issuedAt) }, uniquingKeysWith: max)
        let lost = missing.filter { list in
            let authority = list.authority(among: known)
            let isGone = authority.signer.map { !trusted.contains($0) } ?? removedNames.contains(authority.name)
            return !isGone && list.issuedAt > latest[authority] ?? .min
        }
        revocationLists += lost
        return Set(lost.map(\.issuerName)).sorted()
    }

    public static func == (left: CABundle, right: CABundle) -> Bool {
        left.fingerprints == right.fingerprints && left.revocationFingerprints == right.revocationFingerprints
            && left.unknownContent == right.unknownContent
    }
}
