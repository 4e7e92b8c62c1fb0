// LinuxMachine: the control thread's reactor, the drivers that do their I/O and timers through it, and queries of the
// kernel's network state. Only `wait` and `awaitFenceExit` block.

import CLinux
import Glibc
import Gossip
import NodeAdminServer
import NodeConfiguration
import NodeFence
import NodeForwarding
import NodeNetlink
import NodeScout
import NodeStatus
import NodeStorage
import NodeSupport
import Proxy

/// The descriptors that wake the control thread.
final class Inputs {
    let reactor: Reactor
    let finishedTasks: SignaledState<Void>

    init() throws(SystemError) {
        finishedTasks = try SignaledState(())
        reactor = try Reactor()
        try add(finishedTasks.descriptor, as: .tasks)
    }

    func add(_ descriptor: Int32, as source: InputSource) throws(SystemError) {
        try reactor.registerForReading(descriptor, source.token)
    }
}

final class LinuxMachine: Machine {
    let boot: UInt64
    let statusPort: StatusServer
    let dataPlane: DataPlane
    let scout: ScoutLink
    let outbound: any OutboundDriver
    let replyPolicy: any ReplyPolicyDriver = ReplyPolicy()
    private let inputs: Inputs
    /// rtnetlink(7), group RTMGRP_LINK. Without it, links are only polled.
    private let linkNotifications = try? Netlink.socket(Netlink.route, groups: 0x1)
    private var routes = try? LinkCheck()
    /// The last known states. A query needs a descriptor, so it can fail although the interface exists.
    private var interfaces: [String: (index: UInt32, fault: LinkFault?)] = [:]
    private var fenceLink: FenceLink?
    private var kernelForwarder: KernelForwarder?
    private var gateway: GatewayProbe?
    private var processor = ProcessorLimit()
    private var promises = PromiseMemory()
    private var reapAt = Instant(nanoseconds: 0)

    /// Binds the status port and the frontends' ports.
    init(_ start: NodeStart, _ inputs: Inputs, boot: UInt64) throws {
        let (configuration, node) = (start.configuration, start.configuration.nodes[start.me.index])
        (self.inputs, self.boot) = (inputs, boot)
        statusPort = StatusServer(
            listenerKind: InputSource.statusListener.rawValue, connectionKind: InputSource.statusConnection.rawValue,
            access: configuration.statusAccess)
        statusPort.tls = configuration.statusTLS
        let addresses = node.statusAddresses(host: configuration.status.address)
        if let error = statusPort.listeners.listen(at: addresses, reactor: inputs.reactor).first { throw error }
        let workers = configuration.workers ?? processor.usableProcessors
        dataPlane = try DataPlane(
            configuration.ownProxySettings(workers: workers),
            cores: configuration.workers == nil ? ProcessorLimit.processors : nil)
        scout = ScoutLink(
            node: start.me.index, of: start.core.configuration.roster.count, token: InputSource.scout.token)
        outbound = OutboundRouting(gate: GateTable.name(cluster: configuration.cluster, node: node.id))
        try inputs.add(dataPlane.suspicionDescriptor, as: .workers)
        if let linkNotifications { try? inputs.add(linkNotifications, as: .links) }
    }

    // MARK: Waiting

    /// Sleeps until input arrives or a timer is due, lets the drivers do their I/O, and reports each that has results.
    func wait(until deadline: Instant, onWake: () -> Void, report: (InputSource) -> Void) {
        let drivers = min(scout.deadline ?? .max, statusPort.deadline ?? .max)
        let timer = min(drivers, earlier(fenceLink?.deadline, gateway?.deadline)?.nanoseconds ?? .max)
        let left = min(deadline.nanoseconds, timer) -| System.bootNanoseconds()
        // Rounded up, so that the loop doesn't wake just before a deadline and spin.
        let count = inputs.reactor.wait(timeoutMs: Int32((left + 999_999) / 1_000_000))
        onWake()
        for index in 0..<count {
            let (token, readiness) = inputs.reactor.event(at: index)
            guard let source = InputSource(rawValue: token.kind) else {
                preconditionFailure("token kind \(token.kind)")
            }
            switch source {
            case .statusListener, .statusConnection:
                statusPort.handle(token, readiness, now: System.bootNanoseconds(), reactor: inputs.reactor)
            case .fence: fenceLink?.ready(on: inputs.reactor, now: .now)
            case .scout: scout.receive(now: System.bootNanoseconds())
            case .gateway: gateway?.handle()
            case .tasks: inputs.finishedTasks.drain()
            case .links: discardLinkNotifications()
            case .signals, .gossip, .storage, .workers, .reporter, .kernel: break
            }
            report(source)
        }
        let now = Instant.now
        if now.nanoseconds >= timer { runTimers(now: now, report) }
        guard now >= reapAt else { return }
        reapAt = now.advanced(by: .seconds(1))
        clinux_reap_strays()
    }

    private func runTimers(now: Instant, _ report: (InputSource) -> Void) {
        if let deadline = scout.deadline, now.nanoseconds >= deadline {
            scout.tick(now: now.nanoseconds, reactor: inputs.reactor)
            report(.scout)
        }
        if let deadline = statusPort.deadline, now.nanoseconds >= deadline {
            statusPort.tick(now: now.nanoseconds, reactor: inputs.reactor)
            report(.statusConnection)
        }
        if let deadline = fenceLink?.deadline, now >= deadline {
            fenceLink?.tick(on: inputs.reactor, now: now)
            report(.fence)
        }
        gateway?.tick(now: now)
    }

    private func discardLinkNotifications() {
        guard let linkNotifications else { return }
        for _ in 0..<64 {
            switch Subprocess.read(linkNotifications, max: 16) {
            // A short read discards the rest of the message.
            case .bytes, .failed: continue
            case .nothing, .ended: return
            }
        }
    }

    /// Two fences of one node must not run at once.
    func awaitFenceExit() {
        for _ in 0..<2_000 {
            guard let process = fenceLink?.process, !Subprocess.reap(process) else { return }
            usleep(1_000)
        }
    }

    // MARK: Drivers

    var fence: (any FenceDriver)? { fenceLink }
    var forwarder: (any ForwarderDriver)? { kernelForwarder }
    var reachesGateway: Bool? { gateway?.isReachable }

    func replaceFence(_ settings: FenceSettings?) {
        fenceLink = settings.map { FenceLink(settings: $0, token: InputSource.fence.token) }
        fenceLink?.start(on: inputs.reactor, now: .now)
    }

    func startForwarder(_ settings: KernelForwarder.Settings, plan: ForwardingPlan) throws(SystemError) {
        let started = try KernelForwarder(settings, plan: plan, dataPlane: dataPlane)
        kernelForwarder = started
        try inputs.add(started.descriptor, as: .kernel)
    }

    func forgetForwarder() {
        if let finished = kernelForwarder.take() { inputs.reactor.unregister(finished.descriptor) }
    }

    func openSynSocket(isIPv6: Bool) throws(SystemError) -> any SynDriver { try SynSocket(isIPv6: isIPv6) }

    func openEchoes(to host: SocketAddress, over route: LinkCheck.Route) -> (any EchoDriver)? {
        PathEchoes(to: host, over: route)
    }

    func canOpenSocket() -> Bool {
        guard let descriptor = try? System.socket(AF_UNIX, SOCK_DGRAM.rawValue) else { return false }
        System.close(descriptor)
        return true
    }

    func probeGateway(_ address: SocketAddress?, from source: SocketAddress?) throws(SystemError) {
        if let previous = gateway.take() {
            inputs.reactor.unregister(previous.descriptor)
            previous.close()
        }
        guard let address else { return }
        let probe = try GatewayProbe(gateway: address, source: source, now: .now)
        gateway = probe
        try inputs.add(probe.descriptor, as: .gateway)
    }

    func listenForStatus(at addresses: [SocketAddress]) -> (bound: [SocketAddress], errors: [String]) {
        let errors = statusPort.listeners.listen(at: addresses, reactor: inputs.reactor)
        return (statusPort.listeners.addresses, errors.map(\.description))
    }

    // MARK: Queries

    /// An ioctl, because RTM_GETLINK takes the kernel's RTNL lock, which others may hold for long.
    func interface(_ name: String) -> (index: UInt32, fault: LinkFault?)? {
        if let found = Subprocess.interface(name) {
            interfaces[name] = (UInt32(found.index), found.up == 0 ? .off : found.running == 0 ? .noCarrier : nil)
        } else if clinux_errno() == ENODEV {
            interfaces[name] = nil
        }
        return interfaces[name]
    }

    var knowsRoutes: Bool { routes != nil }

    func route(to host: SocketAddress) -> LinkCheck.Route? { routes?.route(to: host) }

    func defaultRoute(isIPv6: Bool, from source: SocketAddress?) -> LinkCheck.Route? {
        routes?.defaultRoute(isIPv6: isIPv6, from: source)
    }

    func routingTablesReader(sources: [SocketAddress], routers: [SocketAddress]) -> @Sendable () -> RoutingTables? {
        { try? RoutingTables(sources: sources, routers: routers) }
    }

    func has(_ addresses: [SocketAddress]) -> Bool {
        guard var watch = try? AddressWatch(), let entries = try? watch.listAddresses() else { return false }
        return addresses.allSatisfy { wanted in entries.contains { $0.address.hasSameHost(as: wanted) } }
    }

    func error(in file: Configuration, _ view: NodeView) -> String? {
        view.configuration.vipProblem(in: file, on: view.me) ?? view.addresses.ports.problem(in: file)
    }

    func sampleProcessor() -> ProcessorFact {
        processor.poll()
        return processor.fact
    }

    func keepPromises(of core: Member) { promises.keep(promisesOf: core) }
}
