// ProblemWatch: what the journal is told of problems: of each once when it begins, again if it becomes an outage, and once when it
// ends. Pure.
//
//            there for `lasting`              gone for `calm`
//   new ───────────────────────────▶ told ─────────────────────▶ told that it is over
//    │ gone before                    │ there again: nothing is told
//    ▼
//   forgotten
//
// What passes by itself, as the moments of a hand-over, isn't told. Looked at once a second.

package import Gossip
import NodeBase

package struct ProblemWatch: Sendable {
    package init() {}

    static let lasting = Duration.milliseconds(1500)
    static let calm = Duration.seconds(5)
    /// In one look; the rest waits for the next one.
    static let newsMax = 20

    package struct News: Sendable, Equatable {
        /// nil: it is over.
        package var level: Problem.Level?
        package var text: String
    }

    private struct Episode {
        var problem: Problem
        var since: Instant
        var seenAt: Instant
        /// How bad it was when it was told; nil: it wasn't yet.
        var told: Problem.Level?
    }

    /// By what is wrong.
    private var spells: [String: Episode] = [:]

    /// - Parameter problems: all that there are now.
    package mutating func news(_ problems: [Problem], now: Instant) -> [News] {
        var news: [News] = []
        for problem in problems where !problem.hasEvent {
            var spell = spells[problem.what] ?? Episode(problem: problem, since: now, seenAt: now)
            (spell.problem, spell.seenAt) = (problem, now)
            let isNews = spell.told == nil || problem.level == .outage && spell.told != .outage
            if isNews, news.count < Self.newsMax, spell.since.duration(to: now) >= Self.lasting {
                spell.told = problem.level
                news.append(News(level: problem.level, text: problem.text))
            }
            spells[problem.what] = spell
        }
        let gone = spells.filter { $0.value.seenAt != now }.sorted { $0.value.since < $1.value.since }
        for (what, spell) in gone {
            if spell.told == nil {
                spells[what] = nil
            } else if news.count < Self.newsMax, spell.seenAt.duration(to: now) >= Self.calm {
                spells[what] = nil
                let span = spell.since.duration(to: spell.seenAt).milliseconds / 1000
                news.append(News(level: nil, text: "over after \(StatusText.span(span)): \(what)"))
            }
        }
        return news
    }
}
