// FailureRun: the seconds in which one fault has failed a backend's clients on this node. Pure.
//
// A run grows second by second, backwards to find its start and then forwards. Served requests end it, rather than time,
// so the same rules fit a busy site and a quiet one.

import Glibc

struct FailureRun: Sendable {
    struct Second: Sendable {
        var atMs: Int64
        var counts: OwnRequests.Counts
        var isBackedUp: Bool
        /// See `Findings.acute`.
        var isAcute: Bool

        var isHealthy: Bool { counts.failed == 0 && !isBackedUp && !isAcute }
    }

    /// Fewer failures may be the backend's usual errors.
    static let faultsMin: UInt64 = 5
    /// Failures with a longer pause between them are unrelated, even if no request was served.
    static let pauseMs: Int64 = 60_000
    /// A run is over if its error rate gives the successes beside it less than this chance.
    private static let chanceMin = 0.002

    private(set) var startMs: Int64
    private(set) var endMs: Int64
    private(set) var counts: OwnRequests.Counts
    /// The requests beyond the end at which the run is growing; nil if the last second belonged to the run.
    private var outside: OwnRequests.Counts?
    /// The error rate in the status, which stands in until the run has enough failures for its own.
    private let reportedShare: Double

    /// Finds the run of the latest failure; nil if there is no recent one.
    /// - Parameter history: oldest first.
    init?(in history: [Second], reportedShare: Double, nowMs: Int64) {
        guard let latest = history.lastIndex(where: { Self.fails($0, atShare: reportedShare) }),
            nowMs - history[latest].atMs <= Self.pauseMs
        else { return nil }
        self.reportedShare = reportedShare
        startMs = history[latest].atMs
        endMs = startMs
        counts = history[latest].counts
        for second in history[..<latest].reversed() {
            if isOver || startMs - second.atMs > Self.pauseMs { break }
            add(second)
        }
        outside = nil
        for second in history[(latest + 1)...] { add(second) }
    }

    var isOver: Bool {
        // The first few requests of a partial fault may overstate its rate.
        let requests = Double(counts.faults + counts.served)
        let isMeasured = counts.served > 0 && counts.faults >= Self.faultsMin
        let certainty = isMeasured ? requests / (requests + Double(ClientOutcomes.tellingMin)) : 1
        return pow(1 - share * certainty, Double(outside?.served ?? 0)) < Self.chanceMin
    }

    private var share: Double { counts.faults >= Self.faultsMin ? counts.faultShare : reportedShare }

    mutating func add(_ second: Second) {
        var added = outside ?? OwnRequests.Counts()
        added.add(second.counts)
        let continues = !isOver && Self.fails(second, atShare: share)
        // The first victims look like single clients, and a hang fails nothing until a timeout.
        let servesNobody = !second.isHealthy && added.served == 0
        let isMilderFault =
            second.counts.faults > 0 && added.faults >= Self.faultsMin
            && added.faultShare >= BackendFact.failedMin.warning
        guard second.isAcute || continues || servesNobody || isMilderFault else {
            if outside == nil {
                // The fault has begun or ended within this second.
                counts.failed += added.faults
                added.failed = added.isolated
            }
            outside = added
            return
        }
        counts.add(added)
        outside = nil
        startMs = min(startMs, second.atMs)
        endMs = max(endMs, second.atMs)
    }

    private static func fails(_ second: Second, atShare share: Double) -> Bool {
        second.isAcute || second.counts.faults > 0 && second.counts.faultShare >= share / 2
    }
}
