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

    @Test func noCommandTakesASiteDownAndNoRepairIsRefused() throws {
        for seed in Seeds.requested ?? Array(1...200) + [3_302_948_793] {
            let run = try ServerSafetyRun(seed: seed)
            for _ in 0..<14 { try run.step() }
        }
    }
}

private final class RuleRun {
    private typealias Address = ServerModel.Address

    private let seed: UInt64
    private var random: UInt64
    private var trace: [String] = []
    private var model = ServerModel()
    private var revisions: [ServerModel.File] = []
    private var leader: ServerLeader

    private var configuration: Configuration { leader.configuration }
    private var table: BackendTable { leader.table }
    private var servers: [ActiveServer] { leader.servers }

    init(seed: UInt64, _ base: Configuration) throws {
        self.seed = seed
        random = StableHash.mix(seed)
        leader = ServerLeader(base)
        let file: ServerModel.File = [
            1: .init(address: .init(host: 1, port: 1)), 2: .init(address: .init(host: 2, port: 1)),
        ]
        model.edit(file) { _ in .init() }
        revisions = [file]
        leader.configuration = configured(file)
        try settle()
    }

    func step() throws {
        let address = Address(host: pick([1, 2, 3]), port: pick([1, 2, 3]))
        var file = model.file
        switch pick(Array(0..<12)) {
        case 0, 1: try deploy(pick([[1], [1, 2], [1, 2], [2, 3]]).map { Address(host: $0, port: address.port) })
        case 2: try add(address)
        case 3, 4, 5: if !servers.isEmpty { try command(pick(servers)) }
        case 6: try evacuateOrRestore(address.host)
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
        leader.configuration.backends[0].servers = servers.map {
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
        try leader.deploy(targets.map(\.socket), until: end)
        model.rejected = end == .returned ? Set(targets).subtracting(model.used.keys) : []
        if end == .deployed, pick([true, true, false]) { model.stopped.formUnion(model.used.keys) }
        if end == .deployed { model.deploy(targets) }
        model.stopped.subtract(targets)
    }

    private func add(_ address: Address) throws {
        guard model.used[address] == nil, model.entry(at: address) == nil else { return }
        let joinsFile = model.file[address.host] == nil && pick([true, false])
        let id = ServerID(backend: "api", server: joinsFile ? "web\(address.host)" : "extra\(leader.index)")
        trace.append("add \(id) \(address)")
        try leader.apply([.add(id, address: address.description)])
        model.used[address] = .init(origin: .added)
        guard joinsFile else { return }
        try settle()
        try edit(model.file.merging([address.host: .init(address: address)]) { $1 })
    }

    private func command(_ server: ActiveServer) throws {
        let weight = pick([0, 1, 2, 5])
        let admin = pick(AdminState.allCases)
        let command = pick([
            Command.remove(server.id), .setWeight(server.id, weight: weight), .setAdmin(server.id, admin),
        ])
        trace.append("\(command)")
        try leader.apply([command])
        switch command {
        case .setWeight: model.used[server.place]?.weight = weight
        case .setAdmin: model.used[server.place]?.admin = admin
        default: model.used[server.place] = nil
        }
    }

    private func evacuateOrRestore(_ host: Int) throws {
        var record = Evacuation(machine: "10.0.0.\(host)")
        record.address = record.machine
        model.evacuated.formSymmetricDifference([host])
        let isOut = model.evacuated.contains(host)
        trace.append("\(isOut ? "evacuate" : "restore") \(host)")
        try leader.apply([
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
        let kept = scope == .all ? table.withoutStaleState(from: configuration, to: new) : table
        let changes =
            seed % 50 == 0 && scope == .all
            ? Plan(from: configuration, to: new, samples: [], table: table, replacedFiles: []).servers
            : ServerChange.all(from: configuration, to: new, kept)
        let planned = changes.first?.after ?? servers
        var next = model
        next.edit(file) { entry in
            scope == .all
                ? .init(weight: entry.weight) : planned.first { $0.place == entry.address }?.modelled ?? .init()
        }
        try require(
            Set(changes.flatMap(\.lost).map(\.place)) == model.eligible.subtracting(next.eligible), "planned losses")
        try require(
            Set(changes.flatMap(\.gained).map(\.place)) == next.eligible.subtracting(model.eligible), "planned gains")

        let losses = leader.harms(of: new, scope)
        try require(!losses.isEmpty || !model.isHarmed(by: next), "harm was accepted")
        // A return to stopped servers needs consent even while the site is down.
        let refusals = losses.unaccepted(hasConsent: next.working.isEmpty)
        try require(refusals.isEmpty || !model.working.isSubset(of: next.working), "refused without harm: \(losses)")
        let isForced = !next.working.isEmpty && pick([true, false, false])
        guard losses.isEmpty || isForced else { return trace.append("refused") }

        let before = servers
        model = next
        if scope == .all { try leader.apply(StaleState(in: table, from: configuration, to: new).commands) }
        leader.configuration = new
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

    /// Takes the leader's steps until none is left, and compares the result with the model.
    private func settle() throws {
        leader.isStopped = { [stopped = model.stopped] address in stopped.contains { $0.socket == address } }
        do { try leader.settle() } catch { try require(false, "\(error)") }
        try require(leader.waits == 0, "the deploy of the file waits")
        model.rejected.subtract(model.used.keys)
        let isEqual = servers.count == model.used.count && servers.allSatisfy { model.used[$0.place] == $0.modelled }
        try require(isEqual, "in use: \(servers.map { "\($0.label) \($0.modelled)" })\nexpected: \(model.used)")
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
        throw ServerLeader.Failure(description: (trace + [text(), command]).joined(separator: "\n"))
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
