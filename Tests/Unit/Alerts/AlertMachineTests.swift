// AlertMachineTests: which messages one node sends, and when. `AlertSimulationTests` has whole clusters.

import Testing

@testable import Gossip
@testable import NodeAlerts
@testable import NodeConfiguration
@testable import NodeStatus
@testable import NodeSupport

/// The node n1, with the default timings. It leads unless the test says otherwise.
private struct Bench {
    static let command = AlertDestination.command(["/bin/send"])

    var settings = Configuration.AlertsSection(command: ["/bin/send"], heartbeat: WebAddress("https://a.example/"))
    var machine: AlertMachine
    var observation = AlertMachine.Observation([])
    var broken: [AlertDestination] = []
    var hangs = false
    var second = 0
    var sent: [AlertMessage] = []
    var sentAt: [Int] = []
    var failedAt: [Int] = []
    var heartbeats = 0

    init(urls: String = "") {
        settings.urls = AlertURLs.parse(urls).urls
        machine = AlertMachine(settings, cluster: "web", node: "n1", now: Instant(nanoseconds: 0), wallMs: 1_000)
        observation.leads = true
    }

    var now: Instant { Instant(nanoseconds: UInt64(second) * 1_000_000_000) }
    var titles: [String] { sent.map { String($0.title.trimmingPrefix("Triad web: ")) } }

    mutating func follow(working: UInt64 = 1, reporting: UInt64 = 0) {
        observation.leads = false
        observation.leader = AlertMachine.Standing(working: working, reporting: reporting)
    }

    mutating func move(_ kind: Timeline.Row.Kind, atMs: Int64 = 5_000) {
        observation.lastMove = Timeline.Row(kind, "n2 left", atMs: atMs)
        observation.lastMove?.from = "n2"
        observation.lastMove?.to = "n1"
    }

    mutating func restart() {
        let file = machine.saved.bytes
        machine = AlertMachine(settings, cluster: "web", node: "n1", now: now, wallMs: 1_000_000)
        machine.step(.restored(SavedAlerts(file)), now: now)
    }

    mutating func run(_ seconds: Int, _ problems: Problem...) {
        observation.problems = problems
        for _ in 0..<seconds {
            machine.step(.observed(observation), now: now)
            while let effect = machine.nextEffect() { perform(effect) }
            second += 1
        }
    }

    private mutating func perform(_ effect: AlertMachine.Effect) {
        guard case .deliver(let message, let destination) = effect else { return heartbeats += 1 }
        if !hangs { machine.step(.finished(destination, isDelivered: !broken.contains(destination)), now: now) }
        if broken.contains(destination) { return failedAt.append(second) }
        sent.append(message)
        sentAt.append(second)
    }
}

@Suite struct AlertMachineTests {
    private let dead = Problem(.warning, "node n2 is unreachable: start it")

    private func down(_ servers: String...) -> Problem {
        Problem(.warning, "backend api is degraded: \(servers.listed) down").affecting(servers).about(["api"])
    }

    @Test func aLastingProblemAndItsEndAreReportedOnce() {
        var bench = Bench()
        bench.run(101, dead)
        bench.run(1_000)
        #expect(bench.sentAt == [30, 400])
        #expect(bench.titles == ["node n2 is unreachable", "all is well"])
        #expect(bench.sent.first?.body == "warning: node n2 is unreachable: start it\nSent by n1.")
        #expect(bench.sent.last?.body == "resolved: node n2 is unreachable\nSent by n1.")
        #expect(bench.machine.saved == .empty)
    }

    @Test func shortProblemsNoticesAndScannersAreNotReported() {
        var bench = Bench()
        for _ in 0..<3 {
            for server in ["a", "b", "c"] { bench.run(25, down(server)) }
            bench.run(300, Problem(.notice, "old key"), Problem(.warning, "\(Problem.oneClientMark) backend api fails"))
        }
        #expect(bench.sent == [])
    }

    @Test func aFlappingServerCausesTwoMessagesAndHidesNoOtherProblem() {
        var bench = Bench()
        for _ in 0..<10 {
            bench.run(10, down("a"))
            bench.run(10)
        }
        var other = bench
        bench.run(400)
        #expect(bench.titles == ["backend api is degraded", "all is well"])
        for _ in 0..<2 {
            other.run(10, dead, down("a"))
            other.run(10, dead)
        }
        #expect(other.sent.last?.body.hasPrefix("warning: \(dead.text)\ngone for now: backend api") == true)
    }

    @Test func anotherServerAndAnOutageAreNews() {
        var bench = Bench()
        bench.run(60, down("a"))
        bench.run(60, down("a", "b"))
        bench.run(400, down("b"))
        #expect(bench.sentAt == [30, 90, 419])
        #expect(bench.titles.last == "resolved: backend api is degraded (only for a); 1 still open")

        bench = Bench()
        for level in [Problem.Level.warning, .outage, .warning] { bench.run(60, Problem(level, "errors: \(level)")) }
        bench.run(400)
        #expect(bench.sent.map(\.kind) == [.warning, .failure, .success])
    }

    @Test func theLossOfTheLastServerResolvesNothing() {
        var bench = Bench()
        bench.run(60, down("a"))
        bench.run(600, Problem(.outage, "errors").about(["api"]))
        bench.run(400)
        #expect(bench.titles == ["backend api is degraded", "errors", "all is well"])
        #expect(bench.sent.dropFirst().first?.body == "outage: errors\nSent by n1.")
    }

    @Test func aProblemThatHasReturnedIsNotListedAsResolved() {
        var bench = Bench()
        bench.follow(reporting: 1)
        bench.run(60, dead)
        bench.run(305)
        bench.observation.leads = true
        bench.run(60, dead)
        #expect(bench.sent.map(\.body) == ["warning: \(dead.text)\nSent by n1."])
    }

    @Test func allIsNotWellWhileANewProblemIsYoung() {
        var bench = Bench()
        bench.run(60, dead)
        bench.run(295)
        bench.run(60, down("a"))
        #expect(bench.titles == ["node n2 is unreachable", "backend api is degraded"])
    }

    @Test func aReminderFollowsAfterRepeat() {
        var bench = Bench()
        bench.settings.reminder = .seconds(500)
        bench.restart()
        bench.run(1_100, dead)
        #expect(bench.sentAt == [30, 530, 1_030])
    }

    @Test func aFailoverAndItsDeadNodeShareAMessage() {
        var bench = Bench()
        bench.move(.failover)
        bench.run(3)
        bench.run(200, dead)
        #expect(bench.sentAt == [30])
        #expect(bench.sent.first?.body.hasPrefix("failover: n2 → n1, n2 left (") == true)
        #expect(bench.titles == [dead.what])
    }

    @Test(arguments: [false, true]) func aFailoverIsReportedAlthoughTheVIPHasReturned(restarts: Bool) {
        var bench = Bench()
        bench.move(.failover)
        bench.run(5)
        bench.move(.handover, atMs: 10_000)
        bench.follow()
        if restarts { bench.restart() }
        bench.run(500)
        #expect(bench.titles == ["failover"])
    }

    @Test func anOldMoveOrOneThatTurnsOutToBePlannedIsNotReported() {
        var bench = Bench()
        bench.move(.failover, atMs: 500)
        bench.run(100)
        bench.move(.failover)
        bench.run(2)
        bench.move(.handover)
        bench.run(100)
        #expect(bench.sent == [])
    }

    @Test func aBrokenDestinationIsRetriedAloneAndStopsTheHeartbeat() {
        var bench = Bench(urls: "ntfy://a.example/topic")
        bench.broken = [Bench.command]
        bench.run(11_100, dead)
        #expect(
            zip(bench.failedAt, bench.failedAt.dropFirst()).map { $1 - $0 } == [
                30, 60, 120, 240, 480, 960, 1_920, 3_600, 3_600,
            ])
        #expect(bench.sentAt == [30])
        #expect(bench.machine.standing == AlertMachine.Standing(working: 2, reporting: 2))
        #expect(bench.heartbeats == 1)

        bench.broken = []
        bench.machine.step(.configured(bench.settings), now: bench.now)
        bench.run(100, dead)
        #expect(bench.sentAt == [30, 11_100])
        #expect(bench.heartbeats == 3)
    }

    @Test func aProblemThatEndsBeforeItCanBeDeliveredIsStillNamed() {
        var bench = Bench()
        bench.broken = [Bench.command]
        bench.run(60, dead)
        bench.run(400)
        bench.restart()
        bench.broken = []
        bench.run(400)
        #expect(bench.sent.map(\.body) == ["resolved: node n2 is unreachable\nSent by n1."])
    }

    @Test func newsDuringADeliveryGetsItsOwnMessage() {
        var bench = Bench()
        bench.hangs = true
        bench.run(31, dead)
        bench.run(40, dead, down("a"))
        bench.machine.step(.finished(Bench.command, isDelivered: true), now: bench.now)
        bench.run(40, dead, down("a"))
        #expect(bench.titles == [dead.what, "backend api is degraded (and 1 more)"])
    }

    @Test func aStandbySendsOnlyWhereTheLeaderCannot() {
        var bench = Bench(urls: "ntfy://a.example/topic")
        bench.follow(working: 3, reporting: 3)
        bench.run(100, dead)
        bench.follow(working: 2, reporting: 2)
        bench.run(100, dead)
        #expect(bench.sentAt == [130])
        #expect(bench.machine.standing.reporting == Bench.command.bit)
        #expect(bench.heartbeats == 0)
    }

    @Test(arguments: [false, true]) func aFormerSenderReportsTheEndUnlessTheLeaderWill(leaderReports: Bool) {
        var bench = Bench()
        bench.run(60, dead)
        bench.restart()
        bench.follow(reporting: leaderReports ? 1 : 0)
        bench.run(400)
        #expect(bench.titles == (leaderReports ? [dead.what] : [dead.what, "all is well"]))
    }

    @Test func aTruncatedFileCountsAsEmpty() {
        var bench = Bench()
        bench.run(60, dead, down("a"))
        let bytes = bench.machine.saved.bytes
        #expect(SavedAlerts(bytes).open.count == 2)
        for length in bytes.indices { #expect(SavedAlerts(Array(bytes.prefix(length))) == .empty) }
    }
}
