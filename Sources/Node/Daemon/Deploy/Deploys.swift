// Deploys: runs the agreed deploys. Every node observes them, for its reports and its status, and the leader proposes
// each `DeployMachine`'s next step.

import Gossip
import NodeAdminAPI
import NodeConfiguration
import NodeRollout
import NodeScout
import NodeStatus
import NodeSupport
import Proxy

struct RunningDeploy {
    var machine: DeployMachine
    var seen = DeployMachine.Observation()
}

final class Deploys: Component {
    private static let interval = Duration.milliseconds(100)

    private let scout: any ScoutDriver
    @Output private var running: [String: RunningDeploy]
    private var digest: UInt64 = 0
    /// The term in which the timers began; nil without a quorum.
    private var term: UInt64?
    private var reviewAt = Instant(nanoseconds: 0)
    /// The backends with a step that waits for its outcome.
    private var proposed: Set<String> = []
    /// The ids of the checks of new servers' own ports.
    private var portChecks: [String: String] = [:]

    init(_ scout: any ScoutDriver, _ output: Output<[String: RunningDeploy]>) {
        (self.scout, _running) = (scout, output)
    }

    override func deadline(now: Instant) -> Instant? { running.isEmpty ? nil : reviewAt }

    override func step(_ event: NodeEvent, _ view: NodeView) {
        switch event {
        case .tick:
            if assign(view.table.deploys.digest, to: &digest) { adoptDeploys(view) }
            if !running.isEmpty, view.now >= reviewAt { review(view) }
        case .decided(.deploy(let backend, nil), _): proposed.remove(backend)
        default: break
        }
    }

    override func addStatus(to report: inout StatusReport, _ view: NodeView) {
        for index in report.backends.indices where !view.configuration.backends[index].servesFiles {
            report.backends[index].deploy = view.deployStatus(of: report.backends[index].name)
        }
    }

    override func addFacts(to situation: inout Situation, _ view: NodeView) {
        for deploy in view.table.deploys.all where deploy.isRunning || deploy.plan.origin == .file {
            let late = running[deploy.plan.backend].flatMap {
                $0.machine.since.duration(to: view.now) > .seconds(10) ? $0 : nil
            }
            situation.facts.append(DeployFact(deploy, awaited: late?.seen.awaited ?? []))
        }
    }

    private func adoptDeploys(_ view: NodeView) {
        let (before, deploys) = (exchange(&running, with: [:]), view.table.deploys.all.filter(\.isRunning))
        for deploy in deploys {
            let kept = before[deploy.plan.backend].flatMap { $0.machine.deploy.revision == deploy.revision ? $0 : nil }
            running[deploy.plan.backend] = kept ?? RunningDeploy(machine: DeployMachine(deploy, now: view.now))
        }
        reviewAt = view.now
        announce(.watchServers(deploys.flatMap { [$0.newWatch, $0.oldWatch] }, for: .deploys))
        checkPorts(of: deploys.filter { $0.progress.phase == .checking }.flatMap { $0.plan.ids(.new) }, view)
    }

    /// A health check of another port, or none, would let a wrong port pass.
    private func checkPorts(of servers: [ServerID], _ view: NodeView) {
        let (list, datagrams) = (
            view.servers.list, view.configuration.frontends.filter(\.isUDP).flatMap(\.connectionBackends)
        )
        var checks: [ProbeTarget] = []
        portChecks = [:]
        for position in servers.compactMap(list.position) where !datagrams.contains(position.backend) {
            let target = view.servers.site.targets[position.backend][position.number]
            guard let check = target.portCheck(id: "port of \(target.id)", interval: .seconds(1)) else { continue }
            portChecks[target.id] = check.id
            checks.append(check)
        }
        announce(.check(checks, MachineChecks(), for: .deploys))
    }

    private func review(_ view: NodeView) {
        reviewAt = view.now.advanced(by: Self.interval)
        let isNewTerm = assign(view.hasQuorum ? view.core.term : nil, to: &term)
        let restarts = isNewTerm || !view.hasQuorum
        for (backend, var entry) in running.sorted(by: { $0.key < $1.key }) {
            defer { running[backend] = entry }
            let deploy = entry.machine.deploy
            if restarts { entry.machine = DeployMachine(deploy, now: view.now) }
            entry.seen = observe(deploy, view)
            guard view.maintainsDocuments, !proposed.contains(backend),
                let next = entry.machine.step(entry.seen, now: view.now)
            else { continue }
            proposed.insert(backend)
            propose(next, of: deploy, for: nil, view)
        }
    }

    private func observe(_ deploy: Deploy, _ view: NodeView) -> DeployMachine.Observation {
        let (new, old) = (view.usage(of: deploy.newWatch.id), view.usage(of: deploy.oldWatch.id))
        var seen = DeployMachine.Observation()
        (seen.new, seen.old) = (new.traffic, old.traffic)
        (seen.awaited, seen.ignored) = (Set(new.awaited + old.awaited).sorted(), old.ignored)
        seen.servers = deploy.plan.servers.map { ($0.role, condition(of: $0, in: deploy, view)) }
        seen.isFileExamined = deploy.plan.origin == .file && view.revisions.log?.ends(with: view.configuration) == true
        return seen
    }

    private func condition(of member: Deploy.Server, in deploy: Deploy, _ view: NodeView) -> DeployMachine.Condition {
        let id = ServerID(backend: deploy.plan.backend, server: member.name)
        guard let position = view.servers.list.position(of: id) else { return .disabled("\(id) is not in use") }
        let server = view.servers.list.backends[position.backend][position.number]
        if let admin = view.table[id]?.admin, admin != .ready {
            return .disabled("\(id) is set to \(admin.rawValue)")
        }
        if let machine = server.evacuatedWith { return .disabled("\(id) is evacuated with \(machine)") }
        if server.weight == 0 { return .disabled("\(id) has weight 0") }
        switch server.health {
        case .unknown: return .pending("\(server.address) has no agreed health yet")
        case .down: return .down("\(server.address) is down (\(server.reason))")
        case .drain: return .disabled("\(server.address) asks to be drained")
        case .up: break
        }
        guard deploy.progress.phase == .checking, member.role == .new else { return .usable }
        // The leader serves the clients, so its own checks must pass too.
        for check in [server.name, portChecks[server.name]].compactMap(\.self) where scout.views[check]?.verdict != .up
        {
            return .pending(
                "\(view.node.id) can't reach \(server.address) (\(scout.views[check]?.reason ?? "not checked yet"))")
        }
        return .usable
    }
}

extension Deploy {
    fileprivate var newWatch: ServerWatch {
        ServerWatch(id: revision, servers: plan.ids(.new), closes: progress.phase == .returning && progress.closed > 0)
    }

    /// Servers that stay belong to the baseline, but aren't drained.
    fileprivate var oldWatch: ServerWatch {
        let drains = progress.phase == .draining
        return ServerWatch(
            id: ~revision, servers: drains ? plan.ids(.old) : plan.ids(.old, .kept),
            closes: drains && progress.closed > 0,
            looksBack: progress.phase == .checking)
    }
}

extension Component {
    /// - Returns: false if the plan is too large to be stored.
    func propose(_ plan: Deploy.Plan, for ticket: AdminTicket?, _ view: NodeView) -> Bool {
        let commands = DeployChange.begin(
            plan, after: view.table.deploys[plan.backend], by: view.me, atMs: view.wallMs)
        for command in commands ?? [] {
            announce(.propose(command, command == commands?.last ? .deploy(backend: plan.backend, ticket) : .nobody))
        }
        return commands != nil
    }

    func propose(_ progress: Deploy.Progress, of deploy: Deploy, for ticket: AdminTicket?, _ view: NodeView) {
        var progress = progress
        progress.atMs = view.wallMs
        announce(.propose(deploy.command(.advance(progress)), .deploy(backend: deploy.plan.backend, ticket)))
    }
}

extension NodeView {
    func deployPlanner(_ backend: Int) -> DeployPlanner {
        DeployPlanner(configuration.located(by: names), backend: backend, servers.list, table)
    }

    /// nil if the deploy has ended, or if this node has yet to observe its latest step.
    func running(_ deploy: Deploy) -> RunningDeploy? {
        deploys[deploy.plan.backend].flatMap { $0.machine.deploy.revision == deploy.revision ? $0 : nil }
    }

    func deployStatus(of backend: String) -> DeployStatus? {
        table.deploys[backend].map { deploy in
            let detail = running(deploy).map {
                hasQuorum ? $0.machine.detail($0.seen, now: now) : "paused without a quorum"
            }
            return DeployStatus(deploy, detail: detail ?? "", wallMs: wallMs)
        }
    }
}
