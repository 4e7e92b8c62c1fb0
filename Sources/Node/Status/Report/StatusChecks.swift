// StatusChecks: the results of all nodes' leadership checks in `/status`, in the metrics and on the page.

import NodeSupport

extension CheckReport {
    init(_ json: JSONValue) {
        self.init(
            name: json["name"].text ?? "", state: State(rawValue: json["state"].text ?? "") ?? .pending,
            output: json["output"].text ?? "")
    }

    func write(to writer: inout JSONWriter) {
        writer.object { writer in
            writer.field("name", name)
            writer.field("state", state.rawValue)
            writer.field("output", output)
        }
    }
}

extension StatusReport {
    /// Each check of each node.
    package var checks: [(node: String, check: CheckReport)] {
        nodes.flatMap { node in node.checks.map { (node.id, $0) } }
    }

    package func writeChecks(to writer: inout MetricsWriter) {
        writer.family("node_check_passing", .gauge, "1 while the peer passes the leadership check.")
        for (node, check) in checks { writer.sample(check.state == .passing, ["peer": node, "check": check.name]) }
    }
}
