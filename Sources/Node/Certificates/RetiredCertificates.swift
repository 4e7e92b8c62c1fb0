// RetiredCertificates: the certificates that may expire without a warning. An ACME certificate that the configuration no
// longer orders is served until it expires, which matters only if a frontend still routes one of its names. No
// certificate's expiry matters for the names that another certificate takes over. Pure.

package import NodeConfiguration
import Proxy

package struct RetiredCertificates {
    /// Fingerprints.
    package private(set) var routed: Set<String> = []
    package private(set) var unused: Set<String> = []

    /// - Parameter now: seconds since 1970.
    package init(_ plans: [SitePlan], _ configuration: Configuration, _ state: AgreedState, now: Int) {
        let ordered = Set(plans.map(\.id))
        let renewed = Set(plans.compactMap { $0.certificate?.certificate.fingerprint })
        let exposed = Self.namesWithoutSuccessor(configuration, now: now).filter { !renewed.contains($0.key) }
        unused = Set(exposed.filter(\.value.isEmpty).keys)
        let retired = state.certificates.filter { !$0.agreed.directory.isEmpty && !ordered.contains($0.id) }
        if retired.isEmpty { return }
        let hosts = Set(configuration.frontends.filter { $0.tlsOptions != nil }.flatMap(Self.hosts))
        let wildcards = hosts.filter { $0.hasPrefix("*") }
        func isRouted(_ name: String) -> Bool {
            if hosts.contains(name) || wildcards.contains(where: { name.hasSuffix($0.dropFirst()) }) { return true }
            return name.hasPrefix("*") && hosts.contains { KeptCertificates.has($0, [name]) }
        }
        for certificate in retired.map(\.certificate) {
            if (exposed[certificate.fingerprint] ?? certificate.names).contains(where: isRouted) {
                routed.insert(certificate.fingerprint)
            } else {
                unused.insert(certificate.fingerprint)
            }
        }
    }

    /// By the fingerprint of each certificate that is due: its names that some frontend will have no certificate for.
    private static func namesWithoutSuccessor(_ configuration: Configuration, now: Int) -> [String: [String]] {
        var exposed: [String: [String]] = [:]
        for frontend in configuration.frontends {
            guard let own = frontend.settings.tls, let options = frontend.tlsOptions,
                (own.certificates + configuration.agreedCertificates).contains(where: { $0.isDue(now: now) })
            else { continue }
            let presented = options.settings(own, with: configuration.agreedCertificates).certificates
            let schedule = CertificateSchedule(presented)
            for certificate in presented where certificate.isDue(now: now) && !certificate.names.isEmpty {
                let expiry = certificate.validUntil
                // Clients get the certificate until it expires, even if they reject it.
                let isRejected = now < expiry && certificate.objection(now: now) != nil
                exposed[certificate.fingerprint, default: []] += certificate.names.filter { name in
                    isRejected || !certificate.hasSuccessor(for: name, in: schedule, at: max(now, expiry))
                }
            }
        }
        return exposed
    }

    /// The host patterns that a frontend passes on or redirects; `*` matches any.
    private static func hosts(of frontend: Configuration.Frontend) -> [String] {
        var lists = frontend.requestRules.filter { $0.backend != nil || $0.redirection != nil }.map(\.conditions.hosts)
        lists += frontend.connectionRules.filter { $0.backendName != nil }.map(\.serverNames)
        var hosts: [String] = lists.flatMap { $0.isEmpty ? ["*"] : $0 }
        for route in frontend.routes { hosts.append(route.sni ?? route.host ?? "*") }
        if !frontend.backendName.isEmpty { hosts.append("*") }
        return hosts
    }
}

extension TLSCertificate {
    /// - Parameter time: when this certificate has expired.
    fileprivate func hasSuccessor(for name: String, in schedule: CertificateSchedule, at time: Int) -> Bool {
        let served = schedule.served(for: name, at: time)
        guard served.allSatisfy({ $0.objection(now: time) == nil }) else { return false }
        // A companion with another key type leaves out the clients that need this one.
        return served.contains { $0.keyKind == keyKind || !$0.names.contains(name) }
    }
}
