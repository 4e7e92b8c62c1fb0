// SlotReuseTests: new names take the slots of former ones, but neither their counters nor slots that are still in use.

import Testing

@testable import Proxy

@Suite struct SlotReuseTests {
    private let renames = 1...3 * FormerSlots.sparedMin
    /// The spared slots, and a few for the configured names.
    private let slotsMax = FormerSlots.sparedMin + 4
    private let unused = SlotUsage(generation: .max, frontends: { _ in 0 }, backends: { _ in 0 })

    /// One frontend at 127.0.0.`host`, for the first backend.
    private func settings(_ backends: [String], host: Int = 1) throws -> ProxySettings {
        let address = try #require(SocketAddress(address: "127.0.0.\(host)", port: 0))
        return ProxySettings(
            workers: 1, frontends: [FrontendSettings(name: "f\(host)", address: address, backend: 0)],
            backends: backends.map { BackendSettings(name: $0) }, timeouts: .endless)
    }

    /// One server for each backend.
    private func table(_ backends: [String], version: Int, at address: SocketAddress) -> ServerTable {
        ServerTable(
            version: UInt64(version),
            backends: backends.map { BackendServers(name: $0, servers: [ServerEntry(id: "\($0)/1", address: address)]) }
        )
    }

    @Test func frontendsAndBackendsNeedALimitedNumberOfSlots() throws {
        var registry = SlotRegistry()
        for number in renames { try registry.adopt(settings(["b\(number)"], host: number), workers: 1, usage: unused) }
        #expect(registry.names.frontends.count <= slotsMax)
        #expect(registry.names.backends.count <= slotsMax)
    }

    @Test(arguments: [false, true]) func aBackendInUseKeepsItsSlot(byIdleClient: Bool) throws {
        let usage = SlotUsage(
            generation: .max, frontends: { byIdleClient && $0 == 0 ? 1 : 0 },
            backends: { !byIdleClient && $0 == 0 ? 1 : 0 })
        var registry = SlotRegistry()
        for number in renames { try registry.adopt(settings(["b\(number)"], host: number), workers: 1, usage: usage) }
        #expect(registry.names.backends[0] == "b1")
        #expect(registry.drainingBackends(usage) == [0])
        #expect(registry.names.backends.count <= slotsMax)
    }

    @Test func aServerInUseKeepsItsSlot() throws {
        var registry = ServerRegistry()
        let usage = ServerUsage(drainingBackends: [1], isConnected: { $0 == 1 })
        for number in renames {
            let table = table(["b\(number)"], version: number, at: try #require(SocketAddress("127.0.0.1:80")))
            _ = registry.entries(of: table, backends: [("b\(number)", number)], usage: usage)
        }
        #expect(registry.ids.prefix(2) == ["b1/1", "b2/1"])
        #expect(registry.ids.count <= slotsMax)
    }

    @Test func aLargeSiteHasItsSlotsAgainAfterACanary() throws {
        var registry = SlotRegistry()
        let agreed = renames.map { "b\($0)" }
        for backends in [agreed, ["new"], ["new", "discovered"], agreed] {
            try registry.adopt(settings(backends), workers: 1, usage: unused)
        }
        #expect(registry.backendSlots.map(\.name) == agreed)
    }

    @Test func aNewNameStartsAtZeroAndOthersKeepCounting() throws {
        let server = try TestServer.saying("one")
        let plane = try DataPlane(settings(["kept"]))
        try plane.start()
        defer { plane.stop() }
        for number in renames {
            let name = "b\(number)"
            let backends = number == 1 ? ["kept", name] : [name, "kept"]
            try plane.apply(settings(backends), table(backends, version: number, at: server.route.address))
            let fresh = plane.metrics
            try #require(fresh.servers["\(name)/1"] == ServerMetrics())
            try #require(fresh.backends[name]?.counted == Tally())
            try #require(eventually { plane.totals[.generation] == number + 1 })
            let wire = try Wire(port: plane.ports[0])
            try wire.send("GET / HTTP/1.1\r\nHost: \(backends[0])\r\n\r\n")
            try #require(try wire.readMessage().text == "one")
        }
        #expect(plane.metrics.servers.count <= slotsMax)
        #expect(plane.metrics.servers["kept/1"]?.counted[.requests] == 1)
        let sampled = plane.trafficSample().map(\.request)
        let named = sampled.filter { $0.backend != SampledRequest.formerBackend }
        #expect(named.count < sampled.count)
        for request in named { #expect(request.head.contains { $0.hasSuffix(request.backend) }) }
    }
}
