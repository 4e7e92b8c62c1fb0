// Member+Pair: how the lone owner of a cluster of two differs from that of Member+Survivor. Survivor/DESIGN.md has the rules.
//
//             the lease isn't renewed               for an election timeout
//   leased ──────────────────────────▶ carrying on ─────────────────────────▶ serving alone ◀── the VIP is vacant
//      ▲                                    │                                   │    ▲
//      └──────────── a new lease ───────────┘                           a claim │    │ no claim after its stand-off
//                                                                               ▼    │
//                                                         gives way ◀──────── contested
//
// Carrying on is safe, because every majority includes this member. Until its fence has dropped the VIP, it acknowledges
// no other leader's round (`protectsForcedOwner`), so its peer gets the VIP only by finding it vacant.

/// The current tenure of a pair's owner.
struct PairTenure: Sendable {
    /// The time within which the first of two lone owners must have given way.
    static let standOff = Duration.milliseconds(90)

    /// The end of the last lease, while the member holds the VIP beyond it.
    var outlastedLease: Instant?
    /// The end of a hold that the member was too late to renew.
    var lapsedHold: Instant?
    /// The member has lost a link while it served alone.
    var wasUnplugged = false
    /// When the member first heard the other owner, and when it has asked again.
    var contest: (since: Instant, askedAt: Instant?)?
    /// The member has probed for another owner, and announces next.
    var hasProbed = false

    var carriesOn: Bool { outlastedLease != nil }
    /// The peer may have found the VIP vacant, and then has the clients.
    var mayBeReplaced: Bool { carriesOn || wasUnplugged }
}

extension Member {
    public var isPair: Bool { configuration.roster.isPair }

    /// The other member of a pair, if it is unreachable.
    public func absentPartner(now: Instant) -> MemberID? {
        isPair ? configuration.roster.voters.first { !hasRecentContact($0, now: now) } : nil
    }

    /// Why a pair can't commit a change without this node, and the remedy.
    public static func pairProblem(without partner: String) -> String {
        "both nodes of a pair must store each change, and \(partner) is unreachable; bring it back, or continue "
            + "without it: `triad forget \(partner)`"
    }

    /// This member has kept the VIP beyond its lease, without a break.
    package var carriesOn: Bool { survivor.tenure.carriesOn && fence.isHeldByForce }

    var pairDeadline: Instant? { carryOnAt ?? contestDeadline }

    // MARK: Carrying on

    /// When the hold must be renewed without a lease: after two heartbeats, and well before it ends.
    private var carryOnAt: Instant? {
        guard isPair, survivor.isEnabled, !isForced, holdsAddress, !fence.isRelinquishing, canHoldVIP,
            let end = fence.heldUntil, end != survivor.tenure.lapsedHold
        else { return nil }
        return end.advanced(by: min(timing.heartbeat * 2, (timing.heartbeat + timing.lease) / 2) - timing.lease)
    }

    /// A short delay of the peer, or a handover between slow disks, ends before anything is reported.
    mutating func carryOn(now: Instant) {
        guard let dueAt = carryOnAt, now >= dueAt, let end = fence.heldUntil else { return }
        guard now < end || breaks(.carriesOnAfterLapse) else {
            survivor.tenure.lapsedHold = end
            return
        }
        if !fence.isHeldByForce { survivor.tenure = PairTenure(outlastedLease: end) }
        guard let leaseEnd = survivor.tenure.outlastedLease, leaseEnd.duration(to: now) >= timing.electionTimeoutMin
        else { return holdByForce(now: now) }
        beginServingAlone("it has lost the quorum, and keeps the VIP", now: now)
    }

    /// This leader was frozen for so long that its peer may have found the VIP vacant.
    func wasFrozenForARound(now: Instant) -> Bool {
        isPair && survivor.isEnabled && nextHeartbeat.duration(to: now) > AddressProbe.timeout
    }

    /// A lone owner refuses pre-votes, because a partner that returns may campaign before it has heard the claim.
    var leadsPairNext: Bool { isPair && servesAlone && mayCampaign }

    // MARK: Two lone owners

    /// How long this owner ignores claims. One that may have been replaced goes first.
    private var standOff: Duration {
        if breaks(.bothOwnersGiveWay) || survivor.tenure.mayBeReplaced { return .zero }
        let isFirstByName = configuration.roster.nodes.first?.name == configuration.name(me)
        return PairTenure.standOff.times(isFirstByName ? 2 : 1)
    }

    /// Called for each claim that a lone owner hears.
    /// - Returns: whether it keeps the VIP for now.
    mutating func contestsClaim(now: Instant) -> Bool {
        let since = survivor.tenure.contest?.since ?? now
        guard isPair, since.duration(to: now) < standOff else { return false }
        if survivor.tenure.contest == nil {
            survivor.tenure.contest = (since, nil)
            // The claim may have turned the neighbours to the other owner.
            emit(.link(.announceAll))
        }
        return true
    }

    private var contestDeadline: Instant? {
        guard servesAlone, let contest = survivor.tenure.contest else { return nil }
        return contest.askedAt?.advanced(by: PairTenure.standOff) ?? contest.since.advanced(by: standOff)
    }

    /// An announcement includes a probe, which an owner that has stayed answers with another claim.
    mutating func tendContest(now: Instant) {
        guard let dueAt = contestDeadline, now >= dueAt else { return }
        if survivor.tenure.contest?.askedAt == nil {
            survivor.tenure.contest?.askedAt = now
            emit(.link(.announceAll))
        } else {
            survivor.tenure.contest = nil
        }
    }
}
