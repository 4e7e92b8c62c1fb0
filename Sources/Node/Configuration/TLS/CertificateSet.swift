// CertificateSet: certificates and CAs by the entry of the configuration that names their files. It describes what the files
// hold, what a node uses, and what it has stored for a restart. Pure.

import Proxy

package struct CertificateSet: Sendable {
    struct Entry: Hashable {
        /// A certificate's file and its key file, a directory of certificates, or a file of CAs.
        let paths: [String]
        /// A frontend uses the entry. Otherwise Triad is the client.
        let isServer: Bool
    }

    /// A file or directory that can't be used.
    struct Damage: Error {
        let path: String
        /// At the first key that names the file.
        let error: ConfigurationError
        /// It is the temporary copy of a file that comes with a proposed change.
        var isProposed = false
    }

    var certificates: [Entry: [Result<TLSCertificate, Damage>]] = [:]
    var caBundles: [Entry: Result<CABundle, Damage>] = [:]

    package var isEmpty: Bool { certificates.isEmpty && caBundles.isEmpty }

    /// Only the frontends' CAs that come with revocation lists.
    package var revokingCAs: CertificateSet {
        CertificateSet(
            caBundles: caBundles.filter { $0.key.isServer && caBundle($0.key)?.revocationFingerprints.isEmpty == false }
        )
    }

    /// The usable certificates of an entry; nil if the set lacks the entry.
    func usable(_ entry: Entry) -> [TLSCertificate]? { certificates[entry]?.compactMap { try? $0.get() } }

    /// The usable certificates of one role, ordered by their entries' paths.
    func usable(isServer: Bool) -> [TLSCertificate] {
        Self.sorted(certificates.keys).filter { $0.isServer == isServer }.flatMap { usable($0) ?? [] }
    }

    func caBundle(_ entry: Entry) -> CABundle? { try? caBundles[entry]?.get() }

    /// - Returns: whether `other` had an entry that this set lacked.
    mutating func addNewEntries(of other: CertificateSet) -> Bool {
        let count = certificates.count + caBundles.count
        certificates.merge(other.certificates) { own, _ in own }
        caBundles.merge(other.caBundles) { own, _ in own }
        return certificates.count + caBundles.count > count
    }

    /// Those of frontends first, and then by their paths.
    static func sorted(_ entries: some Sequence<Entry>) -> [Entry] {
        entries.sorted { $0.isServer == $1.isServer ? $0.paths.lexicographicallyPrecedes($1.paths) : $0.isServer }
    }
}
