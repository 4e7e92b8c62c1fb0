// KeptCertificates: keeps a good certificate in use when its file is replaced by a worse one or removed. The status and
// the log report why the new one was rejected. Does no I/O except for reading the clock.

import NodeSupport
package import Proxy

/// Why a node reads its certificate files. That decides whether it takes a file that needs consent.
package enum CertificateReading: Sendable {
    /// An operator has asked for it, and so consents.
    case reload
    /// The files have changed.
    /// - Parameter asked: the hosts that clients requested recently.
    case renewal(asked: [String])
    /// The cluster has a new configuration, which is no consent to the files that were held back before.
    case revision(FilesAwaitingConsent)
}

/// The files that a node holds back until an operator reloads it.
package struct FilesAwaitingConsent: Sendable {
    /// The reasons for certificates that lack requested names, by fingerprint.
    var certificates: [String: String] = [:]
    /// The fingerprints of certificates with a `TLSCertificate.Doubt`.
    var doubted: Set<String> = []

    package init() {}
}

package struct KeptCertificates {
    private static let orGiveUp = "or run `triad reload` to stop serving these names"

    /// Why certificates were rejected, each with its file and a remedy.
    private(set) var reasons: [String] = []

    private(set) var awaitingConsent = FilesAwaitingConsent()

    private let cause: CertificateReading
    /// The certificates in use, by file.
    private let used: [String: TLSCertificate]
    /// The names in the new certificates.
    private let names: Set<String>
    /// False for client certificates that are presented to servers.
    private let isServer: Bool
    /// Seconds since 1970.
    private let now: Int

    init(used: [TLSCertificate], fresh: [TLSCertificate], cause: CertificateReading, isServer: Bool = true, now: Int) {
        self.used = Dictionary(used.map { ($0.file, $0) }) { first, _ in first }
        names = Set(fresh.flatMap(\.names))
        self.cause = cause
        self.isServer = isServer
        self.now = now
    }

    /// The certificates to serve instead of `fresh`.
    /// - Parameter former: the certificates that `fresh` replaces, including those whose files are gone.
    mutating func choose(_ fresh: [TLSCertificate], _ former: [TLSCertificate]) -> [TLSCertificate] {
        let files = Set(fresh.map(\.file))
        let gone = former.filter { !files.contains($0.file) && !lost($0).isEmpty }
        for certificate in gone {
            add(
                "\(certificate.file): the file is missing, but clients still request \(list(lost(certificate))); restore it, "
                    + Self.orGiveUp)
        }
        return fresh.map { choose($0) } + gone
    }

    private mutating func choose(_ fresh: TLSCertificate) -> TLSCertificate {
        guard let former = used[fresh.file], fresh != former else { return fresh }
        if let regression = fresh.regression(from: former, now: now, isServer: isServer) {
            add("\(fresh.file): \(regression)")
            return former
        }
        if !hasConsent(to: fresh), let doubt = fresh.doubt(replacing: former, now: now, isServer: isServer) {
            awaitingConsent.doubted.insert(fresh.fingerprint)
            add("\(fresh.file): \(doubt), or run `triad reload` if \(isServer ? "clients" : "servers") trust this one")
            return former
        }
        guard isServer, let loss = loss(from: former, to: fresh), former.objection(now: now) == nil else {
            return fresh
        }
        awaitingConsent.certificates[fresh.fingerprint] = loss
        add("\(fresh.file): \(loss)")
        return former
    }

    private func hasConsent(to fresh: TLSCertificate) -> Bool {
        switch cause {
        case .reload: true
        case .renewal: false
        case .revision(let files): !files.doubted.contains(fresh.fingerprint)
        }
    }

    private func loss(from former: TLSCertificate, to fresh: TLSCertificate) -> String? {
        if case .revision(let files) = cause { return files.certificates[fresh.fingerprint] }
        let lost = lost(former)
        if lost.isEmpty { return nil }
        return "the certificate lacks \(list(lost)), which clients still request; install the right certificate, "
            + Self.orGiveUp
    }

    /// The requested hosts that `former` covers and no new certificate does.
    private func lost(_ former: TLSCertificate) -> [String] {
        guard case .renewal(let asked) = cause else { return [] }
        let own = Set(former.names)
        return asked.filter { Self.has($0, own) && !Self.has($0, names) }
    }

    /// A wildcard stands for exactly one label.
    package static func has(_ host: String, _ names: Set<String>) -> Bool {
        names.contains(host) || host.firstIndex(of: ".").map { names.contains("*\(host[$0...])") } ?? false
    }

    private func list(_ hosts: [String]) -> String { hosts.sorted().listed(atMost: 5) }

    private mutating func add(_ reason: String) {
        if !reasons.contains(reason) { reasons.append(reason) }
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

    /// Keeps the certificates in use wherever the new files have worse ones.
    /// - Parameter unreadable: the errors of files that the reader has skipped already.
    package mutating func keepCertificates(of used: Configuration, cause: CertificateReading, unreadable: String?) {
        var kept = KeptCertificates(
            used: used.fileCertificates, fresh: fileCertificates, cause: cause,
            now: Int(System.wallMilliseconds() / 1_000))
        certificates = kept.choose(certificates, used.certificates)
        for index in frontends.indices {
            let former = used.frontends.first { $0.name == frontends[index].name }
            if var options = frontends[index].tlsOptions {
                options.certificates = options.certificates.map {
                    kept.choose($0, former?.tlsOptions?.certificates ?? [])
                }
                frontends[index].tlsOptions = options
            }
            if var settings = frontends[index].settings.tls {
                settings.certificates = kept.choose(settings.certificates, former?.settings.tls?.certificates ?? [])
                settings.defaultCertificates = kept.choose(settings.defaultCertificates, [])
                frontends[index].settings.tls = settings
            }
        }
        source.awaitingConsent = kept.awaitingConsent
        var reasons = [unreadable].compactMap(\.self) + kept.reasons
        reasons += keepOwnCertificates(of: used, cause: cause)
        reasons += keepRevocationLists(of: used, cause: cause)
        source.certificateProblem = reasons.isEmpty ? nil : reasons.joined(separator: "; ")
    }

    /// This file with the certificates that a node keeps in place of its own, and with the digests of those.
    package func keepingCertificates(of used: Configuration, cause: CertificateReading) -> Configuration {
        var kept = self
        kept.keepCertificates(of: used, cause: cause, unreadable: nil)
        kept.setDigests()
        var served = self
        served.adoptCertificates(of: kept)
        return served
    }

    /// Keeps the revocation lists that `clientCA` files have lost, as after a failed download or a rollback.
    /// - Returns: the reasons.
    private mutating func keepRevocationLists(of used: Configuration, cause: CertificateReading) -> [String] {
        if case .reload = cause { return [] }
        var reasons: Set<String> = []
        let bundles = used.frontends.compactMap { $0.tlsOptions?.clientCABundle }
        for index in frontends.indices {
            guard let options = frontends[index].tlsOptions, var fresh = options.clientCABundle,
                let former = bundles.first(where: { $0.file == fresh.file })
            else { continue }
            let issuers = fresh.keepRevocationLists(of: former)
            if issuers.isEmpty { continue }
            frontends[index].tlsOptions?.clientCABundle = fresh
            frontends[index].settings.tls?.clientCertificates = options.clientCertificates(from: fresh)
            reasons.insert(
                "\(fresh.file): the revocation list of \(issuers.listed) is missing, or older than the one in use; "
                    + "install the current list, or run `triad reload` to admit the revoked clients")
        }
        return reasons.sorted()
    }

    /// Keeps the client certificates for servers likewise, and returns the reasons.
    private mutating func keepOwnCertificates(of used: Configuration, cause: CertificateReading) -> [String] {
        var kept = KeptCertificates(
            used: used.backends.flatMap(\.ownCertificates), fresh: [], cause: cause, isServer: false,
            now: Int(System.wallMilliseconds() / 1_000))
        func choose(_ settings: inout TLSClientSettings) {
            if let fresh = settings.certificate { settings.certificate = kept.choose([fresh], []).first }
        }
        for index in backends.indices {
            if var settings = backends[index].settings.tls {
                choose(&settings)
                backends[index].settings.tls = settings
            }
            if case .own(var settings) = backends[index].checkTLS {
                choose(&settings)
                backends[index].checkTLS = .own(settings)
            }
        }
        source.awaitingConsent.doubted.formUnion(kept.awaitingConsent.doubted)
        return kept.reasons
    }
}

extension Configuration.Backend {
    /// The client certificates that are presented to the backend's servers.
    var ownCertificates: [TLSCertificate] { tlsClients.compactMap(\.certificate) }
}

extension Configuration {
    /// Replaces the certificates and TLS settings, and keeps everything else.
    package mutating func adoptCertificates(of fresh: Configuration) {
        certificates = fresh.certificates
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
