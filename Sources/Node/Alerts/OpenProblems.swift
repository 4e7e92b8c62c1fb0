// OpenProblems: decides which of the status's problems are worth a message, and when they are over. Pure.
//
//            present for `after` in total            absent for 10 × `after`
//   young ────────────────────────────────▶ open ─────────────────────────────▶ resolved
//     │ absent for 10 × `after`
//     ▼
//   forgotten
//
// Each problem has its own timers, so that one which flaps can't hide another. When a message is due, the problems that
// are halfway through a transition complete it, so one incident causes one message.

import Gossip
import NodeStatus

struct OpenProblems: Sendable {
    private static let calmFactor = 10

    /// One problem of the status can have several, each of which is news.
    struct Key: Sendable, Hashable {
        /// `Problem.incident`.
        var what: String
        /// One of `Problem.subjects`, or empty.
        var subject = ""
        var isOutage = false
    }

    /// An open problem as a message lists it.
    struct Entry: Sendable, Equatable {
        var problem: Problem
        /// false: the problem is gone, but may return.
        var isPresent: Bool
    }

    struct Changes {
        var hasOpened = false
        var resolved: [String] = []

        var isEmpty: Bool { !hasOpened && resolved.isEmpty }
    }

    private struct Episode {
        var problem: Problem
        var seenAt: Instant
        var isPresent = false
        /// The problem's position in the status.
        var rank = 0
        var total = Duration.zero
        var openedAt: Instant?

        var isYoung: Bool { isPresent && openedAt == nil }
    }

    private var episodes: [Key: Episode] = [:]

    var openKeys: Set<Key> { Set(episodes.filter { $0.value.openedAt != nil }.keys) }
    var isAnyOpen: Bool { episodes.values.contains { $0.openedAt != nil } }

    /// The present ones first, and among those the latest, so that a shortened message keeps the news.
    var entries: [Entry] {
        func order(_ key: Key, _ episode: Episode) -> (Int, UInt64, Int, String, String, Int) {
            let age = UInt64.max - (episode.openedAt?.nanoseconds ?? 0)
            return (episode.isPresent ? 0 : 1, age, episode.rank, key.what, key.subject, key.isOutage ? 0 : 1)
        }
        var listed: Set<String> = []
        return observable.sorted { order($0.key, $0.value) < order($1.key, $1.value) }
            .filter { listed.insert($0.key.what).inserted }
            .map { Entry(problem: $0.value.problem, isPresent: $0.value.isPresent) }
    }

    func hasOpened(after time: Instant) -> Bool { episodes.values.contains { $0.openedAt ?? time > time } }

    /// Opens the problems that were open in an earlier run.
    mutating func restore(_ keys: Set<Key>, now: Instant) {
        for key in keys {
            let problem = Problem(key.isOutage ? .outage : .warning, key.what)
            episodes[key, default: Episode(problem: problem, seenAt: now)].openedAt = now
        }
    }

    /// - Parameter problems: all problems of the status.
    mutating func observe(_ problems: [Problem], now: Instant) {
        // Anybody on the Internet can cause the problem of one client.
        for (rank, problem) in problems.enumerated() where problem.level != .notice && !problem.isOfOneClient {
            for key in Self.keys(of: problem) {
                var episode = episodes[key] ?? Episode(problem: problem, seenAt: now)
                // The status lists the most severe of equal problems first.
                if episode.isPresent, episode.seenAt == now { continue }
                if episode.isPresent { episode.total += episode.seenAt.duration(to: now) }
                episode.problem = problem
                episode.rank = rank
                episode.seenAt = now
                episode.isPresent = true
                episodes[key] = episode
            }
        }
        for (key, episode) in episodes where episode.seenAt != now { episodes[key]?.isPresent = false }
    }

    /// - Parameter isMessageDue: a message is about to be sent for another reason.
    mutating func advance(after: Duration, isMessageDue: Bool, now: Instant) -> Changes {
        let calm = after * Self.calmFactor
        episodes = episodes.filter { $0.value.openedAt != nil || $0.value.seenAt.duration(to: now) < calm }
        guard isMessageDue || !lasting(after).isEmpty || !absent(for: calm, now: now).isEmpty else { return Changes() }

        let opening = lasting(after / 2)
        for key in opening { episodes[key]?.openedAt = now }
        let ending = absent(for: calm / 2, now: now)
        // Once all open problems are gone, the next message should be "all is well", and that has to be true.
        let areAllGone = !episodes.values.contains { $0.isPresent && !$0.isYoung }
        if areAllGone, ending.count < openKeys.count || episodes.values.contains(where: \.isYoung) { return Changes() }
        for key in ending { episodes[key] = nil }
        return Changes(hasOpened: !opening.isEmpty, resolved: describe(ending))
    }

    private static func keys(of problem: Problem) -> [Key] {
        let what = problem.incident
        let subjects = problem.subjects.isEmpty ? [""] : problem.subjects
        let outage = problem.level == .outage ? [Key(what: what, isOutage: true)] : []
        return subjects.map { Key(what: what, subject: $0) } + outage
    }

    /// The open problems, except those that an outage of their backend hides: with its last server down, it isn't "degraded".
    private var observable: [Key: Episode] {
        let open = episodes.filter { $0.value.openedAt != nil }
        let unserved = Set(open.filter { $0.key.isOutage && $0.value.isPresent }.flatMap(\.value.problem.backends))
        return open.filter { $0.value.isPresent || unserved.isDisjoint(with: $0.value.problem.backends) }
    }

    private func lasting(_ span: Duration) -> [Key] {
        episodes.filter { $0.value.isYoung && $0.value.total >= span }.map(\.key)
    }

    private func absent(for span: Duration, now: Instant) -> [Key] {
        observable.filter { $0.value.seenAt.duration(to: now) >= span }.map(\.key)
    }

    private func describe(_ ended: [Key]) -> [String] {
        let continuing = Set(openKeys.map(\.what))
        let texts = ended.map { key -> String in
            guard continuing.contains(key.what) else { return key.what }
            return key.isOutage ? "\(key.what) (now only a warning)" : "\(key.what) (only for \(key.subject))"
        }
        return Set(texts).sorted()
    }
}
