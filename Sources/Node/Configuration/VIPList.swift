// VIPList: VIPs as nodes agree on them: addresses, interfaces and routes, without what belongs to one machine. In the log they stand as
// they would in a file, and the file's reader reads them.

import NodeBase

package struct VIPList: Sendable, Equatable {
    package let all: [Configuration.VIP]
    /// What a node says of a file that has them, with any fencing: that is each process's own.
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

    /// Whether a file names these and no others, by the digests of its sections.
    package func isNamed(by sections: [UInt32]) -> Bool {
        zip(Configuration.Section.allCases, sections).contains { $0 == .vip && digests.contains($1) }
    }
}
