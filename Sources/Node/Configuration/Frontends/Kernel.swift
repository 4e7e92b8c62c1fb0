// Kernel: frontends whose traffic the kernel forwards (`forward: "kernel"`, `mode: "udp"`), and what they can't do.

import NodeSupport
package import Proxy

extension Configuration.Frontend {
    /// The values of the key `mode`.
    package enum TrafficMode: String, Sendable, CaseIterable {
        case http, tcp, udp
    }

    /// A UDP frontend has the rules and backends of a TCP frontend, so its `settings.mode` is `tcp`.
    package var trafficMode: TrafficMode {
        get { isUDP ? .udp : settings.mode == .tcp ? .tcp : .http }
        set {
            settings.mode = newValue == .http ? .http : .tcp
            settings.forwarding = newValue == .udp ? .kernelUDP : .proxy
        }
    }

    package var isUDP: Bool { settings.forwarding == .kernelUDP }

    package var isForwardedByKernel: Bool {
        get { settings.forwarding != .proxy }
        set { if !isUDP { settings.forwarding = newValue ? .kernelTCP : .proxy } }
    }

    /// The indices of the backends that can get this frontend's connections.
    package var connectionBackends: [Int] {
        var seen: Set<Int> = []
        return ((backendName.isEmpty ? [] : [settings.backend]) + settings.backendsOfRules).filter {
            seen.insert($0).inserted
        }
    }

    /// Those of `vips` that the frontend listens on.
    package func hosts(among vips: [SocketAddress]) -> [SocketAddress] {
        guard let bound = address.flatMap({ SocketAddress(address: $0, port: 0) }) else { return vips }
        return vips.filter { bound == $0 || bound.high | bound.low == 0 && (bound.isIPv6 || !$0.isIPv6) }
    }

    /// The setting that makes this a kernel frontend, for messages.
    fileprivate var kernelSetting: String { isUDP ? "mode: \"udp\"" : "forward: \"kernel\"" }

    fileprivate func refusal(_ reason: String, remove what: String) -> String {
        "can't be used with \(kernelSetting), because \(reason); remove \(what)\(isUDP ? "" : ", or use forward: \"proxy\"")"
    }
}

extension ConfigurationReader {
    private static let unread = "the kernel forwards packets without reading them"
    private static let unchanged = "the kernel can't add bytes to a connection"
    private static let uncounted = "the kernel doesn't limit or queue connections"
    private static let untimed = "conntrack's timeouts apply (sysctl net.netfilter)"

    private static let proxyOnlyKeys = [
        ("tls", unread), ("routes", unread), ("acceptProxy", unread), ("perSource", uncounted),
        ("maxConnections", uncounted), ("timeouts", untimed),
    ]

    /// Rejects the keys of a kernel frontend and of its backends that only the proxy can honor.
    mutating func checkForwarding(_ frontend: Configuration.Frontend, _ fields: Fields, _ backends: [FileBackend]) {
        if let setting = fields.optional("forward") {
            if frontend.mode == .http, frontend.isForwardedByKernel {
                return report.add(setting, "requires mode \"tcp\", because \(Self.unread); add that, or remove forward")
            }
            if frontend.isUDP, setting.value.content == .string("proxy") {
                report.add(setting, "only the kernel forwards UDP; remove forward")
            }
        }
        guard frontend.isForwardedByKernel else { return }
        for (key, reason) in Self.proxyOnlyKeys {
            if let setting = fields.optional(key) { report.add(setting, frontend.refusal(reason, remove: key)) }
        }
        var ignored = ConfigurationReport(file: file)
        for rule in fields.optional("rules")?.elements("", &ignored) ?? [] {
            for key in ["sni", "alpn"] {
                if let setting = rule.member(key) { report.add(setting, frontend.refusal(Self.unread, remove: key)) }
            }
        }
        for index in frontend.connectionBackends where backends.indices.contains(index) {
            let backend = backends[index].backend
            for (key, reason) in Self.proxyOnlyOptions(of: backend) {
                report.add(
                    fields.optional("backend") ?? fields.setting,
                    "backend \"\(backend.name)\" has \(key), which \(frontend.refusal(reason, remove: "it"))")
            }
            if frontend.isUDP, !backends[index].hasCheck {
                report.warn(
                    fields.optional("backend") ?? fields.setting,
                    "backend \"\(backend.name)\" has no check, so its servers are up only if they accept TCP connections too; "
                        + "set check to { type: \"dns\" }, { type: \"icmp\" }, { type: \"tcp\" } or false")
            }
        }
    }

    private static func proxyOnlyOptions(of backend: Configuration.Backend) -> [(key: String, reason: String)] {
        let isLimited = backend.maxConnections != nil || backend.servers.contains { $0.maxConnections != nil }
        let options = [
            (backend.tls != nil, "tls", unchanged), (backend.sendProxy != nil, "sendProxy", unchanged),
            (isLimited, "maxConnections", uncounted), (!backend.timeouts.isEmpty, "timeouts", untimed),
            (backend.serverWaitMs > 0, "waitForServer", uncounted),
            (backend.outlier != nil, "outlier", unread),
            (backend.slowStartMs > 0, "slowStart", "the kernel's weights don't change gradually"),
            (
                !backend.balance.worksInKernel, "balance: \"\(backend.balance.rawValue)\"",
                "the kernel doesn't count each server's connections"
            ),
        ]
        return options.filter(\.0).map { ($0.1, $0.2) }
    }

    /// A flow can move only if both its client and its server reach it through a VIP, and only the gate keeps a former owner
    /// from forwarding it.
    mutating func checkKernelPaths(
        _ frontends: [FileFrontend], _ backends: [FileBackend], of configuration: Configuration
    ) {
        let vips = configuration.vips.compactMap { SocketAddress(address: $0.host, port: 0) }
        for file in frontends where file.frontend.isForwardedByKernel && file.frontend.mode == .tcp {
            let (frontend, hosts) = (file.frontend, file.frontend.hosts(among: vips))
            let setting = file.element.member(frontend.isUDP ? "mode" : "forward") ?? file.setting
            if vips.isEmpty { return report.add(setting, "\(frontend.kernelSetting) works only on a VIP; add a vip") }
            if [.wait, .trust].contains(configuration.fencing) {
                let why = "needs the nftables gate, or two nodes could forward at once"
                return report.add(setting, "\(frontend.kernelSetting) \(why); remove vip.fencing")
            }
            guard !hosts.isEmpty else {
                let remedy = "set address to one, or remove address to listen on all VIPs"
                report.add(
                    file.element.member("address") ?? setting,
                    "\(frontend.kernelSetting) works only on a VIP; \(remedy)")
                continue
            }
            for index in frontend.connectionBackends where backends.indices.contains(index) {
                for (server, setting) in zip(backends[index].backend.servers, backends[index].addresses)
                where server.hostName == nil {
                    guard let reason = Self.unsupportedReason(to: server.address, from: hosts, configuration) else {
                        continue
                    }
                    report.add(setting, "frontend \"\(frontend.name)\" has \(frontend.kernelSetting), and \(reason)")
                }
            }
        }
    }

    private static func unsupportedReason(
        to server: SocketAddress, from hosts: [SocketAddress], _ configuration: Configuration
    ) -> String? {
        let node = configuration.nodes.first { !$0.votesOnly && $0.address == server.host }
        if node != nil || server.isLoopback {
            return "the kernel can't forward to a server on \(node.map { "node \($0.id)" } ?? "a node") itself; "
                + "run the server on another machine"
        }
        guard !hosts.contains(where: { $0.isIPv6 == server.isIPv6 }) else { return nil }
        let family = server.isIPv6 ? "IPv6" : "IPv4"
        return
            "the kernel can't translate between IPv4 and IPv6; give the frontend an \(family) VIP, or use the server's other address"
    }
}
