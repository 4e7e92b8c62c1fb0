// SimulatedMachine: a node's kernel and installation. All hosts are neighbours on one link.

@testable import Gossip
@testable import NodeConfiguration
@testable import NodeDaemon
@testable import NodeFence
@testable import NodeFirewall
@testable import NodeForwarding
@testable import NodeNetlink
@testable import NodeRollout
@testable import NodeStatus
@testable import NodeSupport
@testable import Proxy

final class SimulatedMachine: Machine {
    private let process: SimulatedProcess
    let routing = SimulatedRouting()
    /// The kernel rejects the replies for all of `vip.routes`.
    var rejectsReplies = false
    var boot: UInt64 = 1
    /// Without the VIPs, and with port 0.
    var hosts: [SocketAddress]
    /// These hosts are behind a router.
    var distantHosts: [SocketAddress] = []
    /// By the interface's name.
    var linkFaults: [String: LinkFault] = [:] { didSet { process.wake(.links) } }
    /// The firewall drops the other nodes' probes of these ports.
    var blockedPorts: Set<UInt16> = []
    /// The router of the default route; nil: there is no such route.
    var router = SocketAddress(address: "10.0.0.1", port: 0)
    var routingTables = RoutingTables()
    /// Whether a host answers an echo, which may begin a flow. With nil, only gossip shows packet loss.
    var answersEcho: ((_ host: SocketAddress, _ isNew: Bool) -> Bool)?
    var hasDescriptors = true
    var knowsRoutes = true
    var reachesGateway: Bool?
    var processor = ProcessorFact()
    /// While it is set, no forwarder starts and no probe's socket opens.
    var systemError: SystemError?
    var configurationError: String?
    var statusErrors: [String] = []
    private(set) var gateway: SocketAddress?
    private(set) var simulatedFence: SimulatedFence?
    private(set) var simulatedForwarder: SimulatedForwarder?

    init(_ process: SimulatedProcess, host: SocketAddress) { (self.process, hosts) = (process, [host]) }

    var fence: (any FenceDriver)? { simulatedFence }
    var forwarder: (any ForwarderDriver)? { simulatedForwarder }
    var outbound: any OutboundDriver { routing }
    var replyPolicy: any ReplyPolicyDriver { SimulatedReplyPolicy(rejects: rejectsReplies) }

    func startForwarder(_ settings: KernelForwarder.Settings, plan: ForwardingPlan) throws(SystemError) {
        if let systemError { throw systemError }
        simulatedForwarder = SimulatedForwarder(process, plan)
    }

    func openSynSocket(isIPv6: Bool) throws(SystemError) -> any SynDriver {
        if let systemError { throw systemError }
        return SimulatedSynSocket(process)
    }

    func openEchoes(to host: SocketAddress, over route: LinkCheck.Route) -> (any EchoDriver)? {
        answersEcho.map { SimulatedEchoes(host, isAnswered: $0) }
    }

    func canOpenSocket() -> Bool { hasDescriptors }

    func probeGateway(_ gateway: SocketAddress?, from source: SocketAddress?) throws(SystemError) {
        if let systemError { throw systemError }
        self.gateway = gateway
    }

    func defaultRoute(isIPv6: Bool, from source: SocketAddress?) -> LinkCheck.Route? {
        router.map {
            LinkCheck.Route(
                interface: 2, isDirect: isIPv6, isLocal: false, source: hosts.first, router: isIPv6 ? nil : $0)
        }
    }

    func routingTablesReader(sources: [SocketAddress], routers: [SocketAddress]) -> @Sendable () -> RoutingTables? {
        var tables = routingTables
        tables.isResolved = tables.isResolved.filter { routers.contains($0.key) }
        return { [tables] in tables }
    }

    func route(to host: SocketAddress) -> LinkCheck.Route? {
        let isLocal = has([host])
        return LinkCheck.Route(
            interface: isLocal ? 1 : 2, isDirect: !distantHosts.contains(host), isLocal: isLocal, source: hosts.first)
    }

    func has(_ addresses: [SocketAddress]) -> Bool {
        let vips = simulatedFence.flatMap { $0.hasAddresses ? $0.settings.vips : nil } ?? []
        return addresses.allSatisfy { wanted in hosts.contains(wanted) || vips.contains { $0.address == wanted } }
    }

    func replaceFence(_ settings: FenceSettings?) { simulatedFence = settings.map { SimulatedFence(process, $0) } }
    func forgetForwarder() { simulatedForwarder = nil }
    func listenForStatus(at addresses: [SocketAddress]) -> (bound: [SocketAddress], errors: [String]) {
        (addresses, statusErrors)
    }
    func interface(_ name: String) -> (index: UInt32, fault: LinkFault?)? {
        linkFaults[name] == .missing ? nil : (2, linkFaults[name])
    }
    func error(in file: Configuration, _ view: NodeView) -> String? { configurationError }
    func sampleProcessor() -> ProcessorFact { processor }
    func keepPromises(of core: Member) {}
}

final class SimulatedRouting: OutboundDriver {
    var error: String?
    /// nil before the first call and after `finish`.
    private(set) var role: OutboundRouting.Role?

    var leadsToOwner: Bool { if case .serving(_?) = role { error == nil } else { false } }

    func update(_ role: OutboundRouting.Role, vips: @autoclosure () -> [FenceAddress], now: Instant) -> String? {
        self.role = role
        return error
    }

    func finish(_ vips: [FenceAddress], now: Instant) { role = nil }
}

private struct SimulatedReplyPolicy: ReplyPolicyDriver {
    let rejects: Bool

    func keep(_ vips: [FenceAddress]) -> ReplyPolicy.Outcome {
        var outcome = ReplyPolicy.Outcome()
        for vip in vips where rejects {
            outcome.rejections += vip.routes.map {
                ReplyPolicy.Rejection(vip: vip.address, destination: $0.destination)
            }
        }
        return outcome
    }

    func finish() {}
}

private final class SimulatedEchoes: EchoDriver {
    private let host: SocketAddress
    private let isAnswered: (SocketAddress, Bool) -> Bool
    private var round = PathRound(sent: 0, received: 0)

    init(_ host: SocketAddress, isAnswered: @escaping (SocketAddress, Bool) -> Bool) {
        self.host = host
        self.isAnswered = isAnswered
    }

    func send(isLarge: Bool) {
        let isNew = round.isSilent
        let replies = isAnswered(host, isNew) ? 1 : 0
        let small = PathRound(sent: 1, received: replies, lostNew: isNew ? 1 - replies : 0)
        round.add(isLarge ? PathRound(sent: 0, received: 0, largeSent: 1, largeReceived: replies) : small)
    }

    func collect() -> PathRound { round }
}

private final class SimulatedSynSocket: SynDriver {
    private let process: SimulatedProcess
    private var received: [(target: SocketAddress, isOpen: Bool)] = []

    init(_ process: SimulatedProcess) { self.process = process }

    func send(to target: SocketAddress, from source: SocketAddress) {
        let nodes = process.world.nodes
        guard
            let node = nodes.first(where: { $0.machine.hosts.contains(target.at(0)) }) ?? nodes.first(where: \.ownsVIP),
            process.world.connects(process.id, node.id), !node.machine.blockedPorts.contains(target.port)
        else { return }
        received.append((target, node.isRunning))
    }

    func answers() -> [(target: SocketAddress, isOpen: Bool)] { exchange(&received, with: []) }
    func close() {}
}

final class SimulatedConnections: ConnectionTable, @unchecked Sendable {
    private let dataPlane: SimulatedDataPlane
    var records: [FlowRecord] = []
    var recipients: [Recipient] = []
    var resetOutcome = ServiceConnections.Outcome()
    var firewall: [SocketAddress: String]? = [:]
    private(set) var tickled: [NodeNetlink.Flow] = []

    init(_ dataPlane: SimulatedDataPlane) { self.dataPlane = dataPlane }

    func tickle(_ flows: [NodeNetlink.Flow], from vips: [SocketAddress]) -> String? {
        tickled += flows
        return nil
    }

    func flows(in scope: ConnectionScope) -> [FlowRecord]? { scope.vips.isEmpty ? [] : records }
    func isEmpty(in scope: ConnectionScope) -> Bool { dataPlane.connections == 0 && records.isEmpty }
    func hasOutsideClient(in scope: ConnectionScope, owner: SocketAddress?) -> Bool { !isEmpty(in: scope) }
    func unacknowledged(at vips: [SocketAddress]) -> [Recipient] { recipients }
    func resetServices(in scope: ConnectionScope, except proxied: Set<SocketAddress>) -> ServiceConnections.Outcome {
        resetOutcome
    }
    func firewallCauses(_ ports: [SocketAddress: LocalFirewall.NeededPort]) -> [SocketAddress: String]? { firewall }
}

final class SimulatedInstallation: Installation, @unchecked Sendable {
    let binaryPath: String
    var version = Result<String, PeerRequestError>.success(Version.text)
    var error: String?
    var isStopped: (SocketAddress) -> Bool = { _ in false }

    init(folder: String) { binaryPath = "\(folder)/triad" }

    func binaryVersion() throws(PeerRequestError) -> String { try version.get() }
    func startupError(_ configuration: Configuration, node: String) -> String? { error }
}
