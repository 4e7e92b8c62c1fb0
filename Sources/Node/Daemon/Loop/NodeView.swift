// NodeView: everything that a component can read of its node. Only the loop changes it.

import Gossip
import NodeCertificates
import NodeConfiguration
import NodeContainers
import NodeFence
import NodePlatform
import NodeScout
import NodeStatus
import NodeStorage
import NodeSupport
import Proxy

/// The components' outputs. Each has one writer, which `Components.swift` names.
final class Outputs {
    let addresses = Output(OwnAddressState())
    let links = Output(LinkState())
    let reachesGateway = Output(true)
    let vips = Output(VIPState())
    let gateProblem = Output(String?.none)
    let platforms = Output([PlatformRouting?]())
    let ports = Output(PortState())
    let paths = Output(PathState())
    let checks = Output(LeadershipCheckState())
    let move = Output(MoveState())
    let formerOwner = Output(FormerOwnerState())
    let canaryPath = Output(CanaryPath())
    let workers = Output(WorkerState())
    let names = Output([HostName: NameAnswer]())
    let servers: Output<ServerState>
    let kernel = Output(KernelState())
    let selectionNumber = Output(0)
    let serverWatches = Output(ServerWatchState())
    let deploys = Output([String: RunningDeploy]())
    let reload = Output(ReloadState())
    let revisions = Output(RevisionState())
    let certificates = Output(AgreedState())
    let containers = Output(Inventory())
    let sites = Output(SiteState())
    let telemetry = Output(TelemetryState())
    let events = Output(JournalState(journal: Journal(.events)))
    let failedRequests = Output(JournalState(journal: Journal(.requests)))

    init(servers: SiteServers) { self.servers = Output(ServerState(site: servers)) }
}

struct NodeView {
    let me: MemberID
    let startedAt: Instant
    var now: Instant
    var core: Member
    /// The configuration in use, with the agreed members and VIPs. A node's index is its `MemberID`.
    var configuration: Configuration
    var file: FileProposal
    var boot: UInt64
    var log: EventLog
    var roles: RoleHistory
    /// The least time that was left of this node's lease in the last second.
    var leaseLow: Duration?
    var turns = TurnMeter()
    /// When the control thread last continued after it was frozen or starved of CPU.
    var stalledAt: Instant?
    var lastStall = Duration.zero
    private let outputs: Outputs
    private let clock: any NodeClock
    private let gossip: GossipSocket
    private let keyring: Keyring

    init(_ start: NodeStart, _ outputs: Outputs, _ drivers: Drivers) {
        self.outputs = outputs
        clock = drivers.clock
        gossip = start.gossip
        keyring = start.keyring
        me = start.me
        core = start.core
        configuration = start.configuration
        file = start.file
        startedAt = start.now
        now = start.now
        boot = drivers.storage.boot
        roles = RoleHistory(now: start.now)
        log = EventLog(node: configuration.nodes[me.index].id, configuration.log, clock, write: drivers.writeLog)
    }

    // MARK: Outputs

    var addresses: OwnAddressState { outputs.addresses.wrappedValue }
    var links: LinkState { outputs.links.wrappedValue }
    var reachesGateway: Bool { outputs.reachesGateway.wrappedValue }
    var vips: VIPState { outputs.vips.wrappedValue }
    var gateProblem: String? { outputs.gateProblem.wrappedValue }
    var platforms: [PlatformRouting?] { outputs.platforms.wrappedValue }
    var ports: PortState { outputs.ports.wrappedValue }
    var paths: PathState { outputs.paths.wrappedValue }
    var checks: LeadershipCheckState { outputs.checks.wrappedValue }
    var move: MoveState { outputs.move.wrappedValue }
    var formerOwner: FormerOwnerState { outputs.formerOwner.wrappedValue }
    var canaryPath: CanaryPath { outputs.canaryPath.wrappedValue }
    var workers: WorkerState { outputs.workers.wrappedValue }
    var names: [HostName: NameAnswer] { outputs.names.wrappedValue }
    var servers: ServerState { outputs.servers.wrappedValue }
    var kernel: KernelState { outputs.kernel.wrappedValue }
    var selectionNumber: Int { outputs.selectionNumber.wrappedValue }
    var serverWatches: ServerWatchState { outputs.serverWatches.wrappedValue }
    var deploys: [String: RunningDeploy] { outputs.deploys.wrappedValue }
    var reload: ReloadState { outputs.reload.wrappedValue }
    var revisions: RevisionState { outputs.revisions.wrappedValue }
    var certificates: AgreedState { outputs.certificates.wrappedValue }
    var containers: Inventory { outputs.containers.wrappedValue }
    var sites: SiteState { outputs.sites.wrappedValue }
    var telemetry: TelemetryState { outputs.telemetry.wrappedValue }
    var events: JournalState { outputs.events.wrappedValue }
    var failedRequests: JournalState { outputs.failedRequests.wrappedValue }

    // MARK: The cluster

    var wallMs: Int64 { clock.wallMs }
    var uptime: Duration { startedAt.duration(to: now) }
    /// Measurements of this last span may show a stall of this node instead of what they measure.
    func hasStalled(within span: Duration) -> Bool { stalledAt.map { $0.duration(to: now) <= span } ?? false }
    /// Each member's current boot, by index.
    var boots: [UInt64] { gossip.knownBoots }
    /// The configured and the retired gossip keys.
    var documentKeys: [[UInt8]] { keyring.documentKeys(configuration.gossip.keys) }
    var node: Configuration.NodeEntry { configuration.nodes[me.index] }
    var members: [MemberID] { configuration.members }
    var otherMembers: [MemberID] { members.filter { $0 != me } }
    var roster: Roster { core.configuration.roster }
    var peers: [PeerStatus] { core.peerStatus(now: now) }
    var leader: MemberID? { core.knownLeader(now: now) }
    var leads: Bool { core.role == .leader }
    var hasQuorum: Bool { core.hasQuorum(now: now) }
    /// This node has a quorum, and `table` is the cluster's current state.
    var hasCaughtUp: Bool { hasQuorum && !core.isCatchingUp }
    /// The agreed state to act on. Unlike `core.table`, it skips the past states of a log that the node replays.
    var table: BackendTable { core.tableInUse }
    /// The VIP's owner.
    var owner: MemberID? { core.owner(now: now) }
    var isOwnedElsewhere: Bool { owner.map { $0 != me } ?? false }
    /// Whether clients connect to this node.
    var servesClients: Bool { configuration.vips.isEmpty || core.holdsAddress }
    var gateTableName: String { GateTable.name(cluster: configuration.cluster, node: node.id) }

    func name(_ member: MemberID) -> String { configuration.nodes[member.index].id }
    func member(named id: String) -> MemberID? { configuration.index(of: id).map { MemberID($0) } }
    func host(of member: MemberID) -> SocketAddress? {
        SocketAddress(address: configuration.nodes[member.index].address, port: 0)
    }
    func isAlive(_ member: MemberID) -> Bool { core.isAlive(member, now: now) }
    func isWitness(_ member: MemberID) -> Bool { configuration.nodes[member.index].votesOnly }
}
