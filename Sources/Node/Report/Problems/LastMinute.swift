// LastMinute: samples of this node's data plane counters over the last minute, and the problems that they show. Pure.

import Gossip
import Proxy

struct LastMinute: Sendable {
    private static let span = Duration.seconds(60)
    private static let step = Duration.seconds(5)
    /// The shorter window that is used when it contains enough handshakes.
    private static let nearSpan = Duration.seconds(10)

    private struct Sample {
        let at: Instant
        let frontends: [String: Tally<FrontendMetric>]
        let backends: [String: BackendMetrics]
    }
    private var samples: [Sample] = []
    /// Host names that clients requested, and that no certificate covers any more.
    var lostNames: [String] = []

    mutating func take(
        _ frontends: [String: Tally<FrontendMetric>], _ backends: [String: BackendMetrics], now: Instant
    ) {
        // The last sample is always the current one. Earlier samples are kept `step` apart.
        if samples.count > 1, samples[samples.count - 2].at.duration(to: now) < Self.step { samples.removeLast() }
        samples.append(Sample(at: now, frontends: frontends, backends: backends))
        samples.removeAll { $0.at.duration(to: now) > Self.span }
    }

    var facts: [any Fact] { (handshakes as [any Fact]) + (queues as [any Fact]) }

    /// The first frontend that most clients can't connect to.
    var shutOut: String? { handshakes.first { !$0.problems.isEmpty }?.frontend }

    private var handshakes: [HandshakeFact] {
        guard let first = samples.first, let last = samples.last else { return [] }
        let near = samples.last { $0.at.duration(to: last.at) >= Self.nearSpan } ?? first
        return last.frontends.keys.sorted().map { name in
            let present = handshakes(of: name, from: near, to: last)
            return present.isTelling ? present : handshakes(of: name, from: first, to: last)
        }
    }

    private func handshakes(of frontend: String, from first: Sample, to last: Sample) -> HandshakeFact {
        let (before, after) = (first.frontends[frontend] ?? Tally(), last.frontends[frontend] ?? Tally())
        func count(_ metric: FrontendMetric) -> Int { max(0, after[metric] - before[metric]) }
        let good: [FrontendMetric] = [.newTLS12, .resumedTLS12, .newTLS13, .resumedTLS13]
        return HandshakeFact(
            frontend: frontend, good: good.reduce(0) { $0 + count($1) },
            failed: HandshakeFact.reasons.map { count($0.metric) }, lost: lostNames)
    }

    private var queues: [QueueFact] {
        guard let first = samples.first, let last = samples.last else { return [] }
        func refused(_ backend: BackendMetrics?) -> Int { backend.map { $0[.queueFull] + $0[.queueTimeouts] } ?? 0 }
        return last.backends.sorted { $0.key < $1.key }.map { name, counted in
            QueueFact(backend: name, refused: max(0, refused(counted) - refused(first.backends[name])))
        }
    }
}

/// Requests that were rejected because all servers were at `maxConnections`. No server's metrics include them.
struct QueueFact: Fact {
    private static let refusedMin = 20

    var backend: String
    /// The number rejected by this node in the last minute.
    var refused: Int

    let isOwn = true

    var problems: [Problem] {
        guard refused >= Self.refusedMin else { return [] }
        return [
            Problem(
                .outage,
                "clients of backend \(backend) get 503: \(refused) requests were rejected in the last minute because all servers "
                    + "were at maxConnections; add servers, or raise the limit if they have spare capacity")
        ]
    }
}
