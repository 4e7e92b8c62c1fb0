// RetiredCertificates: the ACME certificates that the configuration no longer orders. They are served until they expire,
// which matters only if a frontend still routes one of their names. Pure.

package import NodeConfiguration
import Proxy

package struct RetiredCertificates {
    /// Fingerprints.
    package private(set) var routed: Set<String> = []
    package private(set) var unused: Set<String> = []

    package init(_ plans: [SitePlan], _ configuration: Configuration, _ state: AgreedState) {
        let ordered = Set(plans.map(\.id))
        let retired = state.certificates.filter { !$0.agreed.directory.isEmpty && !ordered.contains($0.id) }
        if retired.isEmpty { return }
        let hosts = Set(configuration.frontends.filter { $0.tlsOptions != nil }.flatMap(Self.hosts))
        let wildcards = hosts.filter { $0.hasPrefix("*") }
        func isRouted(_ name: String) -> Bool {
            if hosts.contains(name) || wildcards.contains(where: { name.hasSuffix($0.dropFirst()) }) { return true }
            return name.hasPrefix("*") && hosts.contains { KeptCertificates.has($0, [name]) }
        }
        for certificate in retired.map(\.certificate) {
            if certificate.names.contains(where: isRouted) {
                routed.insert(certificate.fingerprint)
            } else {
                unused.insert(certificate.fingerprint)
            }
        }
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
