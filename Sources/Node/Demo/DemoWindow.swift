// DemoWindow: evaluates client results and VIP ownership in a time window against the failover guarantees ("promises").
// The demo and its scenarios use it. No I/O.

/// One step's measurements. Times are CLOCK_BOOTTIME nanoseconds.
struct DemoWindow {
    var from: UInt64
    var to: UInt64
    /// The whole record, from the start of the lab.
    var ownership: OwnershipRecord
    /// Requests in the window on new connections (`fresh`) and on keep-alive connections (`kept`).
    var fresh: [LoadResult]
    var kept: [LoadResult]
    /// Idle connections that were closed without notice. No request was lost.
    var dropped: [LoadResult]
    /// Requests of a client that clears its neighbour cache before each connection.
    var cold: [LoadResult]
    /// Downloads and WebSockets.
    var streams: [LoadResult]
    /// Delayed requests have been turned into failures: see `countingDelays`.
    private var countsDelays = false

    init(
        from: UInt64, to: UInt64, ownership: OwnershipRecord, fresh: [LoadResult], kept: [LoadResult],
        cold: [LoadResult] = [], streams: [LoadResult] = []
    ) {
        self.from = from
        self.to = to
        self.ownership = ownership
        // Also include failed and delayed requests that were in flight when the window began.
        let isInside = { (result: LoadResult) in
            result.start < to
                && (result.start >= from || (result.end >= from && (!result.outcome.isSuccess || result.isDelayed)))
        }
        self.fresh = fresh.filter(isInside)
        let all = kept.filter(isInside)
        self.kept = all.filter { $0.outcome != .dropped }
        dropped = all.filter { $0.outcome == .dropped }
        self.cold = cold.filter(isInside)
        self.streams = streams.filter(isInside)
    }

    /// The window in which delayed requests count as timeouts. Patient clients would otherwise hide an outage.
    var countingDelays: DemoWindow {
        func strict(_ result: LoadResult) -> LoadResult {
            result.isDelayed
                ? LoadResult(start: result.start, end: result.end, outcome: .answerTimeout, who: nil) : result
        }
        var window = self
        window.fresh = fresh.map(strict)
        window.kept = kept.map(strict)
        window.countsDelays = true
        return window
    }

    /// The disruption that a step may cause.
    struct Allowance {
        /// The longest outage of clients with new connections, milliseconds; nil: no request may fail.
        var outageMs: Double?
        /// The longest time without a VIP owner, in milliseconds; nil: no separate limit.
        var withoutOwnerMs: Double?
        /// Requests on keep-alive connections may also fail.
        var keptMayFail = false
        /// How long two nodes may have the VIP, in milliseconds. It is positive only for a crash in `trust` mode. A
        /// negative value also forbids two replies to a single probe.
        var overlapMs = 0.0
        /// Only requests that were in flight while the VIP moved may fail, on any kind of connection.
        var onlyInFlight = false
        /// How long neighbours may take to learn of a move, in milliseconds; nil: not checked.
        var settlingMs: Double? = 50
        /// The expected number of VIP moves; nil: not checked.
        var moves: Int?
        /// No connection may break, even if no request is lost.
        var keepsConnections = false

        /// The promise as the user sees it, without the extra time allowed on a busy machine.
        var promise: String {
            let clients = outageMs.map { "new clients are served again within \(DemoWindow.ms($0))" }
            let owner = withoutOwnerMs.map { "the VIP has an owner again within \(DemoWindow.ms($0))" }
            if let clients { return [clients, owner].compactMap(\.self).joined(separator: ", ") }
            return [owner, "no request is lost or delayed"].compactMap(\.self).joined(separator: ", ")
        }

        /// The same allowance with longer time limits, for a slow or busy machine.
        /// - Parameter stalledMs: how long the CPUs stalled, according to `HiccupMeter`.
        func stretched(stalledMs: Double) -> Allowance {
            let longer = { (limit: Double) in limit * 1.5 + 20 + stalledMs * 2 }
            var stretched = self
            stretched.outageMs = outageMs.map(longer)
            stretched.withoutOwnerMs = withoutOwnerMs.map(longer)
            stretched.settlingMs = settlingMs.map(longer)
            return stretched
        }
    }

    var changes: OwnershipRecord { ownership.since(from) }

    /// The VIP's owner at the start and at the end of the window.
    var ownerBefore: String? { ownership.owners(at: from).first }
    var ownerAfter: String? { ownership.owners(at: to).first }

    /// The longest time in which no node answered for the VIP, whether or not it moved, in milliseconds.
    var withoutOwnerMs: Double {
        let spans = changes.gaps + changes.lapses.filter { $0.from < to }
        return spans.map { Double(min($0.to ?? to, to) - min($0.from, to)) / 1e6 }.max() ?? 0
    }

    /// When the last new owner acquired the VIP; nil if it didn't move.
    var takenAt: UInt64? { changes.changes.last { $0.owns && $0.at > from }?.at }

    /// How often the VIP went from one node to another.
    var moveCount: Int {
        var (owner, count) = (ownerBefore, 0)
        for change in changes.changes where change.owns && change.at <= to {
            if let owner, owner != change.node { count += 1 }
            owner = change.node
        }
        return count
    }

    /// Each set of simultaneous owners, with the duration inside the window.
    var overlaps: [(nodes: [String], milliseconds: Double)] {
        ownership.overlaps.filter { ($0.to ?? to) > from && $0.from < to }.map { overlap in
            let (start, end) = (max(overlap.from, from), min(overlap.to ?? to, to))
            return (overlap.nodes, end > start ? Double(end - start) / 1e6 : 0)
        }
    }

    /// Whether a request was in flight between the VIP's release and its acquisition.
    private func wasInFlight(_ result: LoadResult) -> Bool {
        guard let taken = takenAt, let lost = changes.changes.first(where: { !$0.owns })?.at else { return false }
        // Allow 10ms: the record's timestamps are slightly late, and neighbours take a moment to learn of the move.
        return result.start <= taken + 10_000_000 && result.end + 10_000_000 >= lost
    }

    var outages: [LoadOutage] { LoadOutages(fresh).all }

    /// Milliseconds, 0 when no request failed.
    var longestOutageMs: Double { outages.map { $0.milliseconds(until: to) }.max() ?? 0 }

    /// The longest outage of clients with an empty neighbour cache.
    var coldOutageMs: Double { LoadOutages(cold).all.map { $0.milliseconds(until: to) }.max() ?? 0 }

    var requests: Int { fresh.count + kept.count + cold.count + streams.count }

    /// Failure counts by client and cause: `new reset 2, websocket-1 closed 1`. A keep-alive connection that had to be
    /// reopened counts as broken, even if the retried request succeeded.
    var causes: [(name: String, count: Int)] {
        var causes: [(name: String, count: Int)] = []
        let count = { (who: String, results: [LoadResult]) in
            for result in results where !result.outcome.isSuccess || result.outcome == .reconnected {
                LoadMetrics.count("\(who) \(result.outcome.name)", in: &causes)
            }
        }
        count("new", fresh)
        count("kept", kept + dropped)
        count("cold", cold)
        for name in Set(streams.compactMap(\.who)).sorted() { count(name, streams.filter { $0.who == name }) }
        return causes
    }

    var causeCount: Int { causes.reduce(0) { $0 + $1.count } }

    // MARK: evaluation

    /// What a step did to its promises.
    struct Verdict: Equatable {
        var broken: [String] = []
        /// Missed limits that prove nothing, because the machine was too busy.
        var unmeasured: [String] = []

        /// Adds missed limits on times, moves or failed requests, all of which depend on the machine's speed.
        mutating func add(missed: [String], isBusy: Bool) {
            if isBusy { unmeasured += missed } else { broken += missed }
        }
    }

    /// A busy machine never excuses two owners.
    func verdict(_ allowance: Allowance, isBusy: Bool) -> Verdict {
        var verdict = Verdict()
        verdict.broken = overlaps.filter { $0.milliseconds > allowance.overlapMs }.map {
            "\($0.nodes.joined(separator: " and ")) owned the VIP together for \(Self.ms($0.milliseconds))"
        }
        verdict.add(missed: missedLimits(allowance), isBusy: isBusy)
        return verdict
    }

    /// The last line of a run.
    static func conclusion(broken: Int, unmeasured: Int) -> String {
        if broken > 0 { return "\(counted(broken, "promise")) broken" }
        if unmeasured == 0 { return "every promise held" }
        return "this machine was too busy to measure \(counted(unmeasured, "promise")); the others held. "
            + "Try again when a CPU core is free"
    }

    private func missedLimits(_ allowance: Allowance) -> [String] {
        var broken: [String] = []
        if let moves = allowance.moves, moveCount != moves {
            broken.append("the VIP moved \(Self.counted(moveCount, "time")), expected \(moves)")
        }
        func limit(_ what: String, _ measured: Double, _ most: Double?) {
            guard let most, measured > most else { return }
            broken.append("\(what) \(Self.ms(measured)), longer than \(Self.ms(most))")
        }
        limit("the VIP had no owner for", withoutOwnerMs, allowance.withoutOwnerMs)
        limit(countsDelays ? "requests were lost or delayed for" : "an outage of", longestOutageMs, allowance.outageMs)
        limit("with an empty neighbour cache, an outage of", coldOutageMs, allowance.outageMs)
        broken += failures(allowance)
        if fresh.isEmpty || kept.isEmpty { broken.append("a client sent nothing") }
        return broken
    }

    /// Requests that failed although the allowance forbids it.
    private func failures(_ allowance: Allowance) -> [String] {
        var broken: [String] = []
        let failed = countsDelays ? "got lost or delayed" : "failed"
        func none(of results: [LoadResult], _ sentence: String, where isWrong: (LoadResult) -> Bool = { _ in true }) {
            let wrong = results.filter { !$0.outcome.isSuccess && isWrong($0) }
            if wrong.isEmpty { return }
            broken.append("\(Self.counted(wrong.count, "request")) \(sentence)")
        }
        if allowance.keepsConnections {
            if causeCount > 0 { broken.append("\(causeCount) failed or broken, expected none") }
            return broken
        }
        if allowance.outageMs == nil {
            none(of: fresh, "\(failed), expected none")
        } else if let settlingMs = allowance.settlingMs {
            // No request may fail once the neighbours have had time to learn of the new owner.
            let settled = (takenAt ?? from) + UInt64(settlingMs * 1e6)
            none(of: fresh, "started after the VIP had moved, and \(failed)") { $0.start > settled }
        }
        if allowance.onlyInFlight {
            none(of: fresh + kept, "\(failed) without being in flight when the VIP moved") { !wasInFlight($0) }
        } else if !allowance.keptMayFail {
            none(of: kept, "\(failed) on keep-alive connections, expected none")
        }
        return broken
    }

    // MARK: text

    /// Describes the VIP's movement: `n1 → n3 after 14 ms, no owner for 12 ms`.
    var moves: String {
        guard let taken = takenAt, let after = ownerAfter else {
            return ownerAfter.map { "stayed at \($0)" } ?? "no owner"
        }
        if ownerBefore == after { return "returned to \(after), no owner for \(Self.ms(withoutOwnerMs))" }
        let total = Double(taken - from) / 1e6
        return
            "\(ownerBefore ?? "no owner") → \(after) after \(Self.ms(total)), no owner for \(Self.ms(withoutOwnerMs))"
    }

    /// `412 requests: 40 delayed by up to 1.05 s, 3 lost (refused 2, reset 1)`.
    static func describe(_ results: [LoadResult]) -> String {
        let delays = results.filter(\.isDelayed).map { Double($0.end - $0.start) / 1e6 }
        let lost = results.filter { !$0.outcome.isSuccess }
        var causes: [(name: String, count: Int)] = []
        for result in lost { LoadMetrics.count(result.outcome.name, in: &causes) }
        let retried = results.count { $0.outcome == .reconnected }
        var text = "\(counted(results.count, "request")): \(delays.count) delayed"
        if let longest = delays.max() { text += " by up to \(ms(longest))" }
        text += ", \(lost.count) lost"
        if !lost.isEmpty { text += " (" + causes.map { "\($0.name) \($0.count)" }.joined(separator: ", ") + ")" }
        return retried > 0 ? "\(text), \(retried) retried on a new connection" : text
    }

    /// Responses per server in the window: `API #1: 40, API #2: 40`. All clients count, because they share the turns.
    var answered: String {
        var servers: [(name: String, count: Int)] = []
        for result in fresh + kept + cold where result.outcome.isSuccess {
            LoadMetrics.count(result.who ?? "?", in: &servers)
        }
        return LoadMetrics.list(servers)
    }

    /// `1 request`, `2 requests`.
    static func counted(_ number: Int, _ noun: String) -> String { "\(number) \(noun)\(number == 1 ? "" : "s")" }

    static func ms(_ milliseconds: Double) -> String {
        guard milliseconds.isFinite else { return "ever" }
        return milliseconds >= 1000
            ? "\((milliseconds / 10).rounded() / 100) s" : LoadMetrics.milliseconds(UInt64(max(0, milliseconds) * 1e6))
    }
}
