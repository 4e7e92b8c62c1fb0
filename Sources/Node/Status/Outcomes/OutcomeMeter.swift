// OutcomeMeter: turns this node's counters of one backend into the row that all nodes get. Pure; stepped once a second.

import Proxy

struct OutcomeMeter: Sendable {
    private static let copied: [(field: OutcomeField, metric: BackendMetric)] = [
        (.served, .served), (.refused, .refused), (.failed, .failed), (.abandoned, .abandoned),
        (.serverErrors, .serverErrors), (.responses1, .responses1), (.responses2, .responses2),
        (.responses3, .responses3), (.responses4, .responses4), (.responses5, .responses5),
    ]

    /// A new backend may inherit the counters of a removed one, so the first reading is only a baseline.
    private var last: Tally<BackendMetric>?
    private var watch = WaitWatch()
    private var clients = ClientWatch()
    /// nil until the backend has had a request.
    private var totals: ClientOutcomes?
    private(set) var own = OwnRequests()

    /// Returns the rows to send. The first one ever is all zeros, as the recipients' baseline.
    mutating func step(_ metrics: BackendMetrics, hasHTTPCheck: Bool) -> [ClientOutcomes] {
        let counted = metrics.counted
        let isolated = clients.step(metrics.clients)
        let before = exchange(&last, with: counted) ?? counted
        if counted == before, watch.isIdle { return totals.map { [$0] } ?? [] }
        func grown(_ metrics: BackendMetric...) -> Int { metrics.reduce(0) { $0 + max(0, counted[$1] - before[$1]) } }
        let impatient = min(isolated[.gaveUp], grown(.gaveUp), grown(.abandoned))
        watch.step(
            WaitWatch.Second(
                ended: grown(.served, .failed, .abandoned) - impatient, abandoned: grown(.abandoned) - impatient,
                gaveUp: grown(.gaveUp) - impatient,
                prompt: grown(.promptResponses), late: grown(.lateResponses),
                responses: grown(.responses1, .responses2, .responses3, .responses4), waiting: counted[.waiting]),
            hasHTTPCheck: hasHTTPCheck)
        own.isBackedUp = watch.isBackedUp
        own.totals.add(
            OwnRequests.Counts(
                served: UInt64(grown(.served)), failed: UInt64(grown(.failed, .gaveUp)),
                isolated: UInt64(isolated[.failed] + impatient),
                probes: clients.hasSingleClient ? UInt64(grown(.responses4)) : 0))
        var row = totals ?? .idle
        for (field, metric) in Self.copied { row[field] += UInt64(grown(metric)) }
        let queueErrors = grown(.queueFull, .queueTimeouts)
        row[.queueErrors] += UInt64(queueErrors)
        row[.noServer] += UInt64(clamping: grown(.unserved) - queueErrors)
        row[.isolated] += UInt64(isolated[.failed])
        row[.unanswered] = UInt64(watch.unanswered)
        row[.waiting] = UInt64(clamping: counted[.waiting])
        row[.overdue] = UInt64(clamping: watch.overdue)
        let isFirst = totals == nil
        totals = row
        return isFirst ? [.idle, row] : [row]
    }
}
