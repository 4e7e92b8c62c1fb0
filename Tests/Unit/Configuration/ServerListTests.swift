// ServerListTests: incremental updates give the same list as a rebuild.

import Proxy
import Testing

@testable import ConfigurationTestSupport
@testable import Gossip
@testable import NodeConfiguration

@Suite struct ServerListTests {
    @Test func aChangeInPlaceIsAsGoodAsAFreshList() throws {
        let configuration = try Example.full.with(backend: "panicThreshold: \"50%\"").load()
        var table = BackendTable()
        var index: UInt64 = 0
        func apply(_ command: Command) {
            index += 1
            #expect(table.apply(Entry(index: index, term: 1, request: nil, command: command)) == .done)
        }
        let added = ServerID(backend: "api", server: "late")
        apply(.add(added, address: "10.0.0.77:8080"))
        var list = ServerList(configuration: configuration, table: table)
        let ids = configuration.serverIDs + [added]
        var commands: [(ServerID, Command)] = []
        for (number, id) in ids.enumerated() {
            commands += [
                (id, .verdict(id, number % 2 == 0 ? .up : .down, reason: "as told", atMs: 1_000 + Int64(number))),
                (id, .setWeight(id, weight: 10 * number)), (id, .setAdmin(id, .drain)),
                (id, .verdict(id, .drain, reason: "", atMs: 5_000)), (id, .setAdmin(id, .ready)),
                (id, .verdict(id, .up, reason: "connected", atMs: 6_000)),
            ]
        }
        for (id, command) in commands {
            apply(command)
            let updated = list.update(id, table[id])?.position
            let place = try #require(updated)
            #expect(list == ServerList(configuration: configuration, table: table), "\(command)")
            #expect(list.backends[place.backend][place.number].id == id)
            let route = list.table(version: 1) { _ in .up }.backends[place.backend].servers[place.number]
            #expect(list.entry(at: place, ownHealth: { _ in .up }, isUnavailable: { _ in false }) == route)
        }
        for stranger in [ServerID(backend: "api", server: "nobody"), ServerID(backend: "nothing", server: "late")] {
            #expect(list.position(of: stranger) == nil)
            let updated = list.update(stranger, nil)
            #expect(updated == nil)
        }
    }

    @Test(arguments: UInt64(1)...20) func aRefreshedBackendIsAsGoodAsAFreshList(seed: UInt64) throws {
        let configuration = try Example.full.with(backend: "panicThreshold: \"50%\"").load()
        var random = SplitMix64(state: seed)
        func pick<Value>(_ values: [Value]) -> Value { values[Int(random.next() % UInt64(values.count))] }
        var table = BackendTable()
        var list = ServerList(configuration: configuration, table: table)
        for index: UInt64 in 1...60 {
            let name = pick(["api_1", "api_2", "late", "later"])
            let id = ServerID(backend: "api", server: name)
            let address = "10.0.0.\(pick([70, 71, 72])):8080"
            let commands: [Command] = [
                .add(id, address: address), .remove(id), .locate(id, address: address), .setAdmin(id, .drain),
                .verdict(id, .down, reason: "refused", atMs: 1), .verdict(id, .up, reason: "connected", atMs: 2),
            ]
            let command = pick(commands)
            _ = table.apply(Entry(index: index, term: 1, request: nil, command: command))
            _ = list.refresh([0], table, nodes: configuration.nodes) { configuration.backends[$0] }
            #expect(list == ServerList(configuration: configuration, table: table), "\(command)")
        }
    }

    @Test func anEvacuationFollowsAChangeOfTheNodes() throws {
        var configuration = try Example.full.load()
        var table = BackendTable()
        let grant = EvacuationChange.grant(Evacuation(machine: configuration.nodes[0].id), basis: table.evacuationBasis)
        _ = table.apply(Entry(index: 1, term: 1, request: nil, command: .evacuation(grant)))
        var list = ServerList(configuration: configuration, table: table)
        configuration.nodes[0].address = list.backends[0][0].address.host
        let rebuilt = list.refresh([], table, nodes: configuration.nodes) { configuration.backends[$0] }
        #expect(rebuilt.contains(0))
        #expect(list == ServerList(configuration: configuration, table: table))
    }

    /// Marking a server down may close sessions, so it requires agreed health, which panic mode ignores.
    @Test func aServerIsDownByTheAgreedVerdictAlone() throws {
        func down(_ threshold: String, _ commands: [Command], isOutHere: Bool = false) throws -> [Bool] {
            let configuration = try Example.full.with(backend: threshold).load()
            var table = BackendTable()
            for (number, command) in commands.enumerated() {
                _ = table.apply(Entry(index: UInt64(number + 1), term: 1, request: nil, command: command))
            }
            let list = ServerList(configuration: configuration, table: table)
            return list.table(version: 1) { _ in isOutHere ? .down : .up }.backends[0].servers.map(\.isDown)
        }
        let (one, two) = (ServerID(backend: "api", server: "api_1"), ServerID(backend: "api", server: "api_2"))
        let verdicts: [Command] = [
            .verdict(one, .down, reason: "", atMs: 1), .verdict(two, .up, reason: "", atMs: 1),
        ]
        #expect(try down("", verdicts) == [true, false])
        #expect(try down("", verdicts, isOutHere: true) == [true, false])
        #expect(try down("", verdicts + [.setAdmin(one, .drain), .setAdmin(two, .maint)]) == [true, false])
        #expect(try down("", [.verdict(one, .drain, reason: "", atMs: 1)]) == [false, false])
        #expect(try down("panicThreshold: \"60%\"", verdicts) == [false, false])
    }

    @Test func theSetOfServersIsMergedInOrder() {
        func ids(_ names: [String]) -> [ServerID] { names.map { ServerID(backend: "api", server: $0) } }
        var table = BackendTable()
        let file = ids(["b", "d", "f"])
        for (number, id) in ids(["e", "a", "d"]).enumerated() {
            _ = table.apply(
                Entry(index: UInt64(number + 1), term: 1, request: nil, command: .add(id, address: "10.0.0.1:80")))
        }
        #expect(table.servers(configured: file) == ids(["a", "b", "d", "e", "f"]))
        for (number, id) in ids(["f", "a", "d"]).enumerated() {
            _ = table.apply(Entry(index: UInt64(number + 4), term: 1, request: nil, command: .remove(id)))
        }
        #expect(table.servers(configured: file) == ids(["b", "d", "e"]))
    }

    @Test func verdictsAreDueForOneServerForSomeOrForAll() {
        let servers = (10..<99).map { ServerID(backend: "api", server: "s\($0)") }
        var due = DueVerdicts()
        func take(_ count: Int = .max) -> [ServerID] {
            Array(AnyIterator { due.next(of: servers) }.prefix(count))
        }
        #expect(due.isEmpty)
        for server in [servers[5], servers[2], servers[5], ServerID(backend: "api", server: "gone")] {
            due.insert(server)
        }
        #expect(take() == [servers[2], servers[5]])
        #expect(due.isEmpty)
        due.insertAll()
        due.insert(servers[0])
        #expect(take() == servers && due.isEmpty)
        // A marked server goes before the rest of a pass, and a second pass begins where the first one is.
        due.insertAll()
        #expect(take(10) == Array(servers[..<10]))
        due.insert(servers[3])
        #expect(take(2) == [servers[3], servers[10]])
        due.insertAll()
        #expect(take() == Array(servers[11...] + servers[..<11]))
        due.insert(servers[1])
        due.removeAll()
        #expect(take() == [])
    }
}
