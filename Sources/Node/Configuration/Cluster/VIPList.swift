// VIPList: the VIPs in the replicated state: addresses, interfaces and routes, without per-machine values. The log
// stores them in configuration syntax, and ConfigurationReader parses them.

import NodeSupport

package struct VIPList: Sendable, Equatable {
    package let all: [Configuration.VIP]
    /// The digests of a `vip` section with these VIPs, one per fencing mode, since each process has its own mode.
    private let digests: [UInt32]

    package init(_ vips: [Configuration.VIP]) {
        all = vips.map { vip in
            var vip = vip
            vip.platform = nil
            return vip
        }
        digests = Configuration.Fencing.allCases.map { Configuration.VIPSection(all: vips, fencing: $0).digest }
    }

    /// nil: the bytes are incomplete, or of a later version.
    package init?(bytes: [UInt8]) {
        guard let value = JSON5.parse(bytes).value else { return nil }
        var reader = ConfigurationReader(file: "vips") { _ in nil }
        let section = reader.vips(Setting(value: value, path: "vip"), nodes: [])
        guard reader.report.count == 0 else { return nil }
        self.init(section.all)
    }

    package var bytes: [UInt8] {
        var writer = JSONWriter()
        writer.array { writer in for vip in all { writer.object { Self.write(vip, to: &$0) } } }
        return writer.bytes
    }

    private static func write(_ vip: Configuration.VIP, to writer: inout JSONWriter) {
        writer.field("address", vip.address)
        writer.field("interface", vip.interface)
        if vip.isRouted { writer.field("routed", true) }
        if vip.routes.isEmpty { return }
        writer.array("routes") { writer in
            for route in vip.routes {
                writer.object { writer in
                    writer.field("to", route.to?.description ?? "default")
                    if let via = route.via { writer.field("via", via.host) }
                    if let metric = route.metric { writer.field("metric", metric) }
                }
            }
        }
    }

    /// Whether a configuration with these section digests has exactly these VIPs.
    package func isNamed(by sections: [UInt32]) -> Bool {
        zip(Configuration.Section.allCases, sections).contains { $0 == .vip && digests.contains($1) }
    }
}
