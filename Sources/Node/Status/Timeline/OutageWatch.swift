// OutageWatch: turns the problems at the level `outage` into an event for their start and one for their end. Pure. Called
// once a second.
//
// A backend's problem is judged over many seconds, so it begins and ends later than the failures of its clients. The
// events have the times of those failures.

import NodeConfiguration
import Proxy

package struct OutageWatch: Sendable {
    /// A shorter problem gets no events.
    private static let lastingMs: Int64 = 1_500
    /// Failures with a longer pause between them are unrelated.
    private static let pauseMs: Int64 = 3_500
    /// Failures are counted once a second.
    private static let countingLagMs: Int64 = 1_500
    /// Failures that began even earlier than the problem are the backend's usual errors.
    private static let leadMs: Int64 = 20_000

    /// The latest run of failures of one backend on this node.
    private struct Streak {
        var startMs: Int64
        var lastMs: Int64
        /// The node's count before the run, and now.
        var before: UInt64
        var count: UInt64
    }

    private struct Episode {
        var start: KeptEvent
        let seenAtMs: Int64
        let failuresBefore: UInt64
        var lastHarmMs: Int64?
        /// When the backend last had no server. Later failures have other causes.
        var lastAcuteMs: Int64?
        /// Why the servers went down. Later checks may pass while the servers are still down.
        var downReason: String?
        var failures: UInt64 = 0
        var isRecorded = false
    }

    private let node: String
    private var streaks: [String: Streak] = [:]
    /// By backend, or by `Problem.what`.
    private var episodes: [String: Episode] = [:]

    package init(node: String) { self.node = node }

    /// - Parameter hasClients: the problems affect clients of this node.
    package mutating func step(_ findings: Findings, hasClients: Bool, nowMs: Int64) -> [KeptEvent] {
        count(findings.failures, nowMs: nowMs)
        var events: [KeptEvent] = []
        var current: Set<String> = []
        for problem in findings.problems where hasClients && problem.level == .outage {
            let backend = problem.isOfBackend ? problem.backends.first : nil
            let subject = backend ?? problem.what
            guard current.insert(subject).inserted else { continue }
            var episode = episodes[subject] ?? begin(problem, backend: backend, nowMs: nowMs)
            let isAcute = backend.map(findings.acute.contains) ?? true
            if isAcute, let backend {
                episode.downReason = episode.downReason ?? findings.downReasons[backend]
                episode.start.text = episode.downReason ?? problem.why
            }
            if isAcute {
                episode.lastHarmMs = nowMs
                episode.lastAcuteMs = nowMs
            }
            episodes[subject] = episode
            noteFailures(of: subject, nowMs: nowMs)
            let isDue = episodes[subject]?.lastHarmMs != nil && nowMs - episode.seenAtMs >= Self.lastingMs
            if isDue, !episode.isRecorded {
                episodes[subject]?.isRecorded = true
                events.append(episode.start)
            }
        }
        // The last failures are counted after the problem has ended.
        for subject in episodes.keys where !current.contains(subject) { noteFailures(of: subject, nowMs: nowMs) }
        return events + end { !current.contains($0) }
    }

    private mutating func noteFailures(of subject: String, nowMs: Int64) {
        guard var episode = episodes[subject], let streak = streaks[subject], streak.lastMs >= episode.start.atMs,
            nowMs - (episode.lastAcuteMs ?? nowMs) <= Self.countingLagMs
        else { return }
        episode.lastHarmMs = max(streak.lastMs, episode.lastHarmMs ?? streak.lastMs)
        episode.failures = streak.count -| episode.failuresBefore
        episodes[subject] = episode
    }

    /// Ends the outages of a node that exits.
    package mutating func finish() -> [KeptEvent] { end { _ in true } }

    private mutating func count(_ failures: [String: UInt64], nowMs: Int64) {
        streaks = streaks.filter { failures[$0.key] ?? 0 >= $0.value.count }
        for (backend, count) in failures where count > streaks[backend]?.count ?? 0 {
            var streak = Streak(startMs: nowMs, lastMs: nowMs, before: streaks[backend]?.count ?? 0, count: count)
            if let running = streaks[backend], nowMs - running.lastMs <= Self.pauseMs {
                streak.startMs = running.startMs
                streak.before = running.before
            }
            streaks[backend] = streak
        }
    }

    private func begin(_ problem: Problem, backend: String?, nowMs: Int64) -> Episode {
        let streak = backend.flatMap { streaks[$0] }
        let cause = streak.flatMap { nowMs - $0.lastMs <= Self.pauseMs && nowMs - $0.startMs <= Self.leadMs ? $0 : nil }
        var start = KeptEvent(
            .problem, backend == nil ? problem.text : problem.why, about: backend ?? problem.what, node: node,
            atMs: cause?.startMs ?? nowMs)
        start.backend = backend ?? ""
        return Episode(start: start, seenAtMs: nowMs, failuresBefore: cause?.before ?? streak?.count ?? 0)
    }

    private mutating func end(where isOver: (String) -> Bool) -> [KeptEvent] {
        episodes.keys.filter(isOver).sorted().compactMap { subject in
            guard let episode = episodes.removeValue(forKey: subject), episode.isRecorded else { return nil }
            var event = episode.start
            event.kind = .problemOver
            event.atMs = max(episode.lastHarmMs ?? 0, event.atMs + 1_000)
            event.failures = episode.failures
            return event
        }
    }
}
