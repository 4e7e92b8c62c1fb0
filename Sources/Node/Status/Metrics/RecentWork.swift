// RecentWork: the recent outcomes of a server or a backend on all nodes together, in ten-second windows: the current
// window and the minute before it. Pure.

import Gossip
package import Proxy

/// Counts of requests that can be added up, and give an error rate.
package protocol OutcomeCounts: Sendable, Equatable {
    /// No requests. Sharing this value saves a large idle site many allocations.
    static var idle: Self { get }
    var requests: UInt64 { get }
    var failed: UInt64 { get }
    mutating func add(_ other: Self)
}

extension OutcomeCounts {
    /// The minimum number of requests for a meaningful error rate.
    static var tellingMin: UInt64 { 20 }

    package init(sum parts: some Sequence<Self>) {
        self = .idle
        for part in parts where part != Self.idle { add(part) }
    }

    /// The error rate, 0 to 1; nil without requests.
    package var failedShare: Double? { requests == 0 ? nil : min(1, Double(failed) / Double(requests)) }

    /// The error rate to compare with a threshold, given these recent outcomes. If they are few, the last minute must
    /// confirm them. The minute alone never counts, or a solved problem would return when traffic stops.
    func confirmedShare(by minute: Self, requestsMin: UInt64 = tellingMin) -> Double {
        if requests >= requestsMin { return failedShare ?? 0 }
        return minute.requests >= requestsMin ? min(failedShare ?? 0, minute.failedShare ?? 0) : 0
    }
}

typealias RecentWork = Recent<ServerOutcomes>

struct Recent<Outcomes: OutcomeCounts>: Sendable, Equatable {
    static var window: Duration { .seconds(10) }
    private static var windowsMax: Int { 7 }

    /// The current window comes first.
    private var windows = [Outcomes.idle]
    private var since = Instant(nanoseconds: 0)

    /// Adds the outcomes that a node counted between two of its rows.
    mutating func add(_ outcomes: Outcomes, at instant: Instant) {
        rotate(instant)
        windows[0].add(outcomes)
    }

    /// Starts new windows as time passes, and drops the expired ones.
    mutating func rotate(_ now: Instant) {
        let passed = since.duration(to: now).nanoseconds / Self.window.nanoseconds
        guard passed > 0 else { return }
        let fresh = Array(repeating: Outcomes.idle, count: min(Int(passed), Self.windowsMax))
        windows = Array((fresh + windows).prefix(Self.windowsMax))
        since = passed > Self.windowsMax ? now : since.advanced(by: Self.window * Int(passed))
    }

    var isUnused: Bool { windows.allSatisfy { $0 == .idle } }

    /// The outcomes of the last ten to twenty seconds.
    var now: Outcomes { Outcomes(sum: windows.prefix(2)) }
    /// The time that `now` covers, after `rotate`.
    func span(until now: Instant) -> Duration { Self.window + since.duration(to: now) }
    /// The outcomes of the last sixty to seventy seconds.
    var minute: Outcomes { Outcomes(sum: windows) }
}

/// The outcomes of the attempts at one server, or at all servers of a backend.
package struct ServerOutcomes: OutcomeCounts {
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

    package static let idle = ServerOutcomes()

    package init() {}

    /// The name of the window of `RecentWork.now`. Every error rate that people see covers this window.
    package static let windowName = "last 10–20s"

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

    package mutating func add(_ other: ServerOutcomes) {
        (requests, retries) = (requests +| other.requests, retries +| other.retries)
        (errors, responses5) = (errors +| other.errors, responses5 +| other.responses5)
        retried5 = retried5 +| other.retried5
        latency.addCounts(of: other.latency)
    }

    package var failed: UInt64 { min(requests, errors +| responses5) }

    /// At least half of the requests fail, and there are enough of them to tell.
    package func isFailing(minute: ServerOutcomes) -> Bool {
        confirmedShare(by: minute, requestsMin: Self.tellingMin / 2) >= 0.5
    }
}

extension LatencyMetrics {
    mutating func addCounts(of other: LatencyMetrics) {
        for index in counts.indices { counts[index] = counts[index] +| other.counts[index] }
    }
}
