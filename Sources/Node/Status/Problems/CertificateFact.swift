// CertificateFact: certificates that clients refuse or soon will, and those that the cluster can't order or read.

import Gossip
import NodeCertificates
import NodeConfiguration
import Proxy

package struct CertificateFact: Fact {
    /// A certificate that is presented to clients.
    struct Served: Sendable {
        /// With an objection: only those for which clients get it.
        var names: [String]
        /// Why clients refuse it, with its file and the remedy.
        var objection: String?
        /// Why it is due for renewal, with its file and the remedy.
        var concern: String?
    }

    var served: [Served] = []
    /// Why this node can't use certificates from the agreed state. Each text names the document.
    var agreed: [String] = []
    /// Documents that none of the gossip keys can decrypt.
    var unreadable: [String] = []
    /// Some documents are encrypted with an old gossip key.
    var hasAged = false
    /// The TXT records of challenges that couldn't be deleted.
    var leftoverRecords: [String] = []
    /// Why revoked clients may be admitted. Each text names the file.
    var revocations: [String] = []
    /// Names whose orders fail, and why.
    var failing: [(name: String, problem: String)] = []

    package let isOwn = true

    package var problems: [Problem] {
        var problems = served.compactMap { certificate -> Problem? in
            if let objection = certificate.objection {
                guard let name = certificate.names.first else {
                    return Problem(.warning, .certificateRefused, objection)
                }
                return Problem(
                    .outage, .certificateRefused, of: name, "clients refuse the certificate for \(name): \(objection)")
            }
            return certificate.concern.map {
                let name = certificate.names.first ?? "no host"
                return Problem(
                    .warning, .certificateDue, of: name, "the certificate for \(name) has to be renewed: \($0)")
            }
        }
        problems += agreed.map { Problem(.warning, .certificateUnusable, quoting: $0) }
        problems += revocations.map { Problem(.warning, .revocationsOutdated, quoting: $0) }
        problems += leftoverRecords.prefix(10).map { Problem(.warning, .challengeRecordLeft, quoting: $0) }
        problems += unreadable.map {
            Problem(
                .warning, .certificateUndecryptable, of: $0,
                "\($0): none of this node's gossip keys can decrypt it; restore the old key, or run `triad handover --to` a node "
                    + "without this warning, which encrypts it with the current key. If no node can decrypt it, "
                    + "`triad certificates remove \($0)` deletes it for good"
            )
        }
        if hasAged {
            problems.append(
                Problem(
                    .notice, .oldKeyInUse,
                    "shared certificates are still encrypted with an old gossip key: keep it in the key file"))
        }
        return problems
            + failing.map {
                Problem(
                    .warning, .orderFails, of: $0.name, "no new certificate for \($0.name): \($0.problem)",
                    hasEvent: true)
            }
    }
}

extension CertificateFact {
    /// - Parameters:
    ///   - certificates: the certificates that are presented to clients.
    ///   - state: the certificates and orders in the agreed state.
    ///   - now: seconds since 1970.
    init(
        _ certificates: [TLSCertificate], _ configuration: Configuration, _ state: AgreedState, now: Int
    ) {
        // A name that no client requests causes no outage. A standby node sees no requests, so it assumes all are used.
        let asked = Configuration.askedNames.lately
        let plans = configuration.orderedSites.map { SitePlan($0, directory: configuration.acme.url, state) }
        let retired = RetiredCertificates(plans, configuration, state, now: now)
        let refused = Self.refusedNames(certificates, configuration, now: now)
        served = certificates.filter { !retired.unused.contains($0.fingerprint) }.map { certificate in
            guard var concern = certificate.concern(now: now) else { return Served(names: certificate.names) }
            if retired.routed.contains(certificate.fingerprint), let name = certificate.names.first {
                concern =
                    "it is valid until \(certificate.lastDay), and the configuration no longer orders it; "
                    + "add it to `certificates`, or run `triad certificates remove \(name)`"
            }
            let names = refused[certificate.fingerprint] ?? certificate.names
            if names.isEmpty, !certificate.names.isEmpty {
                return Served(names: certificate.names, concern: certificate.isDue(now: now) ? concern : nil)
            }
            let own = Set(names)
            let isAsked = asked.isEmpty || asked.contains { KeptCertificates.has($0, own) }
            return Served(names: names, objection: isAsked ? certificate.objection(now: now) : nil, concern: concern)
        }
        (agreed, unreadable, hasAged) = (state.problems, state.unreadable, !state.aged.isEmpty)
        leftoverRecords = state.leftoverRecords
        let clientCAs = configuration.frontends.compactMap { $0.settings.tls?.clientCertificates.caBundle }
        revocations = Set(clientCAs.flatMap { $0.revocationProblems(now: now) }).sorted()
        failing = plans.filter { $0.failures > 0 }.map { ($0.site.names[0], $0.problem) }
    }

    /// By the fingerprint of each certificate that clients would refuse: the names for which they get it.
    private static func refusedNames(_ certificates: [TLSCertificate], _ configuration: Configuration, now: Int)
        -> [String: [String]]
    {
        let faulty = Set(certificates.filter { $0.objection(now: now) != nil }.map(\.fingerprint))
        if faulty.isEmpty { return [:] }
        var lists = configuration.frontends.compactMap { frontend in
            frontend.settings.tls.flatMap {
                frontend.tlsOptions?.settings($0, with: configuration.agreedCertificates).certificates
            }
        }
        // The status port may present the others.
        let presented = Set(lists.joined().map(\.fingerprint))
        lists.append(certificates)
        var refused: [String: [String]] = [:]
        for (index, list) in lists.enumerated() {
            let schedule = CertificateSchedule(list)
            let judged = index == lists.count - 1 ? faulty.subtracting(presented) : faulty
            for certificate in list where judged.contains(certificate.fingerprint) {
                refused[certificate.fingerprint, default: []] += certificate.names.filter {
                    schedule.served(for: $0, at: now).contains(certificate)
                }
            }
        }
        return refused
    }
}
