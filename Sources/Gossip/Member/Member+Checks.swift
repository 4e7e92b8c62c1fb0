// Member+Checks: a leader that fails its leadership checks hands over to a follower that passes them. See "Leadership
// checks" in DESIGN.md.
//
//   failing leader ── checkRequest ──▶ follower: runs its checks at once
//         │        ◀─ checkReply ──────────┘ if all pass, and it isn't held back for flapping
//         └── hands over
//
// A follower's last result may be an interval old. If a dependency of all nodes fails, the leader may only be the first
// to notice. So it needs a result from after its own failure, and keeps the VIP if there is none.

/// The combined result of a node's leadership checks.
public enum CheckResult: Equatable, Sendable {
    /// The node has no checks, which counts as passing.
    case noChecks
    /// The node has just started, and some checks have no result yet.
    case pending
    /// - Parameter at: every check's latest run passed and ended at this time or later. nil if a run has failed, but
    ///   too few in a row for the check to fail.
    case passing(at: Instant?)
    case failing

    var isPassing: Bool { self != .pending && self != .failing }
}

/// This member's check results over time, and the requests to repeat the checks.
struct CheckHistory: Sendable {
    /// A failing leader's search for a successor.
    struct Search: Sendable {
        let startedAt: Instant
        var askAt: Instant
        var confirmed: [MemberID] = []

        var stamp: UInt64 { startedAt.nanoseconds / 1000 }
    }

    /// A leader's request, as a follower received it.
    struct Request: Sendable {
        let stamp: UInt64
        let receivedAt: Instant
        var leaderFailingFor = Duration.zero
        var isAnswered = false
    }

    /// A node may fail this often within an hour before it is held back.
    private static let freeFailures = 2
    private static let probation = Duration.seconds(5)...Duration.seconds(300)

    private(set) var result = CheckResult.noChecks
    /// When `result` last changed between passing and not passing.
    private(set) var since = Instant(nanoseconds: 0)
    private(set) var failures = Losses(memory: .seconds(3600))
    var search: Search?
    var request: Request?

    /// - Returns: whether the member changed between passing and not passing.
    mutating func learn(_ fresh: CheckResult, now: Instant) -> Bool {
        defer { result = fresh }
        // The failures of checks that were removed say nothing about later ones.
        if fresh == .noChecks { failures = CheckHistory().failures }
        guard fresh.isPassing != result.isPassing else { return false }
        if fresh == .failing { failures.record(now: now) }
        since = now
        return true
    }

    /// How long this member must have passed, or the leader must have failed, before this member takes over.
    func probation(now: Instant) -> Duration {
        let excess = failures.count(now: now) - Self.freeFailures
        return excess > 0 ? min(Self.probation.lowerBound * (1 << (excess - 1)), Self.probation.upperBound) : .zero
    }

    /// Whether this member may offer to take over.
    func confirms(_ request: Request, now: Instant) -> Bool {
        guard max(since.duration(to: now), request.leaderFailingFor) >= probation(now: now) else { return false }
        if case .passing(let at?) = result { return at >= request.receivedAt }
        return result == .noChecks
    }
}

extension Member {
    /// This member passes its checks, but has failed them so often that it must wait before it takes over.
    public func checkProbation(now: Instant) -> (failures: Int, wait: Duration)? {
        let wait = checks.probation(now: now)
        guard role != .leader, checks.result.isPassing, checks.since.duration(to: now) < wait else { return nil }
        return (checks.failures.count(now: now), wait)
    }

    mutating func learn(_ result: CheckResult, now: Instant) {
        if checks.learn(result, now: now) { nextSummary = now }
        answerCheckRequest(now: now)
    }

    // MARK: As follower

    mutating func receiveCheckRequest(stamp: UInt64, failingFor: Duration, from sender: MemberID, now: Instant) {
        guard sender == currentLeader else { return }
        if checks.request?.stamp != stamp {
            checks.request = CheckHistory.Request(stamp: stamp, receivedAt: now)
            emit(.runChecks)
        }
        checks.request?.leaderFailingFor = failingFor
        checks.request?.isAnswered = false
        answerCheckRequest(now: now)
    }

    private mutating func answerCheckRequest(now: Instant) {
        guard let request = checks.request, !request.isAnswered, let leader = currentLeader, leader != me,
            checks.confirms(request, now: now)
        else { return }
        checks.request?.isAnswered = true
        send(.checkReply(stamp: request.stamp), to: leader)
    }

    // MARK: As leader

    mutating func receiveCheckReply(stamp: UInt64, from sender: MemberID) {
        guard let search = checks.search, search.stamp == stamp, !search.confirmed.contains(sender) else { return }
        checks.search?.confirmed.append(sender)
    }

    /// Hands over if this member leads and fails its checks, as soon as a follower confirms that it passes.
    mutating func tendChecks(now: Instant) {
        guard checks.result == .failing, role == .leader, mayMoveOn else { return checks.search = nil }
        let mine = advertisedCondition
        let candidates = successors(to: nil, now: now).filter { peer in
            peers[peer.index].summary.map { !$0.condition.failsChecks && mine < $0.condition } ?? false
        }
        guard !candidates.isEmpty else { return checks.search = nil }
        var search = checks.search ?? CheckHistory.Search(startedAt: now, askAt: now)
        defer { checks.search = search }
        guard now >= search.startedAt else { return }
        let awaited = candidates.filter { !search.confirmed.contains($0) }
        if now >= search.askAt {
            search.askAt = now.advanced(by: timing.summary)
            let request = Message.checkRequest(stamp: search.stamp, failingFor: checks.since.duration(to: now))
            for peer in awaited { send(request, to: peer) }
        }
        guard let best = best(of: candidates.filter { !awaited.contains($0) }) else { return }
        // A better candidate gets a moment to reply.
        let isBetterAwaited = awaited.contains { rank(best) < rank($0) }
        if isBetterAwaited, search.startedAt.duration(to: now) < timing.summary { return }
        logEvent(.handover, "\(configuration.name(me)) hands over leadership: it fails a leadership check")
        wantHandover(to: best, because: .failedCheck)
        // If the handover doesn't begin, search again after a pause.
        let again = now.advanced(by: timing.electionTimeoutMax * 2)
        search = CheckHistory.Search(startedAt: again, askAt: again)
    }
}
