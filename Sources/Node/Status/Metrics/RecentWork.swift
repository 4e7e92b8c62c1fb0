// RecentWork: a server's recent request outcomes on all nodes together, in ten-second windows: the current window and
// the minute before it. Pure.

import Gossip
package import Proxy

struct RecentWork: Sendable, Equatable {
    static let window = Duration.seconds(10)
    private static let windowsMax = 7

    /// The current window comes first.
    private var windows = [ServerOutcomes()]
    private var since = Instant(nanoseconds: 0)

    /// Adds the outcomes that a node counted between two of its rows.
    mutating func add(_ outcomes: ServerOutcomes, at instant: Instant) {
        rotate(instant)
        windows[0].add(outcomes)
    }

    /// Starts new windows as time passes, and drops the expired ones.
    mutating func rotate(_ now: Instant) {
        let passed = since.duration(to: now).nanoseconds / Self.window.nanoseconds
        guard passed > 0 else { return }
        let fresh = Array(repeating: ServerOutcomes(), count: min(Int(passed), Self.windowsMax))
        windows = Array((fresh + windows).prefix(Self.windowsMax))
        since = passed > Self.windowsMax ? now : since.advanced(by: Self.window * Int(passed))
    }

    /// The outcomes of the last ten to twenty seconds.
    var now: ServerOutcomes { ServerOutcomes(sum: windows.prefix(2)) }
    /// The outcomes of the last sixty to seventy seconds.
    var minute: ServerOutcomes { ServerOutcomes(sum: windows) }
}

/// The outcomes of the requests sent to one server, or to all servers of a backend.
package struct ServerOutcomes: Sendable, Equatable {
    package var requests: UInt64 = 0
    /// Requests that were retried on another server.
    package var retries: UInt64 = 0
    /// Requests without a valid response.
    package var errors: UInt64 = 0
    /// Responses with status 500 and above.
    package var responses5: UInt64 = 0
    /// Those among them that were retried. They count in `retries` too.
    package var retried5: UInt64 = 0
    package var latency = LatencyMetrics()

    /// The outcomes of a server without requests. Sharing them saves a large idle site an allocation per server.
    static let idle = ServerOutcomes()

    package init() {}

    package init(sum parts: some Sequence<ServerOutcomes>) { for part in parts where part != Self.idle { add(part) } }

    /// The name of the window of `RecentWork.now`. Every error rate that people see covers this window.
    package static let windowName = "last 10–20s"

    /// The error rate to compare with a threshold, given these recent outcomes. If they are few, the last minute must
    /// confirm them. The minute alone never counts, or a solved problem would return when traffic stops.
    package func confirmedShare(by minute: ServerOutcomes, requestsMin: UInt64 = tellingMin) -> Double {
        if requests >= requestsMin { return failedShare ?? 0 }
        return minute.requests >= requestsMin ? min(failedShare ?? 0, minute.failedShare ?? 0) : 0
    }

    /// The minimum number of requests for a meaningful error rate.
    static let tellingMin: UInt64 = 20

    /// The difference between two rows from one node.
    init(_ now: ServerRow, since last: ServerRow) {
        func grown(_ field: ServerField) -> UInt64 { ClusterMetrics.grown(now[field], last[field]) }
        (requests, retries, errors) = (grown(.requests), grown(.retries), grown(.errors))
        responses5 = grown(.responses5)
        retried5 = grown(.retried5)
        for (index, (new, old)) in zip(now.latency.counts, last.latency.counts).enumerated() {
            latency.counts[index] = ClusterMetrics.grown(new, old)
        }
    }

    mutating func add(_ other: ServerOutcomes) {
        (requests, retries) = (requests +| other.requests, retries +| other.retries)
        (errors, responses5) = (errors +| other.errors, responses5 +| other.responses5)
        retried5 = retried5 +| other.retried5
        latency.addCounts(of: other.latency)
    }

    var failed: UInt64 { min(requests, errors +| responses5) }

    /// The error rate, 0 to 1; nil without requests.
    package var failedShare: Double? { requests == 0 ? nil : Double(failed) / Double(requests) }

    /// At least half of the requests fail, and there are enough of them to tell.
    package func isFailing(minute: ServerOutcomes) -> Bool {
        confirmedShare(by: minute, requestsMin: Self.tellingMin / 2) >= 0.5
    }

    /// The outcomes as clients see them: an attempt that was retried on another server doesn't count.
    var asSeenByClients: ServerOutcomes {
        var seen = self
        seen.requests = requests -| min(requests, retries)
        seen.errors = errors -| min(errors, retries -| retried5)
        seen.responses5 = responses5 -| retried5
        seen.retries = 0
        seen.retried5 = 0
        return seen
    }
}

extension LatencyMetrics {
    mutating func addCounts(of other: LatencyMetrics) {
        for index in counts.indices { counts[index] = counts[index] +| other.counts[index] }
    }
}
