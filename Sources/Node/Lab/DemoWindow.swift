// DemoWindow: what happened between two moments in a lab, as the clients and the record of ownership saw it, and whether that is what was
// promised: the one judge of the demo, its scenarios and the end-to-end tests. Pure.

/// A promise that did not hold, in a sentence.
struct BrokenPromise: Equatable, CustomStringConvertible, ExpressibleByStringInterpolation {
    var description: String
    /// About time alone: a machine that didn't run its processes breaks it, too.
    var isLate = false

    init(stringLiteral text: String) { description = text }

    init(_ text: String, isLate: Bool) { (description, self.isLate) = (text, isLate) }
}

/// One step's measurements. Times are CLOCK_BOOTTIME nanoseconds.
struct DemoWindow {
    var from: UInt64
    var to: UInt64
    /// The whole record, from the start of the lab.
    var ownership: OwnershipRecord
    /// Requests on connections of their own that started in the window, and those on kept connections.
    var fresh: [LoadResult]
    var kept: [LoadResult]
    /// Idle connections that ended unannounced, which no request was lost by.
    var dropped: [LoadResult]
    /// Requests of a client that first forgets the VIP's Ethernet address.
    var cold: [LoadResult]
    /// Downloads and WebSockets.
    var streams: [LoadResult]

    init(
        from: UInt64, to: UInt64, ownership: OwnershipRecord, fresh: [LoadResult], kept: [LoadResult],
        cold: [LoadResult] = [], streams: [LoadResult] = []
    ) {
        self.from = from
        self.to = to
        self.ownership = ownership
        // A request under way when the step began belongs to it too, if it failed because of it.
        let isInside = { (result: LoadResult) in
            result.start < to && (result.start >= from || (result.end >= from && !result.outcome.isSuccess))
        }
        self.fresh = fresh.filter(isInside)
        let all = kept.filter(isInside)
        self.kept = all.filter { $0.outcome != .dropped }
        dropped = all.filter { $0.outcome == .dropped }
        self.cold = cold.filter(isInside)
        self.streams = streams.filter(isInside)
    }

    /// What the step may cost.
    struct Allowance {
        /// The longest outage of clients with new connections, milliseconds; nil: no request may fail.
        var outageMs: Double?
        /// The longest time without an owner, milliseconds; nil: not limited by itself.
        var withoutOwnerMs: Double?
        /// Requests on kept connections may fail too.
        var keptMayFail = false
        /// How long a node that stopped whole may still have the address beside its successor, milliseconds: 0 but for a
        /// crash in `trust`; less where not even one probe may have been answered by two.
        var overlapMs = 0.0
        /// Only those requests may fail, on whichever connection, that were under way while the VIP moved.
        var onlyInFlight = false
        /// How long after the VIP has moved its neighbours may take to hear of it, milliseconds; nil: it moves more than once.
        var settlingMs: Double? = 50
        /// How often the VIP moves; nil: not judged.
        var moves: Int?
        /// No connection may break either, whether or not a request was lost by it.
        var keepsConnections = false

        /// For people, without what is allowed to a busy machine.
        var promise: String {
            let clients = outageMs.map { "clients wait \(DemoWindow.ms($0)) at most" }
            let owner = withoutOwnerMs.map { "the VIP has an owner again within \(DemoWindow.ms($0))" }
            if let clients { return [clients, owner].compactMap(\.self).joined(separator: ", ") }
            return [owner, "no request fails"].compactMap(\.self).joined(separator: ", ")
        }

        /// The same where the machine is slow or others have its processors: what is about time may take longer.
        /// - Parameters:
        ///   - stoodStillMs: for how long they had them meanwhile, as `HiccupMeter` saw it.
        ///   - slack: how many times as long anything may take besides.
        func stretched(stoodStillMs: Double, slack: Double = 1) -> Allowance {
            let longer = { (limit: Double) in (limit * 1.5 + 20 + stoodStillMs * 2) * slack }
            var stretched = self
            stretched.outageMs = outageMs.map(longer)
            stretched.withoutOwnerMs = withoutOwnerMs.map(longer)
            stretched.settlingMs = settlingMs.map(longer)
            return stretched
        }
    }

    var changes: OwnershipRecord { ownership.since(from) }

    /// Who had the VIP at the window's beginning and end.
    var ownerBefore: String? { ownership.owners(at: from).first }
    var ownerAfter: String? { ownership.owners(at: to).first }

    /// The longest time in which nobody answered for the VIP, moves and lapses alike, milliseconds.
    var withoutOwnerMs: Double {
        let spans = changes.gaps + changes.lapses.filter { $0.from < to }
        return spans.map { Double(min($0.to ?? to, to) - min($0.from, to)) / 1e6 }.max() ?? 0
    }

    /// When the last new owner took the VIP; nil when it didn't move.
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

    /// Nodes that owned it at once, and for how long within the window.
    var overlaps: [(nodes: [String], milliseconds: Double)] {
        ownership.overlaps.filter { ($0.to ?? to) > from && $0.from < to }.map { overlap in
            let (start, end) = (max(overlap.from, from), min(overlap.to ?? to, to))
            return (overlap.nodes, end > start ? Double(end - start) / 1e6 : 0)
        }
    }

    /// Whether a request began before the VIP was at its new place and was not over when it left the old one.
    private func wasInFlight(_ result: LoadResult) -> Bool {
        guard let taken = takenAt, let lost = changes.changes.first(where: { !$0.owns })?.at else { return false }
        // The record's times are those of printing, and neighbours need a moment to hear of the move.
        return result.start <= taken + 10_000_000 && result.end + 10_000_000 >= lost
    }

    var outages: [LoadOutage] { LoadOutages(fresh).all }

    /// Milliseconds, 0 when no request failed.
    var longestOutageMs: Double { outages.map { $0.milliseconds(until: to) }.max() ?? 0 }

    /// The same of clients that didn't know their neighbour.
    var coldOutageMs: Double { LoadOutages(cold).all.map { $0.milliseconds(until: to) }.max() ?? 0 }

    var requests: Int { fresh.count + kept.count + cold.count + streams.count }

    /// What went wrong for a client, by who and why: `new reset 2, websocket-1 closed 1`. A kept connection that had to be
    /// made again is broken, also when the request was answered on the second one.
    var causes: [(name: String, count: Int)] {
        var causes: [(name: String, count: Int)] = []
        let count = { (who: String, results: [LoadResult]) in
            for result in results where !result.outcome.isSuccess || result.outcome == .reconnected {
                LoadMetrics.count("\(who) \(result.outcome.word)", in: &causes)
            }
        }
        count("new", fresh)
        count("kept", kept + dropped)
        count("cold", cold)
        for name in Set(streams.compactMap(\.who)).sorted() { count(name, streams.filter { $0.who == name }) }
        return causes
    }

    var causeCount: Int { causes.reduce(0) { $0 + $1.count } }

    // MARK: the judge

    /// Every promise that the step broke.
    func broken(_ allowance: Allowance) -> [BrokenPromise] {
        var broken: [BrokenPromise] = []
        for (nodes, milliseconds) in overlaps where milliseconds > allowance.overlapMs {
            broken.append("\(nodes.joined(separator: " and ")) owned the VIP together for \(Self.ms(milliseconds))")
        }
        if let moves = allowance.moves, moveCount != moves {
            broken.append("the VIP moved \(moveCount) times, not \(moves)")
        }
        func limit(_ what: String, _ measured: Double, _ most: Double?) {
            guard let most, measured > most else { return }
            broken.append(BrokenPromise("\(what) \(Self.ms(measured)), longer than \(Self.ms(most))", isLate: true))
        }
        limit("nobody owned the VIP for", withoutOwnerMs, allowance.withoutOwnerMs)
        limit("an outage of", longestOutageMs, allowance.outageMs)
        limit("an outage with an empty neighbour cache of", coldOutageMs, allowance.outageMs)
        broken += failures(allowance)
        if fresh.isEmpty || kept.isEmpty { broken.append("a client sent nothing") }
        return broken
    }

    /// Requests that failed and should not have. That an answer didn't come in its client's time is about time, too.
    private func failures(_ allowance: Allowance) -> [BrokenPromise] {
        var broken: [BrokenPromise] = []
        func none(of results: [LoadResult], _ sentence: String, where isWrong: (LoadResult) -> Bool = { _ in true }) {
            let wrong = results.filter { !$0.outcome.isSuccess && isWrong($0) }
            if wrong.isEmpty { return }
            let isLate = wrong.allSatisfy { $0.outcome == .answerTimeout }
            broken.append(BrokenPromise("\(wrong.count) requests \(sentence)", isLate: isLate))
        }
        if allowance.keepsConnections {
            let isLate = causes.allSatisfy { $0.name.hasSuffix(LoadOutcome.answerTimeout.word) }
            if causeCount > 0 {
                broken.append(BrokenPromise("\(causeCount) failed or broken, and none should", isLate: isLate))
            }
            return broken
        }
        if allowance.outageMs == nil {
            none(of: fresh, "failed, and none should")
        } else if let settlingMs = allowance.settlingMs {
            // Once the new owner is there nothing may fail; the neighbours need a moment to hear of it.
            let settled = (takenAt ?? from) + UInt64(settlingMs * 1e6)
            none(of: fresh, "failed that began after the VIP had moved") { $0.start > settled }
        }
        if allowance.onlyInFlight {
            none(of: fresh + kept, "failed that were not under way when the VIP moved") { !wasInFlight($0) }
        } else if !allowance.keptMayFail {
            none(of: kept, "on kept connections failed, and none should")
        }
        return broken
    }

    // MARK: text

    /// `n1 → n3, nobody had it for 12 ms`.
    var moves: String {
        guard let taken = takenAt, let after = ownerAfter else {
            return ownerAfter.map { "stayed at \($0)" } ?? "nobody has it"
        }
        if ownerBefore == after { return "came back to \(after), nobody had it for \(Self.ms(withoutOwnerMs))" }
        let total = Double(taken - from) / 1e6
        return
            "\(ownerBefore ?? "nobody") → \(after) after \(Self.ms(total)), nobody had it for \(Self.ms(withoutOwnerMs))"
    }

    /// `outage 14 ms, 3 of 412 requests failed (refused 2, reset 1)`.
    static func describe(_ results: [LoadResult], until: UInt64) -> String {
        var causes: [(name: String, count: Int)] = []
        for result in results where !result.outcome.isSuccess { LoadMetrics.count(result.outcome.word, in: &causes) }
        let again = results.filter { $0.outcome == .reconnected }.count
        let suffix = again > 0 ? ", \(again) on a second connection" : ""
        let failed = causes.reduce(0) { $0 + $1.count }
        if failed == 0 { return "0 of \(results.count) requests failed\(suffix)" }
        let longest = LoadOutages(results).all.map { $0.milliseconds(until: until) }.max() ?? 0
        let list = causes.map { "\($0.name) \($0.count)" }.joined(separator: ", ")
        return "outage \(ms(longest)), \(failed) of \(results.count) requests failed (\(list))\(suffix)"
    }

    /// The longest time between the starts of two requests that followed each other. The client is open-loop, so more than
    /// its interval means that this machine did not run it: nothing that was measured then says much about the cluster.
    static func longestStallMs(_ results: [LoadResult]) -> Double {
        let starts = results.map(\.start).sorted()
        return zip(starts.dropFirst(), starts).map { Double($0 - $1) / 1e6 }.max() ?? 0
    }

    /// Who answered in the window: `API #1: 40, API #2: 40`.
    var answered: String {
        var servers: [(name: String, count: Int)] = []
        for result in fresh where result.outcome.isSuccess { LoadMetrics.count(result.who ?? "?", in: &servers) }
        return LoadMetrics.list(servers)
    }

    static func ms(_ milliseconds: Double) -> String {
        guard milliseconds.isFinite else { return "ever" }
        return milliseconds >= 1000
            ? "\((milliseconds / 10).rounded() / 100) s" : LoadMetrics.milliseconds(UInt64(max(0, milliseconds) * 1e6))
    }
}
