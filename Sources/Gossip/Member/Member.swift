// Member: one cluster member as a pure state machine. Events and the current time go in, effects come out.
//
// A member never reads a clock, a file, a socket or a random source, so Node's runtime and the simulator drive the same
// code. This file holds the three entry points (`step`, `nextEffect`, `deadline`) and the member's state, which
// consists of small value types. Each concern has its own extension, listed here with the types that it uses:
//
//   Member+Election.swift     follower → pre-candidate → candidate → leader, votes, stickiness   Campaign
//   Member+Backoff.swift      postponing a campaign for slow disks or better candidates
//   Member+Disks.swift        full, failing or stalled disks
//   Member+Transfer.swift     planned leadership transfers                                       PlannedMove
//   Member+Offer.swift        entries for a candidate whose log is behind
//   Member+Replication.swift  appends, commit, apply                                             PeerProgress
//   Member+CatchUp.swift      snapshots, and peers that can't reach the leader
//   Member+Replay.swift       what the runtime sees while the member catches up                  Replay
//   Member+Ownership.swift    the lease, the fence, released terms                               Ownership, FenceOrders
//   Member+Forced.swift       owning the VIP without a quorum
//   Member+Survivor.swift     serving alone when the link shows no other owner                   LinkRound, SurvivorRecord
//   Member+Pair.swift         carrying on without the other of two members                       PairTenure
//   Member+Forgetting.swift   continuing without it for good                                     ForgottenPeer
//   Member+Flows.swift        connections that outlive a VIP move                                PlannedMove, PeerFlows
//   Member+Fitness.swift      handing over to a fitter or preferred member                       Fitness, Preemption
//   Member+Network.swift      missed backends, missing abilities and packet loss                 ReachSurvey, Gaps, MovePause
//   Member+Checks.swift       handing over when a leadership check fails                         CheckHistory
//   Member+Gossip.swift       summaries, views, liveness, agreed health, suspected servers
//   Member+Proposals.swift    routing operators' changes to the leader
//   Member+Roster.swift       membership changes                                                 Roster
//   Member+VIPs.swift         the list of VIPs in the log
//   Member+Selection.swift    backends that use one server at a time                             SingleBackend
//   Member+Invariants.swift   what holds between the fields after every step
//
// Raft as in Ongaro's dissertation (2014): ch. 3 with pre-vote (9.6), check-quorum and stickiness (6.2, 6.4.1),
// leadership transfer (3.10), membership changes (4.3). Deviations: votes carry the voter's recent heartbeat
// acknowledgements (Ownership.swift); committed entries may come from any peer; each member's health observations
// (views) are gossiped outside the log.

/// This member's state for one peer.
struct Peer: Sendable {
    /// When the last message came directly from the peer.
    var lastContactAt: Instant?
    /// When the peer was last known to be alive, directly or through another member.
    var aliveAt: Instant?
    var boot: UInt64 = 0
    /// The peer's latest summary.
    var summary: Summary?
    var summaryAt: Instant?
    /// The liveness that was last reported in a `node-up` or `node-down` event.
    var wasAlive = false
    var flows = PeerFlows()
    /// The wire version that the peer has announced since its last start.
    var wireVersion: Int?
    /// Round trip of the last summary exchange.
    var roundTrip: Duration?
    /// The nodes that the peer's configuration lists, if they differ from the members, and when it reported them.
    var wanted: (nodes: [Roster.Node], at: Instant)?
    /// As pre-candidate: entries that the peer offered, buffered until they are newer than this member's log.
    var offered: OfferedTail?
    /// The snapshot that the peer is sending. Several peers may send different ones at once.
    var incoming: IncomingSnapshot?
    var progress = PeerProgress()
    /// As leader: the digest of the selections that the peer last confirmed, and when its session lease has expired.
    var selectionsInEffect: UInt64?
    var sessionLeaseEnd: Instant?
    /// When the peer last claimed the VIP by force; nil once it has withdrawn the claim.
    var forcedAt: Instant?
    /// How often the peer became unreachable or restarted.
    var losses = Losses(memory: .seconds(3600))
    var forgotten = ForgottenPeer()
}

/// The leader of the current term, as a follower knows it.
struct TermLeader: Sendable {
    let member: MemberID
    /// When the last heartbeat arrived.
    private(set) var lastContactAt: Instant?
    /// The leader reports that it has the VIP.
    private(set) var ownsVIP = false
    /// The last heartbeat says that the leader has committed less than this member, although that includes its own term.
    var isBehind = false

    init(_ member: MemberID) { self.member = member }

    mutating func recordContact(ownsVIP: Bool, now: Instant) {
        lastContactAt = now
        self.ownsVIP = ownsVIP
    }
}

/// `violatedInvariant` states how the fields relate to each other.
public struct Member: Sendable {
    public internal(set) var configuration: ClusterConfiguration
    var boot: UInt64
    /// When this run started, or when the member learned that its disk had lost a run (`Event.forgotten`).
    var startedAt: Instant

    // Election
    public internal(set) var role = Role.follower
    public internal(set) var term: UInt64
    var vote: OwnVote
    /// nil: the leader is unknown.
    var termLeader: TermLeader?
    var electionTimer: ElectionTimer
    var ballot: Ballot
    /// The one-time timeout extension was used since the last contact with the leader or, as leader, with a majority.
    var hadGrace = false
    var move = PlannedMove()
    /// The motive of the latest `Effect.handoverWanted`.
    public internal(set) var handoverMotive = HandoverMotive.requested
    /// This member may have lost votes and entries, and no leader has synced it since. It started with an empty disk (a
    /// new cluster or a replaced disk), or its disk lacks a run that peers remember. The state survives restarts.
    public internal(set) var isRecovering: Bool
    /// The first term in which this member may vote after recovering. It may have voted in earlier ones and forgotten.
    package internal(set) var votesFromTerm: UInt64 = 0
    /// All members were reachable at the same time, so no other node can hold state that they lack.
    var knowsAll: Bool
    /// An operator bootstrapped the cluster without its missing nodes. Peers are told until there is a leader.
    var begins = false
    /// The log numbers the members differently than this process does. The member is inactive until it restarts.
    var isMisplaced = false
    /// The longest lease terms that this member may have accepted in earlier runs, used when the log has no roster.
    let startLeaseTerms: LeaseTerms
    /// None of the known members is reachable or, if this member has no vote, none of them leads.
    var isLost = false
    var storageFault: String?
    var commits = CommitWatch()
    /// As leader: since when no majority has responded while too few disks work to elect another leader.
    var aloneSince: Instant?

    // Log and table
    package internal(set) var log: ReplicatedLog
    /// The result of the applied entries. The runtime acts on `tableInUse`.
    public internal(set) var table: BackendTable
    var replay: Replay
    public internal(set) var commitIndex: UInt64
    public internal(set) var appliedIndex: UInt64
    /// The log matches the current leader's up to this index.
    var verifiedIndex: UInt64 = 0
    /// The servers in use, sorted: those from the configuration and those added at run time.
    public internal(set) var servers: [ServerID]

    // Ownership
    var lease: LeaderLease
    var nextHeartbeat: Instant
    var answers: AnswerRecord
    var released: ReleasedTerms
    var barrier = OwnershipBarrier()
    var fence = FenceOrders()
    /// The last term this member led; 0 for none.
    var lastLedTerm: UInt64
    /// When to renew the hold next, if this member owns the VIP without a majority.
    var forcedHoldAt: Instant?
    var survivor = Survivor()
    /// Members on another link. Packets can't be forwarded to or from them, so a VIP move breaks connections.
    var offLink: [MemberID] = []
    /// The forwarding route that was last sent to the fence.
    var flowsGo: FlowRoute?

    // Leader preference
    var fitness = Fitness()
    var preemption = Preemption()
    var checks = CheckHistory()

    // Gossip
    var peers: [Peer]
    var views: [View]
    var nextSummary: Instant
    var wallClockMs: Int64 = 0
    var banClock: BanClock?
    var suspicions = Suspicions()
    var dueVerdicts = DueVerdicts()
    var selection: SelectionState

    var proposals: [Proposal] = []
    private var outbox = Outbox()

    /// - Parameters:
    ///   - recovered: the state read from storage.
    ///   - boot: the boot id, higher than that of any earlier start of this member.
    ///   - seed: seeds the random election timeouts.
    ///   - kept: the promises that the previous run left in memory; nil if there are none.
    public init(
        _ configuration: ClusterConfiguration, recovered: RecoveredState, boot: UInt64, seed: UInt64, now: Instant,
        kept: Promises? = nil
    ) {
        let kept = kept.flatMap { $0.isOf(configuration) ? $0 : nil }
        self.configuration = configuration
        self.boot = boot
        startedAt = now
        // An entry's term may be on disk when the term itself isn't yet.
        term = max(recovered.term, recovered.entries.last?.term ?? 0, recovered.snapshot?.lastTerm ?? 0)
        isRecovering = recovered.votesFromTerm == nil
        votesFromTerm = recovered.votesFromTerm ?? 0
        let votedFor = recovered.term == term ? recovered.votedFor : nil
        vote = OwnVote(recovered: votedFor.flatMap { configuration.roster.member(named: $0) })
        // The node that got the vote may no longer be a member.
        if votedFor != nil, vote.candidate == nil { votesFromTerm = max(votesFromTerm, term + 1) }
        if let snapshot = recovered.snapshot {
            guard let recoveredTable = BackendTable.decode(snapshot.bytes) else {
                preconditionFailure("the shell asks BackendTable.isReadable first")
            }
            table = recoveredTable
        } else {
            table = BackendTable()
        }
        log = ReplicatedLog(recovered: recovered, roster: table.documents.roster)
        replay = Replay(snapshot: table, log: log, now: now)
        knowsAll = false
        commitIndex = log.baseIndex
        appliedIndex = log.baseIndex
        servers = table.servers(configured: configuration.servers)
        lease = LeaderLease(me: configuration.me, now: now)
        ballot = Ballot(me: configuration.me, now: now)
        electionTimer = ElectionTimer(seed: seed, timing: configuration.timing, now: now)
        released = kept?.released ?? ReleasedTerms()
        lastLedTerm = kept?.lastLedTerm ?? 0
        peers = Array(repeating: Peer(), count: Limits.memberSlotsMax)
        views = (0..<Limits.memberSlotsMax).map { View(boot: $0 == configuration.me.index ? boot : 0) }
        let leaseTerms = configuration.timing.leaseTerms
        startLeaseTerms = configuration.roster.leaseTerms.joined(with: leaseTerms)
        answers = AnswerRecord(start: now, leaseTerms: startLeaseTerms, kept: kept?.answers)
        nextHeartbeat = now
        nextSummary = now
        // A deposed leader must not renew the lease of a run whose predecessor has confirmed a later switch.
        selection = SelectionState(now: now, firstReport: now.advanced(by: startLeaseTerms.lease))
        knowsAll = founders == [me]
        adoptRoster()
    }

    public var me: MemberID { configuration.me }
    var timing: Timing { configuration.timing }

    /// Processes one event. The caller must then drain `nextEffect()`.
    /// - Parameter now: never earlier than in the previous call.
    public mutating func step(_ event: Event, now: Instant) {
        beginCatchingUpIfStale(now: now)
        switch event {
        case .tick: break
        case .message(let message, let sender, let boot): receive(message, from: sender, boot: boot, now: now)
        case .persisted(let ticket): persisted(ticket: ticket, now: now)
        case .storageFailed(let reason): storageFailed(reason, now: now)
        case .propose(let command, let request): propose(command, request, now: now)
        case .observed(let observations): observe(observations, now: now)
        case .suspect(let server): suspect(server, isOwn: true, now: now)
        case .fence(let report): fenceReported(report, now: now)
        case .withoutAddress(let servers): fitness.learn(withoutAddress: servers)
        case .evacuated(let members, let servers): fitness.learn(evacuated: members, servers)
        case .revision(let isUsable): fitness.lacksRevision = !isUsable
        case .fitness(let answersClients, let reachesGateway):
            fitness.learn(answersClients: answersClients, reachesGateway: reachesGateway)
        case .abilities(let abilities, let member): fitness.learn(abilities, of: member)
        case .lossy(let members): fitness.lossyMembers = members
        case .downByChance(let servers, let member): fitness.learn(downByChance: servers, for: member)
        case .informed(let ranking): fitness.informed = ranking
        case .checked(let result): learn(result, now: now)
        case .link(let isUp): linkChanged(isUp, now: now)
        case .ended(let member): if member != me { peers[member.index].flows.end() }
        case .offLink(let members): offLink = members
        case .vipLink(let isHere): fitness.vipLink(isHere: isHere)
        case .forgotten(let boot): forget(boot: boot, now: now)
        case .drained: drained(now: now)
        case .forceLeader: forceLeader(now: now)
        case .forgetPartner: forgetPartner(now: now)
        case .withoutQuorum(let serves): setWithoutQuorum(serves: serves)
        case .survivorRecord(let stored): survivor.record = stored
        case .linksChanged(let areRoutedUp): linksChanged(areRoutedUp: areRoutedUp)
        case .serverResponded(let begunAt): survivor.answeredCheckAt = max(survivor.answeredCheckAt, begunAt)
        case .linkTest(let result, let member): learn(result, of: member, now: now)
        case .requestHandover(let target): requestHandover(to: target, now: now)
        case .handover(let target): beginHandover(to: target, now: now)
        case .resign: resign(now: now)
        case .wallClock(let milliseconds): wallClockMs = milliseconds
        case .speaks(let member, let boot, let version): learnWireVersion(of: member, boot: boot, version)
        case .scale(let backend, let scaling): scale(backend, scaling, now: now)
        case .locate(let results): locate(results, now: now)
        case .wanted(let nodes): fileChanged(nodes, now: now)
        case .vips(let hasAny): vipsChanged(hasAny: hasAny, now: now)
        case .singleBackends(let backends): configure(backends, now: now)
        case .selectionsInEffect(let digest): selectionsTookEffect(digest: digest, now: now)
        case .reconfigured(let servers, let digest, let sections, let leadership):
            configuration.digest = digest
            configuration.sections = sections
            reconfigure(servers: servers, leadership)
        }
        runTimers(now: now)
        checkIfCurrent(now: now)
    }

    /// The next effect to carry out, in order; nil when there is none.
    public mutating func nextEffect() -> Effect? { outbox.next() }

    /// The latest time at which the caller must step with `.tick`.
    public var deadline: Instant? {
        var earliest = min(nextSummary, proposalDeadline ?? nextSummary)
        if role == .leader {
            earliest = min(earliest, nextHeartbeat)
            if aloneSince == nil { earliest = min(earliest, quorumDeadline) }
            if let pauseEnd = dueVerdicts.deadline { earliest = min(earliest, pauseEnd) }
            if let barrierEnd { earliest = min(earliest, barrierEnd) }
            if let vipGivenUpAt { earliest = min(earliest, vipGivenUpAt) }
        } else if mayCampaign {
            earliest = min(earliest, max(electionTimer.endsAt, promisedUntil))
            if role != .follower { earliest = min(earliest, ballot.askAgainAt) }
        }
        if let forcedHoldAt { earliest = min(earliest, forcedHoldAt) }
        if let survivorDeadline { earliest = min(earliest, survivorDeadline) }
        if let pairDeadline { earliest = min(earliest, pairDeadline) }
        if let selectionDeadline { earliest = min(earliest, selectionDeadline) }
        if let moveDeadline = move.deadline { earliest = min(earliest, moveDeadline) }
        return earliest
    }

    /// Runs the timers that are due at `now`. Called after every event.
    private mutating func runTimers(now: Instant) {
        if role == .leader {
            leaderElapsed(now: now)
        } else if mayCampaign {
            campaignElapsed(now: now)
        } else if role != .follower {
            // This member's disk is empty and the cluster turned out not to be new. Voters must not wait for it.
            becomeFollower(term: term, leader: nil, now: now)
        }
        tendSelections(now: now)
        tendChecks(now: now)
        if now >= nextSummary { sendSummaries(now: now) }
        resendProposals(now: now)
        expireBans(now: now)
        if !dueVerdicts.isEmpty { decideVerdicts(now: now) }
        endDrain(now: now)
        forwardFlows(now: now)
        renewHold(now: now)
        tendSurvivor(now: now)
        renewForcedHold(now: now)
        persistVoteIfDirty()
    }

    // MARK: Effects

    mutating func emit(_ effect: Effect) { outbox.append(effect) }

    mutating func send(_ message: Message, to member: MemberID) { emit(.send(message, to: member)) }

    mutating func broadcast(_ message: Message) {
        for peer in configuration.peers { send(message, to: peer) }
    }

    /// Holds the message back until the write with this ticket is durable.
    mutating func send(_ message: Message, to member: MemberID, after ticket: UInt64) {
        outbox.send(message, to: member, after: ticket)
    }

    /// - Parameter atMs: the wall-clock time of the event in milliseconds since 1970; 0 means now.
    mutating func logEvent(_ kind: LogEvent.Kind, _ text: String, about subject: EventSubject? = nil, atMs: Int64 = 0) {
        emit(.log(LogEvent(kind: kind, text: text, about: subject, atMs: atMs)))
    }

    /// Logs the effect of the entry that has just been applied.
    mutating func logEntry(_ kind: LogEvent.Kind, _ text: String, about subject: EventSubject? = nil, atMs: Int64 = 0) {
        var event = LogEvent(kind: kind, text: text, about: subject, atMs: atMs)
        event.entry = appliedIndex
        event.request = log[appliedIndex]?.request
        announce(event)
    }

    /// Requests durable writes, and returns the ticket that `.persisted` will report.
    @discardableResult
    mutating func persist(_ operations: [StorageOperation]) -> UInt64 { outbox.persist(operations) }

    func isDurable(_ ticket: UInt64) -> Bool { outbox.isDurable(ticket) }

    private mutating func persisted(ticket: UInt64, now: Instant) {
        let wasWritingVote = isWritingVote
        if storageFault != nil {
            // Storage reports `persisted` only after it has also written everything that failed before.
            storageFault = nil
            logEvent(.storage, "this node can write its state to disk again", about: .thisNode)
        }
        log.persisted(ticket: ticket)
        outbox.persisted(ticket: ticket)
        if wasWritingVote, !isWritingVote { votePersisted(now: now) }
        durableIndexMoved(now: now)
        startAgainIfMisplaced()
    }

    private mutating func storageFailed(_ reason: String, now: Instant) {
        let isNew = storageFault == nil
        storageFault = reason
        outbox.storageFailed()
        if isNew { diskFailed(reason, now: now) }
    }

    private mutating func receive(_ message: Message, from sender: MemberID, boot: UInt64, now: Instant) {
        guard sender != me, peers.indices.contains(sender.index) else { return }
        if sender == configuration.roster.forgotten, !breaks(.forgottenNodeIsHeard) {
            return receive(message, fromForgotten: sender, now: now)
        }
        if case .forgotten = message { return }
        recordContact(from: sender, boot: boot, now: now)
        switch message {
        case .forgotten: break
        case .append(let body): receive(body, from: sender, now: now)
        case .appendReply(let body): receive(body, from: sender, now: now)
        case .voteRequest(let body): receive(body, from: sender, now: now)
        case .voteReply(let body): receive(body, from: sender, now: now)
        case .timeoutNow(let term, let keepsFlows, let isAutomatic, let drained):
            let transfer = PlannedMove.Transfer(
                from: sender, term: term, keepsFlows: keepsFlows, isAutomatic: isAutomatic, drained: drained)
            receiveTimeoutNow(transfer, now: now)
        case .handoverRequest(let target):
            if isMember(target) { receiveHandoverRequest(to: target, from: sender, now: now) }
        case .released(let term): learnReleased(sender, upTo: term, now: now)
        case .summary(let body): receive(body, from: sender, now: now)
        case .views(let body): receive(body, now: now)
        case .suspect(let server): suspect(server, isOwn: false, now: now)
        case .request(let request, let command, let hops):
            receiveRequest(request, command, hops: hops, from: sender, now: now)
        case .committed(let body): receive(body, now: now)
        case .offer(let body): receive(body, from: sender, now: now)
        case .offerWanted(let index): receiveOfferWanted(after: index, from: sender)
        case .wanted(let nodes): receive(wanted: nodes, from: sender, now: now)
        case .begin: if hasSameFile(sender), !awaitedFounders(now: now).isEmpty { begin() }
        case .selectionReport(let digest, let stamp):
            receiveSelectionReport(digest: digest, stamp: stamp, from: sender, now: now)
        case .sessionLease(let stamp): receiveSessionLease(stamp: stamp, now: now)
        case .checkRequest(let stamp, let failingFor):
            receiveCheckRequest(stamp: stamp, failingFor: failingFor, from: sender, now: now)
        case .checkReply(let stamp): receiveCheckReply(stamp: stamp, from: sender)
        case .snapshot(let body): receive(body, from: sender, now: now)
        case .snapshotReply(_, let lastIndex, let received):
            receiveSnapshotReply(lastIndex: lastIndex, received: received, from: sender)
        }
    }
}

/// SplitMix64 (Steele, Lea & Flood 2014): a small generator whose whole state is its seed.
package struct SplitMix64: Sendable {
    package var state: UInt64

    package init(state: UInt64) { self.state = state }

    package mutating func next() -> UInt64 {
        state &+= 0x9e37_79b9_7f4a_7c15
        var mixed = state
        mixed = (mixed ^ (mixed >> 30)) &* 0xbf58_476d_1ce4_e5b9
        mixed = (mixed ^ (mixed >> 27)) &* 0x94d0_49bb_1331_11eb
        return mixed ^ (mixed >> 31)
    }

    /// A random duration in `min..<max`, or `min` when the two are equal.
    mutating func duration(_ min: Duration, _ max: Duration) -> Duration {
        let width = UInt64(Swift.max(0, (max - min).nanoseconds))
        return min + .nanoseconds(Int64(width == 0 ? 0 : next() % width))
    }
}
