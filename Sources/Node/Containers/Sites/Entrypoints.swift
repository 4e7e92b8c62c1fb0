// Entrypoints: what sites need to know of the file's frontends and certificates, worked out once for all containers.

import NodeConfiguration
import NodeSupport
import Proxy

final class Entrypoints {
    struct Frontend {
        let name: String
        let port: UInt16
        let hasTLS: Bool
        /// Clients use HTTPS, to this frontend or to a proxy in front of it.
        let isSecure: Bool
        /// A router without `tls` is served here, by `docker.tlsEntrypoints`.
        let takesPlainRouters: Bool
        /// They precede the middlewares of each router.
        let policies: [String]
    }

    /// By entry point.
    let frontends: [String: Frontend]
    /// Sorted.
    let names: [String]
    /// For a router that names none.
    let defaults: [String]
    /// The file says where routers without `tls` serve HTTPS. Otherwise the labels decide.
    let listsTLS: Bool
    let reader: FragmentReader
    private let certified: Set<String>
    /// By the ports for HTTP and HTTPS.
    private var rules: [[UInt16]: [Configuration.RequestRule]] = [:]

    init(_ file: Configuration, _ docker: Configuration.DockerSection) {
        let securing = (docker.tlsEntrypoints ?? []).compactMap { docker.entrypoints[$0] }
        listsTLS = docker.tlsEntrypoints != nil
        frontends = docker.entrypoints.compactMapValues { name in
            file.frontends.first { $0.settings.name == name }.map {
                Frontend(
                    name: name, port: $0.port, hasTLS: $0.tlsOptions != nil,
                    isSecure: $0.tlsOptions != nil || $0.settings.rules.isClientSecure,
                    takesPlainRouters: $0.tlsOptions == nil || securing.contains(name),
                    policies: docker.frontendPolicies[name] ?? [])
            }
        }
        (names, reader) = (frontends.keys.sorted(), FragmentReader(for: file))
        defaults = docker.defaultEntrypoints.isEmpty ? names : docker.defaultEntrypoints
        let own = file.certificates + file.frontends.flatMap { $0.settings.tls?.certificates ?? [] }
        certified = Set(own.flatMap(\.names) + file.orderedSites.flatMap(\.names))
    }

    func lacksCertificate(for name: String) -> Bool { !certified.contains(name) && !certified.contains(name.wildcard) }

    /// The frontends with the same policies. A router needs a backend for each group.
    func groups(_ used: [Frontend]) -> [[Frontend]] {
        Dictionary(grouping: used, by: \.policies).sorted { $0.key.lexicographicallyPrecedes($1.key) }.map(\.value)
    }

    /// The rules for two headers on which applications behind Traefik rely.
    func forwardingRules(for used: [Frontend]) throws(ConfigurationError) -> [Configuration.RequestRule] {
        let ports = [used.first { !$0.hasTLS }?.port ?? 80, used.first(where: \.hasTLS)?.port ?? 443]
        if let known = rules[ports] { return known }
        let fresh = try zip(["http", "https"], ports).map { (scheme, port) throws(ConfigurationError) in
            try reader.rule { writer in
                writer.field("scheme", scheme)
                HeaderLabels.write(
                    [("X-Real-Ip", "{client}"), ("X-Forwarded-Port", "\(port)")], of: "Request", to: &writer)
            }
        }
        rules[ports] = fresh
        return fresh
    }
}
