// Runtime+Shortages: what the data plane runs out of, told once a second: places, descriptors, the access log's file.
//
// An event when it begins and one when it has been over for a while: a node at its limit would otherwise fill the
// list with one event per pause.

import Proxy

/// What was told of the data plane's shortages, and when.
struct Shortages {
    /// How long nothing must have been short before that is told.
    static let calmSeconds = 10

    private var pauses = 0
    private var pausesFull = 0
    private var isPausing = false
    private var calm = 0
    private var logProblem: String?

    /// What there is to tell now, called once a second.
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
                news.append(("connections have been accepted without a pause for \(Self.calmSeconds) s", true))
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

    /// That fewer clients are let in than the file says, for want of open files; nil when they aren't.
    static func clientLimit(configured: Int, _ dataPlane: DataPlane) -> String? {
        let servable = dataPlane.connectionsServable
        guard servable < configured else { return nil }
        return
            "each worker lets in \(servable) clients at a time, not the \(configured) of limits.connections: this process "
            + "may open too few files to serve more; raise its limit (LimitNOFILE, ulimit -n)"
    }

    private static func reason(_ totals: Tally<WorkerMetric>, since last: Shortages) -> String {
        totals[.acceptPausesFull] > last.pausesFull
            ? "no new connections are accepted for a moment: a worker has as many as it may have (limits.connections, ulimit -n)"
            : "no new connections are accepted for a moment: descriptors or memory are used up (see ulimit -n)"
    }
}

extension Runtime {
    func tellShortages() {
        for (text, isOver) in shortages.news(dataPlane.totals, logProblem: dataPlane.logProblem) {
            log.add(text.hasPrefix("lines") ? .accessLog : .accept, text, level: isOver ? .info : .warning)
        }
    }
}
