// Drivers: everything outside the control thread, as the loop and its components use it. `Linux/` has the real drivers,
// whose types document each call, and the simulation has its own. No call blocks or calls back into the loop.

import Gossip
import NodeAdminAPI
import NodeAdminServer
import NodeAlerts
import NodeCertificates
import NodeConfiguration
import NodeFence
import NodeFirewall
import NodeForwarding
import NodeNetlink
import NodeRollout
import NodeScout
import NodeSites
import NodeStatus
import NodeStorage
import NodeSupport
import Proxy

struct Drivers {
    let clock: any NodeClock
    let tasks: any WorkRunner
    /// Merges the journals. Its work runs in order, so none may block.
    let merges: any WorkRunner
    let storage: any StorageDriver
    let journals: any JournalDisk
    let sites: SiteShelf
    let statusPort: any StatusPortDriver
    let dataPlane: any DataPlaneDriver
    let scout: any ScoutDriver
    let machine: any Machine
    let connections: any ConnectionTable
    let installation: any Installation
    let peers: any PeerTransport
    let inspectors: Inspectors
    let alerts: any AlertSender
    let reporter: Reporter
    /// Returns false if the line was dropped.
    let writeLog: (String) -> Bool
}

protocol NodeClock {
    var now: Instant { get }
    var wallMs: Int64 { get }
    /// A random number above 0.
    func uniqueID() -> UInt64
}

protocol DatagramPorts: AnyObject {
    var addresses: [SocketAddress] { get }
    func listen(at addresses: [SocketAddress], to members: [SocketAddress]) -> [(
        address: SocketAddress, error: SystemError
    )]
    func send(_ datagram: [UInt8], from source: SocketAddress, to target: SocketAddress) -> Transfer?
    func receive() -> (bytes: [UInt8], source: SocketAddress, target: SocketAddress)?
    func dropsOfKernel() -> UInt64
}

protocol StorageDriver: AnyObject {
    var recovered: RecoveredState { get }
    var boot: UInt64 { get }
    var formerBoot: UInt64 { get }
    var durableBoot: UInt64 { get }
    var lacksRoom: Bool { get }
    func submit(_ operations: [StorageOperation], ticket: UInt64)
    func drainCompletions() -> [Storage.Completion]
    func raiseBoot(above known: UInt64)
    func detectHang(now: UInt64)
    func slowestWrite(now: UInt64) -> Duration
}

protocol StatusPortDriver: AnyObject {
    var access: StatusAccess { get set }
    var tls: TLSServer? { get set }
    var denied: UInt64 { get }
    var turnedAway: UInt64 { get }
    var livePages: [[String]] { get }
    func drainAdminRequests() -> [(AdminTicket, AdminRequest)]
    func answer(_ ticket: AdminTicket, _ response: StatusResponse, now: UInt64)
    func hasDisconnected(_ ticket: AdminTicket) -> Bool
    func origin(of ticket: AdminTicket) -> RequestOrigin?
    func drainViews(where isWanted: (StatusView) -> Bool) -> [StatusView]
    func respond(_ view: StatusView, _ response: StatusResponse, now: UInt64)
    func publish(_ events: [StatusEvent], now: UInt64)
    func show(_ frame: [UInt8], opened: [String], now: UInt64)
    func pollDenials(now: UInt64) -> MarkedText?
}

/// Carries requests to other nodes' status ports. Each call gets exactly one result.
protocol PeerTransport: AnyObject {
    func send(_ call: PeerCall)
    func nextResult() -> (call: PeerCall, result: PeerResult)?
}

protocol DataPlaneDriver: AnyObject, Sendable {
    var workers: Int { get }
    var connectionSlots: Int { get }
    var connectionsServable: Int { get }
    var connections: Int { get }
    var totals: Tally<WorkerMetric> { get }
    var acknowledgedLease: Int { get }
    var reopenings: Int { get }
    var logProblem: String? { get }
    var bans: AddressSet { get set }
    func apply(_ settings: ProxySettings, _ table: ServerTable?) throws(ProxyError)
    func setPortsOpen(_ areOpen: Bool) throws(ProxyError)
    func publish(_ table: ServerTable)
    func publish(sites: [String: PublishedSite])
    func renew(_ lease: SessionLease)
    func answer(_ challenges: [HTTPChallenge])
    func refreshLists()
    func setDraining(_ draining: Bool)
    func setStarting(_ isStarting: Bool)
    func closeIdle()
    func endStreams()
    func closeSessions(on servers: [String])
    func traffic(of servers: [String]) -> [ServerTraffic]
    func abandon(_ addresses: [SocketAddress])
    func isResponsive() -> Bool
    func stalledFrontends() -> [StalledFrontend]
    func drainSuspicions() -> [(id: String, isOutlier: Bool)]
    func drainNotices() -> [ProxyNotice]
    func setReportingConnections(_ isReporting: Bool)
    func drainConnectionReports(limit: Int) -> [ConnectionReport]
    func reopenLog()
    func stop()
}

protocol ScoutDriver: AnyObject {
    var process: Int32? { get }
    var views: Prober.Views { get }
    var failedRuns: Set<String> { get }
    var quarantine: Quarantine { get }
    func setTargets(_ servers: [ProbeTarget], machine: MachineChecks)
    func changeTargets(_ changed: [ProbeTarget], removing ids: [String])
    func probeNow(_ id: String)
    func recheckMachine()
    func drainChanges() -> [ProbeChange]
    func lookUp(_ wanted: Set<HostName>, asking resolvers: [SocketAddress])
    func pollAnswers() -> [HostName: NameAnswer]?
    func order(_ duty: CertificateOrders.Duty, _ documents: [Document], gossipKeys: [[UInt8]])
    func nextChange() -> DocumentChange?
    func finish(_ change: DocumentChange, _ result: Result<WrittenDocument, DocumentError>)
    func drainOutcomes() -> [CertificateOrders.Outcome]
    func drainCrashes() -> [String]
    func retry(_ name: String) -> [String]
}

protocol FenceDriver: AnyObject {
    var lastOrder: UInt64 { get }
    func hold(until: Instant, term: UInt64, order: UInt64, release: [UInt8])
    func drop(order: UInt64)
    func yield(order: UInt64)
    func forward(to route: FlowRoute?)
    func split(_ order: SplitOrder, until: Instant)
    func use(_ vips: [FenceAddress], new: [Int])
    func probeConflicts(_ vips: [Int])
    func watchLinks(routers: [FenceRouter]?)
    func link(_ order: LinkOrder)
    func use(ports: [FencePorts])
    func peers(boots: [UInt64])
    func reconfigure(members: [SocketAddress], naming: Naming, keys: [[UInt8]])
    func nextAnswer() -> FenceAnswer?
    func finish()
}

protocol ForwarderDriver: AnyObject {
    func use(_ plan: ForwardingPlan)
    func update(owner: MemberID?, term: UInt64, members: [MemberID], timeout: Duration)
    func receive(_ payload: [UInt8], from sender: MemberID, boot: UInt64)
    func drainOutput() -> (report: KernelForwarder.Report, datagrams: [(payload: [UInt8], to: MemberID)])
    func stop(keepsFlows: Bool)
}

protocol OutboundDriver: AnyObject {
    var leadsToOwner: Bool { get }
    func update(_ role: OutboundRouting.Role, vips: @autoclosure () -> [FenceAddress], now: Instant) -> String?
    func finish(_ vips: [FenceAddress], now: Instant)
}

/// Both calls block.
protocol ReplyPolicyDriver: Sendable {
    func keep(_ vips: [FenceAddress]) -> ReplyPolicy.Outcome
    func finish()
}

protocol SynDriver {
    func send(to target: SocketAddress, from source: SocketAddress)
    func answers() -> [(target: SocketAddress, isOpen: Bool)]
    func close()
}

/// One flow of ICMP echoes, as a stateful firewall sees it.
protocol EchoDriver: AnyObject {
    func send(isLarge: Bool)
    /// The result of all echoes. Call it once.
    func collect() -> PathRound
}

/// The kernel's network state, and the drivers that exist only for some configurations.
protocol Machine: AnyObject {
    /// Changes when the machine reboots.
    var boot: UInt64 { get }
    var fence: (any FenceDriver)? { get }
    var forwarder: (any ForwarderDriver)? { get }
    var outbound: any OutboundDriver { get }
    var replyPolicy: any ReplyPolicyDriver { get }
    /// Starts a fence, or with nil forgets the one that has finished.
    func replaceFence(_ settings: FenceSettings?)
    func startForwarder(_ settings: KernelForwarder.Settings, plan: ForwardingPlan) throws(SystemError)
    func forgetForwarder()
    func openSynSocket(isIPv6: Bool) throws(SystemError) -> any SynDriver
    /// nil if this process may not send ICMP echoes.
    func openEchoes(to host: SocketAddress, over route: LinkCheck.Route) -> (any EchoDriver)?
    /// False while this process lacks the descriptors or the memory.
    func canOpenSocket() -> Bool
    /// Closes the previous probe, and opens one unless `gateway` is nil.
    func probeGateway(_ gateway: SocketAddress?, from source: SocketAddress?) throws(SystemError)
    /// nil while unknown.
    var reachesGateway: Bool? { get }
    func listenForStatus(at addresses: [SocketAddress]) -> (bound: [SocketAddress], errors: [String])

    func interface(_ name: String) -> (index: UInt32, fault: LinkFault?)?
    /// False if the kernel can't be asked for routes.
    var knowsRoutes: Bool { get }
    func route(to host: SocketAddress) -> LinkCheck.Route?
    func defaultRoute(isIPv6: Bool, from source: SocketAddress?) -> LinkCheck.Route?
    /// Returns work for a background task. Its result is nil if the kernel can't be asked now.
    func routingTablesReader(sources: [SocketAddress], routers: [SocketAddress]) -> @Sendable () -> RoutingTables?
    /// Whether the interfaces have all these addresses.
    func has(_ addresses: [SocketAddress]) -> Bool
    /// Why this machine can't set up the VIPs or bind the node's ports in `file`.
    func error(in file: Configuration, _ view: NodeView) -> String?
    /// Call it once a second.
    func sampleProcessor() -> ProcessorFact
    /// Saves the lease promises where they survive a crash of this process.
    func keepPromises(of core: Member)
}

/// The kernel's connections at the VIPs. These calls block, so they run in background tasks.
protocol ConnectionTable: Sendable {
    func flows(in scope: ConnectionScope) -> [FlowRecord]?
    /// Connections count until the client has acknowledged their end.
    func isEmpty(in scope: ConnectionScope) -> Bool
    /// Ignores this machine's own programs, and the owner's, whose packets no longer leave that machine.
    func hasOutsideClient(in scope: ConnectionScope, owner: SocketAddress?) -> Bool
    func unacknowledged(at vips: [SocketAddress]) -> [Recipient]
    func resetServices(in scope: ConnectionScope, except proxied: Set<SocketAddress>) -> ServiceConnections.Outcome
    /// - Returns: the error, if any.
    func tickle(_ flows: [Flow], from vips: [SocketAddress]) -> String?
    /// For each port that the firewall blocks, the cause and the remedy; nil if its rules can't be read.
    func firewallCauses(_ ports: [SocketAddress: LocalFirewall.NeededPort]) -> [SocketAddress: String]?
}

/// What a restart of this node would find. These calls block, so they run in background tasks.
protocol Installation: Sendable {
    var binaryPath: String { get }
    func binaryVersion() throws(PeerRequestError) -> String
    /// Why the node wouldn't start on this machine with a valid configuration.
    func startupError(_ configuration: Configuration, node: String) -> String?
}
