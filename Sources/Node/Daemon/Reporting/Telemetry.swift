// Telemetry: exchanges metrics, events and problems with the other nodes once a second, so that the status of any node
// covers the whole cluster.

import Gossip
import NodeStatus
import NodeSupport

struct TelemetryState {
    /// The totals of each node. The reporter keeps the metrics per server.
    var metrics = ClusterMetrics(nodeCount: Limits.memberSlotsMax)
    var peerEvents = PeerEvents(nodeCount: Limits.memberSlotsMax)
    /// Why no server of a backend serves clients, by the last second's metrics.
    var unserved: String?
    /// The backends whose servers all fail their health checks, but serve requests.
    var failingOpen: Set<String> = []
    fileprivate var hasDiverged = false
    /// The parts of each other node's list of problems, with the time when the last part was received.
    fileprivate var problems: [MemberID: (parts: [Int: [Problem]], at: Instant)] = [:]
}

final class Telemetry: Component {
    /// More events never fit into a datagram, however short they are.
    static let eventsPerDatagramMax = 40

    private let gossip: GossipSocket
    private let machine: any Machine
    @Output private var state: TelemetryState
    private var losses = Array(repeating: LossMeter(), count: Limits.memberSlotsMax)
    private var clocks = Array(repeating: ClockWatch(), count: Limits.memberSlotsMax)
    private var divergence = Divergence()
    private var processor: ProcessorFact?
    /// A frontend that most clients can't connect to.
    private var shutOut: String?
    /// The last list of problems that was sent wasn't empty.
    private var hasSharedProblems = false
    private var mustSendEvents = false

    init(_ gossip: GossipSocket, _ machine: any Machine, _ output: Output<TelemetryState>) {
        (self.gossip, self.machine, _state) = (gossip, machine, output)
    }

    override func step(_ event: NodeEvent, _ view: NodeView) {
        switch event {
        case .secondElapsed:
            (processor, mustSendEvents) = (machine.sampleProcessor(), true)
            emit(.collectMetrics)
            divergence.judge(view)
            state.hasDiverged = divergence.hasDiverged
        case .metricsCollected(var row):
            state.metrics.record([row.row], from: view.me.index, boot: view.boot, now: view.now)
            state.metrics.sample(now: view.now)
            for member in view.otherMembers {
                row[.datagramsSent] = gossip.sent[member.index]
                send(.metrics([row.row]), to: [member])
            }
        case .recorded: mustSendEvents = true
        case .tick:
            divergence.recordState(view)
            guard mustSendEvents else { return }
            mustSendEvents = false
            guard let payload = Bulletin.events(latestOf: view.log.latest(Self.eventsPerDatagramMax)) else { return }
            emit(.send(payload, to: view.otherMembers))
        case .problemsFound(let findings):
            (state.unserved, shutOut) = (findings.unserved, findings.shutOut)
            state.failingOpen = findings.failingOpen
            // A standby has no clients, so what would be an outage there is a warning for the cluster.
            var shared = findings.shared
            for index in shared.indices where shared[index].level == .outage && !view.servesClients {
                shared[index].level = .warning
            }
            share(shared, view)
        case .bulletin(let bulletin, let sender, let boot): receive(bulletin, from: sender, boot: boot, view)
        default: break
        }
    }

    /// Sends the problems that only this node can see.
    private func share(_ problems: [Problem], _ view: NodeView) {
        let hadProblems = hasSharedProblems
        hasSharedProblems = !problems.isEmpty
        guard hadProblems || hasSharedProblems else { return }
        for part in Bulletin.parts(of: problems) { send(part, to: view.otherMembers) }
    }

    private func receive(_ bulletin: Bulletin, from sender: MemberID, boot: UInt64, _ view: NodeView) {
        switch bulletin {
        case .metrics(let rows):
            guard let row = rows.first(where: { $0.name.isEmpty }) else { return }
            state.metrics.record([row], from: sender.index, boot: boot, now: view.now)
            let totals = NodeRow(row)
            compareClock(of: sender, wallMs: Int64(clamping: totals[.wallMs]), view)
            losses[sender.index].record(sent: totals[.datagramsSent], received: gossip.receivedUntilTotals[sender] ?? 0)
            if let (sent, received) = losses[sender.index].latest {
                announce(.gossipCounted(from: sender, PathRound(sent: sent, received: received)))
            }
            feed(.speaks(sender, boot: boot, version: Int(clamping: totals[.wireVersion])))
        case .problems(let problems, let part, let count):
            var parts = state.problems[sender].flatMap { view.isFresh($0.at) ? $0.parts : nil } ?? [:]
            parts[part] = problems
            state.problems[sender] = (parts.filter { $0.key < count }, view.now)
        case .events(let items): state.peerEvents.record(items, from: sender.index, id: view.name(sender), boot: boot)
        default: break
        }
    }

    private func compareClock(of peer: MemberID, wallMs: Int64, _ view: NodeView) {
        guard wallMs > 0 else { return clocks[peer.index] = ClockWatch() }
        let mayHaveWaitedInSocket = view.hasStalled(within: .seconds(1)) && view.lastStall >= .seconds(1)
        if !mayHaveWaitedInSocket { clocks[peer.index].record(offsetMs: wallMs - view.wallMs, now: view.now) }
    }

    override func addMetrics(to row: inout NodeRow, _ view: NodeView) {
        func milliseconds(_ span: Duration?) -> UInt64 { UInt64(max(0, span?.milliseconds ?? 0)) }
        func held(_ holding: RoleHistory.Holding) -> UInt64 {
            holding.member == view.me ? max(1, milliseconds(holding.since.duration(to: view.now))) : 0
        }
        (row[.uptimeMs], row[.leaseLowMs]) = (milliseconds(view.uptime), milliseconds(view.leaseLow))
        // The last summaries of lost peers still name this node as the owner after it has released the VIP.
        (row[.leadsMs], row[.ownsMs]) = (held(view.roles.leader), view.core.holdsAddress ? held(view.roles.owner) : 0)
        (row[.version], row[.wireVersion]) = (Version.number, UInt64(WireVersion.current))
        (row[.stateIndex], row.stateDigest) = (view.core.appliedIndex, view.core.table.digest)
        row[.shutOut] = view.configuration.frontends.firstIndex { $0.name == shutOut }.map { UInt64($0 + 1) } ?? 0
        row[.wallMs] = UInt64(clamping: view.wallMs)
        if let processor { row.processor = processor }
    }

    override func addFacts(to situation: inout Situation, _ view: NodeView) {
        var clockFact = ClockFact(node: view.node.id)
        for member in view.members {
            guard let row = view.freshMetrics(of: member) else { continue }
            clockFact.offsetsMs[view.name(member)] = clocks[member.index].offsetMs
            var (processor, fact) = (row.processor, PeerProblemsFact(node: view.name(member)))
            processor.node = view.name(member)
            situation.facts.append(processor)
            fact.reported = view.problems(of: member)
            let (frontends, index) = (view.configuration.frontends, Int(clamping: row[.shutOut]) - 1)
            if frontends.indices.contains(index) { fact.shutOut = frontends[index].name }
            if member != view.me, !fact.reported.isEmpty || fact.shutOut != nil { situation.peerProblems.append(fact) }
        }
        situation.facts += [clockFact, OldNodesFact(nodes: view.unsupportedMembers.map(view.name))]
        situation.node.hasDiverged = state.hasDiverged
    }

    override func addStatus(to report: inout StatusReport, _ view: NodeView) {
        let (metrics, now) = (state.metrics, view.now)
        report.updateNodes(view) { node, member in
            node.sample = metrics.sample(of: member.index, now: now)
            if member == view.me { return }
            (node.loss, node.disagrees) = (losses[member.index].loss, view.disagrees(member))
            node.version = Version.text(of: view.metrics(of: member)?[.version] ?? 0)
        }
        let alive = view.configuration.nodes.map { node in report.nodes.first { $0.id == node.id }?.alive ?? false }
        (report.work, report.eventsElsewhere) = (metrics.work(alive: alive, now: now), state.peerEvents.events)
        if let processor { report.process = ProcessMetrics.current(processor) }
        report.gossip = gossip.status()
    }
}

extension NodeView {
    /// This node's committed state isn't the cluster's.
    var hasDiverged: Bool { telemetry.hasDiverged }

    /// The problems that a peer reports about itself.
    func problems(of member: MemberID) -> [Problem] {
        guard let reported = telemetry.problems[member], isFresh(reported.at) else { return [] }
        return reported.parts.sorted { $0.key < $1.key }.flatMap(\.value)
    }

    /// Whether a member reports a different state at the same log index, which indicates a bug or corruption.
    func disagrees(_ member: MemberID) -> Bool {
        guard let row = metrics(of: member), row.stateDigest > 0 else { return false }
        return row[.stateIndex] == core.appliedIndex && row.stateDigest != core.table.digest
    }
}
