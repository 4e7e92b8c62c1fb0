// TrafficRates: the cluster's requests and new connections per minute. It adds up all nodes, so a handover doesn't
// change it. Pure.

package import Gossip
import Proxy

package struct TrafficRates: Sendable {
    package struct Counts: Sendable {
        package var requests = 0
        var connections = 0

        package init(requests: Int = 0, connections: Int = 0) {
            (self.requests, self.connections) = (requests, connections)
        }
    }

    private static let span = Duration.seconds(60)
    /// By member index.
    private var latest: [Int: Counts] = [:]
    private var marks: [(at: Instant, sum: Counts)] = []

    package init() {}

    /// - Parameter totals: by member index, each since that node's start.
    package mutating func record(_ totals: [Int: Counts], now: Instant) {
        var sum = marks.last?.sum ?? Counts()
        for (member, counts) in totals {
            let before = latest.updateValue(counts, forKey: member) ?? counts
            sum.requests = sum.requests +| max(0, counts.requests - before.requests)
            sum.connections = sum.connections +| max(0, counts.connections - before.connections)
        }
        marks.append((now, sum))
        // The idle time before the traffic began says nothing about the next minute.
        while marks.count > 1,
            marks[0].at.duration(to: now) > Self.span || marks[0].sum.requests == marks[1].sum.requests
        {
            marks.removeFirst()
        }
    }

    /// Extrapolated if the traffic began less than a minute ago.
    package var perMinute: Counts {
        guard let first = marks.first, let last = marks.last, last.at > first.at else { return Counts() }
        let factor = Self.span.milliseconds / first.at.duration(to: last.at).milliseconds
        func rate(_ count: KeyPath<Counts, Int>) -> Int {
            Int(min(1e15, Double(last.sum[keyPath: count] - first.sum[keyPath: count]) * factor))
        }
        return Counts(requests: rate(\.requests), connections: rate(\.connections))
    }
}
