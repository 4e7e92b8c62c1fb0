// ClusterConfiguration: a member's settings, and the constraints between its timeouts.

/// Election and lease timing (Ongaro's dissertation, ch. 3 and 6.4.1). Members may have different values, because each
/// heartbeat round carries the leader's `LeaseTerms`.
public struct Timing: Equatable, Sendable {
    /// The interval between the leader's heartbeat rounds.
    public var heartbeat: Duration
    /// How long the leader may own the VIP after it *sent* a round that a majority acknowledged.
    public var lease: Duration
    /// How long a member neither votes nor campaigns after it acknowledged a round.
    public var electionTimeoutMin: Duration
    /// The longest time without a heartbeat before a member campaigns. Each timeout is drawn between min and max.
    public var electionTimeoutMax: Duration

    public init(heartbeat: Duration, lease: Duration, electionTimeoutMin: Duration, electionTimeoutMax: Duration) {
        self.heartbeat = heartbeat
        self.lease = lease
        self.electionTimeoutMin = electionTimeoutMin
        self.electionTimeoutMax = electionTimeoutMax
    }

    public static let standard = Timing(
        heartbeat: .milliseconds(30), lease: .milliseconds(150),
        electionTimeoutMin: .milliseconds(200), electionTimeoutMax: .milliseconds(300))

    /// The interval between summaries to a peer.
    package var summary: Duration { max(.milliseconds(100), heartbeat.times(3)) }
    /// After this long without a sign of life, a member counts as unreachable and has no say in server health.
    public var silence: Duration { max(.seconds(1), electionTimeoutMax.times(2)) }
    /// How long an address may outlive the lease on a frozen machine. `valid_lft 1` lasts 1.00 to 1.25 s, because the
    /// kernel rounds its timer up to a nearby whole second. A command already sent to `ip` may renew the address up to
    /// 31 ms after the lease.
    public static let addressLifetime: Duration = .milliseconds(1300)
    /// The longest allowed delay between writing a command that opens the gate and its execution; after that the fence
    /// is killed. The command's timeout starts on execution, so the gate may stay open this much longer than the lease.
    public var lineGrace: Duration { electionTimeoutMin / 5 }
    /// The lease terms of this member's rounds.
    var leaseTerms: LeaseTerms { LeaseTerms(lease: lease, promise: electionTimeoutMin) }
}

/// How a frozen machine is kept from remaining a second owner of the VIP, and how long a new leader waits for it.
public enum Fencing: String, Sendable, CaseIterable {
    /// `gate` on nodes that can, `wait` on the others.
    case auto
    /// nftables rules stop the kernel from answering for the VIP when the lease ends. A node without them never owns
    /// it.
    case gate
    /// Wait until the old address's kernel lifetime has expired, unless the old owner released it.
    case wait
    /// Wait only for the old lease. Accepts an overlap of up to a second when a whole machine freezes.
    case trust

    /// The fence may use the gate in this mode.
    public var allowsGate: Bool { self == .auto || self == .gate }
}

/// When a leader hands over to a node that is fitter or preferred.
public struct LeadershipRules: Equatable, Sendable {
    /// A follower must have been strictly fitter for this long.
    public var fitnessHold: Duration
    /// An equally fit follower of higher priority must have been reachable for this long.
    public var preemptHold: Duration
    /// By member index. Equal priorities (the default) never preempt.
    public var priorities: [Int]
    /// By member index: the member is a witness, which votes but never owns the VIP. Ignored if true for all members.
    public var votesOnly: [Bool]
    /// Sorted by name.
    public let usedBackends: [UsedBackend]

    public init(
        fitnessHold: Duration = .milliseconds(1500), preemptHold: Duration = .seconds(10), priorities: [Int] = [],
        votesOnly: [Bool] = [], usedBackends: [UsedBackend] = []
    ) {
        self.fitnessHold = fitnessHold
        self.preemptHold = preemptHold
        self.priorities = priorities
        self.votesOnly = votesOnly
        self.usedBackends = usedBackends.sorted { $0.name < $1.name }
    }

    public func votesOnly(_ member: MemberID) -> Bool {
        votesOnly.indices.contains(member.index) && votesOnly[member.index] && votesOnly.contains(false)
    }

    public func usedBackend(_ name: String) -> UsedBackend? {
        let position = usedBackends.partitioningIndex { $0.name < name }
        return position < usedBackends.count && usedBackends[position].name == name ? usedBackends[position] : nil
    }

    func priority(_ member: MemberID) -> Int {
        priorities.indices.contains(member.index) ? priorities[member.index] : 0
    }
}

public struct ClusterConfiguration: Sendable {
    /// The members according to the log or, until the log has a roster, to this node's configuration.
    public internal(set) var roster: Roster { didSet { peers = roster.members.filter { $0 != me } } }
    /// All other members, whether or not they vote.
    public private(set) var peers: [MemberID]
    public let me: MemberID
    /// The nodes that this node's configuration lists, sorted by name. Empty: it proposes no members.
    public internal(set) var wanted: [Roster.Node] = []
    public let timing: Timing
    public let fencing: Fencing
    /// Without a VIP there is a leader, but nothing to own.
    public internal(set) var hasVIP: Bool
    /// Digest of the node's configuration file, sent to peers to detect drift.
    public var digest: UInt64
    /// A digest for each section of the file, in an order that all nodes share, to show which sections differ.
    public var sections: [UInt32]
    public var leadership: LeadershipRules
    /// The servers that the configuration lists.
    public var servers: [ServerID]
    /// This member's wire version. The simulator lowers it to model older nodes.
    package var wireVersion = WireVersion.current
    #if TRIAD_BREAKAGES
        package var breakage: Breakage?
    #endif

    /// The configuration of a new cluster whose log has no roster yet.
    /// - Parameter members: sorted.
    public init(
        members: [String], me: MemberID, timing: Timing, fencing: Fencing, hasVIP: Bool, digest: UInt64,
        sections: [UInt32] = [], leadership: LeadershipRules = LeadershipRules(), servers: [ServerID]
    ) {
        precondition(members == members.sorted() && Limits.isClusterSize(members.count))
        self.init(
            roster: Roster(founding: members.map { Roster.Node(name: $0) }, leaseTerms: timing.leaseTerms), me: me,
            timing: timing,
            fencing: fencing, hasVIP: hasVIP, digest: digest, sections: sections, leadership: leadership,
            servers: servers)
    }

    /// - Parameters:
    ///   - roster: must include this node; see `Roster.atStart`.
    ///   - wanted: sorted by name.
    public init(
        roster: Roster, me: MemberID, wanted: [Roster.Node] = [], timing: Timing, fencing: Fencing, hasVIP: Bool,
        digest: UInt64, sections: [UInt32] = [], leadership: LeadershipRules = LeadershipRules(), servers: [ServerID]
    ) {
        precondition(roster.members.contains(me))
        precondition(timing.heartbeat < timing.lease && timing.lease < timing.electionTimeoutMin)
        precondition(timing.electionTimeoutMin <= timing.electionTimeoutMax)
        self.roster = roster
        self.me = me
        peers = roster.members.filter { $0 != me }
        self.wanted = wanted
        self.timing = timing
        self.fencing = fencing
        self.hasVIP = hasVIP
        self.digest = digest
        self.sections = sections
        self.leadership = leadership
        self.servers = servers.sorted()
    }

    public func name(_ member: MemberID) -> String { roster.name(member) }

    /// The member never takes the VIP or receives a handover: it is a witness, or it is joining or leaving.
    func isAside(_ member: MemberID) -> Bool { leadership.votesOnly(member) || !roster.votes(member) }
}
