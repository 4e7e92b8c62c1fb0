// SiteSizeTests: the work for a large site grows as the site does, and not faster: heartbeats and operators wait for it.
//
// Four times the site may take eight times the processor time: linear work takes four times, and comparing all with all sixteen times.
// The least of several runs counts, and one good attempt: a busy machine only ever adds time.

import Foundation
import Gossip
import Testing

@testable import ConfigurationTestSupport
@testable import NodeConfiguration
@testable import NodeDaemon
@testable import NodeRollout
@testable import NodeStatus
@testable import NodeSupport
@testable import Proxy

@Suite(
    .enabled(
        if: ProcessInfo.processInfo.environment["TRIAD_TEST_SLOW"] != nil, "measures time: `Tests/run slow` runs it"))
struct SiteSizeTests {
    private static let attempts = 5

    /// - Parameters:
    ///   - size: a quarter of the large site.
    ///   - prepare: what isn't measured.
    private func expectNoFaster<Site>(
        from size: Int, _ prepare: (Int) throws -> Site, _ work: (Site) throws -> Void
    ) throws {
        let sites = (small: try prepare(size), large: try prepare(4 * size))
        func cost(_ site: Site) throws -> UInt64 {
            try (0..<Self.attempts).map { _ in
                let begin = TurnMeter.processorTime()
                try work(site)
                return TurnMeter.processorTime() - begin
            }.min() ?? 0
        }
        var ratios: [Double] = []
        while ratios.count < Self.attempts, !ratios.contains(where: { $0 < 8 }) {
            ratios.append(Double(try cost(sites.large)) / Double(max(1, try cost(sites.small))))
        }
        #expect(ratios.contains { $0 < 8 }, "four times the site takes \(ratios) times as long")
    }

    private func site(_ size: Int, named letter: String) -> Configuration {
        var site = Configuration()
        for number in 0..<size {
            var backend = Configuration.Backend()
            backend.settings.name = "\(letter)\(number)"
            backend.servers = [Configuration.Server(id: "s")]
            site.backends.append(backend)
            var frontend = Configuration.Frontend()
            (frontend.port, frontend.settings.backend) = (UInt16(1_000 + number), number)
            site.frontends.append(frontend)
        }
        return site
    }

    @Test func aReloadLooksForFormerServers() throws {
        try expectNoFaster(from: 250) {
            (site($0, named: "a"), site($0, named: "b"))
        } _: { before, after in
            let table = ServerTable(
                version: 1,
                backends: before.backends.map {
                    BackendServers(
                        name: $0.name,
                        servers: [ServerEntry(id: "\($0.name)/s", address: .unspecified, weight: 1, usable: true)])
                })
            var held = HeldServers()
            held.begin(from: before, to: after, table: table)
            #expect(held.byBackend.count == after.backends.count)
        }
    }

    @Test func thePlanLooksForHarmAmongManyRedirects() throws {
        try expectNoFaster(from: 100) { size -> Configuration in
            func list(_ element: (Int) -> String) -> String { (0..<size).map(element).joined(separator: ",") }
            let text = """
                { cluster: "web", nodes: [{ id: "n1", address: "10.0.0.1" }],
                  frontends: [{ name: "http", port: 80,
                    routes: [\(list { "{ host: 's\($0).test', backend: 'b\($0)' }" })],
                    rules: [\(list { "{ host: 'www.s\($0).test', redirect: 'http://s\($0).test/' }" })] }],
                  backends: [\(list { "{ name: 'b\($0)', servers: ['10.0.1.1:\($0 + 1)'] }" })] }
                """
            return try Example(text: text).load()
        } _: { site in
            let routing = Routing(site, table: nil)
            let comparison = Comparison(old: routing, new: routing, hosts: [])
            let guardChanges = comparison.guardChanges(in: comparison.keyDifference(replacedFiles: []))
            #expect(guardChanges.isEmpty && comparison.loginChanges.isEmpty && comparison.sessionChanges.isEmpty)
        }
    }

    @Test func allServersOfOneBackendChange() throws {
        try expectNoFaster(from: 500) { size in
            var site = site(1, named: "a")
            site.backends[0].servers = (0..<size).map {
                Configuration.Server(
                    id: "s\($0)", address: SocketAddress("10.0.0.1:80")?.at(UInt16(1 + $0)) ?? .nowhere)
            }
            return ServerList(configuration: site, table: BackendTable())
        } _: { before in
            var list = before
            let changed = before.backends[0].compactMap { list.update($0.id, nil) }
            #expect(changed.count >= 500)
        }
    }

    /// As many as there may be, and then others in their place.
    @Test func allServersAreNew() throws {
        func table(_ size: Int, _ version: UInt64) -> ServerTable {
            let servers = (0..<size).map {
                ServerEntry(id: "\(version)/\($0)", address: .unspecified, weight: 1, usable: true)
            }
            return ServerTable(version: version, backends: [BackendServers(name: "a", servers: servers)])
        }
        var full = ServerRegistry()
        for version: UInt64 in 0...1 { _ = full.entries(of: table(4_096, version), backends: [("a", 0)]) }
        try expectNoFaster(from: 1_024) {
            table($0, 2)
        } _: { table in
            var registry = full
            let slots = registry.entries(of: table, backends: [("a", 0)])
            #expect(slots[0].servers.count == table.backends[0].servers.count)
        }
    }

    @Test func oneOfManyCertificatesIsRenewed() throws {
        let key = try SigningKey()
        func certificates(_ size: Int) throws -> Configuration {
            var site = Configuration()
            site.certificates = try (0..<size).map {
                try key.challenge(for: "site\($0).example.com", digest: SHA256.digest([]))
            }
            return site
        }
        try expectNoFaster(from: 250) {
            (try certificates($0), try certificates($0))
        } _: { before, after in
            let text = after.certificateChanges(after: before)
            #expect(text.hasPrefix("new certificates are in use: site0") && text.hasSuffix(" more") && text.count < 200)
        }
    }
}
