// ProblemWatch: decides when a problem is logged: once when it starts, again if it becomes an outage or gets another headline,
// and once when it ends. Pure.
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
        /// The same for a problem's start and its end.
        package var subject: String
        /// See `Problem.publicText`.
        package var publicText: String?
    }

    private struct Episode {
        var problem: Problem
        var since: Instant
        var seenAt: Instant
        /// The level at which the problem was logged; nil if it hasn't been logged yet.
        var loggedLevel: Problem.Level?
        var loggedHeadlines: Set<String> = []
    }

    private var episodes: [Problem.ID: Episode] = [:]

    /// - Parameter problems: all current problems.
    package mutating func logLines(_ problems: [Problem], now: Instant) -> [LogLine] {
        var lines: [LogLine] = []
        for problem in problems where !problem.hasEvent {
            var episode = episodes[problem.id] ?? Episode(problem: problem, since: now, seenAt: now)
            (episode.problem, episode.seenAt) = (problem, now)
            let isNew =
                !episode.loggedHeadlines.contains(problem.what)
                || problem.level == .outage && episode.loggedLevel != .outage
            if isNew, lines.count < Self.linesMax, episode.since.duration(to: now) >= Self.lasting {
                episode.loggedLevel = problem.level
                episode.loggedHeadlines.insert(problem.what)
                lines.append(
                    LogLine(
                        level: problem.level, text: problem.text, subject: problem.id.logSubject,
                        publicText: problem.publicText))
            }
            episodes[problem.id] = episode
        }
        let gone = episodes.filter { $0.value.seenAt != now }.sorted {
            ($0.value.since, $0.key.logSubject) < ($1.value.since, $1.key.logSubject)
        }
        for (id, episode) in gone {
            if episode.loggedLevel == nil {
                episodes[id] = nil
            } else if lines.count < Self.linesMax, episode.seenAt.duration(to: now) >= Self.calm {
                episodes[id] = nil
                let span = episode.since.duration(to: episode.seenAt).milliseconds / 1000
                let text = "resolved after \(StatusText.span(span)): \(episode.problem.what)"
                lines.append(LogLine(level: nil, text: text, subject: id.logSubject))
            }
        }
        return lines
    }
}

extension Problem.ID {
    fileprivate var logSubject: String { "\(kind.name) \(scope)" }
}
