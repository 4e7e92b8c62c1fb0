// ProblemWatch: decides when a problem is logged: once when it starts, again if it becomes an outage, and once when it
// ends. Pure.
//
//          present for `lasting`               absent for `calm`
//   new ───────────────────────────▶ logged ─────────────────────▶ logged as resolved
//    │ disappears earlier             │ reappears: nothing is logged
//    ▼
//   forgotten
//
// Transient problems, such as those during a handover, aren't logged. Called once a second.

package import Gossip
import NodeSupport

package struct ProblemWatch: Sendable {
    package init() {}

    static let lasting = Duration.milliseconds(1500)
    static let calm = Duration.seconds(5)
    /// Log entries per call. The rest waits for the next call.
    static let linesMax = 20

    package struct LogLine: Sendable, Equatable {
        /// nil: the problem is resolved.
        package var level: Problem.Level?
        package var text: String
        /// `Problem.what`.
        package var what: String
    }

    private struct Episode {
        var problem: Problem
        var since: Instant
        var seenAt: Instant
        /// The level at which the problem was logged; nil if it hasn't been logged yet.
        var loggedLevel: Problem.Level?
    }

    /// Keyed by `Problem.what`.
    private var episodes: [String: Episode] = [:]

    /// - Parameter problems: all current problems.
    package mutating func logLines(_ problems: [Problem], now: Instant) -> [LogLine] {
        var lines: [LogLine] = []
        for problem in problems where !problem.hasEvent {
            let what = problem.what
            var episode = episodes[what] ?? Episode(problem: problem, since: now, seenAt: now)
            (episode.problem, episode.seenAt) = (problem, now)
            let isNew = episode.loggedLevel == nil || problem.level == .outage && episode.loggedLevel != .outage
            if isNew, lines.count < Self.linesMax, episode.since.duration(to: now) >= Self.lasting {
                episode.loggedLevel = problem.level
                lines.append(LogLine(level: problem.level, text: problem.text, what: what))
            }
            episodes[what] = episode
        }
        let gone = episodes.filter { $0.value.seenAt != now }.sorted {
            ($0.value.since, $0.key) < ($1.value.since, $1.key)
        }
        for (what, episode) in gone {
            if episode.loggedLevel == nil {
                episodes[what] = nil
            } else if lines.count < Self.linesMax, episode.seenAt.duration(to: now) >= Self.calm {
                episodes[what] = nil
                let span = episode.since.duration(to: episode.seenAt).milliseconds / 1000
                lines.append(LogLine(level: nil, text: "resolved after \(StatusText.span(span)): \(what)", what: what))
            }
        }
        return lines
    }
}
