// PacketLoss: measures this node's network paths, compares them with those of the other nodes, and tells the core which
// nodes are lossy. See LOSS.md.

import Gossip
import NodeConfiguration
import NodeNetlink
import NodeStatus
import NodeSupport
import Proxy

struct PathState {
    var lossyMembers: [MemberID] = []
    /// One for each VIP.
    var replyRoutes: [ReplyRoute] = []
    /// By `isIPv6`: whether the routers of the replies to clients respond; missing if that is unknown.
    var nextHopResponds: [Bool: Bool] = [:]
    /// The routers that answer no echo.
    var silentRouters: [SocketAddress] = []
    /// Lost echoes to `leadership.gateway` prove nothing: it has just answered others, or it limits those of all nodes.
    var isGatewayExcused = false
}

final class PacketLoss: Component {
    /// How long a verdict outlasts its evidence, and the last report of a node whose reports get lost.
    private static let verdictHold = Duration.seconds(10)
    private static let targetsInterval = Duration.seconds(5)
    /// A stall spoils the rounds that end within this span. The gossip that it lost is counted that late.
    private static let stallShadow = (echoes: Duration.seconds(1), gossip: Duration.seconds(2))

    private let machine: any Machine
    private let clock: any NodeClock
    private let replies: ReplyRoutes
    @Output private var state: PathState
    private var probes: [NetworkPath: PathProbe] = [:]
    private var histories: [NetworkPath: PathHistory] = [:]
    /// nil after the servers have changed.
    private var servers: [SocketAddress]?
    private var nextTargets = Instant(nanoseconds: 0)
    private var own = PathReport()
    private var received: [MemberID: (report: PathReport, at: Instant)] = [:]
    private var faults: [PathFault.Symptom: (fault: PathFault, at: Instant)] = [:]
    /// Some node is in doubt, so all nodes measure closely.
    private var isClose = false
    /// The members that the core was last told to avoid.
    private var avoided: [MemberID] = []
    private var schedule = EchoSchedule()
    /// The routes whose routers are probed.
    private var nextHops: [LinkCheck.Route] = []
    /// The VIPs whose present or earlier router has responded. Elsewhere, silence may only mean that echoes are filtered.
    private var answeredVIPs: Set<SocketAddress> = []

    init(_ start: NodeStart, _ drivers: Drivers, _ output: Output<PathState>) {
        machine = drivers.machine
        clock = drivers.clock
        replies = ReplyRoutes(start, drivers)
        _state = output
    }

    override func deadline(now: Instant) -> Instant? { schedule.deadline }

    override func step(_ event: NodeEvent, _ view: NodeView) {
        switch event {
        case .configurationChanged(.vips): pollRoutes(view)
        case .secondElapsed:
            pollRoutes(view)
            finishRounds(view)
            if view.now >= nextTargets { chooseTargets(view) }
            judge(view)
            report(view)
            describeRouters(view)
            schedule =
                probes.isEmpty ? EchoSchedule() : EchoSchedule(from: view.now, isClose: isClose, random: clock.uniqueID)
        case .tick:
            if replies.collect(view) { state.replyRoutes = replies.routes }
            sendDueEchoes(view)
        case .serversPublished(isRebuilt: true): servers = nil
        case .gossipCounted(let member, let round):
            guard let host = view.host(of: member), !view.hasStalled(within: Self.stallShadow.gossip) else { return }
            histories[NetworkPath(.gossip, host)]?.record(round, isClose: isClose, now: view.now)
        case .bulletin(.paths(let report), let sender, _):
            let before = received[sender]?.report.addresses ?? []
            if report.addresses != before { nextTargets = view.now }
            received[sender] = (report, view.now)
            publishVerdicts(view)
        case .core(.log(let entry)) where [.peerUp, .peerDown].contains(entry.kind): nextTargets = view.now
        default: break
        }
    }

    override func addFacts(to situation: inout Situation, _ view: NodeView) {
        for fault in PathFault.Symptom.allCases.compactMap({ faults[$0]?.fault }) {
            let outlook = view.outlook(of: view.me, with: .packetLoss)
            situation.facts.append(LossyNodeFact(node: view.node.id, fault: fault, outlook: outlook))
        }
    }

    // MARK: Measuring

    private func pollRoutes(_ view: NodeView) {
        replies.poll(view)
        state.replyRoutes = replies.routes
    }

    private func chooseTargets(_ view: NodeView) {
        nextTargets = view.now.advanced(by: Self.targetsInterval)
        own.addresses = PathTargets.clientSideAddresses(machine, view)
        nextHops = PathTargets.nextHops(view).compactMap(\.route)
        let paths = paths(view)
        histories = histories.filter { paths.contains($0.key) }
        probes = probes.filter { paths.contains($0.key) }
        for path in paths where histories[path] == nil {
            histories[path] = PathHistory()
            let route = path.host.isLinkLocal ? nextHops.first { $0.router == path.host } : nil
            if path.kind != .gossip { probes[path] = PathProbe(host: path.host, fixedRoute: route) }
        }
    }

    private func paths(_ view: NodeView) -> [NetworkPath] {
        let peers = view.otherMembers.filter(view.isAlive)
        // A node that is alone has nothing to compare with.
        if peers.isEmpty { return [] }
        var paths = peers.compactMap(view.host).flatMap { [NetworkPath(.node, $0), NetworkPath(.gossip, $0)] }
        if view.isWitness(view.me) { return paths }
        paths += peers.flatMap { received[$0]?.report.addresses ?? [] }.map { NetworkPath(.clientSide, $0) }
        if let gateway = view.configuration.leadership.gateway.flatMap({ SocketAddress(address: $0, port: 0) }) {
            paths.append(NetworkPath(.gateway, gateway))
        }
        paths += nextHops.compactMap(\.router).map { NetworkPath(.gateway, $0) }
        let hosts = servers ?? PathTargets.servers(view)
        servers = hosts
        return paths + hosts.map { NetworkPath(.server, $0) }
    }

    private func finishRounds(_ view: NodeView) {
        for path in probes.keys.sorted() {
            if view.hasStalled(within: Self.stallShadow.echoes) {
                probes[path]?.discardRound()
            } else if let round = probes[path]?.finishRound() {
                histories[path]?.record(round, isClose: isClose, now: view.now)
            }
        }
    }

    private func sendDueEchoes(_ view: NodeView) {
        while let slot = schedule.next(now: view.now) {
            // The echoes that a stall has delayed would be a burst.
            if slot.at.duration(to: view.now) >= Member.stallMin { continue }
            for path in probes.keys.sorted() { probes[path]?.send(slot, machine) }
        }
    }

    private func describeRouters(_ view: NodeView) {
        let routers = probes.filter { $0.key.kind == .gateway }
        state.silentRouters = nextHops.compactMap(\.router).filter {
            routers[NetworkPath(.gateway, $0)]?.responds == false
        }
        var results: [Bool: [Bool?]] = [:]
        for reply in PathTargets.nextHops(view) {
            guard let router = reply.route?.router, let probe = routers[NetworkPath(.gateway, router)] else { continue }
            if probe.responds == true { answeredVIPs.insert(reply.vip) }
            if answeredVIPs.contains(reply.vip) || reply.isRouterUnresolved {
                results[reply.vip.isIPv6, default: []].append(probe.responds)
            }
        }
        state.nextHopResponds = results.compactMapValues { responses -> Bool? in
            if responses.contains(false) { return false }
            return responses.contains(nil) ? nil : true
        }
        state.isGatewayExcused = routers.contains { path, probe in
            let others = received.values.compactMap { $0.report.readings[path] }
            let limitsAll = !others.isEmpty && others.allSatisfy { $0.loss > PathVerdict.cleanLossMax }
            return limitsAll || probe.hasAnsweredLately
        }
    }

    // MARK: Comparing

    private func judge(_ view: NodeView) {
        let now = view.now
        received = received.filter { $0.value.at.duration(to: now) < Self.verdictHold }
        faults = faults.filter { $0.value.at.duration(to: now) < Self.verdictHold }
        if isClose, !view.isWitness(view.me) {
            let references = received.values.filter { view.isFresh($0.at) }.map(\.report.readings)
            let readings = histories.filter(\.value.isFaultyNow).mapValues(\.reading)
            for fault in PathVerdict.faults(in: readings, references: references) {
                faults[fault.symptom] = (fault, now)
            }
        }
        publishVerdicts(view)
    }

    private func publishVerdicts(_ view: NodeView) {
        state.lossyMembers = view.members.filter {
            $0 == view.me ? !faults.isEmpty : received[$0]?.report.isLossy == true
        }
        let toAvoid = view.configuration.adaptive ? state.lossyMembers : []
        if assign(toAvoid, to: &avoided) { feed(.lossy(toAvoid)) }
    }

    /// A healthy cluster on one network sends nothing.
    private func report(_ view: NodeView) {
        let wasClose = isClose
        own.isLossy = !faults.isEmpty
        own.isInDoubt = own.isLossy || histories.values.contains(where: \.isInDoubt)
        isClose = own.isInDoubt || received.values.contains { $0.report.isInDoubt }
        own.readings = isClose ? histories.mapValues(\.reading) : [:]
        guard isClose || wasClose || !own.addresses.isEmpty else { return }
        send(.paths(own), to: view.otherMembers)
    }
}
