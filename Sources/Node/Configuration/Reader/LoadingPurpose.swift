// LoadingPurpose: why a configuration is read, and which damage to the files that it names is no error then. Pure.

import NodeSupport

package enum LoadingPurpose: Sendable {
    /// A command validates a file.
    case check
    /// A node starts. It must come up with whatever it can still use.
    case start
    /// An operator has asked for a reload, which is consent to certificate files that need it. Deploy hooks learn from
    /// its failure that their files are damaged.
    case reload
    /// The cluster examines or loads a new configuration, which is no consent to files that were held back before.
    /// - Parameter writes: the resolved paths of the files that come with it.
    case revision(FilesAwaitingConsent = FilesAwaitingConsent(), writes: Set<String> = [])
    /// Certificate files have changed, and nothing else is taken from the result.
    /// - Parameter asked: the hosts that clients requested recently.
    case renewal(asked: [String])

    /// A damaged or missing file that a node can do without.
    enum Damage {
        /// The last good copy replaces the list.
        case addressList
        /// The credentials in use stay. Without any, only certificate orders or alerts fail.
        case credentials
        /// The certificates or CAs in use stay.
        case certificates
    }

    /// - Parameter isInUse: the node's present configuration uses the file in the same way.
    func excuses(_ damage: Damage, at path: String, isInUse: Bool) -> Bool {
        switch (self, damage) {
        case (.check, _): false
        case (.start, _): true
        case (.reload, _): damage == .addressList
        case (.renewal, _): true
        case (.revision(_, let writes), _):
            (isInUse || damage == .addressList) && !writes.contains(Disk.target(of: Disk.absolute(path)))
        }
    }
}

/// What a node has loaded from the files that its configuration names.
package struct FilesInUse: Sendable {
    var certificates = CertificateSet()
    var addressFiles: [AddressFile] = []
    var dns: Configuration.DNSSection?
    var alertURLs: AlertURLs?
    var paths: Set<String> = []

    /// For a node that isn't running.
    /// - Parameter stored: from `StoredCertificates`.
    package init(stored: CertificateSet? = nil) { certificates = stored ?? CertificateSet() }

    package init(_ used: Configuration) {
        certificates = used.source.certificates
        addressFiles = used.source.addressFiles
        dns = used.acme.dns
        alertURLs = used.alerts?.urls
        paths = Set(used.source.namedFiles.map(\.path))
    }
}
