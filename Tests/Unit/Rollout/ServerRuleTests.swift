// ServerRuleTests: random commands and edits of the file leave the servers in use as `ServerModel` and the plan say.
//
//     TRIAD_SEED=7 Tests/run --filter ServerRuleTests      one seed; TRIAD_SEEDS=100000 runs more

import Proxy
import Testing

@testable import CommonTestSupport
@testable import ConfigurationTestSupport
@testable import Gossip
@testable import NodeConfiguration
@testable import NodeRollout

@Suite struct ServerRuleTests {
    @Test func theLatestInstructionWins() throws {
        let base = try Example.least.load()
        for seed in Seeds.requested ?? Array(1...2_000) {
            let run = try RuleRun(seed: seed, base)
            for _ in 0..<10 { try run.step() }
            try run.recordServersInUse()
        }
    }
}

private final class RuleRun {
    private typealias Address = ServerModel.Address

    private struct Violation: Error, CustomStringConvertible { let description: String }

    private let seed: UInt64
    private var random: UInt64
    private var trace: [String] = []
    private var model = ServerModel()
    private var revisions: [ServerModel.File] = []
    private var configuration: Configuration
    private var table = BackendTable()
    private var index: UInt64 = 0
    private var servers: [ActiveServer] = []

    init(seed: UInt64, _ base: Configuration) throws {
        self.seed = seed
        random = StableHash.mix(seed)
        configuration = base
        let file: ServerModel.File = [
            1: .init(address: .init(host: 1, port: 1)), 2: .init(address: .init(host: 2, port: 1)),
        ]
        model.edit(file) { _ in .init() }
        revisions = [file]
        configuration = configured(file)
        try settle()
    }

    func step() throws {
        let address = Address(host: pick([1, 2, 3]), port: pick([1, 2, 3]))
        var file = model.file
        switch pick(Array(0..<12)) {
        case 0, 1: try deploy(pick([[1], [1, 2], [1, 2], [2, 3]]).map { Address(host: $0, port: address.port) })
        case 2: try add(address)
        case 3, 4, 5: if !servers.isEmpty { command(pick(servers)) }
        case 6: evacuateOrRestore(address.host)
        case 7: try edit(pick(revisions), scope: .moved)
        case 8:
            file = [:]
            for used in servers.map(\.place) { file[used.host] = .init(address: used) }
            try edit(file)
        case 9:
            if pick([true, false]) { file[address.host]?.weight = pick([1, 2, 3]) } else { file[address.host] = nil }
            try edit(file)
        default:
            file[address.host, default: .init(address: address)].address = address
            try edit(file)
        }
        try settle()
    }

    /// A file with the servers in use ends all overrides, and clients notice nothing.
    func recordServersInUse() throws {
        trace.append("record")
        let ids = servers.map(\.id)
        configuration.backends[0].servers = servers.map {
            .init(id: $0.id.server, address: $0.address, weight: $0.weight)
        }
        for address in model.used.keys { model.used[address]?.origin = .file }
        try settle()
        try require(servers.map(\.id) == ids, "the ids changed")
        // The weight of a server that the file has dropped waits for its return.
        let remaining = table.records.filter {
            $0.isRemoved || $0.address != nil || $0.weight != nil && ids.contains($0.id)
        }
        try require(remaining.isEmpty, "overrides remain: \(remaining)")
    }

    // MARK: Operations

    private func deploy(_ targets: [Address]) throws {
        let end = pick([Deploy.Phase.deployed, .deployed, .deployed, .returned])
        trace.append("deploy \(targets): \(end)")
        let list = ServerList(configuration: configuration, table: table)
        begin(DeployPlanner(configuration, backend: 0, list, table).plan(to: targets.map(\.socket), origin: .command))
        apply(table.commands(storing: FileFollower(configuration, table).baselines))
        var progress = Deploy.Progress()
        progress.phase = end
        apply([try #require(table.deploys["api"]).command(.advance(progress))])
        model.rejected = end == .returned ? Set(targets).subtracting(model.used.keys) : []
        if end == .deployed, pick([true, true, false]) { model.stopped.formUnion(model.used.keys) }
        if end == .deployed { model.deploy(targets) }
        model.stopped.subtract(targets)
    }

    private func add(_ address: Address) throws {
        guard model.used[address] == nil, model.entry(at: address) == nil else { return }
        let joinsFile = model.file[address.host] == nil && pick([true, false])
        let id = ServerID(backend: "api", server: joinsFile ? "web\(address.host)" : "extra\(index)")
        trace.append("add \(id) \(address)")
        apply([.add(id, address: address.description)])
        model.used[address] = .init(origin: .added)
        guard joinsFile else { return }
        try settle()
        try edit(model.file.merging([address.host: .init(address: address)]) { $1 })
    }

    private func command(_ server: ActiveServer) {
        let weight = pick([0, 1, 2, 5])
        let admin = pick(AdminState.allCases)
        let command = pick([
            Command.remove(server.id), .setWeight(server.id, weight: weight), .setAdmin(server.id, admin),
        ])
        trace.append("\(command)")
        apply([command])
        switch command {
        case .setWeight: model.used[server.place]?.weight = weight
        case .setAdmin: model.used[server.place]?.admin = admin
        default: model.used[server.place] = nil
        }
    }

    private func evacuateOrRestore(_ host: Int) {
        var record = Evacuation(machine: "10.0.0.\(host)")
        record.address = record.machine
        model.evacuated.formSymmetricDifference([host])
        let isOut = model.evacuated.contains(host)
        trace.append("\(isOut ? "evacuate" : "restore") \(host)")
        apply([
            .evacuation(
                isOut ? .grant(record, basis: table.evacuationBasis) : .restore(machine: record.machine, token: ""))
        ])
    }

    private func edit(_ file: ServerModel.File, scope: ServerPreview.Scope = .all) throws {
        if file.isEmpty || file == model.file { return }
        trace.append(
            "\(scope == .all ? "apply" : "rollback") \(file.values.map { "\($0.address)*\($0.weight)" }.sorted())")
        let new = configured(file)
        // The rest of a plan is slow, and doesn't concern servers.
        let changes =
            seed % 50 == 0
            ? Plan(from: configuration, to: new, samples: [], table: table, replacedFiles: []).servers
            : ServerChange.all(from: configuration, to: new, table)
        let planned = changes.first?.after ?? servers
        var next = model
        next.edit(file) { address in planned.first { $0.place == address }?.modelled ?? .init() }
        try require(
            Set(changes.flatMap(\.lost).map(\.place)) == model.eligible.subtracting(next.eligible), "planned losses")
        try require(
            Set(changes.flatMap(\.gained).map(\.place)) == next.eligible.subtracting(model.eligible), "planned gains")

        let losses = losses(with: new, scope)
        try require(!losses.isEmpty || !model.isHarmed(by: next), "harm was accepted")
        try require(losses.isEmpty || !model.working.isSubset(of: next.working), "refused without harm: \(losses)")
        let isForced = !next.working.isEmpty && pick([true, false, false])
        guard losses.isEmpty || isForced else { return trace.append("refused") }

        let before = servers
        model = next
        configuration = new
        revisions.append(file)
        try settle()
        try require(
            servers.map(\.id) == planned.map(\.id) && servers.map(\.modelled) == planned.map(\.modelled),
            "not as planned")
        for server in before {
            try require(
                !servers.contains { $0.address == server.address && $0.id != server.id }, "\(server.id) was renamed")
            let isKept = servers.contains {
                $0.address.host == server.address.host && $0.operatorState == server.operatorState
            }
            let isTold = changes.flatMap(\.endedStates).contains { $0.contains(server.name) }
            try require(server.operatorState == .ready || isKept || isTold, "the state of \(server.id) ended silently")
        }
    }

    private func losses(with new: Configuration, _ scope: ServerPreview.Scope) -> [String] {
        var preview = ServerPreview(from: configuration, to: new, table, scope: scope)
        var views: Prober.Views = [:]
        for target in preview.candidates {
            views[target.id] = ProbeView(id: target.id, address: target.address)
            views[target.id]?.verdict = model.stopped.contains { $0.socket == target.address } ? .down : .up
        }
        preview.record(views)
        return preview.losses
    }

    // MARK: The leader

    /// Takes the leader's steps until none is left, and compares the result with the model.
    private func settle() throws {
        for round in 0... {
            try require(round < 10, "the leader doesn't come to rest")
            checkHealth()
            let next = FileFollower(configuration, table)
            apply(next.commands)
            for plan in next.plans { try run(plan) }
            guard next.commands.isEmpty, next.plans.isEmpty else { continue }
            apply(table.commands(storing: next.baselines))
            break
        }
        model.rejected.subtract(model.used.keys)
        let isEqual = servers.count == model.used.count && servers.allSatisfy { model.used[$0.place] == $0.modelled }
        try require(isEqual, "in use: \(servers.map { "\($0.label) \($0.modelled)" })\nexpected: \(model.used)")
    }

    private func checkHealth() {
        servers = ServerList(configuration: configuration, table: table).backends[0]
        for server in servers {
            let health: Health = model.stopped.contains(server.place) ? .down : .up
            if health != server.health { apply([.verdict(server.id, health, reason: "", atMs: 0)]) }
        }
    }

    private func run(_ plan: Deploy.Plan) throws {
        begin(plan)
        checkHealth()
        var seen = DeployMachine.Observation()
        seen.isFileExamined = true
        for member in plan.servers {
            guard let server = servers.first(where: { $0.id.server == member.name }) else { continue }
            let isEnabled = server.operatorState == .ready && server.weight > 0 && server.evacuatedWith == nil
            let health: DeployMachine.Condition = table[server.id]?.health == .up ? .usable : .down("down")
            seen.servers.append((member.role, isEnabled ? health : .disabled("disabled")))
        }
        var machine = DeployMachine(try #require(table.deploys["api"]), now: Instant(nanoseconds: 0))
        let progress = machine.step(seen, now: machine.since)
        try require(progress?.phase == .deployed, "the deploy of the file waits")
        apply([machine.deploy.command(.advance(try #require(progress)))])
    }

    private func begin(_ plan: Deploy.Plan) {
        apply(DeployChange.begin(plan, after: table.deploys["api"], by: MemberID(0), atMs: 0) ?? [])
    }

    private func apply(_ commands: [Command]) {
        for command in commands {
            index += 1
            let outcome = table.apply(Entry(index: index, term: 1, request: nil, command: command))
            if outcome != .done { Issue.record("TRIAD_SEED=\(seed): \(command): \(outcome)") }
        }
    }

    private func configured(_ file: ServerModel.File) -> Configuration {
        var new = configuration
        new.backends[0].servers = file.sorted { $0.key < $1.key }.map {
            .init(id: "web\($0)", address: $1.address.socket, weight: $1.weight)
        }
        return new
    }

    private func pick<Value>(_ values: [Value]) -> Value {
        random &+= 1
        return values[Int(StableHash.mix(random) % UInt64(values.count))]
    }

    private func require(_ condition: Bool, _ text: @autoclosure () -> String) throws {
        if condition { return }
        let command = "TRIAD_SEED=\(seed) Tests/run --filter ServerRuleTests"
        throw Violation(description: (trace + [text(), command]).joined(separator: "\n"))
    }
}

extension ServerModel.Address {
    fileprivate var socket: SocketAddress { SocketAddress(description) ?? .unspecified }
}

extension ActiveServer {
    fileprivate var place: ServerModel.Address {
        .init(host: Int(address.host.suffix(1)) ?? 0, port: Int(address.port))
    }
    fileprivate var modelled: ServerModel.Server { .init(origin: origin, weight: weight, admin: operatorState) }
}
