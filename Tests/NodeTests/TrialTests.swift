// TrialTests: when a trial finds that clients fare worse, by numbers, and what its parts say to each other and to the kernel. How a cluster
// tries a file is shown by Tests/Trial/run.

import Gossip
import Testing

@testable import Node
@testable import NodeBase
@testable import NodeConfiguration
@testable import Proxy

/// Clients of one frontend at both sides: one in twenty of them at the node that tries.
private struct Site {
    /// Parts of the requests that fail, and take so long.
    var usual = 0.0
    var tried = 0.0
    var usualUs: UInt64 = 3_000
    var triedUs: UInt64 = 3_000
    var random: Chance

    private func experience(_ requests: Int, _ part: Double, _ us: UInt64, _ random: inout Chance) -> Experience {
        var experience = Experience(requests: requests)
        for _ in 0..<requests where random.next() < part { experience.failed += 1 }
        experience.latency.counts[LatencyFigures.bucket(us: us)] = UInt64(requests)
        return experience
    }

    /// Looks twice a second, as a trial does.
    /// - Returns: the verdict, and when it came.
    mutating func judged(perSecond rate: Double) -> (verdict: Judge.Verdict, afterMs: Int) {
        var (usual, tried, due) = (Experience(), Experience(), 0.0)
        for afterMs in stride(from: 500, through: Judge.Limit.endMs, by: 500) {
            due += rate / 2
            var count = 0
            while due >= 1 {
                due -= 1
                count += random.next() < 1.0 / 20 ? 1 : 0
            }
            let others = Int(rate / 2) - count
            usual.add(experience(max(0, others), self.usual, usualUs, &random))
            tried.add(experience(count, self.tried, triedUs, &random))
            let verdict = Judge.verdict(
                Experiences(["http": usual]), Experiences(["http": tried]), afterMs: afterMs)
            if verdict != .goOn { return (verdict, afterMs) }
        }
        return (.goOn, Judge.Limit.endMs)
    }
}

extension Experience {
    fileprivate mutating func add(_ other: Experience) {
        (requests, failed) = (requests + other.requests, failed + other.failed)
        for (index, count) in other.latency.counts.enumerated() { latency.counts[index] += count }
    }
}

/// The same numbers in every run.
private struct Chance {
    var state: UInt64

    /// 0 ..< 1.
    mutating func next() -> Double {
        state = state &* 6_364_136_223_846_793_005 &+ 1_442_695_040_888_963_407
        return Double(state >> 11) / Double(1 << 53)
    }
}

extension Judge.Verdict {
    fileprivate var isWorse: Bool { if case .worse = self { true } else { false } }
}

@Suite struct TrialTests {
    @Test(arguments: [500.0, 5_000.0]) func whatFailsForAllIsFoundAtOnce(rate: Double) {
        for seed in 1...20 as ClosedRange<UInt64> {
            var site = Site(tried: 1, random: Chance(state: seed))
            let (verdict, afterMs) = site.judged(perSecond: rate)
            #expect(verdict.isWorse && afterMs <= 1_500, "seed \(seed): \(verdict) after \(afterMs) ms")
        }
    }

    @Test(arguments: [5.0, 500.0, 5_000.0]) func aRightFileIsTakenWhereThreePercentAlwaysFail(rate: Double) {
        let alarms = (1...200 as ClosedRange<UInt64>).count { seed in
            var site = Site(usual: 0.03, tried: 0.03, random: Chance(state: seed))
            return site.judged(perSecond: rate).verdict.isWorse
        }
        #expect(alarms <= 2)
    }

    @Test func threeTimesAsManyFailuresAreFound() {
        for seed in 1...20 as ClosedRange<UInt64> {
            var site = Site(usual: 0.03, tried: 0.12, random: Chance(state: seed))
            #expect(site.judged(perSecond: 5_000).verdict.isWorse, "seed \(seed)")
        }
    }

    @Test func fiveCasesAreNeededAndTheyAreNamed() {
        let usual = Experiences(["http": Experience(requests: 1_000)])
        func verdict(_ failed: Int) -> Judge.Verdict {
            Judge.verdict(usual, Experiences(["http": Experience(requests: 60, failed: failed)]), afterMs: 1_000)
        }
        #expect(verdict(4) == .goOn)
        guard case .worse(let complaint) = verdict(5) else {
            Issue.record("five of sixty failed, and none before")
            return
        }
        #expect(complaint.description.hasPrefix("frontend http: 5 of 60 requests failed"))
    }

    @Test func handshakesCountByThemselves() {
        let usual = Experiences(["https": Experience(requests: 900, handshakes: 900, failedHandshakes: 9)])
        let tried = Experiences(["https": Experience(handshakes: 10, failedHandshakes: 10)])
        #expect(Judge.verdict(usual, tried, afterMs: 500).isWorse)
    }

    @Test func whoeverFixesAnOutageIsntHeldUp() {
        var site = Site(usual: 0.9, random: Chance(state: 1))
        let (verdict, afterMs) = site.judged(perSecond: 50)
        #expect(verdict == .asGood && afterMs <= Judge.Limit.brokenMs)
        // It needn't be better at once.
        site.tried = 0.9
        #expect(site.judged(perSecond: 50).verdict == .asGood)
    }

    @Test func answersThatTakeTwiceAsLongAreFoundWhenAnybodyNotices() {
        var slow = Site(triedUs: 40_000, random: Chance(state: 1))
        #expect(slow.judged(perSecond: 5_000).verdict.isWorse)
        var little = Site(triedUs: 9_000, random: Chance(state: 1))
        #expect(little.judged(perSecond: 5_000).verdict == .asGood)
        // Its first requests wait for connections to servers.
        var tried = Experience(requests: 60)
        tried.latency.counts[10] = 60
        var usual = Experience(requests: 1_000)
        usual.latency.counts[3] = 1_000
        tried.coldLinks = 40
        #expect(Judge.verdict(Experiences(["http": usual]), Experiences(["http": tried]), afterMs: 500) == .goOn)
        tried.coldLinks = 4
        #expect(Judge.verdict(Experiences(["http": usual]), Experiences(["http": tried]), afterMs: 500).isWorse)
    }

    @Test func aFrontendThatWasntThereIsMissedByNobody() {
        let tried = Experiences(["new": Experience(requests: 50, refused: 50)])
        #expect(Judge.verdict(Experiences(), tried, afterMs: 500) == .goOn)
    }

    // MARK: Own requests

    private func errand(_ path: String, count: Int, frontend: String = "http") throws -> Errand {
        let address = try #require(SocketAddress("10.0.0.100:80"))
        return Errand(
            frontend: frontend, address: address, isSecure: false, host: "shop.example", path: path, count: count)
    }

    @Test func aUsualRequestThatIsLostIsNamed() throws {
        let errands = [try errand("/", count: 90), try errand("/cart", count: 8), try errand("/old", count: 2)]
        let good = [Reception](repeating: .served, count: 3)
        #expect(Errands.complaint(errands, good, good) == nil)
        #expect(
            Errands.complaint(errands, good, [.served, .served, .refused(status: 404)]) == nil,
            "hardly anybody asks for it")
        let complaint = Errands.complaint(errands, good, [.served, .failed(status: 502), .served])
        #expect(
            complaint?.description
                == "frontend http: http://shop.example/cart gets status 502, and is answered without the change")
        // What nobody had before nobody loses, and what wasn't asked for says nothing.
        #expect(Errands.complaint(errands, [.silence, .served, .served], [.circle, .unasked, .served]) == nil)
        // A frontend with few clients counts by itself.
        let secure = errands + [try errand("/", count: 1, frontend: "https")]
        #expect(Errands.complaint(secure, good + [.served], good + [.stranger]) != nil)
        #expect(Errands.areFailing(errands, [.failed(status: 503), .served, .served]))
        #expect(!Errands.areFailing(errands, [.refused(status: 404), .silence, .served]))
    }

    @Test func whatClientsAskForIsAskedAtTheVIP() throws {
        let vip = "vip: { address: \"10.0.0.100/32\", interface: \"eth0\" }"
        let configuration = try Example.least.with(top: vip).load()
        let name = try #require(configuration.frontends.first?.name)
        let usual = [
            (request: UsualRequest(frontend: name, host: "shop.example", path: "/a"), count: 7),
            (request: UsualRequest(frontend: "gone", host: "shop.example", path: "/a"), count: 9),
            (request: UsualRequest(frontend: name, host: "sp ace", path: "/a"), count: 9),
        ]
        let errands = configuration.errands(usual)
        #expect(errands.first?.path == "/a" && errands.first?.count == 7)
        #expect(errands.count == 2, "and the page of the frontend that is asked for most")
        #expect(errands.allSatisfy { $0.address.host == "10.0.0.100" && $0.host == "shop.example" })
    }

    // MARK: Between nodes, and to the kernel

    @Test func whatNodesSayIsReadBack() throws {
        let errands = [try errand("/", count: 3)]
        for question: TrialQuestion in [
            .prospects, .borrow, .run(errands, after: [.failed(status: 502)]), .lend(to: "n2", seed: .max),
            .end(keepsText: true), .program, .restart, .standing,
        ] {
            let bytes = PeerRequest.trial(question).bytes
            #expect(PeerRequest(bytes) == .trial(question))
            for length in 0..<bytes.count { #expect(PeerRequest(Array(bytes.prefix(length))) == nil) }
        }
        var experience = Experience(requests: 5, refused: 1, failed: 2, handshakes: 4, failedHandshakes: 3)
        (experience.coldLinks, experience.latency.counts[3]) = (6, 7)
        let prospects = Prospects(borrowers: ["n2"], hindrance: "why", errands: errands)
        var writer = ByteWriter()
        Experiences(["http": experience]).write(to: &writer)
        prospects.write(to: &writer)
        var reader = ByteReader(writer.bytes)
        #expect(Experiences(from: &reader) == Experiences(["http": experience]))
        #expect(Prospects(from: &reader) == prospects && reader.finished)
    }

    @Test func onlyVIPsOfTheBorrowersKindAreLent() throws {
        let vips = try ["10.0.0.100", "fd00::100"].map {
            LoanTable.VIP(address: try #require(SocketAddress(address: $0, port: 0)), interface: "eth0")
        }
        let borrower = try #require(SocketAddress(address: "10.0.0.12", port: 0))
        let table = LoanTable(gate: "triad_web_n1_1", vips: vips, borrower: borrower, seed: 7)
        #expect(!table.name.hasPrefix("triad_"), "it would be taken for a gate that somebody has left")
        #expect(table.setUp.contains("flags owner") && table.setUp.contains("fwd ip to 10.0.0.12 device \"eth0\""))
        #expect(!table.setUp.contains("ip6 "))
    }

    @Test func aMinutesRequestsAreKnownSoon() {
        var pace = Pace()
        func at(_ seconds: Int) -> Instant { Instant(nanoseconds: UInt64(seconds) * 1_000_000_000) }
        #expect(pace.note(100, now: at(1)) == 0)
        #expect(pace.note(110, now: at(2)) == 600)
        for second in 3...200 { _ = pace.note(110 + second, now: at(second)) }
        #expect(pace.note(311, now: at(201)) == 60)
    }
}
