// ServerSafetyRun: an operator deploys, records, edits, deletes and rolls back a site whose servers start and stop. No
// command may take the working site down or undo a working deploy without consent, and no repair may be refused.

import Proxy
import Testing

@testable import ConfigurationTestSupport
@testable import Gossip
@testable import NodeConfiguration
@testable import NodeRollout

final class ServerSafetyRun {
    private enum Way { case apply, rollback }

    private let seed: UInt64
    private var random: SplitMix64
    private var trace: [String] = []
    private var leader: ServerLeader
    private var revisions: [Configuration]
    private var running = Set(addresses([1, 2], port: 1) + addresses([9], port: 9))
    /// The servers that a deploy has replaced, and that haven't been in use since.
    private var replaced: Set<SocketAddress> = []
    private var rejected: Set<SocketAddress> = []

    init(seed: UInt64) throws {
        self.seed = seed
        random = SplitMix64(state: seed)
        revisions = [try Self.file(Self.addresses([1, 2], port: 1))]
        leader = ServerLeader(revisions[0])
        try settle()
    }

    private var hasSite: Bool { Self.site(in: leader.configuration) != nil }
    private var inUse: Set<SocketAddress> { Set(leader.servers.map(\.address)) }
    private var works: Bool { leader.servers.contains { $0.isEligible && running.contains($0.address) } }

    func step() throws {
        let group = Self.addresses(pick([[1], [1, 2], [1, 2], [2, 3]]), port: pick([1, 2, 3]))
        switch pick(Array(0..<14)) {
        case 0, 1, 2: if hasSite { try deploy(group) }
        case 3, 4: try recordServersInUse()
        case 5: stop(running.subtracting(inUse).filter { $0.port != 9 })
        case 6: stop(pick([true, false]) ? inUse : Set(group))
        case 7:
            if pick([true, false]) { start(group) }
            try settle()
            try change(.apply, to: Self.file(group), consents: pick([true, false]))
        case 8: try change(.apply, to: pick(revisions), consents: pick([true, false]))
        case 9, 10: try change(.rollback, to: pick(revisions), consents: pick([true, false, false]))
        case 11: try change(.apply, to: hasSite ? Self.file([]) : pick(revisions), consents: true)
        case 12:
            guard !leader.servers.isEmpty else { break }
            let server = pick(leader.servers).id
            try command(pick([.setAdmin(server, .maint), .setWeight(server, weight: 3)]))
        default: if hasSite, !works { try repair() }
        }
        try settle()
    }

    // MARK: Operations

    private func deploy(_ targets: [SocketAddress]) throws {
        let end = pick([Deploy.Phase.deployed, .deployed, .deployed, .returned])
        start(targets)
        trace.append("deploy \(targets): \(end)")
        rejected = end == .returned ? Set(targets).subtracting(inUse) : []
        if end == .deployed { replaced.formUnion(inUse) }
        try leader.deploy(targets, until: end)
    }

    private func recordServersInUse() throws {
        trace.append("show --effective")
        let before = inUse
        let file = try Examples.read(EffectiveFile(leader.configuration, table: leader.table).text).get()
        try require(try change(.apply, to: file, consents: false), "the servers in use were refused")
        try require(inUse == before, "clients moved to \(inUse)")
    }

    private func repair() throws {
        let spares = Self.addresses([4, 5], port: 100 + trace.count)
        start(spares)
        try require(try change(.apply, to: Self.file(spares), consents: true), "the repair was refused")
        try require(works || leader.servers.contains { $0.admin == .maint }, "the repair had no effect")
    }

    private func command(_ command: Command) throws {
        trace.append("\(command)")
        try leader.apply([command])
    }

    private func start(_ servers: [SocketAddress]) {
        trace.append("start \(servers)")
        running.formUnion(servers)
    }

    private func stop(_ servers: Set<SocketAddress>) {
        trace.append("stop \(servers.map(\.description).sorted())")
        running.subtract(servers)
    }

    /// - Parameter consents: with --yes, or for a rollback with --overwrite.
    /// - Returns: whether the change was accepted.
    @discardableResult
    private func change(_ way: Way, to file: Configuration, consents: Bool) throws -> Bool {
        let listed = Self.site(in: file)?.servers ?? []
        trace.append("\(way) \(listed.map { "\($0.id)=\($0.address)" })\(consents ? " with consent" : "")")
        let isRepair = !works && hasWorkingServer(file)
        var new = file
        if way == .rollback, !consents {
            let text = try file.text(
                keepingDeployedServersOf: leader.configuration, leader.table,
                reachesAny: { !running.isDisjoint(with: $0) })
            try require(!isRepair || text == file.source.text, "the rollback keeps servers that serve nobody")
            if text != file.source.text { new = try Examples.read(String(decoding: text, as: UTF8.self)).get() }
        }
        let harms = leader.harms(of: new, way == .apply ? .all : .moved)
            .unaccepted(hasConsent: consents || way == .rollback)
        if let refusal = harms.refusal(consent: "add --yes") {
            trace.append("refused: \(refusal)")
            try require(works || !hasSite || !isRepair && !consents, "a change of a site that is down was refused")
            try followAdvice(way, new, listed: Set(listed.map(\.address)), refusal: refusal)
            return false
        }
        if !consents, needsConsent(new) {
            trace.append("needs consent")
            try require(works, "a repair needs consent")
            try require(way == .apply, "the rollback doesn't keep the deployed servers")
            try require(!replaced.isEmpty || leader.servers.contains { $0.origin == .deploy }, "there was no deploy")
            return false
        }
        try commit(way, new, consents: consents)
        return true
    }

    private func hasWorkingServer(_ file: Configuration) -> Bool {
        let servers = ServerList(configuration: file, table: leader.table.following(file)).backends.joined()
        return servers.contains { $0.id.backend == "api" && $0.isEligible && running.contains($0.address) }
    }

    private func needsConsent(_ new: Configuration) -> Bool {
        let (old, table) = (leader.configuration, leader.table)
        let changes = ServerChange.all(from: old, to: new, table)
        guard changes.contains(where: { $0.isServing && $0.undoesDeploy(table) }) else { return false }
        // A whole plan is slow.
        return seed % 10 != 0 || Plan(from: old, to: new, samples: [], table: table, replacedFiles: []).needsConsent
    }

    /// The operator starts the file's servers and those that the refusal calls down, and consents. Only a server that
    /// can't be used stands in the way then.
    private func followAdvice(_ way: Way, _ new: Configuration, listed: Set<SocketAddress>, refusal: String) throws {
        let hasMaintenance = leader.table.records.contains { $0.admin == .maint }
        guard listed.isDisjoint(with: rejected), !hasMaintenance, pick([true, false]) else { return }
        let down = inUse.filter { refusal.contains("(\($0)) is down") }
        start(listed.union(down).union(Self.site(in: new)?.servers.map(\.address) ?? []).sorted { "\($0)" < "\($1)" })
        try settle()
        let harms = leader.harms(of: new, way == .apply ? .all : .moved).unaccepted(hasConsent: true)
        try require(harms.isEmpty, "the advice didn't help: \(harms)")
    }

    private func commit(_ way: Way, _ new: Configuration, consents: Bool) throws {
        let (worked, hadSite, mustStayOut) = (works, hasSite, replaced)
        if way == .apply {
            try leader.apply(StaleState(in: leader.table, from: leader.configuration, to: new).commands)
        }
        leader.configuration = new
        revisions.append(new)
        try settle()
        guard let site = Self.site(in: new) else { return }
        try require(works || !worked, "the site went down")
        try require(consents || !worked || inUse.isDisjoint(with: mustStayOut), "replaced servers returned")
        guard !hadSite, way == .apply else { return }
        (replaced, rejected) = ([], [])
        let isFresh = leader.servers.allSatisfy { $0.admin == .ready && $0.weight == $0.ownWeight }
        try require(isFresh && inUse == Set(site.servers.map(\.address)), "the added backend has stored state")
        try require(leader.table.deploys["api"] == nil, "the added backend has a deploy")
    }

    private func settle() throws {
        leader.isStopped = { [running] in !running.contains($0) }
        do { try leader.settle() } catch { try require(false, "\(error)") }
        replaced.subtract(inUse)
    }

    // MARK: Files

    private static func addresses(_ hosts: [Int], port: Int) -> [SocketAddress] {
        hosts.compactMap { SocketAddress("10.0.0.\($0):\(port)") }
    }

    private static func site(in file: Configuration) -> Configuration.Backend? {
        file.backends.first { $0.name == "api" }
    }

    /// Without servers, the file lacks the site.
    private static func file(_ servers: [SocketAddress]) throws -> Configuration {
        let entries = servers.map { "{ id: 'web\($0.host.suffix(1))', address: '\($0)' }" }.joined(separator: ", ")
        let text = """
            { cluster: 'web', nodes: [{ id: 'n1', address: '127.0.0.1' }],
              frontends: [{ name: 'www', port: 80, backend: 'www' },
                \(servers.isEmpty ? "" : "{ name: 'api', port: 81, backend: 'api' }")],
              backends: [\(servers.isEmpty ? "" : "{ name: 'api', servers: [\(entries)] },")
                { name: 'www', servers: ['10.0.0.9:9'] }] }
            """
        return try Examples.read(text).get()
    }

    private func pick<Value>(_ values: [Value]) -> Value { values[Int(random.next() % UInt64(values.count))] }

    private func require(_ condition: Bool, _ text: @autoclosure () -> String) throws {
        if condition { return }
        let command = "TRIAD_SEED=\(seed) Tests/run --filter ServerRuleTests"
        throw ServerLeader.Failure(description: (trace + [text(), command]).joined(separator: "\n"))
    }
}
