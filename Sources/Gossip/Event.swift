// Event and Effect: the inputs and outputs of a member.
//
// After each `step`, the runtime calls `nextEffect` until it returns nil, and carries out the effects in order. It
// steps again no later than `deadline`. An effect that depends on a disk write is withheld until `.persisted` reports
// that write, so the runtime never has to order disk and network operations.

/// A member's Raft role (Ongaro's dissertation, ch. 3 and 9.6).
public enum Role: String, Sendable, CaseIterable {
    case follower
    case preCandidate = "pre-candidate"
    case candidate
    case leader

    var code: UInt8 { UInt8(Role.allCases.firstIndex(of: self) ?? 0) }

    init?(code: UInt8) {
        guard Int(code) < Role.allCases.count else { return nil }
        self = Role.allCases[Int(code)]
    }
}

/// One result of this node's own health checks.
public struct Observation: Equatable, Sendable {
    public let server: ServerID
    public let health: Health
    public let reason: String

    public init(server: ServerID, health: Health, reason: String) {
        self.server = server
        self.health = health
        self.reason = reason
    }
}

/// A report from the fence, the process that adds and removes the VIP on this node.
public enum FenceReport: Equatable, Sendable {
    /// The address is on the interface.
    case held
    /// The address is gone, because of an order, an expired hold or the fence's exit. The fence had processed all
    /// orders up to `order`; the report says nothing about a newer `hold`.
    case dropped(order: UInt64)
    /// `ip` or `nft` failed. The fence keeps retrying.
    case failed(String)
    /// `ip` and `nft` work again.
    case recovered
    /// Whether the gate (nftables rules that expire with the lease) enforces every hold. Each fence reports this once,
    /// before its first hold.
    case gate(isUsable: Bool)
    case link(LinkReport)
}

public enum Event: Sendable {
    /// The member's `deadline` has passed.
    case tick
    /// An authenticated, fresh message from a peer.
    case message(Message, from: MemberID, boot: UInt64)
    /// A peer's fence reports that its main process has exited, which ended its connections.
    case ended(MemberID)
    /// All operations up to this ticket are on disk.
    case persisted(ticket: UInt64)
    /// The disk fails or hangs. This member doesn't vote until the next `persisted`.
    case storageFailed(reason: String)
    /// An operator submitted a change to this node.
    case propose(Command, RequestID)
    /// Results of this node's own health checks that have changed.
    case observed([Observation])
    /// A connection to this server failed while forwarding.
    case suspect(ServerID)
    case fence(FenceReport)
    /// This node's ability to serve clients, apart from reaching servers, which its view covers.
    case fitness(answersClients: Bool, reachesGateway: Bool)
    /// Whether this node can use the cluster's last revision of the configuration, and has its state.
    case revision(isUsable: Bool)
    /// The servers whose names have no address. A member that still reaches one uses a stale address, and is no fitter.
    case withoutAddress([ServerID])
    /// The members and servers on evacuated machines.
    case evacuated(members: [MemberID], servers: [ServerID])
    /// What a member, which may be this one, can do for clients.
    case abilities(Abilities, of: MemberID)
    /// The members that lose packets on a path where others lose none.
    case lossy([MemberID])
    /// The sorted servers that the member finds down only by chance, because all members' checks of them fail at times.
    case downByChance([ServerID], for: MemberID)
    /// The members that have more or fewer of the kernel's flows than this node.
    case informed(FlowRanking)
    /// The result of this node's leadership checks, after each run.
    case checked(CheckResult)
    /// Whether the VIP's interfaces have a link, so that clients can reach this node. Sent as soon as it changes.
    case link(isUp: Bool)
    /// These members aren't on the link of the VIP's interface, so packets can't be forwarded to or from them.
    case offLink([MemberID])
    /// Whether the VIP's subnet is on this node's interface. If it isn't, clients can't reach the VIP here.
    case vipLink(isHere: Bool)
    /// Peers remember a run of this node that its disk doesn't. The node continues under this higher, durable boot id.
    case forgotten(boot: UInt64)
    /// The connections that were kept after `.yield` have ended or timed out.
    case drained
    /// An operator forces this last survivor to own the VIP without a majority; see `forceProblem`.
    case forceLeader
    /// An operator lets this survivor of a pair continue as a cluster of one; see `forgetObstacle`.
    case forgetPartner
    /// Whether the last node may serve alone (Member+Survivor).
    case withoutQuorum(serves: Bool)
    /// What the previous run has stored. It must come before any message.
    case survivorRecord(SurvivorRecord)
    /// An interface of the VIPs has lost or regained its link. A node serves alone only if those with a router are up.
    case linksChanged(areRoutedUp: Bool)
    /// Some server has accepted or answered a health check that began at this time. See `awaitsServerResponse`.
    case serverResponded(checkBegunAt: Instant)
    /// Another member's own latest test.
    case linkTest(LinkTest, of: MemberID)
    /// An operator requests a handover. Any node forwards the request to the leader. It may be repeated.
    case requestHandover(to: MemberID?)
    /// As leader: the runtime is ready to transfer leadership to this member (nil: to the fittest).
    case handover(to: MemberID?)
    /// Give up leadership and the VIP even without a successor, and never campaign again.
    case resign
    /// The wall-clock time in milliseconds since 1970, for display and to start the ban clock.
    case wallClock(Int64)
    /// The wire version that a member announced in the run with this boot id.
    case speaks(MemberID, boot: UInt64, version: Int)
    /// As leader: the desired number of servers for a backend; nil ends autoscaling. A decision that can't be appended
    /// now is dropped, so the caller must repeat it.
    case scale(backend: String, Scaling?)
    /// As leader: servers whose addresses have changed in DNS.
    case locate([LocatedServer])
    /// The configuration file was read again.
    case reconfigured(servers: [ServerID], digest: UInt64, sections: [UInt32], leadership: LeadershipRules)
    /// The nodes that the configuration file lists, sorted by name.
    case wanted([Roster.Node])
    /// The cluster's first VIP was added, or its last one was removed.
    case vips(hasAny: Bool)
    /// The configured backends that use one server at a time, or their servers, have changed.
    case singleBackends([SingleBackend])
    /// The data plane has closed all sessions that the `SelectionTable` with this digest excludes.
    case selectionsInEffect(digest: UInt64)
}

/// The outcome of an operator's change.
public enum Outcome: Equatable, Sendable {
    /// Committed and applied.
    case done
    /// Nothing was changed, for this reason.
    case refused(String)
    /// Not committed in time. The change may still be applied.
    case unacknowledged(String)
}

/// An entry for the event log that operators read.
public struct LogEvent: Equatable, Sendable {
    public enum Kind: String, Sendable {
        case leaderElected = "leader-elected"
        case leaderLost = "leader-lost"
        case termStarted = "election"
        case vipAcquired = "vip-acquired"
        case vipReleased = "vip-released"
        case vipFailed = "vip-failed"
        case serverUp = "server-up"
        case serverDown = "server-down"
        case adminChange = "admin"
        case ban = "ban"
        case peerUp = "node-up"
        case peerDown = "node-down"
        case handover = "handover"
        case evacuation = "evacuation"
        case forced = "leader-forced"
        case scaling = "scaling"
        case names = "names"
        case storage = "storage"
        case members = "members"
        case selection = "server-selected"
        case deploy
        case deployFailed = "deploy-failed"
    }

    public let kind: Kind
    public let text: String
    public let subject: EventSubject?
    /// The wall-clock time of the event in milliseconds since 1970; 0 means now.
    public let atMs: Int64
    /// The index of the log entry that the event reports, which is the same on all members.
    public internal(set) var entry: UInt64?
    /// The proposal that made the entry.
    public internal(set) var request: RequestID?

    public init(kind: Kind, text: String, about subject: EventSubject? = nil, atMs: Int64 = 0) {
        self.kind = kind
        self.text = text
        self.subject = subject
        self.atMs = atMs
    }
}

/// Why a leader hands over.
public enum HandoverMotive: Equatable, Sendable {
    /// An operator asked for it.
    case requested
    /// Another member has a higher priority.
    case priority
    /// Another member is fitter. The text lists this member's faults.
    case unfit(faults: String)
    case failedCheck
    /// The fence can't add the VIP.
    case missingVIP
}

/// The next hop for packets that belong to none of this member's connections (Member+Flows).
public struct FlowRoute: Equatable, Sendable {
    /// A different next hop for packets that a particular member forwarded.
    public struct NextHopOverride: Equatable, Sendable {
        public var from: MemberID
        /// nil: no other member is left to try, so the packets are handled locally.
        public var to: MemberID?

        public init(from: MemberID, to: MemberID?) {
            self.from = from
            self.to = to
        }
    }

    public var next: MemberID
    public var overrides: [NextHopOverride]

    public init(_ next: MemberID, overrides: [NextHopOverride] = []) {
        self.next = next
        self.overrides = overrides
    }

    /// The next hop for a packet from `sender` (nil: a client). Returns nil if the packet is handled locally.
    public func next(from sender: MemberID?) -> MemberID? {
        guard let hop = overrides.first(where: { $0.from == sender }) else { return next }
        return hop.to
    }
}

public enum Effect: Equatable, Sendable {
    case send(Message, to: MemberID)
    case persist([StorageOperation], ticket: UInt64)
    /// The fence may keep the VIP until this time. Sent with every lease renewal. Orders to the fence are numbered.
    case hold(until: Instant, term: UInt64, order: UInt64)
    /// The fence must remove the VIP now.
    case drop(order: UInt64)
    /// The fence must stop answering ARP for the VIP now, and keep existing connections until `.drop` or a new `.hold`.
    /// The runtime drains them, then steps `.drained`.
    case yield(order: UInt64)
    /// Forward TCP packets for the VIP that belong to no local connection to draining members. nil stops forwarding.
    case forward(to: FlowRoute?)
    case link(LinkOrder)
    /// More than the state of existing servers has changed in `Member.tableInUse`.
    /// - Parameter backends: those whose records or deploys have changed.
    case tableChanged(backends: [String])
    /// This server's admin state, weight or agreed health changed.
    case serverChanged(ServerID)
    /// A document was published or discarded.
    case documentsChanged
    /// The member has caught up. The effects just before this one have reported all that it had missed.
    case caughtUp
    /// A member was added or removed, or its voting status or address changed. See `Member.configuration.roster`.
    case membersChanged
    /// The process must restart, because the members were renumbered. The new numbering is already on disk.
    case startAgain
    case answer(RequestID, Outcome)
    case log(LogEvent)
    /// Check this server at once, because some node's connection to it failed.
    case probeNow(ServerID)
    /// Run the leadership checks at once, because the leader fails its own.
    case runChecks
    /// A handover was requested from this leader. The runtime drains connections, then steps `.handover`.
    case handoverWanted(to: MemberID?)
}
