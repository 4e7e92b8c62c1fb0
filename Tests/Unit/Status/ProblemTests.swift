// ProblemTests: problems derived from facts, without a node: their order, causes and remedies.

import Gossip
import NodeConfiguration
import Proxy
import Testing

@testable import ConfigurationTestSupport
@testable import NodeStatus

@Suite struct ProblemTests {
    private let silent = ["n2", "n3"].map { PeerFact(id: $0, address: "10.0.0.2", hearing: .silent) }

    private func vip(_ change: (inout VIPFact) -> Void = { _ in }) -> VIPFact {
        var fact = VIPFact(
            node: "n1", vips: ["10.0.0.100"], isVacant: false, leader: "n1", hasQuorum: true, hasMajority: true)
        fact.voters = ["n1", "n2", "n3"]
        change(&fact)
        return fact
    }

    /// The page lists a backend that no problem names as healthy.
    @Test(arguments: [SchemeFact.Mistake.serverExpectsTLS, .redirectLoop])
    func aSchemeMistakeNamesItsBackend(mistake: SchemeFact.Mistake) {
        #expect(SchemeFact(backend: "shop", mistake).problems.map(\.backends) == [["shop"]])
    }

    private func server(_ id: String, _ requests: UInt64, failed: UInt64 = 0, ms: UInt64? = nil) -> BackendFact.Server {
        var server = BackendFact.Server(id: id)
        (server.minute.requests, server.minute.responses5) = (requests, failed)
        if let ms { server.minute.latency.counts[LatencyMetrics.boundsUs.firstIndex { $0 >= ms * 1000 } ?? 16] = 30 }
        server.lately = server.minute
        return server
    }

    private func backend(_ servers: [BackendFact.Server], _ change: (inout BackendFact) -> Void = { _ in })
        -> [Problem]
    {
        var fact = BackendFact(name: "web", servers: servers)
        fact.clients.lately = ClientOutcomes(estimatedFrom: ServerOutcomes(sum: servers.map(\.lately)))
        fact.clients.minute = ClientOutcomes(estimatedFrom: ServerOutcomes(sum: servers.map(\.minute)))
        change(&fact)
        return fact.problems
    }

    @Test func retriedErrorsAreAProblemButNoOutage() {
        var flaky = server("a", 100, failed: 40)
        flaky.minute.retries = 40
        flaky.minute.retried5 = 40
        flaky.lately = flaky.minute
        #expect(backend([flaky, server("b", 100)]).map(\.what) == ["retries hide errors of server web/a"])
        flaky.avoidance = .errors
        #expect(backend([flaky, server("b", 100)]).map(\.what) == ["server web/a is avoided"])
    }

    @Test(arguments: [
        (0, "HTTP 503", false), (0, "no response", true), (3_000, "HTTP 500", true), (3_000, "HTTP 503", false),
    ])
    func anOutageSaysWhetherRequestsAreStillTried(serverWaitMs: Int, reason: String, areTried: Bool) throws {
        let configuration = try Example.least.with(backend: "check: { path: \"/health\" }").load()
        var fact = BackendFact(
            name: "web", servers: [.init(id: "a", isDown: true, cause: FailureCause(agreedReason: reason))])
        fact.outage = "all servers are down"
        fact.serverWaitMs = serverWaitMs
        fact.addAdaptive(
            configuration.backends[0], of: configuration, [], ClusterMetrics(nodeCount: 1), now: Instant(nanoseconds: 1)
        )
        #expect(fact.outage?.contains("still tried") == areTried)
        #expect(fact.outage?.contains("a liveness path instead, or set `panicThreshold`") == !areTried)
    }

    // MARK: The list

    @Test func aLimitOnProcessorTimeIsNamedWhenItIsReached() {
        #expect(ProcessorFact().problems == [] && ProcessorFact(stolen: 0.05).problems == [])
        // As another node hears it.
        var row = NodeRow()
        row.processor = ProcessorFact(isShort: true, limit: 0.2, standstills: 7, stolen: 0.25)
        var fact = row.processor
        fact.node = "n2"
        let problems = fact.problems
        #expect(
            problems.map(\.what) == [
                "node n2 is short of CPU time, which delays requests but doesn't move the VIP",
                "node n2 loses CPU time to its hypervisor",
            ])
        #expect(problems[0].why.hasPrefix("it is limited to 0.2 CPUs and was throttled 7 times"))
        #expect(problems[1].why.hasPrefix("25% steal time"))
    }

    @Test func theWorstComesFirst() {
        let facts: [any Fact] = [
            FileFact(awaitsRestart: ["data"]), silent[0], vip { ($0.isVacant, $0.leader) = (true, "n2") },
        ]
        #expect(Problem.all(facts).map(\.level) == [.outage, .warning, .notice])
        #expect(Problem.all([vip()]) == [])
    }

    @Test(arguments: [
        ("node n2 is silent", "node n2 is silent", ""),
        ("node n2 has no gate (no nft): a crash takes longer", "node n2 has no gate", "(no nft): a crash takes longer"),
        ("the disk is full: 2 MB left; delete something", "the disk is full", "2 MB left; delete something"),
        ("fd88::1 is lost; add it", "fd88::1 is lost", "add it"),
    ])
    func aProblemTextIsSplitIntoSummaryAndCause(text: String, what: String, why: String) {
        let problem = Problem(.warning, .other, quoting: text)
        #expect(problem.what == what && problem.why == why)
    }

    // MARK: Who serves the VIP

    @Test func aSurvivorSaysWhatIsMissingAndWhatItWouldDo() throws {
        let lost = vip {
            ($0.isVacant, $0.leader, $0.hasQuorum, $0.hasMajority) = (true, nil, false, false)
            ($0.missing, $0.canForce) = (silent, true)
        }
        let problem = try #require(lost.problems.first)
        #expect(problem.level == .outage && problem.what == "clients aren't served as far as node n1 knows")
        for part in [
            ": n2 and n3 are unreachable, and a quorum needs 2 of 3 nodes, so no node owns the VIP 10.0.0.100; ",
            "start Triad there", "Only if the other machines are off: `triad force-leader --node n1",
        ] { #expect(problem.text.contains(part), "\(part): \(problem.text)") }
        // Don't suggest a command that would fail.
        var voter = lost
        voter.canForce = false
        #expect(voter.problems.allSatisfy { !$0.text.contains("force-leader") })
    }

    @Test func aSurvivorNamesTheKeyAndALoneOwnerNoCommand() {
        var lost = vip { ($0.isVacant, $0.leader, $0.hasQuorum, $0.hasMajority) = (true, nil, false, false) }
        lost.missing = silent
        lost.canForce = true
        lost.alone = .prevented(.keyIsMissing)
        #expect(lost.problems.contains { $0.text.contains("withoutQuorum") })
        lost.alone = .searching
        #expect(!lost.problems.contains { $0.text.contains("force-leader") })
        lost.alone = .hearsOwner
        #expect(lost.problems.map(\.level) == [.warning])
        #expect(lost.problems.allSatisfy { $0.text.contains("probably served") && !$0.text.contains("force-leader") })
        lost.vips.append("10.1.0.100")
        #expect(lost.problems.allSatisfy { $0.text.contains("at least one VIP") && !$0.text.contains("served") })
        lost.alone = .serving
        lost.isForced = true
        lost.stateAgeMs = 42_000
        #expect(lost.problems.map(\.what) == ["node n1 serves alone", "no quorum"])
        #expect(!lost.problems.contains { $0.text.contains("its own network") })
        #expect(lost.problems.contains { $0.text.contains("42s old") })
        #expect(!lost.problems.contains { $0.text.contains("force-leader") })
    }

    @Test func certificatesAreSuspectedOnlyWhereTheyCanBeTheDifference() {
        func what(_ differs: [String]) -> [String] {
            var peer = PeerFact(id: "n3", address: "10.0.0.3", hearing: .good)
            (peer.differs, peer.sectionsWithCertificates) = (differs, ["frontends"])
            return peer.problems.map(\.what)
        }
        #expect(what(["frontends"]) == ["node n3 uses different certificates or a different configuration file"])
        #expect(what(["frontends", "limits"]) == ["node n3 uses a different configuration file"])
    }

    @Test func aWrongGossipKeyIsNamedOnBothSides() throws {
        let stranger = PeerFact(id: "n3", address: "10.0.0.3", hearing: .refused(.badMAC))
        #expect(stranger.problems.first?.text.contains("copy one key file to every node") ?? false)
        let shutOut = vip {
            ($0.isVacant, $0.leader, $0.hasQuorum, $0.hasMajority) = (true, nil, false, false)
            $0.missing = ["n1", "n2"].map { PeerFact(id: $0, address: "10.0.0.1", hearing: .refused(.badMAC)) }
        }
        let text = try #require(shutOut.problems.first).text
        #expect(
            text.contains("gossip from n1 and n2 is rejected because it is signed with a different gossip key, and a"))
        #expect(text.hasSuffix("; copy one key file to every node"))
        #expect(!text.contains("start Triad"))
    }

    @Test func aLeaderThatCannotGetTheVIPIsAnOutageEverywhere() throws {
        let stuck = vip { ($0.isVacant, $0.failureReason) = (true, "n1: ip: no such device") }
        #expect(
            stuck.problems.map(\.text) == [
                "clients aren't served: no node owns the VIP 10.0.0.100: the leader n1 can't acquire it (n1: ip: no such device)"
            ])
        // Without a VIP nobody misses it, and a forced owner serves.
        #expect(vip { ($0.isVacant, $0.vips) = (true, []) }.problems == [])
        let forced = vip { ($0.isForced, $0.hasQuorum, $0.hasMajority, $0.missing) = (true, false, false, silent) }
        #expect(forced.problems.map(\.level) == [.warning, .warning])
        #expect(forced.problems.first?.text.hasPrefix("FORCED: n1 owns the VIP") ?? false)
    }

    // MARK: What clients get

    @Test func halfOfTwentyRequestsIsAnOutageWhateverChecksSay() throws {
        #expect(backend([server("a", 19, failed: 19)]).allSatisfy { $0.level != .outage })
        #expect(backend([server("a", 20, failed: 1)]) == [])
        #expect(backend([server("a", 20, failed: 5)]).map(\.level) == [.warning])
        let all = try #require(backend([server("a", 30, failed: 30), server("b", 30, failed: 28)]).first)
        #expect(all.level == .outage && all.what == "clients of backend web get errors")
        #expect(
            all.why.hasPrefix("97% of the requests failed in the last 10–20s, with status 500 and above; the health"))
        #expect(!all.why.contains("triad drain"))
        // One of two fails all it gets: that is half of the requests, now a little more and now a little less.
        for others: UInt64 in [28, 30, 32] {
            let one = try #require(backend([server("a", 30, failed: 30), server("b", others)]).first)
            #expect(one.level == .outage && one.why.contains("(a 100%)") && one.why.contains("`triad drain web/a`"))
        }
    }

    /// With enough traffic, the last seconds decide, so errors appear and clear well within a minute.
    @Test func errorsAreSeenAndOverWithinSeconds() {
        var begins = server("a", 3000, failed: 100)
        (begins.lately.requests, begins.lately.responses5) = (200, 100)
        #expect(backend([begins]).map(\.level) == [.outage])
        var over = server("a", 60, failed: 40)
        (over.lately.requests, over.lately.responses5) = (9, 0)
        #expect(backend([over]) == [])
        over.lately = ServerOutcomes()
        #expect(backend([over]) == [], "a solved problem doesn't return when the traffic stops")
        (over.lately.requests, over.lately.responses5) = (4, 4)
        #expect(backend([over]).map(\.level) == [.outage], "the minute confirms a few requests")
    }

    /// Peers repeat the problems of the node that serves clients.
    @Test func peersRepeatANodesOutages() {
        let expired = CertificateFact.Served(
            names: ["a.example"], objection: "a.pem: it expired", concern: "a.pem: it expired")
        let outages = CertificateFact(served: [expired]).problems.filter { $0.level == .outage }
        let peerProblems = PeerProblemsFact(node: "n2", reported: outages, shutOut: "https")
        var situation = Situation(facts: [silent[0], FileFact(awaitsRestart: ["data"])], peerProblems: [peerProblems])
        #expect(
            situation.problems([], CertificateFact()).map(\.text).first
                == outages.first.map { "\($0.text); reported by node n2" })
        #expect(situation.problems([], CertificateFact()).map(\.level) == [.outage, .warning, .notice])
        // A problem that both nodes see is reported once.
        #expect(situation.problems([], CertificateFact(served: [expired])).count { $0.level == .outage } == 1)
        #expect(situation.shared(CertificateFact(served: [expired])).map(\.level) == [.outage, .notice])
        #expect(situation.shared(CertificateFact()).count == 1, "the others see for themselves who is silent")
        // An earlier version tells less.
        situation.peerProblems[0].reported = []
        #expect(situation.problems([], CertificateFact()).first?.what == "most clients of frontend https can't connect")
    }

    @Test func anotherNodesProblemsNameThatNode() {
        var node = NodeFact()
        (node.storageProblem, node.nameProblems) = (
            "no space", [("db.example", "db.example can't be resolved: timeout")]
        )
        let reported = Situation(facts: [node, FileFact(problem: "a typo")]).shared(CertificateFact())
        var own = NodeFact()
        own.nameProblems = node.nameProblems
        let situation = Situation(
            facts: [own, DiskFact(data: "/d", others: ["n2"])],
            peerProblems: [PeerProblemsFact(node: "n2", reported: reported)])
        let problems = situation.problems([], CertificateFact())
        #expect(
            problems.map(\.what) == [
                "db.example can't be resolved", "node n2 can't write its state",
                "on node n2, the new configuration file was rejected, and the old one stays in use",
            ])
        #expect(problems.contains { $0.text.contains("(no space)") })
    }

    @Test func aLongListOfProblemsIsSentInParts() {
        let many = (0..<40).map {
            Problem(.warning, .other, quoting: "name \($0) is lost: " + String(repeating: "x", count: 400))
        }
        var peerProblems: [Problem] = []
        for bulletin in Bulletin.parts(of: many) {
            #expect(bulletin.encode().count <= Envelope.payloadBytesMax)
            if case .problems(let problems, _, 8)? = Bulletin.decode(bulletin.encode()) {
                peerProblems += problems
            }
        }
        #expect(Array(peerProblems.dropLast()) == Array(many.prefix(14)) && peerProblems.last?.level == .notice)
        #expect(Bulletin.parts(of: []) == [.problems([], part: 0, count: 1)])
    }

    @Test func aNodeThatHearsNobodySuspectsItsOwnNetwork() throws {
        var alone = vip {
            ($0.isVacant, $0.leader, $0.hasQuorum, $0.hasMajority) = (true, nil, false, false)
            ($0.missing, $0.canForce) = (silent, true)
        }
        let before = try #require(alone.problems.first?.text.split(separator: "force-leader").first)
        #expect(before.contains("check its own network first"))
        alone.isAnswering = true
        #expect(alone.problems.map(\.what) == ["node n1 is cut off from the cluster"])
        #expect(alone.problems.allSatisfy { !$0.text.contains("force-leader") })
        alone.isVacant = false
        #expect(alone.problems.map(\.what) == ["no quorum"])
        alone.voters = ["n2"]
        #expect(alone.problems.map(\.what) == ["node n1 is cut off from the cluster"])
    }

    @Test func aFrontendThatRefusesNearlyEverythingIsAProblem() {
        var (watch, counted, second) = (LastMinute(), Tally<FrontendMetric>(), UInt64(0))
        func pass(served: Int, refused: Int) -> [String] {
            for _ in 0..<3 {
                counted[.responses2] += served
                counted[.responses4] += refused
                counted[.ruleResponses4] += refused
                second += 1
                watch.record(["http": counted], now: Instant(nanoseconds: second * 1_000_000_000))
            }
            return Problem.all(watch.facts).map(\.what)
        }
        #expect(pass(served: 0, refused: 50) == [], "it has never served anything")
        #expect(pass(served: 20, refused: 50) == [])
        #expect(pass(served: 0, refused: 50) == ["frontend http refuses nearly all requests"])
        #expect(pass(served: 10, refused: 0) == [])
        #expect(pass(served: 0, refused: 0) == [], "a solved problem doesn't return when the traffic stops")
    }

    @Test func successfullyRetriedRequestsAreNotAnOutage() {
        var dead = server("a", 40)
        (dead.minute.errors, dead.minute.retries) = (40, 40)
        dead.lately = dead.minute
        let problems = backend([dead, server("b", 40)])
        #expect(problems.map(\.level) == [.warning])
        #expect(problems.map(\.what) == ["backend web has servers that fail requests"])
    }

    @Test func aSlowServerIsFoundAmongItsSiblings() throws {
        #expect(backend([server("a", 30, ms: 1), server("b", 30, ms: 40)]) == [], "not 50 ms more")
        #expect(backend([server("a", 30, ms: 500), server("b", 30, ms: 1000)]) == [], "not five times as much")
        #expect(backend([server("b", 30, ms: 2000)]) == [], "there is nothing to hold it against")
        let slow = backend([server("a", 30, ms: 1), server("b", 30, ms: 2000), server("c", 30, ms: 1)])
        #expect(slow.map(\.what) == ["server web/b is slow"] && slow.map(\.level) == [.warning])
    }

    @Test func quickErrorsMakeNoOtherServerSlow() {
        let servers = [server("a", 30, ms: 1), server("b", 30, ms: 500), server("c", 30, ms: 250)]
        #expect(backend(servers) { $0.clients.lately[.responses4] = 30 } == [])
        #expect(backend(servers) { $0.clients.lately[.responses4] = 5 }.count == 2)
        let failing = backend([server("a", 30, failed: 30, ms: 1), server("b", 30, ms: 500)])
        #expect(!failing.map(\.what).contains("server web/b is slow"))
    }

    @Test func longPollsOnAllServersMakeNoneSlow() {
        var servers = [server("a", 60, ms: 1), server("b", 60, ms: 1)]
        servers[0].lately.latency.counts[16] = 35
        #expect(backend(servers).map(\.what) == ["server web/a is slow"])
        servers[1].lately.latency.counts[16] = 25
        #expect(backend(servers) == [])
    }

    @Test func oneServerOfTwoIsMissedAndAScaledOneIsNot() {
        var down = server("a", 0)
        (down.isDown, down.reason) = (true, "connection refused")
        let problems = backend([down, server("b", 9)])
        #expect(
            problems.map(\.text) == [
                "backend web is degraded: a is down (connection refused); 1 of 2 is left"
            ])
        var standby = down
        standby.isIdle = true
        #expect(backend([standby, server("b", 9)]) == [])
        #expect(backend([down, server("b", 9)]) { $0.isUsed = false } == [])
    }

    @Test func anExpiredCertificateThatClientsGetIsAnOutage() {
        let expired = CertificateFact.Served(
            names: ["a.example"], objection: "a.pem: the certificate expired", concern: "a.pem: the certificate expired"
        )
        #expect(CertificateFact(served: [expired]).problems.map(\.level) == [.outage])
        let due = CertificateFact.Served(names: ["b.example"], concern: "b.pem: expires soon; renew it")
        #expect(CertificateFact(served: [due]).problems.map(\.level) == [.warning])
    }

    // MARK: The journal

    @Test func theJournalHasBeginningAndEnd() {
        var watch = ProblemWatch()
        func at(_ seconds: Double) -> Instant { Instant(nanoseconds: UInt64((100 + seconds) * 1e9)) }
        func look(_ texts: [String], _ seconds: Double) -> [ProblemWatch.LogLine] {
            watch.logLines(texts.map { Problem(.outage, .other, quoting: $0) }, now: at(seconds))
        }
        // Transient problems aren't reported.
        #expect(look(["a is lost: 1 of 3"], 0) == [] && look([], 1) == [])
        #expect(look(["a is lost: 1 of 3"], 2) == [] && look(["a is lost: 2 of 3"], 3) == [])
        #expect(
            look(["a is lost: 3 of 3"], 4) == [
                .init(level: .outage, text: "a is lost: 3 of 3", subject: "other a is lost")
            ])
        // A problem persists across a new reason or a short gap.
        #expect(look(["a is lost: no"], 5) == [] && look([], 6) == [] && look(["a is lost: 2 of 3"], 8) == [])
        #expect(look([], 9) == [] && look([], 12) == [])
        #expect(look([], 13) == [.init(level: nil, text: "resolved after 6s: a is lost", subject: "other a is lost")])
        #expect(look([], 14) == [])
        #expect(watch.logLines([Problem(.outage, .other, "b", hasEvent: true)], now: at(20)) == [])
        #expect(watch.logLines([Problem(.outage, .other, "b", hasEvent: true)], now: at(30)) == [])
    }

    @Test func aThousandProblemsComeInPieces() {
        var watch = ProblemWatch()
        let many = (0..<50).map { Problem(.warning, .other, quoting: "name \($0) is lost") }
        _ = watch.logLines(many, now: Instant(nanoseconds: 1_000_000_000))
        let counts = (3...6).map { watch.logLines(many, now: Instant(nanoseconds: $0 * 1_000_000_000)).count }
        #expect(counts == [20, 20, 10, 0])
    }
}
