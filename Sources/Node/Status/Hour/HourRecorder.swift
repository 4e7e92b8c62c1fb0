// HourRecorder: adds up the rows of all nodes into an `Hour`. Pure. Part of the reporter's `ServerLedger`.

import Gossip
import NodeConfiguration
import Proxy

/// Whose traffic this node can count at the moment. The numbers are node indices.
package struct Coverage: Sendable {
    /// A node that stalls for longer has missed rows and events.
    package static let stallMax = Duration.seconds(5)

    /// The nodes whose metrics arrive, including this one.
    let heard: [Int]
    /// The nodes that clients connect to; nil if this node is cut off and can't know.
    let serving: [Int]?

    package init(heard: [Int] = [], serving: [Int]? = nil) { (self.heard, self.serving) = (heard, serving) }

    package var isComplete: Bool { serving?.allSatisfy(heard.contains) ?? false }
}

package struct HourRecorder: Sendable {
    /// A lower bound on the rows that a node's bulletins carry, with names of usual length.
    private static let rowsPerSecond = 300

    /// The part of a row's increase that has yet to be counted, evenly over a span of time.
    private struct Remainder {
        let backend: String
        var requests: Float
        var failures: Float
        var from: Instant
        let until: Instant
    }

    package private(set) var hour = Hour()
    private var remainders: [Remainder] = []
    /// By backend, the response times of the current step.
    private var latencies: [String: LatencyMetrics] = [:]
    private var clusterLatency = LatencyMetrics()
    /// By node, since when its metrics have arrived without an interruption.
    private var heardSince: [Int: Instant] = [:]
    private var closedAt: Instant?

    /// How long a peer must be heard until each of its rows has arrived twice, so that its traffic is known.
    package static func warmUp(rowCount: Int) -> Duration { .seconds(3 + 2 * rowCount / rowsPerSecond) }

    /// Fills gaps from another node's `Hour.bytes`. Malformed bytes change nothing.
    package mutating func merge(_ bytes: [UInt8]) { if let other = Hour(bytes) { hour.merge(other) } }

    mutating func record(_ increases: [ClusterMetrics.Increase], from node: Int, now: Instant) {
        guard let heard = heardSince[node] else { return }
        // An increase across an interruption belongs to an unknown time.
        for increase in increases where increase.since >= heard {
            remainders.append(
                Remainder(
                    backend: increase.backend, requests: Float(increase.outcomes.requests),
                    failures: Float(increase.outcomes.failed), from: now,
                    until: now.advanced(by: increase.since.duration(to: now))))
            guard let latency = increase.latency else { continue }
            latencies[increase.backend, default: LatencyMetrics()].addCounts(of: latency)
            clusterLatency.addCounts(of: latency)
        }
    }

    /// - Parameter rowCount: the number of rows that each node reports in rotation.
    mutating func close(_ second: ServerSecond, rowCount: Int) {
        let now = second.now
        let elapsed = exchange(&closedAt, with: now)?.duration(to: now) ?? .zero
        if hour.nowMs > 0 { hour.adjustClock(byMs: second.wallMs - hour.nowMs - Int64(elapsed.milliseconds)) }
        let before = elapsed > Coverage.stallMax ? [:] : heardSince
        heardSince = Dictionary(uniqueKeysWithValues: second.coverage.heard.map { ($0, before[$0] ?? now) })
        let warmUp = Self.warmUp(rowCount: rowCount)
        let isObserved = second.coverage.serving?.allSatisfy { node in
            heardSince[node].map { $0.duration(to: now) >= (node == second.node ? .seconds(1.5) : warmUp) } ?? false
        }
        let due = takeDue(now)
        if isObserved == true { count(due, over: elapsed) }
        guard hour.advance(toMs: second.wallMs) else { return }
        (latencies, clusterLatency) = ([:], LatencyMetrics())
        // A removed backend keeps its samples while there is room, since a container may be back in a moment.
        guard hour.backends.count == Hour.backendsMax else { return }
        let names = Set(second.servers.names)
        hour.backends = hour.backends.filter { names.contains($0.key) }
    }

    /// Removes the parts of the remainders that lie before `now`, and sums them by backend.
    private mutating func takeDue(_ now: Instant) -> [String: Hour.Sample] {
        var due: [String: Hour.Sample] = [:]
        remainders = remainders.compactMap { whole in
            guard whole.from < now else { return whole }
            let passed = whole.from.duration(to: now).milliseconds
            let share = Float(passed / max(passed, whole.from.duration(to: whole.until).milliseconds))
            due[whole.backend, default: Hour.Sample()].requests += whole.requests * share
            due[whole.backend, default: Hour.Sample()].failures += whole.failures * share
            var rest = whole
            (rest.requests, rest.failures, rest.from) = (
                whole.requests * (1 - share), whole.failures * (1 - share), now
            )
            return share < 1 ? rest : nil
        }
        return due
    }

    private mutating func count(_ due: [String: Hour.Sample], over elapsed: Duration) {
        var sum = Hour.Sample()
        for (backend, part) in due {
            let latency = latencies[backend]
            hour.update(backend) { $0.add(part, latency) }
            (sum.requests, sum.failures) = (sum.requests + part.requests, sum.failures + part.failures)
        }
        hour.cluster[Hour.stepCount - 1].add(sum, clusterLatency)
        hour.observedMs[Hour.stepCount - 1] += Int(elapsed.milliseconds)
    }
}

extension Hour.Sample {
    /// - Parameter latency: the response times of the whole step.
    fileprivate mutating func add(_ part: Self, _ latency: LatencyMetrics?) {
        (requests, failures) = (max(0, requests + part.requests), failures + part.failures)
        guard let median = latency?.percentile(0.5), let tail = latency?.percentile(0.99) else { return }
        (p50, p99) = (Float(median), Float(tail))
    }
}
