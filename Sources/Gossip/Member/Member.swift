// Member: one member of the cluster as a pure state machine. Events and the time in, effects out.
//
// It never reads a clock, a file, a socket or a random source; the shell in Node and the tests' simulated world
// drive the same code. This file holds the three calls and what a member consists of: small values that own their
// fields and know what may happen to them. What happens between them has a file for each concern:
//
//   Member+Election.swift     follower → pre-candidate → candidate → leader, votes, stickiness   Campaign
//   Member+Backoff.swift     when a campaign waits: for disks, and for members that can serve clients
//   Member+Disks.swift        disks that are full, fail or stand still
//   Member+Transfer.swift     planned moves of the lead                                          PlannedMove
//   Member+Offer.swift        entries for a candidate whose log is behind
//   Member+Replication.swift  appends, commit, apply                                             PeerProgress
//   Member+CatchUp.swift      snapshots, and peers that can't hear the leader
//   Member+Ownership.swift    the lease, the fence, released terms, forced ownership             Ownership, FenceOrders
//   Member+Flows.swift        connections that outlive a move                                    PlannedMove, PeerFlows
//   Member+Fitness.swift      a leader that should not lead                                      Fitness, Preemption
//   Member+Gossip.swift       summaries, views, liveness, verdicts, suspicion
//   Member+Proposals.swift    operators' changes from any node to the leader and back
//   Member+Roster.swift       who belongs to the cluster, and how that changes                   Roster
//   Member+VIPs.swift         which VIPs the cluster has
//
// Raft as in Ongaro's dissertation (2014): ch. 3 with pre-vote (9.6), check-quorum and stickiness (6.2, 6.4.1),
// leadership transfer (3.10), changes of members (4.3). Deviations: votes carry recent answers (Ownership.swift);
// committed entries may come from any peer; health travels beside the log as views.

/// What is known of a peer.
struct Peer: Sendable {
    /// Last message straight from it.
    var heardAt: Instant?
    /// Last sign of life, also through another member.
    var aliveAt: Instant?
    var boot: UInt64 = 0
    /// The latest summary it sent.
    var summary: Summary?
    var summaryAt: Instant?
    /// What was last told about it in a note.
    var wasAlive = false
    var flows = PeerFlows()
    /// What it speaks, by its own word in this life.
    var wireVersion: Int?
    /// Round trip of the last summary exchange.
    var roundTrip: Duration?
    /// The nodes that its file names, if those aren't the members, and when it said so.
    var wanted: (nodes: [Roster.Node], at: Instant)?
    /// As pre-candidate: a part of its log that isn't newer than this member's yet.
    var offered: OfferedTail?
    var progress = PeerProgress()
    /// How often it fell silent, or started again.
    var losses = Losses(memory: .seconds(3600))
}

/// The leader of the present term, as a follower knows it.
struct TermLeader: Sendable {
    let member: MemberID
    /// When its heartbeat last came.
    private(set) var heardAt: Instant?
    /// It says that it has the VIP.
    private(set) var ownsVIP = false

    init(_ member: MemberID) { self.member = member }

    mutating func heard(ownsVIP: Bool, now: Instant) {
        heardAt = now
        self.ownsVIP = ownsVIP
    }
}

public struct Member: Sendable {
    public internal(set) var configuration: ClusterConfiguration
    var boot: UInt64
    /// Of this life, or when it turned out that another one was forgotten.
    var startedAt: Instant

    // Election
    public internal(set) var role = Role.follower
    public internal(set) var term: UInt64
    var vote: OwnVote
    /// nil: it isn't known.
    var termLeader: TermLeader?
    var electionTimer: ElectionTimer
    var ballot: Ballot
    /// It was given more time once since it last heard from its leader or, as leader, from a majority.
    var hadGrace = false
    var move = PlannedMove()
    /// It began with nothing on disk, a new cluster's member or one whose disk was lost and with it what it promised, or its disk
    /// doesn't know of all its lives; and it hasn't been brought up to date since, perhaps not in several lives.
    public internal(set) var isRecovering: Bool
    /// After that it votes in no term before this one: somebody it has forgotten may hold its vote for the next term.
    package internal(set) var votesFromTerm: UInt64 = 0
    /// Nobody remembers more than all members together, who were here at once.
    var knowsAll: Bool
    /// An operator has said that whoever isn't here is no cluster: the others are told until there is a leader.
    var begins = false
    /// The log gives members other seats than this process knows them by: it has to start again, and takes no part until then.
    var isMisplaced = false
    /// What answers may have bound this member to in earlier lives, as far as its log doesn't say.
    let startBond: LeaseTerms
    /// None of the members that it knows are there.
    var isLost = false
    var storageFault: String?
    var commits = CommitWatch()
    /// As leader: since when no majority has answered, and nobody can be elected.
    var aloneSince: Instant?

    // Log and table
    package internal(set) var log: ReplicatedLog
    public internal(set) var table: BackendTable
    public internal(set) var commitIndex: UInt64
    public internal(set) var appliedIndex: UInt64
    /// The log equals the current leader's up to here.
    var verifiedIndex: UInt64 = 0
    var incoming: IncomingSnapshot?
    /// The servers in use, sorted: the file's and the run-time ones.
    public internal(set) var servers: [ServerID]
    /// What the log held at the start: people were told of it in an earlier life.
    let toldIndex: UInt64

    // Ownership
    var lease: LeaderLease
    var nextHeartbeat: Instant
    var answers: AnswerRecord
    var released: ReleasedTerms
    var barrier = OwnershipBarrier()
    var fence = FenceOrders()
    /// The last term this member led; 0 for none.
    var lastLedTerm: UInt64
    /// An operator made this member own the VIP without a majority: when its hold is renewed next.
    var forcedHoldAt: Instant?
    /// They can't be neighbours: a move to them keeps no connections.
    var offLink: [MemberID] = []
    /// What the fence was told last of where packets go on to.
    var flowsGo: FlowRoute?

    // Who should lead
    var fitness = Fitness()
    var preemption = Preemption()

    // Gossip
    var peers: [Peer]
    var views: [View]
    var nextSummary: Instant
    var wallClockMs: Int64 = 0
    var suspicions = Suspicions()
    var dueVerdicts = DueVerdicts()

    var proposals: [Proposal] = []
    private var outbox = Outbox()

    /// - Parameters:
    ///   - recovered: what storage held.
    ///   - boot: higher than that of any earlier start of this member.
    ///   - seed: for election timeouts.
    ///   - kept: what the process knows of its last life; nil: nothing.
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
        // Whoever has its vote may be no member any more.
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
        knowsAll = false
        commitIndex = log.baseIndex
        appliedIndex = log.baseIndex
        toldIndex = log.lastIndex
        servers = table.servers(configured: configuration.servers)
        lease = LeaderLease(me: configuration.me, now: now)
        ballot = Ballot(me: configuration.me, now: now)
        electionTimer = ElectionTimer(seed: seed, timing: configuration.timing, now: now)
        released = kept?.released ?? ReleasedTerms()
        lastLedTerm = kept?.lastLedTerm ?? 0
        peers = Array(repeating: Peer(), count: Limits.seatsMax)
        views = (0..<Limits.seatsMax).map { View(boot: $0 == configuration.me.index ? boot : 0) }
        let bond = configuration.timing.bond
        startBond = configuration.roster.bond.joined(with: bond)
        answers = AnswerRecord(start: now, bond: startBond, kept: kept?.answers)
        nextHeartbeat = now
        nextSummary = now
        knowsAll = founders == [me]
        takeRoster()
    }

    public var me: MemberID { configuration.me }
    var timing: Timing { configuration.timing }

    /// Takes in one event. Afterwards take all effects.
    /// - Parameter now: never earlier than in the call before.
    public mutating func step(_ event: Event, now: Instant) {
        switch event {
        case .tick: break
        case .message(let message, let sender, let boot): receive(message, from: sender, boot: boot, now: now)
        case .persisted(let ticket): persisted(ticket: ticket, now: now)
        case .storageFailed(let reason): storageFailed(reason, now: now)
        case .propose(let command, let request): propose(command, request, now: now)
        case .observed(let observations): observe(observations, now: now)
        case .suspect(let server): suspect(server, isOwn: true, now: now)
        case .fence(let report): fenceReported(report, now: now)
        case .fitness(let answersClients, let reachesGateway):
            fitness.learn(answersClients: answersClients, reachesGateway: reachesGateway)
        case .link(let isUp): linkChanged(isUp, now: now)
        case .ended(let member): if member != me { peers[member.index].flows.end() }
        case .offLink(let members): offLink = members
        case .vipLink(let isHere): fitness.vipLink(isHere: isHere)
        case .forgotten(let boot): forget(boot: boot, now: now)
        case .drained: drained(now: now)
        case .forceLeader: forceLeader(now: now)
        case .requestHandover(let target): requestHandover(to: target, now: now)
        case .handover(let target): beginHandover(to: target, now: now)
        case .resign: resign(now: now)
        case .wallClock(let milliseconds): wallClockMs = milliseconds
        case .speaks(let member, let boot, let version): learnWireVersion(of: member, boot: boot, version)
        case .scale(let backend, let scaling): scale(backend, scaling, now: now)
        case .locate(let places): locate(places, now: now)
        case .wanted(let nodes): fileChanged(nodes, now: now)
        case .vips(let hasAny): vipsChanged(hasAny: hasAny, now: now)
        case .reconfigured(let servers, let digest, let sections, let leadership):
            configuration.servers = servers.sorted()
            configuration.digest = digest
            configuration.sections = sections
            configuration.leadership = leadership
            tableChanged()
        }
        elapse(now: now)
    }

    /// The next effect to carry out, in order; nil when there is none.
    public mutating func nextEffect() -> Effect? { outbox.next() }

    /// When to step with `.tick` at the latest.
    public var deadline: Instant? {
        var earliest = min(nextSummary, proposalDeadline ?? nextSummary)
        if role == .leader {
            earliest = min(earliest, nextHeartbeat)
            if aloneSince == nil { earliest = min(earliest, quorumDeadline) }
            if let barrierEnd { earliest = min(earliest, barrierEnd) }
            if let vipGivenUpAt { earliest = min(earliest, vipGivenUpAt) }
        } else if mayCampaign {
            earliest = min(earliest, max(electionTimer.endsAt, promisedUntil))
            if role != .follower { earliest = min(earliest, ballot.askAgainAt) }
        }
        if let forcedHoldAt { earliest = min(earliest, forcedHoldAt) }
        if let moveDeadline = move.deadline { earliest = min(earliest, moveDeadline) }
        return earliest
    }

    /// Whatever is due at `now`, after any event.
    private mutating func elapse(now: Instant) {
        if role == .leader {
            leaderElapsed(now: now)
        } else if mayCampaign {
            campaignElapsed(now: now)
        } else if role != .follower {
            // Its disk is empty, and the others are no new cluster any more: voters must not wait for it.
            becomeFollower(term: term, leader: nil, now: now)
        }
        if now >= nextSummary { sendSummaries(now: now) }
        resendProposals(now: now)
        if !dueVerdicts.isEmpty { decideVerdicts(now: now) }
        endDrain(now: now)
        forwardFlows(now: now)
        renewHold(now: now)
        renewForcedHold(now: now)
        persistVoteIfDirty()
    }

    // MARK: Effects

    mutating func emit(_ effect: Effect) { outbox.append(effect) }

    mutating func send(_ message: Message, to member: MemberID) { emit(.send(message, to: member)) }

    mutating func broadcast(_ message: Message) {
        for peer in configuration.peers { send(message, to: peer) }
    }

    /// Sends it once that write is durable; nobody may hear of it before.
    mutating func send(_ message: Message, to member: MemberID, after ticket: UInt64) {
        outbox.send(message, to: member, after: ticket)
    }

    /// - Parameter atMs: when it happened, by the wall clock, milliseconds since 1970; 0: now.
    mutating func note(_ kind: Note.Kind, _ text: String, atMs: Int64 = 0) {
        emit(.note(Note(kind: kind, text: text, atMs: atMs)))
    }

    /// Asks for durable writes; the ticket tells when they are done.
    @discardableResult
    mutating func persist(_ operations: [StorageOperation]) -> UInt64 { outbox.persist(operations) }

    func isDurable(_ ticket: UInt64) -> Bool { outbox.isDurable(ticket) }

    private mutating func persisted(ticket: UInt64, now: Instant) {
        let wasWritingVote = isWritingVote
        if storageFault != nil {
            // Storage says `persisted` only after it has written everything that failed before, too.
            storageFault = nil
            note(.storage, "this node can write its state to disk again")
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
        heard(from: sender, boot: boot, now: now)
        switch message {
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

    /// A span of at least `min`, below `max` (or `min` when they are equal).
    mutating func duration(_ min: Duration, _ max: Duration) -> Duration {
        let width = UInt64(Swift.max(0, (max - min).nanoseconds))
        return min + .nanoseconds(Int64(width == 0 ? 0 : next() % width))
    }
}
