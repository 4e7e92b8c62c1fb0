// ServerLeader: the leader's table, and its steps for the backend `api`, without a cluster and without time.

import Proxy
import Testing

@testable import Gossip
@testable import NodeConfiguration
@testable import NodeRollout

struct ServerLeader {
    struct Failure: Error, CustomStringConvertible { let description: String }

    var configuration: Configuration
    var isStopped: (SocketAddress) -> Bool = { _ in false }
    private(set) var table = BackendTable()
    private(set) var index: UInt64 = 0
    /// The servers of `api` at the last health check.
    private(set) var servers: [ActiveServer] = []
    /// How often the deploy of a changed file had to wait for its servers.
    private(set) var waits = 0

    init(_ configuration: Configuration) { self.configuration = configuration }

    mutating func apply(_ commands: [Command]) throws {
        for command in commands {
            index += 1
            let outcome = table.apply(Entry(index: index, term: 1, request: nil, command: command))
            if outcome != .done { throw Failure(description: "\(command): \(outcome)") }
        }
    }

    mutating func deploy(_ targets: [SocketAddress], until end: Deploy.Phase) throws {
        let list = ServerList(configuration: configuration, table: table)
        try begin(DeployPlanner(configuration, backend: 0, list, table).plan(to: targets, origin: .command))
        try apply(table.commands(storing: FileFollower(configuration, table).baselines))
        var progress = Deploy.Progress()
        progress.phase = end
        try apply([try #require(table.deploys["api"]).command(.advance(progress))])
    }

    /// What a node finds when it examines a change.
    func harms(of new: Configuration, _ scope: ServerPreview.Scope) -> [ServerPreview.Harm] {
        var preview = ServerPreview(from: configuration, to: new, table, scope: scope)
        var views: Prober.Views = [:]
        for target in preview.candidates {
            views[target.id] = ProbeView(id: target.id, address: target.address)
            views[target.id]?.verdict = isStopped(target.address) ? .down : .up
        }
        preview.record(views)
        return preview.harms
    }

    /// Takes the leader's steps until none is left.
    mutating func settle() throws {
        for _ in 0..<10 {
            try checkHealth()
            let next = FileFollower(configuration, table)
            try apply(next.commands)
            for plan in next.plans { try run(plan) }
            if next.commands.isEmpty, next.plans.isEmpty { return try apply(table.commands(storing: next.baselines)) }
        }
        throw Failure(description: "the leader doesn't come to rest")
    }

    private mutating func checkHealth() throws {
        let all = ServerList(configuration: configuration, table: table).backends.joined()
        servers = all.filter { $0.id.backend == "api" }
        for server in all {
            let health: Health = isStopped(server.address) ? .down : .up
            if health != server.health { try apply([.verdict(server.id, health, reason: "", atMs: 0)]) }
        }
    }

    private mutating func run(_ plan: Deploy.Plan) throws {
        try begin(plan)
        try checkHealth()
        var seen = DeployMachine.Observation()
        seen.isFileExamined = true
        for member in plan.servers {
            guard let server = servers.first(where: { $0.id.server == member.name }) else { continue }
            let isEnabled = server.operatorState == .ready && server.weight > 0 && server.evacuatedWith == nil
            let health: DeployMachine.Condition = table[server.id]?.health == .up ? .usable : .down("down")
            seen.servers.append((member.role, isEnabled ? health : .disabled("disabled")))
        }
        var machine = DeployMachine(try #require(table.deploys["api"]), now: Instant(nanoseconds: 0))
        var progress = machine.step(seen, now: machine.since)
        if progress == nil {
            waits += 1
            progress = machine.step(seen, now: machine.since.advanced(by: plan.options.startTimeout))
        }
        try apply([machine.deploy.command(.advance(try #require(progress)))])
    }

    private mutating func begin(_ plan: Deploy.Plan) throws {
        try apply(DeployChange.begin(plan, after: table.deploys["api"], by: MemberID(0), atMs: 0) ?? [])
    }
}
