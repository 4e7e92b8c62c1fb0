// PacketLoss: measures this node's network paths, compares them with those of the other nodes, and tells the core which
// nodes are lossy. See LOSS.md.

import Gossip
import NodeConfiguration
import NodeStatus
import NodeSupport
import Proxy

final class PacketLoss: Component {
    /// How long a verdict outlasts its evidence, and the last report of a node whose reports get lost.
    private static let verdictHold = Duration.seconds(10)
    private static let targetsInterval = Duration.seconds(5)
    /// Close rounds start at random times within this span, so that a host's rate limit treats all nodes alike.
    private static let jitterMs: UInt64 = 600

    private let machine: any Machine
    private let clock: any NodeClock
    @Output private var lossyMembers: [MemberID]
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
    private var nextSend: Instant?

    init(_ drivers: Drivers, _ output: Output<[MemberID]>) {
        machine = drivers.machine
        clock = drivers.clock
        _lossyMembers = output
    }

    override func deadline(now: Instant) -> Instant? { nextSend }

    override func step(_ event: NodeEvent, _ view: NodeView) {
        switch event {
        case .secondElapsed:
            finishRounds(now: view.now)
            if view.now >= nextTargets { chooseTargets(view) }
            judge(view)
            report(view)
            planRounds(now: view.now)
        case .tick: if let nextSend, view.now >= nextSend { sendDueRounds(now: view.now) }
        case .serversPublished(isRebuilt: true): servers = nil
        case .gossipCounted(let member, let round):
            guard let host = view.host(of: member) else { return }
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

    override func addMetrics(to row: inout NodeRow, _ view: NodeView) { row[.measuresPaths] = 1 }

    override func addFacts(to situation: inout Situation, _ view: NodeView) {
        for fault in PathFault.Symptom.allCases.compactMap({ faults[$0]?.fault }) {
            let outlook = view.outlook(of: view.me, with: .packetLoss)
            situation.facts.append(LossyNodeFact(node: view.node.id, fault: fault, outlook: outlook))
        }
    }

    // MARK: Measuring

    private func chooseTargets(_ view: NodeView) {
        nextTargets = view.now.advanced(by: Self.targetsInterval)
        own.addresses = PathTargets.clientSideAddresses(machine, view)
        let paths = paths(view)
        histories = histories.filter { paths.contains($0.key) }
        probes = probes.filter { paths.contains($0.key) }
        for path in paths where histories[path] == nil {
            histories[path] = PathHistory()
            if path.kind != .gossip { probes[path] = PathProbe(host: path.host) }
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
        let hosts = servers ?? PathTargets.servers(view)
        servers = hosts
        return paths + hosts.map { NetworkPath(.server, $0) }
    }

    private func finishRounds(now: Instant) {
        for path in probes.keys.sorted() {
            guard let (round, wasClose) = probes[path]?.finishRound() else { continue }
            histories[path]?.record(round, isClose: wasClose, now: now)
        }
    }

    private func planRounds(now: Instant) {
        for path in probes.keys.sorted() {
            let delay = Duration.milliseconds(isClose ? clock.uniqueID() % Self.jitterMs : 0)
            probes[path]?.planRound(at: now.advanced(by: delay), isClose: isClose)
        }
        sendDueRounds(now: now)
    }

    private func sendDueRounds(now: Instant) {
        for path in probes.keys.sorted() { probes[path]?.sendIfDue(machine, now: now) }
        nextSend = probes.values.compactMap(\.sendAt).min()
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
        lossyMembers = view.members.filter { $0 == view.me ? !faults.isEmpty : received[$0]?.report.isLossy == true }
        let toAvoid = view.configuration.adaptive ? lossyMembers : []
        if assign(toAvoid, to: &avoided) { feed(.lossy(toAvoid)) }
    }

    /// A healthy cluster on one network sends nothing.
    private func report(_ view: NodeView) {
        let wasClose = isClose
        own.isLossy = !faults.isEmpty
        own.isInDoubt = own.isLossy || histories.values.contains(where: \.isInDoubt)
        isClose = own.isInDoubt || received.values.contains { $0.report.isInDoubt }
        own.readings = isClose ? histories.mapValues(\.reading) : [:]
        if isClose || wasClose || !own.addresses.isEmpty { send(.paths(own), to: view.peers(with: .measuresPaths)) }
    }
}
