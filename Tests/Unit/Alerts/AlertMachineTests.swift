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
    var observation = AlertMachine.Observation([], wallMs: 0)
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
        observation.leader = "n1"
    }

    var now: Instant { Instant(nanoseconds: UInt64(second) * 1_000_000_000) }
    var bodies: [String] { sent.map { $0.body.replacing(#/ \((on and off )?since .*? UTC\)/#, with: "") } }
    var titles: [String] { sent.map { String($0.title.trimmingPrefix("Triad web: ")) } }

    mutating func follow(working: UInt64 = 1, reporting: UInt64 = 0) {
        observation.leader = "n3"
        observation.peers["n3"] = AlertMachine.Standing(working: working, reporting: reporting)
    }

    mutating func move(_ kind: Timeline.Row.Kind, atMs: Int64 = 5_000) {
        observation.lastMove = Timeline.Row(kind, "n2 left", atMs: atMs)
        observation.lastMove?.from = "n2"
        observation.lastMove?.to = "n1"
    }

    mutating func restart(with file: [UInt8]? = nil) {
        let file = file ?? machine.saved.bytes
        machine = AlertMachine(settings, cluster: "web", node: "n1", now: now, wallMs: 1_000_000)
        machine.step(.restored(SavedAlerts(file), wallMs: Int64(second) * 1_000), now: now)
    }

    mutating func run(_ seconds: Int, _ problems: Problem...) {
        observation.problems = problems
        for _ in 0..<seconds {
            observation.wallMs = Int64(second + 1) * 1_000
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
    private let dead = Problem(.warning, .nodeUnreachable, node: "n2", "node n2 is unreachable: start it")
    private let outage = Problem(.outage, .backendFails, of: "api", "errors")

    private func down(_ servers: String...) -> Problem {
        Problem(.warning, .backendDegraded, of: "api", "backend api is degraded: \(servers.listed) down").affecting(
            servers)
    }

    @Test func aLastingProblemAndItsEndAreReportedOnce() {
        var bench = Bench()
        bench.run(101, dead)
        bench.run(1_000)
        #expect(bench.sentAt == [30, 400])
        #expect(bench.titles == ["node n2 is unreachable", "all is well"])
        #expect(
            bench.sent.first?.body
                == "warning: node n2 is unreachable: start it (since 1970-01-01 00:00:01 UTC)\nSent by n1.")
        #expect(bench.sent.last?.body == "resolved: node n2 is unreachable\nSent by n1.")
        #expect(bench.machine.saved == .empty)
    }

    @Test func shortProblemsNoticesAndScannersAreNotReported() {
        var bench = Bench()
        for _ in 0..<3 {
            for server in ["a", "b", "c"] { bench.run(25, down(server)) }
            bench.run(
                300, Problem(.notice, .oldKeyInUse, "old key"), Problem(.warning, .oneClientFails, "a client fails"))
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
        #expect(other.bodies.last?.hasPrefix("warning: \(dead.text)\ngone for now: backend api") == true)
    }

    @Test func anotherServerAndAnOutageAreNews() {
        var bench = Bench()
        bench.run(60, down("a"))
        bench.run(60, down("a", "b"))
        bench.run(400, down("b"))
        #expect(bench.sentAt == [30, 90, 419])
        #expect(bench.bodies.last == "warning: \(down("b").text)\nSent by n1.")

        bench = Bench()
        for level in [Problem.Level.warning, .outage, .warning] {
            bench.run(60, Problem(level, .backendFails, of: "api", "errors: \(level)"))
        }
        bench.run(400)
        #expect(bench.sent.map(\.kind) == [.warning, .failure, .success])
    }

    @Test func theLossOfTheLastServerResolvesNothing() {
        var bench = Bench()
        bench.run(60, down("a"))
        bench.run(600, outage)
        bench.run(400)
        #expect(bench.titles == ["backend api is degraded", "errors", "all is well"])
        #expect(bench.bodies.dropFirst().first == "outage: errors\nSent by n1.")
    }

    @Test func aProblemThatHasReturnedIsNotListedAsResolved() {
        var bench = Bench()
        bench.follow(reporting: 1)
        bench.run(60, dead)
        bench.run(305)
        bench.observation.leader = "n1"
        bench.run(60, dead)
        #expect(bench.bodies == ["warning: \(dead.text)\nSent by n1."])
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
        #expect(bench.titles == [dead.what] + Array(repeating: "reminder: \(dead.what)", count: 2))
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
        #expect(bench.machine.standing.working == 2 && bench.machine.standing.reporting == 2)
        #expect(bench.heartbeats == 1)

        bench.broken = []
        bench.machine.step(.configured(bench.settings), now: bench.now)
        bench.run(100, dead)
        #expect(bench.sentAt == [30, 11_100])
        #expect(bench.heartbeats == 3)
    }

    /// Version 0.2.1660 made 30 attempts in such a day, with or without a problem.
    @Test(arguments: [(86_400, 30), (60, 9)]) func aDeadMailboxGetsFewAttemptsInADay(seconds: Int, attempts: Int) {
        var fact = AlertsFact(node: "n1")
        fact.failing = ["URL 1 (ntfy)"]
        var bench = Bench()
        bench.broken = [Bench.command]
        bench.run(seconds, dead, fact.problems[0])
        bench.run(86_400 - seconds, fact.problems[0])
        #expect(bench.failedAt.count == attempts)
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

    @Test func aStandbyLeavesRetriesAndTheWarningToALeaderThatFailsToo() {
        var bench = Bench()
        bench.follow(working: 0)
        bench.broken = [Bench.command]
        bench.run(1_000, dead)
        #expect(bench.failedAt == [30] && bench.machine.failing == [])
        bench.observation.leader = "n1"
        bench.broken = []
        bench.run(1, dead)
        #expect(bench.titles == ["node n2 is unreachable"])
    }

    @Test(arguments: [false, true]) func aStandbyRetriesTheEndOnlyOfWhatItDelivered(wasDelivered: Bool) {
        var bench = Bench()
        if wasDelivered { bench.run(60, dead) }
        bench.follow(working: 0)
        bench.broken = [Bench.command]
        bench.run(60, dead)
        bench.run(400)
        bench.broken = []
        bench.run(400)
        #expect(bench.titles == (wasDelivered ? [dead.what, "all is well"] : []))
    }

    @Test(arguments: [false, true]) func aFormerSenderReportsTheEndUnlessTheLeaderWill(leaderReports: Bool) {
        var bench = Bench()
        bench.run(60, dead)
        bench.restart()
        bench.follow(reporting: leaderReports ? 1 : 0)
        bench.run(5, dead)
        bench.run(400)
        #expect(bench.titles == (leaderReports ? [dead.what] : [dead.what, "all is well"]))
    }

    @Test func aFormerSenderReportsOnlyTheEndThatTheLeaderHasNotSeen() {
        var bench = Bench()
        bench.run(60, dead, down("a"))
        bench.follow(reporting: 1)
        bench.run(1_000, dead)
        #expect(bench.sentAt == [30, 359])
        #expect(bench.bodies.last == "warning: \(dead.text)\nresolved: backend api is degraded\nSent by n1.")
    }

    /// The file as 0.2.1660 writes it.
    private func formerFile(open: [(what: String, subject: String)]) -> [UInt8] {
        var writer = ByteWriter()
        writer.varint(1)
        writer.list(open) { writer, key in
            writer.string(key.what)
            writer.string(key.subject)
            writer.flag(false)
        }
        writer.raw([1, 0, 0])
        return writer.bytes
    }

    @Test func problemsThatAnOlderVersionSavedStayOpenUntilTheyEnd() {
        let drift = DriftFact(revision: 2, nodes: ["n1", "n3"]).problems[0]
        var bench = Bench()
        let saved = [(dead.what, ""), ("backend api is degraded", "a"), ("n3 no longer uses revision 2", "")]
        bench.restart(with: formerFile(open: saved))
        bench.run(1_000, dead, down("a"), drift)
        #expect(!bench.bodies.isEmpty && !bench.bodies.joined().contains(/resolved|gone/))
        bench.run(400)
        #expect(bench.bodies.last?.ranges(of: "resolved: ").count == 3)

        bench = Bench()
        bench.restart(with: formerFile(open: [(dead.what, "")]))
        bench.run(400)
        #expect(bench.bodies == ["resolved: \(dead.what)\nSent by n1."])
    }

    @Test func theLeaderRepeatsWhatAnotherNodesMessageMayHaveLeftOut() {
        var bench = Bench()
        bench.run(100, dead)
        bench.observation.peers["n3"] = AlertMachine.Standing(attempts: 2)
        bench.run(100, dead)
        #expect(bench.sentAt == [30, 100])
    }

    @Test func theTitleIsTheWorstForClientsAndTheOutageComesFirst() {
        var fact = AlertsFact(node: "n1")
        fact.failing = ["URL 1 (ntfy)"]
        var bench = Bench()
        bench.run(40, dead)
        bench.run(40, fact.problems[0], dead)
        bench.move(.failover)
        bench.run(40, outage, fact.problems[0], dead)
        #expect(bench.titles == [dead.what, "\(dead.what) (and 1 more)", "errors (and 2 more)"])
        #expect(bench.bodies.last?.hasPrefix("outage: errors\nfailover: ") == true)
    }

    @Test func theLossOfANodeResolvesNoneOfItsProblems() {
        var bench = Bench()
        bench.run(60, Problem(.warning, .diskSlow, node: "n2", "node n2's disk is slow"))
        bench.run(1_000, dead)
        #expect(bench.bodies.dropFirst() == ["warning: \(dead.text)\nSent by n1."])
    }

    @Test func aNodeThatReturnsHasTimeToFindItsProblemsAgain() {
        var bench = Bench()
        bench.run(60, Problem(.warning, .diskSlow, node: "n2", "node n2's disk is slow"))
        bench.run(60, dead)
        bench.run(15, dead, outage)
        bench.run(20, outage)
        #expect(bench.bodies.last == "outage: errors\ngone for now: node n2 is unreachable\nSent by n1.")
    }

    @Test func aProblemEndsUnderItsOwnHeadlineAfterARestart() {
        var bench = Bench()
        bench.run(60, outage)
        bench.restart()
        bench.run(400)
        #expect(bench.bodies.last == "resolved: errors\nSent by n1.")
    }

    @Test func aTruncatedFileCountsAsEmpty() {
        var bench = Bench()
        bench.run(60, dead, down("a"))
        let bytes = bench.machine.saved.bytes
        #expect(SavedAlerts(bytes).open.count == 2)
        // Three of the lengths are those of former formats.
        #expect(bytes.indices.count { SavedAlerts(Array(bytes.prefix($0))) != .empty } == 3)
    }

    @Test func aRecipientGetsItsAllClearAfterAnotherIsInsertedAbove() {
        var bench = Bench(urls: "ntfy://a.example/ann")
        bench.settings.command = []
        bench.restart()
        bench.run(60, dead)
        bench.run(10)
        bench.settings.urls = AlertURLs.parse("ntfy://a.example/bob\nntfy://a.example/ann").urls
        bench.machine.step(.configured(bench.settings), now: bench.now)
        bench.run(400)
        #expect(bench.titles == [dead.what, "all is well"])
    }

    @Test(arguments: [0, 1]) func eachDestinationHearsOnceOfACrashLoopAndOfALaterOutage(brokenAtFirst: Int) {
        let loop = Problem(.warning, .crashLoop, node: "n1", "node n1 keeps crashing")
        var bench = Bench(urls: "ntfy://a.example/topic")
        bench.observation.isCrashingAlone = true
        for run in 0..<9 {
            bench.broken = run < 3 ? [bench.settings.destinations[brokenAtFirst]] : []
            bench.restart()
            if run < 6 { bench.run(5, loop) } else { bench.run(5, loop, outage) }
        }
        #expect(bench.sentAt == [0, 15, 30, 30])
    }

    /// With a broken destination, which each run retries.
    @Test(arguments: [false, true]) func aCrashLoopGetsItsReminders(hasBrokenDestination: Bool) {
        let loop = Problem(.warning, .crashLoop, node: "n1", "node n1 keeps crashing")
        var bench = Bench(urls: hasBrokenDestination ? "ntfy://a.example/topic" : "")
        bench.broken = bench.settings.destinations.filter { $0 != Bench.command }
        bench.settings.reminder = .seconds(100)
        bench.observation.isCrashingAlone = true
        for _ in 0..<25 {
            bench.restart()
            bench.run(10, loop)
        }
        #expect(bench.sentAt.map { $0 / 10 } == [0, 10, 20])
        #expect(bench.titles.last == "reminder: \(loop.what)")
    }

    /// The monotonic clock begins at the boot, and the saved time may be ahead of the wall clock.
    @Test(arguments: zip([-90, 0, 1_000_000] as [Int64], [10, 100, 100]))
    func theSavedTimeCountsAfterAReboot(sentAfterSeconds: Int64, reminderAt: Int) {
        let (boot, bootMs) = (Instant(nanoseconds: 0), Int64(1_800_000_000_000))
        var earlier = Bench()
        earlier.run(60, dead)
        var saved = earlier.machine.saved
        saved.sentAtMs = bootMs + sentAfterSeconds * 1_000
        var bench = Bench()
        bench.settings.reminder = .seconds(100)
        bench.observation.isCrashingAlone = true
        bench.machine.step(.configured(bench.settings), now: boot)
        bench.machine.step(.restored(SavedAlerts(saved.bytes), wallMs: bootMs), now: boot)
        bench.run(105, dead)
        #expect(bench.sentAt == [reminderAt])
    }

    @Test func aStartAfterALongAbsenceSendsNoReminder() {
        var bench = Bench()
        bench.settings.reminder = .seconds(100)
        bench.restart()
        bench.run(60, dead)
        let earlier = bench.sentAt
        bench.second += 1_000
        bench.restart()
        bench.run(5, dead)
        #expect(earlier.count == 1 && bench.sentAt == earlier)
    }

    @Test func aFileOfVersion1881CountsAsSentAtTheFirstStart() {
        let loop = Problem(.warning, .crashLoop, node: "n1", "node n1 keeps crashing")
        var writer = ByteWriter()
        writer.raw([1, 1])
        for text in [loop.what, ""] { writer.string(text) }
        // No outage, a message is owed, no resolved problems and no failovers.
        writer.raw([0, 1, 0, 0])
        for text in [loop.id.kind.name, "n1", ""] { writer.string(text) }
        writer.varint(1_000)
        writer.string(loop.what)
        writer.varint(Bench.command.bit)
        var bench = Bench()
        bench.second = 1_000
        bench.settings.reminder = .seconds(100)
        bench.observation.isCrashingAlone = true
        bench.restart(with: writer.bytes)
        #expect(bench.machine.saved.bytes.starts(with: writer.bytes))
        for _ in 0..<15 {
            bench.run(10, loop)
            bench.restart()
        }
        #expect(bench.sentAt == [1_100])
    }

    @Test func aShortRunRepeatsWhatWasOpenAndSendsNoHeartbeat() {
        var bench = Bench()
        bench.run(40, outage)
        bench.restart()
        bench.heartbeats = 0
        bench.observation.isCrashingAlone = true
        bench.observation.isComplete = false
        bench.run(2, Problem(.warning, .crashLoop, node: "n1", "node n1 keeps crashing"))
        #expect(bench.bodies.last?.contains("keeps crashing\nnot checked since the restart: errors") == true)
        #expect(bench.heartbeats == 0)
    }

    @Test func aBriefWarningInACrashLoopCausesNoMessage() {
        let loop = Problem(.warning, .crashLoop, node: "n1", "node n1 keeps crashing")
        var bench = Bench()
        bench.observation.isCrashingAlone = true
        bench.run(5, loop)
        bench.run(3, loop, Problem(.warning, .backendFails, of: "api", "degraded"))
        #expect(bench.sentAt == [0])
    }
}
