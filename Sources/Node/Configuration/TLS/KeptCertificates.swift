// KeptCertificates: decides which certificates and CAs a node serves, from those in its files and those in use. One that
// works stays when its file is damaged, removed, or replaced by a worse one. The status and the log report why. Pure.

import NodeSupport
package import Proxy

/// The files that a node holds back until an operator reloads it.
package struct FilesAwaitingConsent: Sendable {
    /// The fingerprints of their certificates, and the paths of missing files.
    fileprivate var files: Set<String> = []
    /// The requested hosts that would lose their certificates.
    package fileprivate(set) var names: Set<String> = []

    package init() {}
}

/// The certificate files whose content a node doesn't use.
package struct HeldBackCertificates: Sendable {
    /// The errors of files that can't be loaded.
    package var errors: [ConfigurationError] = []
    /// Why other files were rejected, each with its path and a remedy.
    fileprivate var reasons: [String] = []
    package fileprivate(set) var awaitingConsent = FilesAwaitingConsent()
    /// When the next of their certificates becomes valid, in seconds since 1970.
    package fileprivate(set) var nextValidFrom: Int?

    /// nil if all files are in use.
    package var problem: String? {
        var seen: Set<String> = []
        let all = (errors.map(\.description) + reasons).filter { seen.insert($0).inserted }
        return all.isEmpty ? nil : all.joined(separator: "; ")
    }
}

package struct KeptCertificates {
    private typealias Entry = CertificateSet.Entry

    private static let orGiveUp = "or run `triad reload` to stop serving these names"

    /// Has the entries of the files. Damage that remains in it is an error.
    private(set) var served: CertificateSet
    private(set) var heldBack = HeldBackCertificates()
    private var prefersStored = false

    private let inUse: CertificateSet
    private let purpose: LoadingPurpose
    /// Seconds since 1970.
    private let now: Int
    /// The names in the frontends' new certificates.
    private var names: Set<String> = []

    var differsFromFiles: Bool { prefersStored || !heldBack.errors.isEmpty || !heldBack.reasons.isEmpty }

    /// - Parameter found: the content of the files.
    init(found: CertificateSet, inUse: CertificateSet, for purpose: LoadingPurpose, now: Int) {
        served = found
        self.inUse = inUse
        self.purpose = purpose
        self.now = now
        let entries = CertificateSet.sorted(found.certificates.keys)
        let bundles = CertificateSet.sorted(found.caBundles.keys)
        if case .start = purpose { preferStored(entries) }
        for entry in entries { replaceDamaged(entry) }
        for entry in bundles { chooseCAs(entry) }
        if case .start = purpose { return }
        names = Set(served.usable(isServer: true).flatMap(\.names))
        for isServer in [true, false] {
            let used = Dictionary(inUse.usable(isServer: isServer).map { ($0.file, $0) }) { first, _ in first }
            for entry in entries where entry.isServer == isServer { replaceWorse(entry, used) }
        }
    }

    /// Only a running node judges files, so a starting one continues with what it served last.
    private mutating func preferStored(_ entries: [Entry]) {
        for entry in entries where inUse.usable(entry)?.isEmpty == false {
            served.certificates[entry] = inUse.certificates[entry]
            prefersStored = true
        }
    }

    /// In an entry that isn't in use, the error may be in the new configuration.
    private mutating func replaceDamaged(_ entry: Entry) {
        guard let results = served.certificates[entry], let former = inUse.usable(entry) else { return }
        let repaired = results.flatMap { result -> [Result<TLSCertificate, CertificateSet.Damage>] in
            guard case .failure(let damage) = result, excuse(damage) else { return [result] }
            let isWholeEntry = damage.path == entry.paths.first
            return former.filter { isWholeEntry || $0.file == damage.path }.map { .success($0) }
        }
        served.certificates[entry] = repaired
    }

    private mutating func excuse(_ damage: CertificateSet.Damage) -> Bool {
        guard purpose.excuses(.certificates, at: damage.path, isInUse: !damage.isProposed) else { return false }
        heldBack.errors.append(damage.error)
        return true
    }

    /// Also keeps the revocation lists that a `clientCA` file has lost, as after a failed download or a rollback.
    /// A reload is no consent to that loss, because operators and scripts reload for other reasons.
    private mutating func chooseCAs(_ entry: Entry) {
        guard let former = inUse.caBundle(entry), let result = served.caBundles[entry] else { return }
        switch result {
        case .failure(let damage):
            if excuse(damage) { served.caBundles[entry] = .success(former) }
        case .success(var fresh):
            let issuers = entry.isServer ? fresh.keepRevocationLists(of: former) : []
            if issuers.isEmpty { return }
            served.caBundles[entry] = .success(fresh)
            heldBack.reasons.append(
                "\(fresh.file): the revocation list of \(issuers.listed) is missing, or older than the one in use; "
                    + "install the current list, or give the file another name to admit the revoked clients")
        }
    }

    /// - Parameter used: the certificates in use that have the entry's role, by file.
    private mutating func replaceWorse(_ entry: Entry, _ used: [String: TLSCertificate]) {
        let before = served.certificates[entry] ?? []
        var results = before.map { result in
            result.map { fresh in
                guard let former = used[fresh.file], fresh != former,
                    let reason = objection(to: fresh, replacing: former, isServer: entry.isServer)
                else { return fresh }
                heldBack.reasons.append("\(fresh.file): \(reason)")
                if fresh.validFrom > now {
                    heldBack.nextValidFrom = min(fresh.validFrom, heldBack.nextValidFrom ?? .max)
                }
                return former
            }
        }
        let files = Set((served.usable(entry) ?? []).map(\.file))
        for (index, former) in (inUse.usable(entry) ?? []).enumerated() where !files.contains(former.file) {
            guard entry.isServer, let hosts = protectNames(of: former, from: former.file) else { continue }
            heldBack.reasons.append(
                "\(former.file): the file is missing, but clients still request \(hosts); restore it, \(Self.orGiveUp)")
            // The order is part of the digest.
            results.insert(.success(former), at: min(index, results.count))
        }
        served.certificates[entry] = results
    }

    private mutating func objection(to fresh: TLSCertificate, replacing former: TLSCertificate, isServer: Bool)
        -> String?
    {
        if let regression = fresh.regression(from: former, now: now, isServer: isServer) { return regression }
        if needsConsent(fresh.fingerprint), let doubt = fresh.doubt(replacing: former, now: now, isServer: isServer) {
            heldBack.awaitingConsent.files.insert(fresh.fingerprint)
            return "\(doubt), or run `triad reload` if \(isServer ? "clients" : "servers") trust this one"
        }
        guard isServer, former.objection(now: now) == nil, let hosts = protectNames(of: former, from: fresh.fingerprint)
        else { return nil }
        return "the certificate lacks \(hosts), which clients still request; install the right certificate, "
            + Self.orGiveUp
    }

    /// - Parameter file: as in `FilesAwaitingConsent.files`.
    private func needsConsent(_ file: String) -> Bool {
        switch purpose {
        case .check, .start, .reload: false
        case .renewal: true
        case .revision(let awaiting, _): awaiting.files.contains(file)
        }
    }

    /// Holds `file` back if no new certificate covers a requested host that `former` does.
    /// - Returns: a list of those hosts; nil if the file isn't held back.
    private mutating func protectNames(of former: TLSCertificate, from file: String) -> String? {
        let asked: [String] =
            switch purpose {
            case .check, .start, .reload: []
            case .renewal(let asked): asked
            case .revision(let awaiting, _): Array(awaiting.names)
            }
        let own = Set(former.names)
        let lost = Set(asked.filter { Self.has($0, own) && !Self.has($0, names) })
        guard needsConsent(file), !lost.isEmpty else { return nil }
        heldBack.awaitingConsent.files.insert(file)
        heldBack.awaitingConsent.names.formUnion(lost)
        return lost.sorted().listed(atMost: 5)
    }

    /// A wildcard stands for exactly one label.
    package static func has(_ host: String, _ names: Set<String>) -> Bool {
        names.contains(host) || host.firstIndex(of: ".").map { names.contains("*\(host[$0...])") } ?? false
    }
}

extension Configuration {
    /// The hosts that clients requested through SNI.
    package static let askedNames = TLSAskedNames()

    /// The recently requested hosts that no certificate covers.
    package var lostNames: [String] {
        let asked = Self.askedNames.lately
        if asked.isEmpty { return [] }
        let names = Set(servedCertificates.flatMap(\.names))
        return asked.filter { !KeptCertificates.has($0, names) }.sorted()
    }

    /// The certificates from files that clients may get.
    package var fileCertificates: [TLSCertificate] {
        certificates + frontends.flatMap { $0.tlsOptions?.certificates ?? [] }
    }

    /// The sections whose digests depend on the content of certificate files.
    package var sectionsWithCertificates: [Section] {
        (fileCertificates.isEmpty ? [] : [.frontends])
            + (backends.allSatisfy(\.ownCertificates.isEmpty) ? [] : [.backends])
    }

    /// Why even a reload would keep certificates of `used` in place of this configuration's; nil if it wouldn't.
    package func objection(toReplacingCertificatesOf used: Configuration) -> String? {
        let now = Int(System.wallMilliseconds() / 1_000)
        return KeptCertificates(found: source.certificates, inUse: used.source.certificates, for: .reload, now: now)
            .heldBack.problem
    }
}

extension Configuration.Backend {
    /// The client certificates that are presented to the backend's servers, and by its health check.
    var ownCertificates: [TLSCertificate] {
        var all = [settings.tls]
        if case .own(let settings) = checkTLS { all.append(settings) }
        return all.compactMap { $0?.certificate }
    }
}

extension Configuration {
    /// Replaces the certificates and TLS settings, and keeps everything else.
    package mutating func adoptCertificates(of fresh: Configuration) {
        certificates = fresh.certificates
        source.certificates = fresh.source.certificates
        source.heldBack = fresh.source.heldBack
        // The files decide which routed names need an order.
        orderedSites = fresh.orderedSites + discovery.sites.orders
        for index in frontends.indices where fresh.frontends.indices.contains(index) {
            frontends[index].settings.tls = fresh.frontends[index].settings.tls
            frontends[index].tlsOptions = fresh.frontends[index].tlsOptions
        }
        for index in backends.indices where fresh.backends.indices.contains(index) {
            backends[index].settings.tls = fresh.backends[index].settings.tls
            backends[index].checkTLS = fresh.backends[index].checkTLS
        }
        adoptDigests(of: fresh, without: Section.allCases.filter { $0 != .frontends && $0 != .backends })
    }
}
