// SiteRulesTests: the manual's rules for refused routers, and for containers that are stopped or removed.

import NodeConfiguration
import NodeSupport
import Testing

@testable import NodeContainers

@Suite struct SiteRulesTests {
    private static let guarded = "routers.web.middlewares=lan@file"
    private var bench: InventoryBench

    init() throws {
        bench = try InventoryBench()
        bench.stopped = []
    }

    /// A service of its own for a path of shop.test.
    private func service(
        _ name: String, of project: String = "shop", at path: String = "/", _ labels: String = "", created: Int = 1
    ) -> Container {
        let rule = "routers.web.rule=Host(`shop.test`) && PathPrefix(`\(path)`)"
        var container = Container(name, project, "\(rule);\(labels)", created: created)
        container.service = name
        return container
    }

    /// Such as `/a closed, / n1.front`.
    private func routes(in inventory: Inventory? = nil) -> String {
        let sites = (inventory ?? bench.inventory).sites(for: bench.file)
        return sites.routes["https", default: []].map { route in
            let server = sites.backends.first { $0.name == route.backendName }?.servers.first
            return "\(route.path ?? "/") \(server?.id ?? "closed")"
        }.joined(separator: ", ")
    }

    /// The inventory as an earlier version reads and stores it.
    private var withoutAbsences: Inventory {
        var inventory = bench.inventory
        for (address, host) in inventory.hosts {
            for index in host.containers.indices {
                inventory.hosts[address]?.containers[index].standing.absence = .unknown
            }
        }
        return inventory
    }

    @Test(arguments: ["middlewares=missing", "middleware=lan@file", "entrypoints=vpn", "service=missing"])
    mutating func aRefusedRouterClosesOnlyItsOwnRequests(option: String) throws {
        let labels = "routers.x.rule=Host(`shop.test`) && PathPrefix(`/a`);routers.x.\(option)"
        try bench.report([service("front", labels)])
        #expect(routes() == "/a closed, / n1.front")
        #expect(bench.states == "front refused")
    }

    @Test(arguments: [("[]", "/ n1.front"), ("['websecure']", "/a n1.plain, / n1.front")])
    mutating func aRouterWithoutTLSServesHTTPSOnlyWhereTheFileSays(list: String, expected: String) throws {
        bench = try InventoryBench("tlsEntrypoints: \(list)")
        try bench.report([service("front", "routers.web.tls=true"), service("plain", at: "/a")])
        #expect(routes() == expected)
    }

    @Test mutating func withTLSFromTheEntryPointThePriorityDecides() throws {
        bench = try InventoryBench("tlsEntrypoints: ['websecure']")
        let strong = "routers.x.rule=Host(`shop.test`);routers.x.priority=99;routers.x.middlewares=lan@file"
        try bench.report([
            service("guarded", "\(strong);routers.web.tls=true"), service("open", "routers.web.tls=true", created: 2),
        ])
        #expect(routes() == "/ n1.guarded")
    }

    @Test mutating func aRouterWithoutTLSOnAnHTTPSPortIsRefused() throws {
        bench = try InventoryBench("tlsEntrypoints: []")
        try bench.report([service("plain", "routers.web.entrypoints=websecure")])
        #expect(bench.states == "plain refused" && routes().isEmpty)
    }

    @Test mutating func queuedRequestsDontPassARefusedGuard() throws {
        try bench.report([Container("a")])
        let before = bench.served.discovery.sites.backends.map(\.name)
        let labels = "routers.x.rule=Host(`shop.test`) && Path(`/a`);routers.x.middlewares=missing"
        try bench.report([Container("b", "shop", labels, created: 2)])
        #expect(Set(before).isDisjoint(with: bench.served.discovery.sites.backends.map(\.name)))
    }

    @Test(arguments: [("", 1), ("routers.web.entrypoints=web", 0)])
    mutating func eachNameThatIsServedOverHTTPSGetsACertificate(labels: String, orders: Int) throws {
        try bench.report([service("front", labels)])
        #expect(bench.served.orderedSites.count == orders)
    }

    @Test mutating func aNameStaysWithAStoppedContainerUntilItIsRemoved() throws {
        let rival = service("rival", of: "store", created: 2)
        try bench.report([service("front")])
        bench.stopped = ["front"]
        try bench.report([rival])
        try bench.pass(minutes: 3_000)
        #expect(bench.states == "front gone, rival refused")
        bench.stopped = []
        try bench.report([rival])
        #expect(bench.states == "front gone, rival served" && routes() == "/ n1.rival")
        try bench.report([rival, service("late", created: 3)])
        try bench.pass(minutes: 1)
        #expect(bench.states == "late refused, rival served")
    }

    @Test(arguments: [true, false]) mutating func anotherHostWaitsADayOrForTheOperator(waits: Bool) throws {
        try bench.report([service("front")])
        try bench.report([])
        try bench.report([service("rival", of: "store", created: 2)], on: 1)
        try bench.pass(minutes: 1_439)
        #expect(bench.states == "rival refused" && routes() == "")
        if waits { try bench.pass(minutes: 1) } else { _ = bench.forget("shop.test") }
        #expect(bench.states == "rival served")
    }

    @Test mutating func aReplicaOnAnotherHostKeepsTheName() throws {
        try bench.report([service("front")])
        try bench.report([service("twin")], on: 1)
        try bench.report([service("rival", of: "store", created: 2)])
        #expect(bench.states.contains("rival refused"))
    }

    @Test(arguments: ["", "routers.web.middlewares=z;middlewares.z.compress=true"])
    mutating func anOpenRouteVanishesAfterAMinute(labels: String) throws {
        try bench.report([service("front"), service("api", at: "/a", labels)])
        try bench.report([service("front")])
        #expect(routes() == "/a closed, / n1.front")
        try bench.pass(minutes: 1)
        #expect(routes() == "/ n1.front" && bench.states == "front served")
    }

    @Test(arguments: ["shop", "store"], [0, 2])
    mutating func aGuardedPathClosesAgainWhenAnOpenRouteAppears(project: String, created: Int) throws {
        try bench.report([service("admin", at: "/a", Self.guarded)])
        try bench.report([])
        try bench.pass(minutes: 5)
        #expect(routes() == "")
        try bench.report([service("front", of: project, created: created)])
        try bench.pass(minutes: 3_000)
        #expect(routes() == "/a closed, / n1.front")
        #expect(bench.served.discovery.sites.containers[0].reason.contains("`triad containers forget admin`"))
        _ = bench.forget("admin", hasConsent: true)
        #expect(routes() == "/ n1.front")
    }

    @Test mutating func aGuardOnAnUnknownEntryPointClosesHTTPSToo() throws {
        let admin = "routers.x.rule=Host(`shop.test`) && PathPrefix(`/a`);routers.x.middlewares=lan@file"
        try bench.report([service("front", "routers.web.tls=true;\(admin);routers.x.entrypoints=vpn")])
        #expect(routes() == "/a closed, / n1.front")
    }

    @Test mutating func aRedirectOfAllHostsLeadsAroundNoGuard() throws {
        let redirect = "routers.all.rule=HostRegexp(`{any:.+}`);routers.all.middlewares=m"
        try bench.report([
            Container("a", "shop", "\(Self.guarded);\(redirect);middlewares.m.redirectscheme.scheme=https")
        ])
        let served = bench.served
        let routes = served.frontends.flatMap(\.routes).filter { $0.host == "shop.test" }
        #expect(routes.map { served.backends[$0.backend].requestRules.last?.answer } == [404, 403])
    }

    @Test(arguments: [("web", "db refused"), ("pages", "db served")])
    mutating func anOlderAgentsDefaultRuleExposesNoTCPService(router: String, states: String) throws {
        bench = try InventoryBench("defaultHost: '{service}.test'")
        var container = Container("db")
        container.labels = Labels([
            "traefik.tcp.routers.db.rule": "HostSNI(`*`)", "traefik.http.routers.\(router).rule": "Host(`web.test`)",
        ])
        try bench.report([container])
        #expect(bench.states == states)
    }

    @Test(arguments: ["tls.options=clients@file", "service=noop@internal"])
    mutating func aPathThatAnOptionGuardsStaysClosed(option: String) throws {
        try bench.report([service("front"), service("admin", at: "/a", "routers.web.\(option)")])
        try bench.report([service("front")])
        try bench.pass(minutes: 3_000)
        #expect(routes() == "/a closed, / n1.front")
    }

    @Test mutating func aRenamedProjectTakesOverItsGuardedPath() throws {
        try bench.report([service("a"), service("b", at: "/a", Self.guarded)])
        try bench.report([
            service("front", of: "store", created: 2),
            service("admin", of: "store", at: "/a", Self.guarded, created: 2),
        ])
        #expect(routes() == "/a n1.admin, / n1.front")
        try bench.pass(minutes: 1)
        #expect(bench.states == "admin served, front served")
    }

    @Test mutating func aStoppedReplicaLiftsNoOpenSiteAboveAGuardedOne() throws {
        var all = (1...4).map { service("c\($0)", created: $0) }
        for index in [1, 3] {
            all[index].labels = Labels([
                "traefik.http.routers.x.rule": "Host(`shop.test`) && PathPrefix(`/`)",
                "traefik.http.routers.x.middlewares": "lan@file",
            ])
        }
        try bench.report(all)
        bench.stopped = ["c3"]
        try bench.report(Array(all.prefix(2)))
        try bench.pass(minutes: 3_000)
        #expect(routes() == "/ n1.c2")
    }

    @Test(arguments: [
        ("a", "db", "False", true), ("next", "web", "False", true), ("job", "web", "True", false),
        ("running", "web", "False", false),
    ])
    func aReportTellsWhichContainersAreOnlyStopped(id: String, service: String, oneOff: String, isStopped: Bool) throws
    {
        let entry = """
            { Id: "\(id)", Labels: { "com.docker.compose.project": "shop", "com.docker.compose.service": "\(service)",
              "com.docker.compose.oneoff": "\(oneOff)" } }
            """
        var report = AgentReport()
        report.containers = []
        #expect(try #require(AgentReport(report.bytes)).stopped == nil)
        let existing = StoppedContainers(entries: [JSONValue(JSON5.parse(Array(entry.utf8)).value)])
        report.stopped = existing.excluding([Container("running")])
        #expect(AgentReport(report.bytes)?.stopped?.includes(Container("a")) == isStopped)
    }
}
