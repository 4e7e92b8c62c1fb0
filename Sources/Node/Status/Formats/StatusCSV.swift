// StatusCSV: this node's metrics in the columns of haproxy's `/stats;csv`, for the checks and exporters that read
// those.
//
// Consumers find columns by name or position, so all columns are present in haproxy's order, and those that don't apply
// stay empty. As in haproxy, the metrics cover only this process. RFC 4180 quoting.

import NodeSupport
import Proxy

package enum StatusCSV {
    static let columns = [
        "pxname", "svname", "qcur", "qmax", "scur", "smax", "slim", "stot", "bin", "bout", "dreq", "dresp", "ereq",
        "econ", "eresp", "wretr", "wredis", "status", "weight", "act", "bck", "chkfail", "chkdown", "lastchg",
        "downtime", "qlimit", "pid", "iid", "sid", "throttle", "lbtot", "tracked", "type", "rate", "rate_lim",
        "rate_max", "check_status", "check_code", "check_duration", "hrsp_1xx", "hrsp_2xx", "hrsp_3xx", "hrsp_4xx",
        "hrsp_5xx", "hrsp_other", "hanafail", "req_rate", "req_rate_max", "req_tot", "cli_abrt", "srv_abrt",
        "comp_in", "comp_out", "comp_byp", "comp_rsp", "lastsess", "last_chk", "last_agt", "qtime", "ctime", "rtime",
        "ttime", "agent_status", "agent_code", "agent_duration", "check_desc", "agent_desc", "check_rise",
        "check_fall", "check_health", "agent_rise", "agent_fall", "agent_health", "addr", "cookie", "mode",
    ]

    /// The values of haproxy's `type` column.
    private enum Kind: Int { case frontend, backend, server }

    package static func text(_ report: StatusReport) -> [UInt8] {
        var text = Array("# \(columns.joined(separator: ",")),\n".utf8)
        let frontends = report.traffic.frontends
        for (index, frontend) in frontends.enumerated() {
            // Counters that are kept only for the whole node can be attributed to a frontend only if there is just one.
            var values = frontends.count == 1 ? cells(MetricTables.traffic, of: report.traffic.totals) : [:]
            values.merge(cells(MetricTables.frontend, of: frontend)) { _, own in own }
            values["mode"] = frontend.mode
            append(.frontend, frontend.name, "FRONTEND", index, values, to: &text)
        }
        let tcp = Set(frontends.lazy.filter { $0.mode == "tcp" }.flatMap { [$0.backend] + $0.routes.map(\.backend) })
        for (index, backend) in report.backends.enumerated() {
            let mode = tcp.contains(backend.name) ? "tcp" : "http"
            let position = frontends.count + index
            for (number, server) in backend.servers.enumerated() {
                var values = metrics(server)
                (values["sid"], values["mode"]) = (String(number + 1), mode)
                append(.server, backend.name, server.id, position, values, to: &text)
            }
            var values = backend.servesFiles ? metrics(ofFiles: backend) : metrics(backend)
            values["mode"] = mode
            append(.backend, backend.name, "BACKEND", position, values, to: &text)
        }
        return text
    }

    private static func append(
        _ kind: Kind, _ group: String, _ name: String, _ position: Int, _ values: [String: String],
        to text: inout [UInt8]
    ) {
        var values = values
        values["pxname"] = group
        values["svname"] = name
        values["pid"] = "1"
        values["iid"] = String(position + 1)
        values["type"] = String(kind.rawValue)
        if kind != .server { values["sid"] = "0" }
        if kind == .frontend { values["status"] = "OPEN" }
        for column in columns {
            if let value = values[column] { text.append(contentsOf: quote(value).utf8) }
            text.append(UInt8(ascii: ","))
        }
        text.append(UInt8(ascii: "\n"))
    }

    /// The metrics' values by column name.
    private static func cells<Subject>(_ metrics: [Metric<Subject>], of subject: Subject) -> [String: String] {
        sums(metrics, of: [subject])
    }

    private static func sums<Subject>(_ metrics: [Metric<Subject>], of subjects: [Subject]) -> [String: String] {
        var cells: [String: String] = [:]
        for metric in metrics where !metric.columns.isEmpty {
            var sum = 0
            var isMissing = false
            for subject in subjects {
                if case .count(let count) = metric.value(subject) { sum += count } else { isMissing = true }
            }
            if isMissing { continue }
            for column in metric.columns { cells[column] = String(sum) }
        }
        return cells
    }

    private static func metrics(_ server: StatusReport.Server) -> [String: String] {
        var values = cells(MetricTables.server, of: server.metrics)
        values["weight"] = String(server.weight)
        values["addr"] = server.address
        values["status"] = status(server)
        values[server.isBackup ? "bck" : "act"] = "1"
        values[server.isBackup ? "act" : "bck"] = "0"
        values["lastchg"] = String(Int(max(0, min(server.sinceSeconds, 1e9))))
        values["last_chk"] = server.reason
        if server.maxConnections > 0 { values["slim"] = String(server.maxConnections) }
        if let seconds = server.checkSeconds { values["check_duration"] = JSONWriter.text(seconds * 1000, decimals: 0) }
        return values
    }

    private static func metrics(_ backend: StatusReport.Backend) -> [String: String] {
        let up = backend.servers.filter { $0.health == "up" && $0.serviceState == "ready" }
        var values = sums(MetricTables.server, of: backend.servers.map(\.metrics))
        values.merge(cells(MetricTables.backend, of: backend)) { _, own in own }
        values["status"] = up.isEmpty ? "DOWN" : "UP"
        values["act"] = String(up.count { !$0.isBackup })
        values["bck"] = String(up.count(where: \.isBackup))
        values["weight"] = String(up.map(\.weight).reduce(0, +))
        return values
    }

    private static func metrics(ofFiles backend: StatusReport.Backend) -> [String: String] {
        let counted = backend.queue
        var values = cells(MetricTables.backend, of: backend)
        values["status"] = backend.isSiteDown ? "DOWN" : "UP"
        values["stot"] = String(counted[.served] + counted[.failed] + counted[.abandoned])
        let classes: [BackendMetric] = [.responses1, .responses2, .responses3, .responses4, .responses5]
        for (digit, metric) in zip(1..., classes) { values["hrsp_\(digit)xx"] = String(counted[metric]) }
        return values
    }

    private static func status(_ server: StatusReport.Server) -> String {
        switch (server.serviceState, server.health) {
        case ("maint", _), ("evacuated", _): "MAINT"
        case ("drain", "up"): "DRAIN"
        case (_, "up"): "UP"
        case (_, "down"): "DOWN"
        default: "no check"
        }
    }

    private static func quote(_ text: String) -> String {
        guard text.utf8.contains(where: { $0 == 10 || $0 == 13 || $0 == 34 || $0 == 44 }) else { return text }
        let inside = text.utf8.flatMap { $0 == 34 ? [34, 34] : $0 == 10 || $0 == 13 ? [32] : [$0] }
        return "\"\(String(decoding: inside, as: UTF8.self))\""
    }
}
