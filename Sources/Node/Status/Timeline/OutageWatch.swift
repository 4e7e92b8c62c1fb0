// OutageWatch: turns the problems that fail clients into an event for their start and one for their end. Pure. Called
// once a second.
//
// A backend's problem is judged over many seconds, so it begins and ends later than the failures of its clients. The
// events have the times of those failures (`FailureRun`).

import NodeConfiguration

package struct OutageWatch: Sendable {
    /// A shorter problem gets no events.
    private static let lastingMs: Int64 = 1_500
    /// The status may take this long to notice that a quiet site fails.
    private static let historySeconds = 180

    private struct Report {
        let sinceMs: Int64
        /// The first planned and the first unplanned lack, in order. Later checks may pass while the servers are down.
        var lacks: [ServerLack] = []
        /// Why the backend last hung or lacked servers. The error rate that lingers afterwards says less.
        var acuteCause: String?
    }

    /// An outage whose start has been recorded.
    private struct Episode {
        var start: KeptEvent
        /// nil unless it is a backend's.
        var run: FailureRun?
        /// When the status last had the problem.
        var reportedAtMs: Int64
        /// The status notices the end of an acute problem without further requests.
        var wasAcute = false

        /// On a quiet site the problem comes and goes with the requests, so its absence isn't enough.
        func isOver(nowMs: Int64) -> Bool {
            guard let run, !wasAcute, !run.isOver else { return true }
            let isTotal = run.counts.served == 0
            return nowMs - (isTotal ? run.endMs : reportedAtMs) > FailureRun.pauseMs
        }
    }

    private let node: String
    private var requests: [String: OwnRequests] = [:]
    /// By backend, the latest seconds that belong to no episode. Healthy backends have none.
    private var histories: [String: [FailureRun.Second]] = [:]
    /// By `Problem.subject`: the problems that the status has now, and the recorded outages.
    private var reports: [String: Report] = [:]
    private var episodes: [String: Episode] = [:]

    package init(node: String) { self.node = node }

    /// - Parameter hasClients: the problems affect clients of this node.
    package mutating func step(_ findings: Findings, hasClients: Bool, nowMs: Int64) -> [KeptEvent] {
        count(findings, hasClients: hasClients, nowMs: nowMs)
        var events: [KeptEvent] = []
        let before = exchange(&reports, with: [:])
        for problem in findings.problems where hasClients && (problem.level == .outage || problem.harm != nil) {
            let subject = problem.subject
            guard reports[subject] == nil else { continue }
            let isAcute = findings.acute.contains(subject)
            var report = before[subject] ?? Report(sinceMs: nowMs)
            if let lack = findings.lacks[subject], !report.lacks.contains(where: { $0.isPlanned == lack.isPlanned }) {
                report.lacks.append(lack)
            }
            if isAcute {
                let lacks = report.lacks.map(\.text).joined(separator: ", then ")
                report.acuteCause = lacks.isEmpty ? problem.cause : lacks
            }
            reports[subject] = report
            let known = episodes[subject]
            guard var episode = known ?? begin(problem, isAcute: isAcute, sinceMs: report.sinceMs, nowMs: nowMs)
            else { continue }
            episode.reportedAtMs = nowMs
            episode.wasAcute = report.acuteCause != nil
            if episode.wasAcute || episode.run?.endMs == nowMs {
                episode.start.text = report.acuteCause ?? problem.cause
            }
            episodes[subject] = episode
            if known == nil { events.append(episode.start) }
        }
        let over = episodes.filter { reports[$0.key] == nil && (!hasClients || $0.value.isOver(nowMs: nowMs)) }
        return events + end(over.keys.sorted())
    }

    /// Ends the outages of a node that exits.
    package mutating func finish() -> [KeptEvent] { end(episodes.keys.sorted()) }

    private mutating func count(_ findings: Findings, hasClients: Bool, nowMs: Int64) {
        let before = exchange(&requests, with: findings.requests)
        for backend in findings.acute.union(requests.keys).union(histories.keys) {
            let own = requests[backend] ?? OwnRequests()
            let second = FailureRun.Second(
                atMs: nowMs, counts: own.totals.increase(since: before[backend]?.totals ?? OwnRequests.Counts()),
                isBackedUp: own.isBackedUp, isAcute: hasClients && findings.acute.contains(backend))
            if episodes[backend] != nil {
                episodes[backend]?.run?.add(second)
            } else if !second.isHealthy || histories[backend] != nil {
                let history = ((histories[backend] ?? []) + [second]).suffix(Self.historySeconds).drop(
                    while: \.isHealthy)
                histories[backend] = history.isEmpty ? nil : Array(history)
            }
        }
    }

    /// nil if the problem is no outage yet.
    private mutating func begin(_ problem: Problem, isAcute: Bool, sinceMs: Int64, nowMs: Int64) -> Episode? {
        guard nowMs - sinceMs >= Self.lastingMs else { return nil }
        var start = KeptEvent(.problem, problem.cause, about: problem.subject, node: node, atMs: sinceMs)
        guard let backend = problem.backend else { return Episode(start: start, reportedAtMs: nowMs) }
        guard let run = FailureRun(in: histories[backend] ?? [], reportedShare: problem.harm?.share ?? 1, nowMs: nowMs)
        else { return nil }
        let isScanner = run.counts.probes > run.counts.served / 2
        let isSignificant = run.counts.faults >= FailureRun.faultsMin && !isScanner
        guard problem.level == .outage || isAcute || isSignificant else { return nil }
        histories[backend] = nil
        start.atMs = run.startMs
        start.backend = backend
        return Episode(start: start, run: run, reportedAtMs: nowMs)
    }

    private mutating func end(_ subjects: [String]) -> [KeptEvent] {
        subjects.compactMap { episodes.removeValue(forKey: $0) }.map { episode in
            var event = episode.start
            event.kind = .problemOver
            event.atMs = max(episode.run?.endMs ?? episode.reportedAtMs, event.atMs + 1_000)
            event.failures = episode.run?.counts.failed ?? 0
            event.served = episode.run?.counts.served ?? 0
            return event
        }
    }
}

extension Problem {
    fileprivate var backend: String? { isOfBackend ? backends.first : nil }
    fileprivate var subject: String { backend ?? what }
    /// The text of the row, which names the backend itself.
    fileprivate var cause: String { harm?.cause ?? (backend == nil ? text : why) }
}
