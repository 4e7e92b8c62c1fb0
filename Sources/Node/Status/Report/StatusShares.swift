// StatusShares: reports servers that temporarily get less than their share of the requests, because they have just come
// up (`slowStart`) or are failing (`outlier`, `adaptive`).

import NodeSupport
package import Proxy

extension StatusReport {
    /// A server's slow start, while it lasts.
    package struct SlowStart: Sendable, Equatable {
        /// The current percentage of the server's weight, 10 to 100.
        package var percent: Int
        /// The time until the server has its full weight.
        var remainingMs: Int

        /// nil when it is over.
        /// - Parameter spanMs: the backend's `slowStart`.
        init?(upSeconds: Double, spanMs: Int) {
            let leftMs = spanMs - Int(min(upSeconds * 1000, Double(spanMs)))
            guard leftMs > 0 else { return nil }
            percent = Int(Proxy.SlowStart.percent(leftMs: UInt64(leftMs), of: UInt64(spanMs)))
            remainingMs = leftMs
        }

        init?(_ json: JSONValue) {
            guard !json.isMissing else { return nil }
            percent = Int(clamping: json["percent"].count)
            remainingMs = Int(clamping: json["remainingMs"].count)
        }

        func write(to writer: inout JSONWriter) {
            writer.object("slowStart") { writer in
                writer.field("percent", percent)
                writer.field("remainingMs", remainingMs)
            }
        }

        /// For display: `at 37%, full weight in 18s`.
        var text: String { "at \(percent)%, full weight in \(StatusText.span(Double(remainingMs) / 1000))" }
    }

    /// A backend's outlier detection settings.
    package struct Outlier: Sendable, Equatable {
        /// The number of consecutive errors after which a node sets a server aside.
        package var errors: Int
        /// Responses with status 500 and above count as errors.
        var statusErrors: Bool

        package init(errors: Int, statusErrors: Bool) { (self.errors, self.statusErrors) = (errors, statusErrors) }

        func write(to writer: inout JSONWriter) {
            writer.object("outlier") { writer in
                writer.field("errors", errors)
                writer.field("statusErrors", statusErrors)
            }
        }

        /// The nodes that currently set a server aside, according to their fresh samples.
        func nodesAside(_ words: [ServerSample]) -> [String] {
            let freshMs = Int(ClusterMetrics.freshFor.milliseconds)
            return words.filter { $0.metrics[.errorsInRow] >= errors && $0.ageMs <= freshMs }.map(\.node)
        }
    }
}

extension Avoidance {
    /// The value in `/status` and in the metrics.
    package var name: String {
        switch self {
        case .errors: "errors"
        case .slow: "slow"
        case .recovering: "recovering"
        case .silent: "silent"
        }
    }

    var explanation: String {
        switch self {
        case .errors: "it fails more requests, or more writes, than the other servers"
        case .slow: "it responds much more slowly than the other servers"
        case .recovering: "it is recovering"
        case .silent: "it accepts requests but doesn't respond"
        }
    }
}

extension StatusReport.Server {
    /// The server is up and ready, but some nodes avoid it, or have set it aside for its errors.
    package var isAside: Bool {
        health == "up" && admin == "ready" && (avoidance != nil || setAsideBy?.isEmpty == false)
    }

    /// For display: why the server gets less than its share; nil if it gets its full share or no requests.
    package var shareText: String? {
        guard health == "up", admin == "ready" else { return nil }
        if let avoidance { return "avoided: \(avoidance.name)" }
        if isAside, let setAsideBy { return "set aside by \(setAsideBy.joined(separator: ", "))" }
        return slowStart.map { "slow start: \($0.text)" }
    }
}

extension StatusMetrics {
    static func writeShares(_ report: StatusReport, to writer: inout MetricsWriter) {
        writer.family(
            "server_slow_start_ratio", .gauge, "With slowStart: the server's current fraction of its weight, 0 to 1.")
        for backend in report.backends where backend.slowStartMs != nil {
            for server in backend.servers {
                let ratio = Double(server.slowStart?.percent ?? 100) / 100
                writer.sample(ratio, ["backend": backend.name, "server": server.id])
            }
        }
        writer.family("server_set_aside", .gauge, "With outlier: 1 while this node has ejected the server for errors.")
        for backend in report.backends where backend.outlier != nil {
            for server in backend.servers {
                let isAside = server.setAsideBy?.contains(report.node) ?? false
                writer.sample(isAside, ["backend": backend.name, "server": server.id])
            }
        }
        writeAvoided(report, to: &writer)
    }

    /// Only avoided servers have a sample, because three series for each server would be too many for a large site.
    private static func writeAvoided(_ report: StatusReport, to writer: inout MetricsWriter) {
        writer.family(
            "server_avoided", .gauge,
            "With adaptive: 1 for each avoided server. The reason is errors, slow, silent or recovering.")
        for backend in report.backends {
            for server in backend.servers {
                guard let reason = server.avoidance?.name else { continue }
                writer.sample(true, ["backend": backend.name, "server": server.id, "reason": reason])
            }
        }
        writer.family(
            "backend_fails_open", .gauge, "With adaptive: 1 while all servers fail their checks but serve requests.")
        for backend in report.backends where backend.isAdaptive {
            writer.sample(backend.failsOpen, ["backend": backend.name])
        }
    }
}
