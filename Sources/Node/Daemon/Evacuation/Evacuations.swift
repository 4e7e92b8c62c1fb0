// Evacuations: carries out the agreed evacuations. Every node drains its own part and keeps the timers, so that any of
// them can continue as the leader. Only the leader proposes the next step. `EvacuationTable` has the phases.

import Gossip
import NodeConfiguration
import NodePlatform
import NodeStatus
import NodeSupport
import Proxy

final class Evacuations: Component {
    /// How long a rebooted machine must work before it returns.
    private static let probation = Duration.seconds(30)
    /// Without a VIP, the time for a balancer in front to notice that `/ready` fails.
    private static let probeTime = Duration.seconds(5)
    private static let interval = Duration.milliseconds(250)

    private struct Timers {
        let grantedAt: Instant
        var healthySince: Instant?
        var proposedAt: Instant?
    }

    private let dataPlane: any DataPlaneDriver
    private let scout: any ScoutDriver
    private let machineBoot: UInt64
    /// By grant.
    private var timers: [UInt64: Timers] = [:]
    private var reviewAt = Instant(nanoseconds: 0)

    init(_ drivers: Drivers) {
        (dataPlane, scout, machineBoot) = (drivers.dataPlane, drivers.scout, drivers.machine.boot)
    }

    override func deadline(now: Instant) -> Instant? { timers.isEmpty ? nil : reviewAt }

    override func step(_ event: NodeEvent, _ view: NodeView) {
        guard !timers.isEmpty || !view.table.evacuations.isEmpty else { return }
        switch event {
        case .serversPublished(isRebuilt: true): adopt(view)
        case .tick where view.now >= reviewAt:
            reviewAt = view.now.advanced(by: Self.interval)
            for record in view.table.evacuations.records { review(record, view) }
        default: break
        }
    }

    /// Tells the core and the drain what is on the machines.
    private func adopt(_ view: NodeView) {
        let records = view.table.evacuations.records
        let machines = records.map { MachineContents($0, view) }
        let before = exchange(&timers, with: [:])
        for record in records { timers[record.grant] = before[record.grant] ?? Timers(grantedAt: view.now) }
        feed(.evacuated(members: machines.flatMap(\.nodes), servers: machines.flatMap(\.servers).map(\.id)))
        let watches = zip(records, machines).map {
            ServerWatch(id: $0.grant, servers: $1.servers.map(\.id), closes: $0.phase != .draining)
        }
        announce(.watchServers(watches, for: .evacuations))
    }

    private func review(_ record: Evacuation, _ view: NodeView) {
        guard var timer = timers[record.grant] else { return }
        defer { timers[record.grant] = timer }
        let machine = MachineContents(record, view)
        if machine.nodes.contains(view.me) { vacate(isClosing: record.phase == .closing, view) }
        let isHealthy = returnObstacle(of: record, machine, view) == nil
        timer.healthySince = isHealthy ? timer.healthySince ?? view.now : nil
        guard view.core.hasAppliedOwnTerm, view.hasQuorum,
            timer.proposedAt.map({ $0.duration(to: view.now) >= .seconds(1) }) ?? true,
            let change = nextStep(of: record, machine, timer, view)
        else { return }
        timer.proposedAt = view.now
        announce(.propose(.evacuation(change), .nobody))
    }

    private func nextStep(of record: Evacuation, _ machine: MachineContents, _ timer: Timers, _ view: NodeView)
        -> EvacuationChange?
    {
        let (name, grant) = (record.machine, record.grant)
        if record.isConfigured, machine.isUnknown, EvacuationSafety(view).differingNodes.isEmpty {
            return .end(machine: name, grant: grant, reason: "it was removed from the configuration")
        }
        if let since = timer.healthySince, since.duration(to: view.now) >= Self.probation {
            return .end(machine: name, grant: grant, reason: "it has rebooted and is healthy")
        }
        if record.phase == .out { return nil }
        let unpinned = Set(machine.hosts.map(\.host)).subtracting(record.pinned + [record.address]).sorted()
        guard unpinned.isEmpty else {
            return .pin(machine: name, grant: grant, addresses: Array(unpinned.prefix(Evacuation.pinsPerChangeMax)))
        }
        if machine.drainObstacle(of: record, view) == nil {
            return .advance(machine: name, grant: grant, to: .out, closed: 0)
        }
        // The connections of a leader that no node can replace are the site's only ones.
        guard record.phase == .draining, timer.grantedAt.duration(to: view.now) >= record.drainTimeout,
            view.usage(of: grant).isComplete, !machine.nodes.contains(view.me) || view.move.isActive
        else { return nil }
        // Metrics from before the grant may lack the newest connections.
        if machine.nodes.compactMap(view.freshMetrics).contains(where: { $0[.stateIndex] < grant }) { return nil }
        return .advance(machine: name, grant: grant, to: .closing, closed: machine.connections(of: record, view))
    }

    /// Gives up leadership, and at the drain timeout this node's clients.
    private func vacate(isClosing: Bool, _ view: NodeView) {
        if view.leads, !view.move.isActive, EvacuationSafety(view).fitOwners.contains(where: { !view.isEvacuated($0) })
        {
            feed(.requestHandover(to: nil))
        }
        guard isClosing else { return }
        announce(.abortDrain)
        if view.turnsClientsAway, let host = view.host(of: view.me) { dataPlane.abandon([host]) }
    }

    private func hasVacated(_ view: NodeView) -> Bool {
        guard view.isEvacuated(view.me), view.core.isIdle, !view.core.keepsFlows, view.canaryPath.serving == nil,
            !view.kernel.report.own.isSending
        else { return false }
        guard view.turnsClientsAway else { return true }
        return view.table.evacuations.records.allSatisfy { record in
            let age = timers[record.grant]?.grantedAt.duration(to: view.now) ?? .zero
            return record.phase != .draining || age >= Self.probeTime && dataPlane.connections == 0
        }
    }

    /// What the machine's automatic return waits for; nil if it has rebooted and works.
    private func returnObstacle(of record: Evacuation, _ machine: MachineContents, _ view: NodeView) -> String? {
        let command = "`triad restore \(record.machine)`"
        guard machine.reportsReboots else { return command }
        for member in machine.nodes {
            let id = view.name(member)
            guard view.isAlive(member), let row = view.freshMetrics(of: member) else { return "\(id) to come back" }
            if record.boots.contains(row[.machineBoot]) { return "a reboot of \(id), or \(command)" }
            if row[.stateIndex] < record.grant || view.core.isRecovering(member)
                || EvacuationSafety(view).differingNodes.contains(id)
            {
                return "\(id) to catch up"
            }
        }
        // Stopped containers leave the list of servers.
        if let docker = machine.hosts.compactMap({ view.containers.hosts[$0] }).first(where: {
            $0.isSilent || !$0.problem.isEmpty
        }) {
            return "Docker and `triad docker` to run on \(docker.address.host), or \(command)"
        }
        let missing = machine.servers.filter { server in
            if server.health == .up || server.operatorState != .ready || server.isSpare { return false }
            // A replica always counts as down, so only the latest check shows that it is back.
            if scout.views[server.name]?.cause == .standby { return false }
            return server.health != .down || server.sinceMs >= record.atMs || server.cause == .standby
        }
        return missing.isEmpty ? nil : "\(missing.map(\.name).listed(atMost: 3)) to be up"
    }

    // MARK: Reports

    override func addMetrics(to row: inout NodeRow, _ view: NodeView) {
        (row[.machineBoot], row[.isStopping]) = (machineBoot, view.move.exit == nil ? 0 : 1)
        row[.vacatedIndex] = hasVacated(view) ? view.core.indexInUse : 0
    }

    override func addFacts(to situation: inout Situation, _ view: NodeView) {
        situation.facts += reports(view) as [any Fact]
    }

    override func addStatus(to report: inout StatusReport, _ view: NodeView) {
        report.evacuations = reports(view)
        report.updateNodes(view) { $0.isEvacuated = view.isEvacuated($1) }
    }

    private func reports(_ view: NodeView) -> [StatusReport.EvacuatedMachine] {
        view.table.evacuations.records.map { record in
            let machine = MachineContents(record, view)
            var report = StatusReport.EvacuatedMachine(record, wallMs: view.wallMs)
            report.nodes = machine.nodes.map(view.name)
            report.waitsFor =
                record.phase == .out
                ? returnObstacle(of: record, machine, view) ?? "it to stay healthy for \(Quantity.text(Self.probation))"
                : machine.drainObstacle(of: record, view) ?? "the leader"
            return report
        }
    }
}

extension MachineContents {
    /// What the drain waits for; nil if it is complete.
    func drainObstacle(of record: Evacuation, _ view: NodeView) -> String? {
        guard let leader = view.leader, !nodes.contains(leader), view.configuration.vips.isEmpty || view.owner == leader
        else {
            return "another node to take over"
        }
        if view.leads, !nodes.isEmpty, view.platforms.contains(where: { $0 != nil && $0?.destination != .here }) {
            return "the cloud to route the VIP to \(view.node.id)"
        }
        let usage = view.usage(of: record.grant)
        let busy = nodes.filter { member in
            let vacatedIndex = view.freshMetrics(of: member)?[.vacatedIndex] ?? 0
            return view.isAlive(member) && vacatedIndex < record.grant
        }
        if usage.isDrained, busy.isEmpty { return nil }
        let open = connections(of: record, view)
        let awaited = Set(usage.awaited + busy.map(view.name)).sorted()
        if open > 0 { return "\(StatusText.count(open, "connection")) to end" }
        return awaited.isEmpty ? "a quorum" : "\(awaited.listed) to confirm the drain"
    }

    /// A lower bound, because one connection may use both the machine's node and one of its servers.
    fileprivate func connections(of record: Evacuation, _ view: NodeView) -> UInt64 {
        let field: NodeField = view.configuration.vips.isEmpty ? .connections : .vipConnections
        let clients = nodes.reduce(0) { $0 + (view.freshMetrics(of: $1)?[field] ?? 0) }
        return max(clients, UInt64(clamping: view.usage(of: record.grant).sessions))
    }
}
