// StatusScaling: a backend's autoscaling state in a status report.

import NodeSupport

extension StatusReport {
    /// A backend's `autoscale`: what is configured, what the cluster agreed on, and what this node sees.
    package struct Autoscale: Sendable, Equatable {
        package var min: Int
        package var max: Int
        /// The target load per server, in `unit`: `requests/s` or `sessions`.
        var perServer: Int
        var unit: String
        /// The number of servers that are up, ready and not backups.
        var serving: Int
        /// nil while nothing is decided.
        package var desired: Int?
        var reason: String
        var sinceSeconds: Double?
        /// The mean load over the window; nil until the window is full.
        package var load: Double?
        /// Why autoscaling is paused; nil if it isn't.
        package var problem: String?

        package init(
            min: Int, max: Int, perServer: Int, unit: String, serving: Int = 0, desired: Int? = nil, reason: String,
            sinceSeconds: Double? = nil, load: Double? = nil, problem: String? = nil
        ) {
            self.min = min
            self.max = max
            self.perServer = perServer
            self.unit = unit
            self.serving = serving
            self.desired = desired
            self.reason = reason
            self.sinceSeconds = sinceSeconds
            self.load = load
            self.problem = problem
        }
    }
}

extension StatusReport.Autoscale {
    func write(to writer: inout JSONWriter) {
        writer.object("autoscale") { writer in
            writer.field("min", min)
            writer.field("max", max)
            writer.field("perServer", perServer)
            writer.field("unit", unit)
            writer.field("serving", serving)
            writer.field("desired", desired)
            writer.field("reason", reason)
            writer.field("sinceSeconds", sinceSeconds, decimals: 1)
            writer.field("load", load, decimals: 1)
            writer.field("problem", problem)
        }
    }

    init?(_ json: JSONValue) {
        guard !json.isMissing else { return nil }
        self.init(
            min: Int(clamping: json["min"].count), max: Int(clamping: json["max"].count),
            perServer: Int(clamping: json["perServer"].count), unit: json["unit"].text ?? "",
            serving: Int(clamping: json["serving"].count),
            desired: json["desired"].isMissing ? nil : Int(clamping: json["desired"].count),
            reason: json["reason"].text ?? "",
            sinceSeconds: json["sinceSeconds"].isMissing ? nil : json["sinceSeconds"].number,
            load: json["load"].isMissing ? nil : json["load"].number, problem: json["problem"].text)
    }

    /// For display: `5 servers desired for 2m5s (2 to 9), 4 serving; 412 requests/s, 100 per server`.
    package var text: String {
        let wanted = desired.map { "\(StatusText.count($0, "server")) desired" } ?? "no desired count"
        let span = sinceSeconds.map { " for \(StatusText.span($0))" } ?? ""
        let why = problem.map { "autoscaling is paused: \($0)" } ?? reason
        return "\(wanted)\(span) (\(min) to \(max)), \(serving) serving\(why.isEmpty ? "" : "; \(why)")"
    }
}

extension StatusMetrics {
    static func writeScaling(_ report: StatusReport, to writer: inout MetricsWriter) {
        let scaled = report.backends.filter { $0.autoscale != nil }
        writer.family("backend_desired_servers", .gauge, "With autoscale: desired number of servers for the load.")
        for backend in scaled {
            if let desired = backend.autoscale?.desired { writer.sample(desired, ["backend": backend.name]) }
        }
        writer.family("backend_serving_servers", .gauge, "With autoscale: servers that are up, ready and not backups.")
        for backend in scaled { writer.sample(backend.autoscale?.serving ?? 0, ["backend": backend.name]) }
        writer.family("backend_scaling_servers_max", .gauge, "With autoscale: maximum number of servers.")
        for backend in scaled { writer.sample(backend.autoscale?.max ?? 0, ["backend": backend.name]) }
        writer.family(
            "backend_scaling_load", .gauge, "With autoscale: measured load, in requests per second or sessions.")
        for backend in scaled {
            if let load = backend.autoscale?.load { writer.sample(load, ["backend": backend.name]) }
        }
        writer.family("backend_scaling_decided", .gauge, "With autoscale: 1 while active, 0 while paused.")
        for backend in scaled { writer.sample(backend.autoscale?.problem == nil, ["backend": backend.name]) }
    }
}
