// NamesTests: servers with host names: their configuration, resolver failures, and the changes proposed to the cluster.

import Gossip
import Proxy
import Testing

@testable import ConfigurationTestSupport
@testable import NodeConfiguration
@testable import NodeScout
@testable import NodeSupport

@Suite("Servers by name") struct NamesTests {
    private static func address(_ last: Int, port: UInt16 = 80) throws -> SocketAddress {
        try #require(SocketAddress("10.0.0.\(last):\(port)"))
    }

    // MARK: the file

    private func backend(_ keys: String) -> Example {
        Example.least.with("servers: [{ id: \"api_1\", address: \"127.0.0.1:9001\" }]", keys)
    }

    @Test func names() throws {
        let file = """
            discover: { name: "Tasks.web", port: 80 },
            servers: [{ id: "a", address: "API.internal:8080" }, { id: "b", address: "10.0.0.9:80" }]
            """
        let configuration = try backend(file).load()
        let named = HostName(name: "api.internal", port: 8080)
        #expect(configuration.backends[0].servers.map(\.hostName) == [named, nil])
        #expect(configuration.names == [named, HostName(name: "tasks.web", port: 80)])
        _ = try backend("discover: { name: \"_http._tcp.web\" }").load()
        let whole = try backend("servers: [{ id: \"a\", address: \"API.internal.:8080\" }]").load()
        #expect(whole.backends[0].servers[0].hostName == HostName(name: "api.internal.", port: 8080))
    }

    @Test func nameServers() throws {
        let servers = "servers: [{ id: \"a\", address: \"web:80\" }]"
        let more = "resolvers: { servers: [\"127.0.0.1:8600\", \"10.0.0.53\", \"[2001:db8::53]:5353\"] }"
        let configuration = try backend(servers).with(top: more).load()
        #expect(
            configuration.resolvers.servers.map(\.description)
                == ["127.0.0.1:8600", "10.0.0.53:53", "[2001:db8::53]:5353"])
    }

    @Test("a server's TLS name overrides its backend's, which overrides the host in its address")
    func certified()
        throws
    {
        let servers = """
            servers: [{ id: "a", address: "A.internal.:443" }, { id: "b", address: "b.internal:443", tls: { name: "B.example." } }]
            """
        let found = try backend("tls: true, \(servers)").load().backends[0].servers.map(\.names)
        #expect(
            found == [
                ServerNames(host: "a.internal"), ServerNames(host: "b.internal", certificate: "b.example"),
            ])
    }

    // MARK: answers

    @Test("the last addresses are kept if a lookup fails, and an omitted address is kept for a while") func memory()
        throws
    {
        let all = try (1...3).map { try Self.address($0) }
        var memory = NameMemory()
        memory.record(.failure(LookupError(description: "no such name")), nowMs: 0)
        #expect(memory.answer == NameAnswer(problem: "no such name"))
        let shares = [all[0]: ServerShare(weight: 5)]
        memory.record(.success(FoundServers(addresses: [all[0], all[1]], shares: shares)), nowMs: 1_000)
        memory.record(.success(FoundServers(addresses: [all[2]])), nowMs: 4_000)
        #expect(memory.answer == NameAnswer(latest: [all[2]], recent: [all[2], all[0], all[1]], shares: shares))
        memory.record(.failure(LookupError(description: "timed out")), nowMs: 100_000)
        #expect(memory.answer.recent.count == 3 && memory.answer.problem == "timed out")
        memory.record(.success(FoundServers(addresses: [all[2]])), nowMs: 101_000)
        #expect(memory.answer == NameAnswer(latest: [all[2]], recent: [all[2]]))
    }

    /// The last bytes of the addresses in use after each lookup; an empty response is a negative one.
    private func inUse(after responses: [[Int]], isPartial: Bool = false) throws -> [[Int]] {
        var memory = NameMemory()
        return try responses.enumerated().map { turn, lasts in
            let found = FoundServers(addresses: try lasts.map { try Self.address($0) }, isPartial: isPartial)
            memory.record(
                lasts.isEmpty ? .failure(LookupError(description: "", isNegative: true)) : .success(found),
                nowMs: UInt64(turn) * LookupPlan.intervalMs)
            #expect(memory.answer.isGone == memory.answer.recent.isEmpty)
            return memory.answer.recent.map { Int($0.high >> 32 & 255) }.sorted()
        }
    }

    @Test func anAddressIsDroppedAtTheSecondResponseWithoutIt() throws {
        #expect(try inUse(after: [[1, 2], [1], [1], [], [], [3]]) == [[1, 2], [1, 2], [1], [1], [], [3]])
        #expect(try inUse(after: [[1], [2], [2], [1], [1]]) == [[1], [1, 2], [2], [1, 2], [1]])
    }

    @Test func aFailedLookupIsNoResponseWithoutAnAddress() throws {
        let (one, other) = (try Self.address(1), try Self.address(2))
        var memory = NameMemory()
        memory.record(.success(FoundServers(addresses: [one, other])), nowMs: 0)
        memory.record(.failure(LookupError(description: "timed out")), nowMs: 3_000)
        memory.record(.success(FoundServers(addresses: [one])), nowMs: 6_000)
        #expect(memory.answer.recent == [one, other])
        memory.record(.success(FoundServers(addresses: [one])), nowMs: 9_000)
        #expect(memory.answer.recent == [one])
    }

    @Test func aPartialResponseIsNoResponseWithoutAnAddress() throws {
        let (one, other) = (try Self.address(1), try Self.address(2))
        var memory = NameMemory()
        memory.record(.success(FoundServers(addresses: [one, other])), nowMs: 0)
        memory.record(.success(FoundServers(addresses: [one], isPartial: true)), nowMs: 3_000)
        memory.record(.success(FoundServers(addresses: [one])), nowMs: 6_000)
        #expect(memory.answer.recent == [one, other])
        memory.record(.success(FoundServers(addresses: [one])), nowMs: 9_000)
        #expect(memory.answer.recent == [one])
    }

    @Test func subsetsDoNotFlap() throws {
        #expect(try inUse(after: [[1], [2], [3], [2], [3]], isPartial: true).last == [1, 2, 3])
        // A cache keeps each subset for three lookups.
        let cached = try inUse(after: (0..<60).map { [$0 / 3 % 3 + 1] })
        #expect(cached.dropFirst(15).allSatisfy { $0 == [1, 2, 3] })
    }

    @Test func aFallbackResolverCannotRemoveAddresses() throws {
        let (own, other) = (try Self.address(53), try Self.address(54))
        var (memory, negative) = (NameMemory(), LookupError(description: "unknown", isNegative: true))
        memory.record(.success(FoundServers(addresses: [try Self.address(1)], resolver: own)), nowMs: 0)
        for (failed, isGone) in [(own, false), (other, true)] {
            negative.failedResolvers = [failed]
            memory.record(.failure(negative), nowMs: 60_000)
            #expect(memory.answer.isGone == isGone)
        }
    }

    @Test("a server that is down is tried at its name's next address, with backoff") func turns() throws {
        let configuration = try backend("servers: [{ id: \"a\", address: \"db:5432\" }]").load()
        let both = ["127.0.0.1:5432", "[::1]:5432"].compactMap { SocketAddress($0) }
        let answers = [HostName(name: "db", port: 5432): NameAnswer(latest: both)]
        let id = ServerID(backend: "api", server: "a")
        var (table, turns, index) = (BackendTable(), AddressTurns(), UInt64(0))
        func agree(_ command: Command) {
            index += 1
            _ = table.apply(Entry(index: index, term: 1, request: nil, command: command))
        }
        func next(_ nowMs: UInt64, isDownHere: Bool = true) -> String? {
            let places = turns.relocations(of: configuration, by: answers, table, nowMs: nowMs) { _ in isDownHere }
            if let place = places.first { agree(.locate(place.server, address: place.address)) }
            return places.first?.address
        }
        agree(.locate(id, address: "127.0.0.1:5432"))
        #expect(next(0) == nil)
        agree(.verdict(id, .down, reason: "connection refused", atMs: 1))
        #expect(next(1_000, isDownHere: false) == nil)
        #expect(next(2_000) == "[::1]:5432")
        #expect(next(2_100) == "127.0.0.1:5432")
        #expect(next(2_200) == nil)
        #expect(next(3_200) == "[::1]:5432")
        agree(.verdict(id, .up, reason: "connected", atMs: 1))
        #expect(next(100_000) == nil)
    }

    @Test func aNameThatLeadsNowhereIsNoServer() throws {
        let configuration = try backend("servers: [{ id: \"a\", address: \"db:5432\" }]").load()
        #expect(ServerList(configuration: configuration.located(by: [:]), table: BackendTable()).backends == [[]])
    }

    // MARK: SRV records

    @Test("weights are shares within the best priority; the others are backups") func shares() throws {
        func target(_ priority: Int, _ weight: Int, _ last: Int...) throws -> (ServiceRecord, [SocketAddress]) {
            (
                ServiceRecord(priority: priority, weight: weight, port: 80, target: "a"),
                try last.map { try Self.address($0) }
            )
        }
        func weights(_ targets: [(ServiceRecord, [SocketAddress])]) throws -> [String] {
            let shares = ServerShare.all(targets.map { (record: $0.0, addresses: $0.1) })
            return try (1...4).compactMap { last in
                shares[try Self.address(last)].map { "\($0.weight)\($0.isBackup ? " backup" : "")" }
            }
        }
        #expect(try weights([target(1, 5, 1), target(1, 10, 2), target(2, 7, 3)]) == ["5", "10", "7 backup"])
        #expect(try weights([target(1, 0, 1), target(1, 0, 2)]) == ["1", "1"])
        #expect(try weights([target(1, 0, 1), target(1, 10, 2)]) == ["1", "256"])
        #expect(try weights([target(1, 65_535, 1), target(1, 32_768, 2)]) == ["256", "128"])
        // Two addresses of one machine, and a target that is gone.
        #expect(try weights([target(0, 9), target(1, 10, 1, 2), target(1, 10, 3)]) == ["128", "128", "256"])
    }

    @Test func serviceRecords() throws {
        func name(_ text: String) -> [UInt8] {
            text.split(separator: ".").flatMap { [UInt8($0.utf8.count)] + $0.utf8 } + [0]
        }
        let question = name("_http._tcp.web") + [0, 33, 0, 1]
        // The owner's name is that of the question (a pointer to byte 12).
        func record(_ priority: UInt8, _ port: UInt8, _ target: [UInt8]) -> [UInt8] {
            [0xc0, 12, 0, 33, 0, 1, 0, 0, 0, 60, 0, UInt8(6 + target.count), 0, priority, 0, 5, 0, port] + target
        }
        let header: [UInt8] = [0, 1, 0x81, 0x80, 0, 1, 0, 2, 0, 0, 0, 0]
        let answer = header + question + record(1, 80, name("a.web")) + record(2, 81, [1, 0x62, 0xc0, 23])
        #expect(
            DNSAnswer(answer)?.services == [
                ServiceRecord(priority: 1, weight: 5, port: 80, target: "a.web"),
                ServiceRecord(priority: 2, weight: 5, port: 81, target: "b.web"),
            ])
        for count in answer.indices { #expect(DNSAnswer(Array(answer[..<count])) == nil) }
        // A name that points to itself.
        #expect(DNSAnswer(header + [0xc0, 12, 0, 33, 0, 1]) == nil)
    }

    @Test func addressRecords() throws {
        let header: [UInt8] = [0, 1, 0x81, 0x80, 0, 0, 0, 3, 0, 0, 0, 0]
        func record(_ type: UInt8, _ data: [UInt8]) -> [UInt8] {
            [0, 0, type, 0, 1, 0, 0, 0, 60, 0, UInt8(data.count)] + data
        }
        // A CNAME precedes the address records.
        let answer =
            header + record(5, [1, 0x62, 0]) + record(1, [10, 0, 0, 7])
            + record(28, [0x20, 1] + Array(repeating: 0, count: 13) + [9])
        #expect(DNSAnswer(answer)?.addresses.map(\.host) == ["10.0.0.7", "2001::9"])
        #expect(DNSAnswer(header + record(5, []) + record(5, []) + record(1, [10, 0, 0])) == nil)
    }

    @Test func hostsFile() {
        let file = HostsFile(
            Array("# API\n10.0.0.7 api API.lab # api2\r\n\n::7\tapi.lab\nfe80::1%lo api.lab\nx api".utf8))
        #expect(file.addresses(of: "api.lab").map(\.host) == ["10.0.0.7", "::7"])
        #expect(file.addresses(of: "api").map(\.host) == ["10.0.0.7"])
        #expect(file.addresses(of: "api2").isEmpty && file.addresses(of: "10.0.0.7").isEmpty)
    }

    // MARK: side by side

    @Test("an unresponsive name server doesn't delay lookups of other names") func plan() {
        let (silent, live) = ((0..<10).map { HostName(name: "s\($0)", port: 80) }, HostName(name: "live", port: 80))
        var (plan, nowMs) = (LookupPlan(), UInt64(1_000_000))
        plan.setNames(Set(silent + [live]), isAfresh: false)
        var (begun, liveMs): ([HostName], [UInt64]) = ([], [])
        // Only those that are silent go on for longer than a moment.
        for _ in 0..<1_000 {
            if plan.beginsThread(nowMs: nowMs) {
                while let name = plan.begin(nowMs: nowMs) {
                    if name != live {
                        begun.append(name)
                        break
                    }
                    liveMs.append(nowMs)
                    _ = plan.end(name, nowMs: nowMs)
                }
            }
            nowMs += 20
        }
        #expect(Set(begun) == Set(silent) && begun.count == silent.count)
        #expect(liveMs.count >= 6 && zip(liveMs, liveMs.dropFirst()).allSatisfy { $1 - $0 < 3_100 })
        plan.setNames([], isAfresh: false)
        let areWanted = silent.map { plan.end($0, nowMs: nowMs) }
        #expect(!areWanted.contains(true))
        let begins = plan.beginsThread(nowMs: nowMs + 10_000)
        #expect(!begins)
    }

    @Test("a refresh requested during a lookup repeats the lookup at once") func afresh() {
        let name = HostName(name: "web", port: 80)
        var plan = LookupPlan()
        plan.setNames([name], isAfresh: false)
        let first = (plan.beginsThread(nowMs: 1), plan.begin(nowMs: 1))
        #expect(first == (true, name))
        plan.setNames([name], isAfresh: true)
        let second = (plan.begin(nowMs: 2), plan.end(name, nowMs: 3))
        #expect(second == (nil, true))
        let third = (plan.beginsThread(nowMs: 3), plan.begin(nowMs: 3))
        #expect(third == (true, name))
    }

    @Test func thisMachineHasAName() throws {
        let found = try NameLookup.servers(of: HostName(name: "localhost", port: 80))
        #expect(found.contains { $0.isLoopback && $0.port == 80 })
        #expect(throws: LookupError.self) { try NameLookup.servers(of: HostName(name: "nobody.invalid", port: 80)) }
    }
}
