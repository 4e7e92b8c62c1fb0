// Runtime+Shortages: logs when the data plane runs out of connection slots or file descriptors, or can't write the
// access log.
//
// An event when it begins and one when it has been over for a while: a node at its limit would otherwise fill the
// list with one event per pause.

import NodeSupport
import Proxy

/// The data plane's shortages as last logged.
struct Shortages {
    /// How long a shortage must be over before its end is logged.
    static let calmSeconds = 10

    private var pauses = 0
    private var pausesFull = 0
    private var isPausing = false
    private var calm = 0
    private var logProblem: String?

    /// Returns the events for what changed. Called once a second.
    mutating func news(_ totals: Tally<WorkerMetric>, logProblem problem: String?) -> [(text: String, isOver: Bool)] {
        var news: [(text: String, isOver: Bool)] = []
        let all = totals[.acceptPausesSystem] + totals[.acceptPausesFull]
        if all > pauses {
            if !isPausing {
                news.append((Self.reason(totals, since: self), false))
                isPausing = true
            }
            calm = 0
        } else if isPausing, totals[.acceptPaused] == 0 {
            calm += 1
            if calm >= Self.calmSeconds {
                isPausing = false
                news.append(
                    (
                        "connections have been accepted without a pause for \(Quantity.text(.seconds(Self.calmSeconds)))",
                        true
                    ))
            }
        }
        pauses = all
        pausesFull = totals[.acceptPausesFull]
        if problem != logProblem {
            news.append((problem.map { "lines are lost: \($0)" } ?? "lines are written again", problem == nil))
            logProblem = problem
        }
        return news
    }

    /// A warning that the limit on open files allows fewer clients than configured; nil if it doesn't.
    static func clientLimit(configured: Int, _ dataPlane: DataPlane) -> String? {
        let servable = dataPlane.connectionsServable
        guard servable < configured else { return nil }
        return
            "each worker accepts \(servable) clients at a time, not the \(configured) of limits.connections: the limit "
            + "on open files is too low; raise it (LimitNOFILE, ulimit -n)"
    }

    private static func reason(_ totals: Tally<WorkerMetric>, since last: Shortages) -> String {
        totals[.acceptPausesFull] > last.pausesFull
            ? "no new connections are accepted for a moment: a worker has reached its connection limit (limits.connections, ulimit -n)"
            : "no new connections are accepted for a moment: out of file descriptors or memory (see ulimit -n)"
    }
}

extension Runtime {
    func tellShortages() {
        for (text, isOver) in shortages.news(dataPlane.totals, logProblem: dataPlane.logProblem) {
            log.add(text.hasPrefix("lines") ? .accessLog : .accept, text, level: isOver ? .info : .warning)
        }
    }
}
