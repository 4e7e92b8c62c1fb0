// OutcomeHistory: the recent outcomes of one backend on all nodes together, and the summary that the status shows. Pure.

import Gossip
import Proxy

/// What the clients of a backend get at present.
package struct OutcomeSummary: Sendable, Equatable {
    /// How sure it is that a site which has gone from 2xx to only 4xx is broken.
    package enum Only4xx: Sendable {
        /// A scanner on a quiet site looks the same.
        case suspected
        /// The change has lasted, and has interrupted steady traffic.
        case confirmed
    }

    /// The last ten to twenty seconds, with the current gauges.
    package var lately = ClientOutcomes.idle
    package var minute = ClientOutcomes.idle
    /// The mean over `lately`.
    package var requestsPerSecond = 0.0
    package var only4xx: Only4xx?
    /// The failures since a request was last served.
    var failuresInRow: UInt64 = 0
    /// So many requests have been served since the last failure that it can't be luck.
    var hasRecovered = false
    /// The index of the node that last had no usable server for a request.
    var nodeWithoutServer: Int?

    /// The error rate to compare with a threshold.
    package var confirmedShare: Double {
        hasRecovered ? 0 : lately.withoutIsolated.confirmedShare(by: minute.withoutIsolated)
    }

    /// Most recent failures are those of a single client, while others are served.
    var areFailuresIsolated: Bool { lately[.isolated] > lately.failed / 2 }
}

struct OutcomeHistory: Sendable {
    /// A backend has recovered after this time without failures, if its error rate predicted this many.
    private static let recovery = (span: Duration.seconds(3), failures: 5.0)
    /// Successes or 4xx responses are steady once they have continued for this long.
    private static let steadySpan = Duration.seconds(5)

    /// Responses of one kind without a long pause.
    private struct Run {
        var pauseMax = RecentWork.window * 2
        var count: UInt64 = 0
        var first = Instant(nanoseconds: 0)
        var last = Instant(nanoseconds: 0)

        var isSteady: Bool { first.duration(to: last) >= OutcomeHistory.steadySpan }

        func continues(at now: Instant) -> Bool { count > 0 && last.duration(to: now) <= pauseMax }

        mutating func add(_ responses: UInt64, at now: Instant) {
            if !continues(at: now) { self = Run(pauseMax: pauseMax, first: now) }
            count = count +| responses
            last = now
        }
    }

    private var recent = Recent<ClientOutcomes>()
    private var failures = Run(pauseMax: .milliseconds(FailureRun.pauseMs))
    private var servedInRow: UInt64 = 0
    private var successes = Run()
    /// The 4xx responses since the last success.
    private var clientErrors = Run()
    private var nodeWithoutServer: Int?

    mutating func add(_ increase: ClientOutcomes, from node: Int, at now: Instant) {
        recent.add(increase, at: now)
        let failed = increase.withoutIsolated.failed
        if failed > 0 { failures.add(failed, at: now) }
        if increase[.served] > 0 || increase.successes > 0 { failures.count = 0 }
        servedInRow = failed > 0 ? 0 : servedInRow +| increase[.served]
        if increase[.noServer] > 0 { nodeWithoutServer = node }
        if increase.successes > 0 {
            successes.add(increase.successes, at: now)
            clientErrors = Run()
        } else if increase[.responses4] > 0 {
            clientErrors.add(increase[.responses4], at: now)
        }
    }

    func summary(now: Instant) -> OutcomeSummary {
        if recent.isUnused { return OutcomeSummary() }
        var recent = recent
        recent.rotate(now)
        var summary = OutcomeSummary(lately: recent.now, minute: recent.minute, only4xx: only4xx(now: now))
        summary.requestsPerSecond = Double(summary.lately.requests) * 1000 / recent.span(until: now).milliseconds
        let lately = summary.lately.withoutIsolated
        summary.failuresInRow = lately.failed > 0 ? failures.count : 0
        summary.nodeWithoutServer = nodeWithoutServer
        let requestsBefore = max(1, lately.requests -| servedInRow)
        let predicted = Double(servedInRow) * Double(lately.failed) / Double(requestsBefore)
        summary.hasRecovered =
            predicted >= Self.recovery.failures && failures.last.duration(to: now) >= Self.recovery.span
        return summary
    }

    private func only4xx(now: Instant) -> OutcomeSummary.Only4xx? {
        guard min(successes.count, clientErrors.count) >= ClientOutcomes.tellingMin,
            successes.continues(at: clientErrors.first), clientErrors.continues(at: now)
        else { return nil }
        // At their former rate, the successes that are missing by now.
        let successMs = max(1, successes.first.duration(to: successes.last).milliseconds)
        let missing = Double(successes.count) * successes.last.duration(to: clientErrors.last).milliseconds / successMs
        let isSure = successes.isSteady && clientErrors.isSteady && missing >= Double(ClientOutcomes.tellingMin)
        return isSure ? .confirmed : .suspected
    }
}
