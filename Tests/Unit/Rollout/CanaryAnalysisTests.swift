// CanaryAnalysisTests: which numbers pass, fail or skip a canary, and how `TrafficStats` collects them.

import Gossip
import Testing

@testable import ConfigurationTestSupport
@testable import NodeConfiguration
@testable import NodeRollout
@testable import Proxy

@Suite struct CanaryAnalysisTests {
    private typealias Counts = TrafficStats.Counts
    private static let http = TrafficStats.Port(number: 80)

    private func result(
        _ baseline: Counts, _ canary: Counts, seconds: Double = 1, comparesRefusals: Bool = true
    ) -> CanaryResult? {
        CanaryAnalysis(
            baseline: TrafficStats(ports: [Self.http: baseline]), canary: TrafficStats(ports: [Self.http: canary]),
            comparesRefusals: comparesRefusals
        ).result(on: "n2", after: .seconds(seconds))
    }

    /// Analyses a site with 2,000 requests a second four times a second, as a canary does.
    private func result(failing baselinePercent: UInt64, _ canaryPercent: UInt64, seed: UInt64) -> CanaryResult? {
        var random = SplitMix64(state: seed)
        var (baseline, canary) = (Counts(), Counts())
        for poll in 1...240 {
            (baseline.requests, canary.requests) = (475 * poll, 25 * poll)
            baseline.failed = baseline.requests * Int(baselinePercent) / 100
            canary.failed += (0..<25).count { _ in random.next() % 100 < canaryPercent }
            if let result = result(baseline, canary, seconds: Double(poll) / 4) { return result }
        }
        return nil
    }

    @Test func equalErrorRatesRarelyFail() {
        #expect((1...100).count { result(failing: 3, 3, seed: $0)?.name != "passed" } <= 1)
    }

    @Test func fourTimesTheErrorRateFails() {
        #expect((1...20).allSatisfy { result(failing: 3, 12, seed: $0)?.name == "failed" })
    }

    @Test func aRegressionNeedsFiveCasesAndIsNamed() {
        let baseline = Counts(requests: 1_000)
        #expect(result(baseline, Counts(requests: 60, failed: 4)) == nil)
        let text = result(baseline, Counts(requests: 60, failed: 5))?.text
        #expect(text?.hasPrefix("canary failed: on port 80 of n2, 5 of 60 requests got status 500") == true)
    }

    @Test func aServerThatHangsFailsAndLongPollsDoNot() {
        let (baseline, hanging) = (
            Counts(requests: 9_000, waiting: 20), Counts(requests: 500, abandoned: 100, waiting: 400)
        )
        #expect(result(baseline, hanging) == nil)
        #expect(result(baseline, hanging, seconds: 5)?.text.contains("500 of 1000 requests got no response") == true)
        #expect(result(baseline, Counts(waiting: 9), seconds: 10)?.name == "failed")
        #expect(result(Counts(requests: 9_000, waiting: 9_000), hanging, seconds: 5)?.name == "passed")
        #expect(result(baseline, Counts(requests: 500, waiting: 10), seconds: 5)?.name == "passed")
    }

    @Test func tooFewRequestsNeverPass() {
        let busy = Counts(requests: 10_000)
        #expect(result(busy, Counts(), seconds: 9) == nil)
        #expect(result(busy, Counts(), seconds: 10)?.name == "skipped")
        #expect(result(busy, Counts(requests: 49), seconds: 59) == nil)
        #expect(result(busy, Counts(requests: 49), seconds: 60)?.name == "skipped")
        #expect(result(busy, Counts(requests: 50), seconds: 60) == .passed(node: "n2", requests: 50))
        #expect(result(busy, Counts(requests: 500)) == .passed(node: "n2", requests: 500))
        #expect(result(Counts(requests: 49), Counts(requests: 500), seconds: 59) == nil)
        #expect(result(Counts(requests: 49), Counts(requests: 500), seconds: 60)?.name == "skipped")
        // A rule's responses say nothing about servers.
        #expect(result(busy, Counts(requests: 500, configured: 500), seconds: 10)?.name == "skipped")
    }

    @Test(arguments: [(0, 500, "failed"), (600, 500, "failed"), (600, 320, "passed"), (100, 55, "passed")])
    func denialsOfALoginServiceCount(usual: Int, denied: Int, expected: String) throws {
        func sent(_ counts: Counts) throws -> Counts {
            var writer = ByteWriter()
            TrafficStats(ports: [Self.http: counts]).write(to: &writer)
            var reader = ByteReader(writer.bytes)
            return try #require(TrafficStats(from: &reader).ports[Self.http])
        }
        let baseline = try sent(Counts(requests: 1_000, configured: usual, logins: 1_000, deniedLogins: usual))
        let canary = try sent(Counts(requests: 500, configured: denied, logins: 500, deniedLogins: denied))
        #expect(result(baseline, canary, seconds: 60)?.name == expected)
    }

    @Test func redirectsAndHandshakesCountUnlessTheOperatorAcceptedThem() {
        let baseline = Counts(requests: 1_000, handshakes: 100)
        for canary in [
            Counts(requests: 500, redirected: 50), Counts(requests: 500, handshakes: 50, failedHandshakes: 9),
        ] {
            #expect(result(baseline, canary)?.name == "failed")
            #expect(result(baseline, canary, comparesRefusals: false)?.name == "passed")
        }
        #expect(result(baseline, Counts(requests: 500, refused: 50), comparesRefusals: false)?.name == "failed")
        #expect(result(baseline, Counts(requests: 900, configured: 400))?.name == "passed")
    }

    @Test func requestsOfAnEarlierCanaryAreLeftOut() {
        let before = TrafficStats(ports: [Self.http: Counts(waiting: 20)])
        let now = TrafficStats(ports: [Self.http: Counts(requests: 110, failed: 13, abandoned: 4, waiting: 6)])
        #expect(now.begun(after: before).ports[Self.http] == Counts(requests: 100, failed: 3))
    }

    @Test func anOutageDoesNotDelayItsFix() {
        let baseline = Counts(requests: 100, failed: 90)
        #expect(result(baseline, Counts(requests: 5, failed: 5), seconds: 2)?.name == "skipped")
    }

    @Test func requestsWithoutARouteCanOnlyGain() {
        for canary in [Counts(requests: 500, redirected: 140), Counts(requests: 500, failed: 150)] {
            var analysis = CanaryAnalysis(
                baseline: TrafficStats(ports: [Self.http: Counts(requests: 1_000, configured: 300)]),
                canary: TrafficStats(ports: [Self.http: canary]))
            #expect(analysis.result(on: "n2", after: .seconds(1))?.name == "failed")
            analysis.opensRoutes = true
            #expect(analysis.result(on: "n2", after: .seconds(1))?.name == "passed")
        }
    }

    @Test func aRepairDoesNotHideMoreHarmThanItEnds() {
        let outage = Counts(requests: 1_000, failed: 200)
        #expect(result(outage, Counts(requests: 500, refused: 100))?.name == "passed")
        #expect(result(outage, Counts(requests: 500, refused: 200))?.name == "failed")
    }

    @Test func aFewClientsFailACanaryOnlyIfNobodyIsServed() {
        var canary = Counts(requests: 600, refused: 600)
        canary.refusedByClient[7] = 600
        var writer = ByteWriter()
        TrafficStats(ports: [Self.http: canary]).write(to: &writer)
        var reader = ByteReader(writer.bytes)
        #expect(TrafficStats(from: &reader).ports[Self.http] == canary)
        #expect(result(Counts(requests: 9_000), canary) == nil)
        #expect(result(Counts(requests: 9_000), canary, seconds: 60)?.name == "failed")
        canary.requests += 60
        #expect(result(Counts(requests: 9_000), canary, seconds: 60) == .passed(node: "n2", requests: 60))
    }

    @Test func onlyANoticeableSlowdownOfWarmConnectionsFails() {
        func counts(_ requests: Int, us: UInt64, cold: Int = 0) -> Counts {
            var counts = Counts(requests: requests, coldConnections: cold)
            counts.latency.counts[LatencyMetrics.bucket(us: us)] = UInt64(requests)
            return counts
        }
        let baseline = counts(1_000, us: 3_000)
        #expect(result(baseline, counts(60, us: 40_000))?.name == "failed")
        #expect(result(baseline, counts(60, us: 9_000)) == nil)
        #expect(result(baseline, counts(60, us: 40_000, cold: 40)) == nil)
    }

    @Test func trafficThatCannotBeSplitIsAnObstacle() {
        func skipReason(_ requests: Int, _ connections: Int, _ share: Double) -> String {
            CanaryAnalysis.skipReason(
                requestsPerMinute: requests, connectionsPerMinute: connections, busiestClientShare: share) ?? ""
        }
        #expect(skipReason(1_000, 100, 0.1) == "")
        #expect(skipReason(1, 1, 0.1).contains("(1 request a minute)"))
        #expect(skipReason(999, 100, 0.1).contains("too little"))
        #expect(skipReason(1_000, 99, 0.1).contains("keep their connections"))
        #expect(skipReason(1_000, 100, 0.9).contains("one address"))
    }

    // MARK: TrafficStats

    @Test func aHandoverOrARestartDoesNotChangeTheRate() {
        var rates = TrafficRates()
        for second in 0...40 {
            // Traffic begins at 10 s. The first node hands over at 35 s and restarts.
            let (first, other) = (second < 37 ? min(max(0, second - 10), 25) : 0, max(0, second - 35))
            rates.record(
                [0: .init(requests: first * 50), 1: .init(requests: other * 50)],
                now: Instant(nanoseconds: UInt64(second) * 1_000_000_000))
        }
        #expect(rates.perMinute.requests == 3_000)
    }

    @Test func statsAreKeyedByPortAndLeaveOutTCP() throws {
        var configuration = try Example.least.load()
        var tcp = configuration.frontends[0]
        (tcp.settings.name, tcp.port, tcp.settings.mode) = ("db", 5432, .tcp)
        configuration.frontends.append(tcp)
        var tally = Tally<FrontendMetric>()
        (tally[.responses2], tally[.responses4], tally[.responses5]) = (10, 5, 3)
        (tally[.ruleResponses4], tally[.ruleResponses5]) = (4, 1)
        func stats(named name: String) -> TrafficStats {
            var metrics = Metrics()
            (configuration.frontends[0].settings.name, metrics.frontends) = (name, [name: tally, "db": tally])
            return TrafficStats(metrics, configuration, workers: 1)
        }
        #expect(Array(stats(named: "old").ports.values) == [Counts(requests: 18, configured: 5, refused: 1, failed: 2)])
        #expect(stats(named: "old") == stats(named: "new"))
    }

    @Test func onlyPortsThatBothNodesServeAlikeAreShared() {
        func stats(_ ports: TrafficStats.Port...) -> TrafficStats {
            TrafficStats(ports: Dictionary(uniqueKeysWithValues: ports.map { ($0, Counts()) }))
        }
        let owner = stats(Self.http, .init(number: 443), .init(number: 81), .init(number: 82))
        let canary = stats(
            Self.http, .init(number: 443, isTLS: true), .init(address: "10.0.0.1", number: 81), .init(number: 83))
        #expect(canary.ports(sharedWith: owner) == [80])
    }

    @Test func countersThatWereResetCountAsZero() {
        let before = TrafficStats(ports: [Self.http: Counts(requests: 10, failed: 7)])
        let after = TrafficStats(ports: [Self.http: Counts(requests: 15, failed: 2)])
        #expect(after.since(before).ports == [Self.http: Counts(requests: 5)])
    }
}
