// StatusKernel: the status of kernel forwarding: each node's copy of the flows, and this node's conntrack table.

import NodeSupport

extension StatusReport {
    package struct KernelFlows: Sendable, Equatable {
        package let count: Int
        /// How long the node has been missing changes of the owner's flows.
        let lagMs: Int

        package init(count: Int, lagMs: Int) { (self.count, self.lagMs) = (count, lagMs) }

        init?(_ json: JSONValue) {
            if json.isMissing { return nil }
            self.init(count: Int(clamping: json["count"].count), lagMs: Int(clamping: json["lagMs"].count))
        }

        /// A standby is always some milliseconds behind.
        package var isLate: Bool { lagMs >= 100 }
        package var lagText: String { isLate ? " (\(StatusText.age(lagMs)) behind)" : "" }

        func write(to writer: inout JSONWriter) {
            writer.object("kernelFlows") { writer in
                writer.field("count", count)
                writer.field("lagMs", lagMs)
            }
        }
    }

    package struct Conntrack: Sendable, Equatable {
        let entries: Int
        let limit: Int

        package init(entries: Int, limit: Int) { (self.entries, self.limit) = (entries, limit) }

        func write(to writer: inout JSONWriter) {
            writer.object("conntrack") { writer in
                writer.field("entries", entries)
                writer.field("limit", limit)
            }
        }
    }

    func writeKernelMetrics(to writer: inout MetricsWriter) {
        let copies = nodes.compactMap { node in node.kernelFlows.map { (node.id, $0) } }
        writer.family(
            "node_kernel_flows", .gauge, "Flows of kernel frontends that the peer forwards or could take over.")
        for (id, flows) in copies { writer.sample(flows.count, ["peer": id]) }
        writer.family(
            "node_kernel_flows_lag_seconds", .gauge, "How long the peer has been missing changes of the owner's flows.")
        for (id, flows) in copies { writer.sample(Double(flows.lagMs) / 1000, ["peer": id]) }
        writer.family(
            "conntrack_entries", .gauge, "Entries in this machine's conntrack table. Only with kernel frontends.")
        if let conntrack { writer.sample(conntrack.entries) }
        writer.family(
            "conntrack_entries_limit", .gauge, "The limit of this machine's conntrack table (nf_conntrack_max).")
        if let conntrack { writer.sample(conntrack.limit) }
    }
}
