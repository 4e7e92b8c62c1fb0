// Timeline+Moves: one row for each time that a node took the VIP, and one for a series of short lapses. Pure.
//
// The new owner records when it took the VIP, and what it saw of the former owner. The former owner records why it gave
// the VIP up, or after a restart how its process had ended. That reason replaces the new owner's guess.

import NodeConfiguration
import NodeSupport

extension Timeline {
    /// How much the clocks of two nodes may differ.
    static let skewMs: Int64 = 2_000
    /// A longer time without an owner has a row of its own, even if the same node takes the VIP again.
    private static let lapseMsMax: Int64 = 5_000
    /// How old the unsynced file `last-run` can be after a power loss, with the kernel's default writeback.
    private static let writebackMs: Int64 = 40_000

    static func moves(_ events: [KeptEvent]) -> [Row] {
        series(acquisitions(events), countMin: 2) { earlier, later in
            earlier.isLapse && later.isLapse && continues(earlier.endMs, at: later.atMs)
        }.compactMap(folded)
    }

    private static func folded(_ lapses: [Row]) -> Row? {
        guard lapses.count > 1, let first = lapses.first, var row = lapses.last else { return lapses.first }
        let totalMs = lapses.compactMap(\.durationMs).reduce(0, +)
        let causes = Reason.allCases.filter { reason in lapses.contains { $0.reason == reason } }.map(\.predicate)
        row.text =
            "the VIP, \(lapses.count) times, last at \(StatusText.date(max(0, row.atMs))) UTC, in all \(StatusText.age(totalMs)) "
            + "without an owner: \(row.from ?? "") \(causes.joined(separator: " or ")), and took it again"
        row.atMs = first.atMs
        row.durationMs = totalMs
        row.occurrences = lapses
        return row
    }

    private static func acquisitions(_ events: [KeptEvent]) -> [Row] {
        let latestMs = Dictionary(events.map { ($0.node, $0.atMs) }, uniquingKeysWith: max)
        let ends = Dictionary(
            grouping: events.filter { $0.kind == .vipReleased || $0.kind == .nodeDown }, by: \.subject)
        let arrivals = inOrder(events.filter { $0.kind == .vipAcquired }, ends: ends, latestMs: latestMs)
        return arrivals.indices.map { index in
            let arrival = arrivals[index]
            let previous = index > 0 ? arrivals[index - 1] : nil
            guard let from = formerOwner(before: arrival, previous) else {
                var row = Row(.start, "\(arrival.subject) \(Reason.started.predicate)", atMs: arrival.atMs)
                row.to = arrival.subject
                row.reason = .started
                return row
            }
            // The bounds are by the former owner's own clock.
            let start = previous.flatMap { $0.subject == from ? $0.atMs : nil } ?? arrival.atMs - arrival.gapMs - skewMs
            let end = arrivals[index...].first { $0.subject == from }?.atMs ?? .max
            let tenure = (ends[from] ?? []).filter { $0.atMs >= start && $0.atMs <= end }
            let departure =
                tenure.first { $0.kind == .vipReleased }
                ?? tenure.first { $0.reason?.endsProcess == true && $0.atMs <= arrival.atMs + skewMs }
                ?? backdatedEnd(of: from, before: start, events)
            // If all nodes were down and the former owner still is, the new owner's own end is the best estimate.
            let lastSign = (tenure + (ends[arrival.subject] ?? [])).map(\.atMs).filter {
                $0 >= start && $0 <= arrival.atMs
            }
            let estimateMs = (departure?.atMs ?? lastSign.max()).map { max(0, arrival.atMs - $0) }
            let gapMs = arrival.former == from ? arrival.gapMs : estimateMs
            // Other nodes may have served while this one was down. Their events tell once they are back.
            let isGapUnknown =
                arrival.reason == .forced && arrival.former != from
                && latestMs.allSatisfy { $0.key == arrival.subject || $0.value < arrival.atMs }
                && (ends[arrival.subject] ?? []).contains {
                    $0.reason?.endsProcess == true && $0.atMs >= start && $0.atMs <= arrival.atMs
                }
            return move(
                arrival, from: from, departure, guess: guess(arrival, from: from, previous), gapMs: gapMs,
                isGapUnknown: isGapUnknown)
        }
    }

    /// Terms order the owners even if their clocks disagree. But a node that takes the VIP without a quorum may have
    /// missed some terms, so it follows all owners that had ended by then. Another one may still have had the VIP.
    private static func inOrder(_ arrivals: [KeptEvent], ends: [String: [KeptEvent]], latestMs: [String: Int64])
        -> [KeptEvent]
    {
        func hasEnded(_ owner: KeptEvent, by atMs: Int64) -> Bool {
            // A machine that is still down can't record its end.
            if latestMs[owner.subject] ?? 0 < atMs { return true }
            return (ends[owner.subject] ?? []).contains {
                ($0.kind == .vipReleased || $0.reason?.endsProcess == true)
                    && $0.atMs >= owner.atMs - ($0.isDatedByFile ? writebackMs : 0) && $0.atMs <= atMs + skewMs
            }
        }
        let latestFirst = arrivals.sorted { $0.term > $1.term }
        return arrivals.map { arrival in
            guard arrival.reason == .forced else { return arrival }
            let missed = latestFirst.prefix { $0.term > arrival.term }
            var placed = arrival
            placed.term =
                missed.first { $0.atMs < arrival.atMs && hasEnded($0, by: arrival.atMs) }?.term ?? arrival.term
            return placed
        }.sorted { ($0.term, $0.atMs) < ($1.term, $1.atMs) }
    }

    /// An end that is dated before a tenure belongs to it, unless the node has started in between.
    private static func backdatedEnd(of node: String, before startMs: Int64, _ events: [KeptEvent]) -> KeptEvent? {
        let latest = events.last {
            (startMs - writebackMs...startMs).contains($0.atMs) && $0.node == node && $0.subject == node
                && ($0.kind == .nodeUp || $0.kind == .nodeDown)
        }
        guard var end = latest, end.isDatedByFile else { return nil }
        end.atMs = startMs
        return end
    }

    /// The new owner may have missed a whole tenure, or have started since the last one.
    private static func formerOwner(before arrival: KeptEvent, _ previous: KeptEvent?) -> String? {
        guard !arrival.former.isEmpty else { return previous?.subject }
        guard let previous else { return arrival.former }
        let isAdjacent = previous.term == arrival.term &- 1 || previous.former == arrival.former
        let isUnseen = previous.atMs > arrival.atMs - arrival.gapMs + skewMs
        return isAdjacent || isUnseen ? previous.subject : arrival.former
    }

    /// The reason for as long as the former owner hasn't given its own.
    private static func guess(_ arrival: KeptEvent, from: String, _ previous: KeptEvent?) -> Reason {
        if arrival.reason == .forced { return .unreachable }
        if arrival.former == from { return arrival.reason ?? .unreachable }
        // Other nodes record the arrival of an earlier version, which never gives a reason.
        let isEarlierVersion = previous?.node != from
        return isEarlierVersion ? .unknown : .unreachable
    }

    private static func move(
        _ arrival: KeptEvent, from: String, _ departure: KeptEvent?, guess: Reason, gapMs: Int64?, isGapUnknown: Bool
    ) -> Row {
        // A fence that reported the end of its main process shows that the machine kept running.
        let known = departure.flatMap { $0.reason == .died && guess == .killed ? nil : $0 }
        let reason = known?.reason ?? guess
        var why = "\(from) \(known?.text ?? reason.predicate)"
        if known == nil, reason == .unreachable { why += "; only \(from) can tell why" }
        if arrival.reason == .forced { why += "; \(arrival.subject) \(Reason.forced.predicate)" }
        let length = gapMs.map { isGapUnknown ? "an unknown time (at most \(StatusText.age($0)))" : StatusText.age($0) }
        let gap = "\(length ?? "some time") without an owner"
        // The former owner's reason is still on its way, or an earlier version recorded none.
        let isUnexplainedHandover = known == nil && guess == .unknown
        let isPlanned = (reason.isPlanned || isUnexplainedHandover) && arrival.reason != .forced
        // No node was ready to take over: a handover takes milliseconds, and a standby has seen the former owner.
        let lackedStandby = gapMs ?? 0 > skewMs && (isPlanned || arrival.former.isEmpty || arrival.reason == .forced)
        let kind: Row.Kind = lackedStandby ? .outage : isPlanned ? .handover : .failover
        let since = lackedStandby ? " since \(StatusText.date(max(0, arrival.atMs - (gapMs ?? 0)))) UTC" : ""
        var row =
            from == arrival.subject
            ? Row(.outage, "the VIP, \(gap): \(why); \(from) took it again", atMs: arrival.atMs - (gapMs ?? 0))
            : Row(kind, "\(gap)\(since): \(why)", atMs: arrival.atMs)
        row.endMs = arrival.atMs
        row.from = from
        row.to = arrival.subject
        row.reason = reason
        row.durationMs = gapMs
        let isSameRun = from == arrival.subject && !reason.endsProcess
        row.isLapse = isSameRun && arrival.reason != .forced && gapMs ?? 0 <= lapseMsMax
        return row
    }
}
