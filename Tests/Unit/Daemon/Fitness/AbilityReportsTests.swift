// AbilityReportsTests: an owner without a route, names or local resources is named, and replaced by a node that has them.

import Glibc
import Testing

@testable import Gossip
@testable import NodeAdminAPI
@testable import NodeDaemon
@testable import NodeNetlink
@testable import NodeScout
@testable import NodeSupport
@testable import Proxy

@Suite struct AbilityReportsTests {
    enum Fault: CaseIterable {
        case route, nextHop, replies, names, ports, descriptors

        var report: (unfit: String, text: String) {
            switch self {
            case .route: ("route", "has no default route for IPv4")
            case .nextHop: ("route", "gets no response from its IPv4 router")
            case .replies: ("route", "can't send replies along vip.routes")
            case .names: ("names", "can't resolve host names")
            case .ports: ("resources", "has no local port")
            case .descriptors: ("resources", "is out of file descriptors")
            }
        }

        fileprivate func strike(_ node: SimulatedNode) {
            switch self {
            case .route: node.machine.router = nil
            case .nextHop: node.machine.answersEcho = { host, _ in host.host != "10.0.0.1" }
            case .replies: node.machine.rejectsReplies = true
            case .names: node.scout.reachesNameServers = false
            case .ports: node.scout.shortage = Int(EADDRNOTAVAIL)
            case .descriptors: node.machine.hasDescriptors = false
            }
        }
    }

    /// Slow heartbeats make long waits cheap.
    private func cluster(_ keys: String = "") throws -> SimulatedCluster {
        let site = SimulatedCluster.site.replacing("10.0.0.22", with: "b.test") + keys
        let routed = "interface: 'eth0', routes: [{to: '10.88.0.0/24', via: '10.0.0.1'}]"
        let timing = "heartbeat: '100ms', lease: '500ms', electionTimeout: ['700ms', '900ms']"
        let text = SimulatedCluster.text(site, gossip: timing).replacing("interface: \"eth0\"", with: routed)
        let cluster = try SimulatedCluster(text)
        cluster.world.names = ["b.test": ["10.0.0.22"]]
        for node in cluster.nodes { node.machine.answersEcho = { _, _ in true } }
        try cluster.settle()
        try cluster.run(for: .seconds(7))
        return cluster
    }

    @Test(arguments: Fault.allCases) func theVIPMovesToTheNodeWithoutTheFault(_ fault: Fault) throws {
        let cluster = try cluster()
        let owner = try #require(cluster.owner)
        let (sick, sound) = (cluster.followers[0], cluster.followers[1])
        for node in [owner, sick] { fault.strike(node) }
        try cluster.run(within: .seconds(22)) { !owner.ownsVIP && cluster.owner != nil }
        #expect(sound.ownsVIP && owner.events(.handover).mention(fault.report.text))
        try cluster.run(for: .seconds(2))
        #expect(try cluster.status(of: sound.id).nodes.first { $0.id == owner.id }?.unfit == [fault.report.unfit])
        #expect(try cluster.problems(of: sound.id).mention("node \(sick.id) \(fault.report.text)"))
        for target in [nil, sick.id] {
            let response = try cluster.request(.handover(to: target))
            #expect(response.status == 409 && response.bodyText.contains(fault.report.text))
        }
        #expect(try cluster.request(.evacuate(sound.id)).bodyText.contains("no other node is fit"))
    }

    @Test func theOperatorChoosesBetweenDifferentFaults() throws {
        let cluster = try cluster()
        let owner = try #require(cluster.owner)
        let chosen = cluster.followers[0]
        Fault.route.strike(owner)
        for node in cluster.followers { Fault.descriptors.strike(node) }
        try cluster.run(for: .seconds(10))
        try #require(owner.ownsVIP)
        #expect(try cluster.request(.handover(to: chosen.id)).status == 200)
    }

    @Test func aRouteToADeadRouterMovesTheVIP() throws {
        let cluster = try cluster()
        let owner = try #require(cluster.owner)
        owner.machine.router = SocketAddress(address: "10.0.0.9", port: 0)
        owner.machine.answersEcho = { host, _ in host.host != "10.0.0.9" }
        try cluster.run(within: .seconds(27)) { !owner.ownsVIP && cluster.owner != nil }
        #expect(owner.events(.handover).mention(Fault.nextHop.report.text))
    }

    @Test func faultsOfAllNodesMoveNothing() throws {
        let cluster = try cluster()
        let owner = try #require(cluster.owner)
        for node in [owner] + cluster.followers {
            for fault in Fault.allCases { fault.strike(node) }
            try cluster.run(for: .seconds(1))
        }
        try cluster.run(for: .seconds(20))
        #expect(owner.ownsVIP && owner.events(.handover).isEmpty)
        #expect(try !cluster.problems().mention("unlike another node"))
        #expect(try cluster.problems(of: owner.id).mention("rejects packets from 10.0.0.100 to 10.88.0.0/24"))
    }

    @Test(arguments: [1, 2]) func aNodeThatNeverHadADefaultRouteDoesNotLackIt(without: Int) throws {
        let cluster = try SimulatedCluster(prepare: { node in
            if ["n1", "n2"].prefix(without).contains(node.id) { node.machine.router = nil }
        })
        try cluster.settle()
        try cluster.run(for: .seconds(7))
        #expect(try !cluster.problems().mention("has no default route"))
    }

    @Test(arguments: [false, true]) func aRouterThatNeverRespondedIsMissedOnlyWithoutARP(answersARP: Bool) throws {
        let router = try #require(SocketAddress(address: "10.0.0.1", port: 0))
        let cluster = try SimulatedCluster(prepare: { node in
            let isSilent = node.id == "n1"
            node.machine.answersEcho = { host, _ in host != router || !isSilent }
            node.machine.routingTables.isResolved[router] = answersARP || !isSilent
        })
        try cluster.settle()
        try cluster.run(for: .seconds(25))
        #expect(try cluster.problems().mention("node n1 \(Fault.nextHop.report.text)") == !answersARP)
    }

    @Test(arguments: [Fault.route, .nextHop]) func onlyTheRouterOfASourceRuleCounts(_ unrelated: Fault) throws {
        let cluster = try cluster()
        let owner = try #require(cluster.owner)
        let router = try #require(SocketAddress(address: "10.0.0.2", port: 0))
        let route = RoutingTables.SourceRoute(
            sources: Network(owner.view.vips.hosts[0], prefix: 32), priority: 100, interface: 2, router: router)
        for node in cluster.nodes { node.machine.routingTables.sourceRoutes = [route] }
        try cluster.run(for: .seconds(2))
        unrelated.strike(owner)
        try cluster.run(for: .seconds(25))
        #expect(owner.ownsVIP && owner.events(.handover).isEmpty)
        owner.machine.answersEcho = { host, _ in host != router }
        try cluster.run(within: .seconds(22)) { !owner.ownsVIP && cluster.owner != nil }
    }

    @Test func anOwnerThatLosesOnlyNewConnectionsIsReplaced() throws {
        let cluster = try cluster("adaptive: true,")
        let owner = try #require(cluster.owner)
        owner.machine.answersEcho = { [unowned world = cluster.world] _, isNew in !isNew || world.number(below: 10) >= 3
        }
        try cluster.run { !owner.ownsVIP && cluster.owner != nil }
        #expect(try cluster.problems(of: owner.id).mention("loses new connections"))
    }

    @Test func aGatewayThatAnswersOtherEchoesIsReachable() throws {
        let cluster = try cluster("leadership: {gateway: '10.0.0.1'},")
        let owner = try #require(cluster.owner)
        owner.machine.reachesGateway = false
        try cluster.run(for: .seconds(5))
        #expect(owner.view.reachesGateway)
        Fault.nextHop.strike(owner)
        try cluster.run(within: .seconds(5)) { !owner.view.reachesGateway }
    }

    @Test func aRemovedNameCountsOnlyIfNoNameResolves() {
        let (kept, removed) = (HostName(name: "kept.test"), HostName(name: "removed.test"))
        let gone = NameAnswer(problem: "no such name", isGone: true)
        func results(_ answer: NameAnswer?) -> [Bool] {
            var answers = [removed: gone]
            answers[kept] = answer
            return Array(AbilityReports.buckets(of: [kept, removed], answers: answers).values)
        }
        #expect(results(NameAnswer(latest: [.nowhere])) == [true])
        #expect(results(gone) == [false, false])
        #expect(AbilityReports.buckets(of: [kept], answers: [:]).isEmpty)
    }
}
