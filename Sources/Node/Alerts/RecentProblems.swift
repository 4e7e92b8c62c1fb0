// RecentProblems: for how long this node has seen each problem of its status. Pure.
//
//                    disappears                   for 10 × `after`
//   ──▶ present ◀──────────────────▶ gone ─────────────────────────▶ over
//                      returns
//
// Each problem has its own timers, so that one which flaps can't hide another.

import Gossip
import NodeStatus

struct RecentProblems: Sendable {
    private static let calmFactor = 10

    /// One problem of the status can have several, each of which is news.
    struct Key: Sendable, Hashable {
        var id: Problem.ID
        /// One of `Problem.parts`, or empty.
        var part = ""
        var isOutage = false

        /// The nodes and the backend whose loss would keep the status from showing this problem.
        fileprivate var prerequisites: [String] { [id.node, part, String(id.subject.prefix { $0 != "/" })] }
    }

    struct Episode: Sendable {
        let sinceMs: Int64
        /// nil while the problem is gone.
        var presentSince: Instant?
        var seenAt: Instant
        var hasReturned = false
        /// A larger problem may hide it: with its last server down, a backend isn't "degraded".
        var isHidden = false
        var total = Duration.zero
        var totalWithQuorum = Duration.zero
    }

    /// In the order of the status.
    private(set) var present: [Problem] = []
    private(set) var episodes: [Key: Episode] = [:]

    /// Continues a problem of an earlier run.
    mutating func restore(_ key: Key, sinceMs: Int64, now: Instant) {
        episodes[key] = Episode(sinceMs: sinceMs, presentSince: now, seenAt: now)
    }

    mutating func observe(_ observation: AlertMachine.Observation, after: Duration, now: Instant) {
        let hasQuorum = observation.hasQuorum
        present = observation.problems.filter(\.isWorthAnAlert)
        let keys = Set(present.flatMap(\.keys))
        let lost = Set(present.compactMap(\.loss))
        for key in keys where episodes[key] == nil {
            episodes[key] = Episode(sinceMs: observation.wallMs, presentSince: now, seenAt: now)
        }
        for (key, var episode) in episodes {
            let isLost = !observation.isComplete || !lost.isDisjoint(with: key.prerequisites)
            // A node is reachable again before its checks have found its problems.
            let isSettling = episode.isHidden && episode.seenAt.duration(to: now) < after
            episode.isHidden = !keys.contains(key) && (isLost || isSettling)
            if keys.contains(key) { episode.extend(to: now, hasQuorum: hasQuorum) } else { episode.presentSince = nil }
            if isLost { episode.seenAt = now }
            episodes[key] = episode.seenAt.duration(to: now) < after * Self.calmFactor ? episode : nil
        }
    }
}

extension RecentProblems.Episode {
    fileprivate mutating func extend(to now: Instant, hasQuorum: Bool) {
        if presentSince == nil {
            presentSince = now
            hasReturned = true
        } else {
            total += seenAt.duration(to: now)
            if hasQuorum { totalWithQuorum += seenAt.duration(to: now) }
        }
        seenAt = now
    }
}

extension Problem {
    var keys: [RecentProblems.Key] {
        let outage = level == .outage ? [RecentProblems.Key(id: id, isOutage: true)] : []
        return (parts.isEmpty ? [""] : parts).map { RecentProblems.Key(id: id, part: $0) } + outage
    }

    /// Anybody on the Internet can cause the problem of one client.
    fileprivate var isWorthAnAlert: Bool {
        level != .notice && id.kind != .oneClientFails && id.kind != .oneClientCannotConnect
    }

    /// The node or backend that has failed as a whole.
    fileprivate var loss: String? {
        if id.kind == .nodeUnreachable || id.kind == .crashLoop { return id.node }
        return id.kind == .backendFails && level == .outage ? id.subject : nil
    }
}
