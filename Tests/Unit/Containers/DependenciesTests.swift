// DependenciesTests: only an operator's consent removes a container on which guards depend, and all others expire.

import Proxy
import Testing

@testable import NodeConfiguration
@testable import NodeContainers

@Suite struct DependenciesTests {
    private static let asks = "middlewares.m.forwardauth.address=http://auth:8000/"
    private let user = Container("a", "shop", "routers.web.middlewares=m;\(asks)")

    private func login(of project: String) -> Container {
        var container = Container("\(project)-auth", project)
        (container.service, container.labels) = ("auth", Labels(["traefik.enable": "true"]))
        return container
    }

    private func guarded(_ name: String, created: Int = 1) -> Container {
        let labels = "routers.web.rule=Host(`shop.test`) && Path(`/\(name)`);routers.web.middlewares=lan@file"
        var container = Container(name, "shop", labels, created: created)
        container.service = name
        return container
    }

    @Test(arguments: [false, true]) func aBackendWithFilesIsNoLoginService(hasFiles: Bool) throws {
        var bench = try InventoryBench()
        bench.file.backends[0].settings.files = hasFiles ? FileSettings() : nil
        let labels = "routers.web.middlewares=m;middlewares.m.forwardauth.address=http://sso:8000/"
        try bench.report([Container("a", "shop", labels)])
        #expect(bench.states == (hasFiles ? "a refused" : "a served"))
    }

    @Test func aLoginServiceOutlastsTheRecreationOfItsUser() throws {
        var bench = try InventoryBench()
        try bench.report([user, login(of: "sso")])
        try bench.report([user])
        try bench.pass(minutes: 3_000)
        #expect(bench.forget("sso").contains("from any project that offers it"))
        try bench.report([])
        try bench.report([user, login(of: "other")])
        #expect(bench.states == "a refused, other-auth ignored, sso-auth gone")
        try bench.report([])
        try bench.pass(minutes: 1_440)
        #expect(bench.documents.isEmpty)
    }

    @Test func aLoginServiceIsFoundThroughBorrowedChains() throws {
        var bench = try InventoryBench()
        let borrower = Container("a", "shop", "routers.web.middlewares=c@docker")
        let lenders = [Container("c", "c", "middlewares.c.chain.middlewares=m,c"), Container("m", "m", Self.asks)]
        try bench.report([borrower, login(of: "sso")] + lenders)
        try bench.report([borrower])
        for _ in 1...3 { try bench.pass(minutes: 3_000) }
        let responses = ["c", "m", "sso"].map { bench.forget($0) }
        #expect(responses.allSatisfy { $0.contains("a would take the") })
    }

    @Test(arguments: [true, false]) func replicasAndUnusedNamesakesNeedNoConsent(expires: Bool) throws {
        var bench = try InventoryBench()
        let project = [user, login(of: "shop"), guarded("b")]
        try bench.report(project)
        try bench.report(project + [login(of: "preview")], on: 1)
        try bench.report([], on: 1)
        if !expires { #expect(bench.forget("10.0.0.40").hasPrefix("forgot")) }
        try bench.pass(minutes: expires ? 1_440 : 60)
        #expect(bench.inventory.containers.count == project.count)
    }

    @Test(arguments: ["auth", "recreated"]) func aLoginServiceKeepsItsFormerName(id: String) throws {
        var (bench, renamed) = (try InventoryBench(), Container(id: id, name: "old"))
        (renamed.project, renamed.service, renamed.createdMs) = ("sso", "web", 1)
        renamed.labels = Container("auth", "sso").labels
        try bench.report([user, Container("auth", "sso")])
        try bench.report([user, renamed])
        try bench.pass(minutes: 3_000)
        try bench.report([Container("auth", "other")], on: 1)
        #expect(bench.states.contains("a refused, auth gone"))
        #expect(bench.forget("sso", hasConsent: true) == "forgot auth" && bench.states.contains("a served"))
    }

    /// The statuses with which the rules of the first route may answer.
    private func answers(_ bench: InventoryBench) -> [Int] {
        let served = bench.served
        return served.backends[served.frontends[1].routes[0].backend].requestRules.compactMap(\.answer)
    }

    @Test(
        arguments: [
            ("routers.web.middlewares=lan@file", 403), ("routers.web.middlewares=typo", 503),
            ("routers.web.middlewares=lan@file;routers.web.priority=99", 403),
        ], [0, 1]) func noOlderContainerTakesOverWithoutAGuard(variant: (labels: String, answer: Int), host: Int) throws
    {
        var (bench, newer) = (try InventoryBench(), Container("b", "shop", variant.labels, created: 2))
        try bench.report([Container("a")])
        for state in [Container.State.running, .paused, .gone] {
            newer.state = state
            try bench.report((host == 0 ? [Container("a")] : []) + (state == .gone ? [] : [newer]), on: host)
            try bench.pass(minutes: 3_000)
            #expect(answers(bench) == [variant.answer])
        }
        #expect(bench.forget("b", hasConsent: true) == "forgot b" && answers(bench) == [])
    }

    @Test(arguments: [true, false]) func onlyAPasswordOfAListedReplicaReplacesAnother(isPassword: Bool) throws {
        func login(_ user: String) -> String {
            "middlewares.m.basicauth.users=\(user):{SHA}UWuXg/ylF+7L0dBk2i0WUxCxl1k="
        }
        var (bench, uses) = (try InventoryBench(), "routers.web.middlewares=m")
        func guards() -> [Configuration.RequestRule] {
            bench.served.discovery.sites.backends.flatMap(\.requestRules).filter(\.settings.effect.isGuard)
        }
        try bench.report([Container("a", "shop", "\(uses);\(login("old"))")])
        let old = guards()
        var newer = Container("b", "shop", "\(uses);\(isPassword ? login("new") : "\(Self.allows)1")", created: 2)
        try bench.report([newer], on: 1)
        let new = guards()
        newer.state = .starting
        try bench.report([newer], on: 1)
        #expect(old != new && guards() == (isPassword ? new : old + new))
        try bench.report([], on: 1)
        #expect(guards() == old + new)
        #expect(bench.served.discovery.sites.containers.map(\.reason).contains("with the guards of b"))
    }

    private static let chain = "routers.web.middlewares=c;middlewares.c.chain.middlewares=m"
    private static let allows = "middlewares.m.ipallowlist.sourcerange=10.0.0."

    @Test(arguments: [
        ("\(chain);\(allows)1", 403), ("\(chain),z;\(allows)1;middlewares.z.compress=true", 403), (chain, 403),
        ("\(chain);\(allows)2", 503), ("\(chain),lan@file;\(allows)1", 503), ("\(chain);\(asks)", 503),
    ]) func aRefusedReplicaClosesItsSiteOnlyIfItsGuardsDiffer(labels: String, answer: Int) throws {
        var bench = try InventoryBench()
        try bench.report([Container("a", "shop", "\(Self.chain);\(Self.allows)1")])
        try bench.report([Container("b", "shop", "\(labels);routers.web.typo=1", created: 2)], on: 1)
        #expect(answers(bench) == [answer] && bench.states.contains(answer == 503 ? "a waiting" : "a served"))
        try bench.report([], on: 1)
        try bench.pass(minutes: 3_000)
        #expect(answers(bench) == [answer] && bench.states.contains("b gone") == (answer == 503))
    }

    @Test(arguments: [true, false]) func anUnknownGuardEqualsNoOther(isOutline: Bool) throws {
        var (bench, newer) = (try InventoryBench(), Container("b", "shop", "routers.web.middlewares=m", created: 2))
        if isOutline { newer.finding = .refused }
        try bench.report([Container("a", "shop", "routers.web.middlewares=m;\(Self.allows)1")])
        let lenders = [Container("x", "x", "\(Self.allows)1"), Container("y", "y", "\(Self.allows)2")]
        try bench.report([newer] + lenders.prefix(isOutline ? 1 : 2), on: 1)
        #expect(answers(bench) == [503])
    }

    @Test func aKeptContainerKeepsTheGuardThatItBorrows() throws {
        var (bench, uses) = (try InventoryBench(), "routers.web.middlewares=m")
        try bench.report([Container("a", "shop", "\(uses);middlewares.m.compress=true")])
        try bench.report([Container("b", "shop", uses, created: 2), Container("x", "x", "\(Self.allows)1")], on: 1)
        try bench.report([], on: 1)
        for _ in 1...3 { try bench.pass(minutes: 3_000) }
        #expect(answers(bench) == [403])
    }

    @Test func aReplicaThatWasScaledAwayHoldsBackNoChange() throws {
        var (bench, uses) = (try InventoryBench(), "routers.web.middlewares=m")
        let (older, lender) = (Container("a", "shop", uses), Container("x", "x", "\(Self.allows)1"))
        try bench.report([older, lender])
        try bench.report([Container("b", "shop", uses, created: 2), lender], on: 1)
        try bench.report([], on: 1)
        try bench.report([older, Container("y", "x", "\(Self.allows)2", created: 3)])
        #expect(answers(bench) == [403] && !bench.states.contains("b gone"))
    }

    @Test(arguments: [1, 99]) func aGuardedSuccessorMustOutrankOpenRouters(priority: Int) throws {
        var bench = try InventoryBench()
        let labels =
            "routers.web.rule=Host(`shop.test`) && Path(`/b`);routers.web.middlewares=lan@file;routers.web.priority="
        try bench.report([Container("b", "shop", "\(labels)100")], on: 1)
        try bench.report([Container("a"), Container("c", "shop", "\(labels)\(priority)", created: 2)])
        try bench.report([], on: 1)
        try bench.pass(minutes: 1_440)
        #expect(bench.states.contains("b gone") == (priority == 1))
        #expect(answers(bench) == [403])
    }

    @Test func tooManyDifferentGuardsCloseASite() throws {
        var bench = try InventoryBench()
        let labels = "routers.web.middlewares=m;middlewares.m.ipallowlist.sourcerange=10.0.0."
        try bench.report((1...33).map { Container("b\($0)", "shop", "\(labels)\($0)", created: 2) })
        try bench.report([Container("a")])
        #expect(answers(bench) == [503])
    }

    @Test func requestsForAKeptPathWaitOnlyWhileASuccessorIsLikely() throws {
        var bench = try InventoryBench()
        func waits() -> Bool {
            let served = bench.served
            return served.backends[served.frontends[1].routes[0].backend].waitsForServers
        }
        bench.stopped = []
        try bench.report([Container("a"), guarded("b")])
        try bench.report([Container("a")])
        #expect(waits())
        try bench.pass(minutes: 2)
        #expect(!waits() && answers(bench) == [403])
    }

    @Test func anOlderReplicaIsNoSuccessorIfAnOpenRouterOutranksIt() throws {
        var bench = try InventoryBench()
        let labels = "routers.web.middlewares=lan@file;routers.web.entrypoints=web"
        let running = [Container("a", "shop", labels, created: 1), Container("b", "shop", created: 2)]
        try bench.report(running + [Container("c", "shop", labels, created: 3)])
        try bench.report(running)
        try bench.pass(minutes: 3_000)
        #expect(bench.forget("c").contains("b would get requests"))
    }

    @Test func anOlderReplicaSucceedsBesideItsOwnRedirect() throws {
        var bench = try InventoryBench()
        let labels =
            "routers.web.middlewares=lan@file;routers.web.tls=true;routers.plain.rule=Host(`shop.test`);"
            + "routers.plain.middlewares=m;middlewares.m.redirectscheme.scheme=https"
        let older = Container("a", "shop", labels, created: 1)
        try bench.report([older, Container("b", "shop", labels, created: 2)])
        try bench.report([older])
        try bench.pass(minutes: 3_000)
        #expect(bench.states == "a served")
    }

    @Test func theRefusalToForgetNamesARunningHeir() throws {
        var bench = try InventoryBench()
        var running = Container("c", "shop", "routers.web.priority=2", created: 2)
        running.service = "c"
        try bench.report([Container("a"), guarded("b"), running])
        try bench.report([running])
        #expect(bench.forget("b").contains("c would get requests"))
        try bench.report([])
        #expect(bench.forget("b").contains("if it is started again"))
    }

    @Test func aRouterOfTheSameNameReplacesNoOtherPath() throws {
        var bench = try InventoryBench()
        try bench.report([guarded("b")])
        try bench.report([Container("a", created: 2)])
        #expect(answers(bench) == [403])
    }

    @Test(arguments: [
        "routers.web.middlewares=lan@file",
        "routers.web.rule=Host(`shop.test`) && Path(`/b`);routers.web.middlewares=z;middlewares.z.compress=true",
    ]) func aSupersededOrUnguardedRouterExpires(labels: String) throws {
        var bench = try InventoryBench()
        try bench.report([Container("b", "shop", labels)])
        try bench.report([])
        try bench.report([Container("a", created: 2)], on: 1)
        try bench.pass(minutes: 1_440)
        #expect(bench.states == "a served" && answers(bench) == [])
    }

    @Test(arguments: [true, false]) func aFullHostKeepsItsGuards(isFullOfGuards: Bool) throws {
        var bench = try InventoryBench()
        try bench.report([user, login(of: "sso"), guarded("b")])
        var (editor, report) = (InventoryEditor(bench.inventory, bench.file, nowMs: bench.nowMs), AgentReport())
        func record(_ others: [Container]) throws -> String {
            report.containers = [user] + others
            try editor.record(report, from: InventoryBench.hosts[0], isScoped: false)
            return editor.inventory.containers.map(\.name).sorted().joined(separator: " ")
        }
        for (name, created) in [("x", 2), ("y", 3)] {
            var large = isFullOfGuards ? guarded(name, created: created) : Container(name, name, created: created)
            large.remark = String(repeating: "x", count: 1 << 20)
            _ = try record([large])
        }
        #expect(try record([Container("z", "z")]) == "a b sso-auth \(isFullOfGuards ? "x y" : "y z")")
        guard isFullOfGuards else { return }
        #expect(editor.inventory.hosts.values.map { $0.problem.contains("no new ones") } == [true])
        _ = try editor.forget("x", hasConsent: true)
        #expect(try record([Container("z", "z")]).hasSuffix("y z"))
    }
}
