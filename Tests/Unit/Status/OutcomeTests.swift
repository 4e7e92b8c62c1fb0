// OutcomeTests: the problems that a node derives from another node's outcomes, and the traffic that must raise none.

import Gossip
import Proxy
import Testing

@testable import NodeStatus

/// The counters of one backend on a leader, and a standby that gets its rows.
private final class Site {
    private var backend = BackendMetrics()
    private var meter = OutcomeMeter()
    var metrics = ClusterMetrics(nodeCount: 2)
    var now = Instant(nanoseconds: 1_000_000_000_000)
    var fact = BackendFact(name: "web", servers: [])
    var hasHTTPCheck = false
    private(set) var hadProblem = false

    var text: String { fact.problems.map(\.text).joined(separator: "\n") }
    var levels: [Problem.Level] { fact.problems.map(\.level) }

    init(healthySeconds: Int = 30) {
        metrics.keep(backends: ["web"])
        run(1)
        run(healthySeconds, served: 50)
    }

    /// Each second has `served` prompt 2xx responses, and these other changes.
    func run(_ seconds: Int, served: Int = 0, _ changes: [BackendMetric: Int] = [:]) {
        for _ in 0..<seconds {
            for metric in [BackendMetric.served, .responses2, .promptResponses] { backend.counted[metric] += served }
            for (metric, change) in changes { backend.counted[metric] += change }
            now = now.advanced(by: .seconds(1))
            let rows = meter.step(backend, hasHTTPCheck: hasHTTPCheck)
            metrics.record(rows.map { $0.row(of: "web") }, from: 1, boot: 1, now: now)
            fact.clients = metrics.outcomes(of: "web", now: now)
            fact.nodeWithoutServer = fact.clients.nodeWithoutServer.map { "n\($0 + 1)" }
            if !fact.problems.isEmpty { hadProblem = true }
        }
    }
}

@Suite struct OutcomeTests {
    private let notFound: [BackendMetric: Int] = [.served: 30, .responses4: 30, .promptResponses: 30]

    @Test func failuresOfFilesBlameNoServer() {
        let site = Site()
        site.fact.servesFiles = true
        #expect(abs(site.fact.clients.requestsPerSecond - 50) <= 5)
        site.run(20, [.failed: 50, .responses5: 50])
        #expect(site.levels == [.outage])
        #expect(site.text.contains("`triad publish web --status`") && !site.text.contains("server"), "\(site.text)")
    }

    @Test func requestsWithoutAServerAreAnOutageUntilOthersAreServed() {
        let site = Site()
        site.run(10, [.failed: 50, .unserved: 50])
        #expect(site.levels == [.outage] && site.text.contains("node n2 had no usable server"))
        site.run(3, served: 50)
        #expect(site.levels == [])
    }

    @Test func theOwnersNetworkExplainsFailuresButNotTheServersOwnErrors() {
        let missed = Site()
        missed.fact.missedByOwner = "n2"
        missed.run(10, [.failed: 50])
        #expect(missed.text.hasSuffix("because node n2 doesn't reach the servers"))
        let lossy = Site()
        lossy.fact.lossyOwner = "n2"
        lossy.run(10, served: 20, [.abandoned: 30, .gaveUp: 30])
        #expect(lossy.text.hasSuffix("probably because node n2 loses packets"))
        lossy.run(20, [.failed: 50, .serverErrors: 50])
        #expect(lossy.text.hasSuffix("check the servers' logs"))
    }

    @Test func aFullQueueIsACauseOfTheSameProblem() {
        let site = Site()
        site.fact.isLimited = true
        site.run(20, served: 50, [.failed: 50, .unserved: 50, .queueTimeouts: 50])
        #expect(site.levels == [.outage] && site.text.contains("get errors: 50%"))
        #expect(site.text.contains("at maxConnections"))
    }

    @Test(arguments: [false, true]) func clientsThatGiveUpAreAnOutage(isTuned: Bool) {
        let site = Site()
        site.fact.isLimited = isTuned
        site.run(20, served: 3, [.abandoned: 97, .gaveUp: 97])
        #expect(site.levels == [.outage] && site.text.contains("get no response: 97%"))
        #expect(site.text.contains("`maxConnections`") != isTuned)
    }

    @Test func oneClientThatKeepsTimingOutIsNoticed() {
        let site = Site()
        site.run(8, [.abandoned: 1, .gaveUp: 1])
        #expect(site.levels == [.warning])
    }

    @Test(arguments: [0, 30]) func requestsThatPileUpAreAProblem(healthySeconds: Int) {
        let site = Site(healthySeconds: healthySeconds)
        site.run(10, [.waiting: 50])
        #expect(site.levels == [healthySeconds > 0 ? .outage : .warning])
        #expect(site.text.contains("500 requests are still waiting"))
        site.run(1, served: 50, [.waiting: -500, .served: 500])
        #expect(site.levels == [])
    }

    @Test(arguments: [0, 5]) func longPollsAreNoProblem(otherRequests: Int) {
        let site = Site(healthySeconds: 0)
        site.run(2, served: otherRequests, [.waiting: 250])
        site.run(25, served: otherRequests)
        site.run(90, [.served: 20, .responses2: 20, .lateResponses: 20, .abandoned: 20, .gaveUp: 10, .waiting: 3])
        site.run(1, [.waiting: -770, .abandoned: 770, .gaveUp: 300])
        #expect(!site.hadProblem)
    }

    @Test func aBackendForLongPollsMayFillUpWhileItsHTTPCheckPasses() {
        let site = Site(healthySeconds: 0)
        site.hasHTTPCheck = true
        site.run(25, [.waiting: 20])
        #expect(!site.hadProblem)
    }

    @Test(arguments: [2, 30]) func aGrowingBacklogIsAnOutageAlthoughServersRespond(healthySeconds: Int) {
        let site = Site(healthySeconds: healthySeconds)
        site.hasHTTPCheck = true
        site.run(10, [.waiting: 50, .served: 50, .responses2: 50])
        #expect(site.levels == [.outage])
    }

    @Test func departuresRefusalsAndScannersAreNoProblem() {
        let site = Site()
        site.run(30, served: 50, [.abandoned: 40, .gaveUp: 6, .refused: 500])
        site.run(30, served: 1, notFound)
        site.run(60)
        site.run(30, notFound)
        #expect(!site.hadProblem && site.fact.clients.only4xx == nil)
    }

    @Test func aSiteThatTurnsTo4xxIsReportedForAsLongAsItLasts() {
        let site = Site()
        site.run(1, notFound)
        #expect(site.fact.clients.only4xx == .suspected && site.levels == [])
        site.run(300, notFound)
        #expect(site.levels == [.warning] && site.text.contains("only 4xx"))
        site.run(1, served: 1)
        #expect(site.levels == [])
    }

    @Test(arguments: [0, 1]) func attemptsCountOnlyForANodeThatSendsNoOutcomes(node: Int) {
        let site = Site()
        site.metrics.keep(["web/a"])
        var row = ServerRow()
        row[.requests] = 40
        row[.responses5] = 30
        site.metrics.record([ServerRow(), row].map { $0.row(of: "web/a") }, from: node, boot: 1, now: site.now)
        #expect(site.metrics.outcomes(of: "web", now: site.now).lately.failed == (node == 0 ? 30 : 0))
    }
}
