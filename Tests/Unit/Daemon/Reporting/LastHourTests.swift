// LastHourTests: every node has the last hour's traffic, whatever happens to one of them, in bounded memory.

import Testing

@testable import Gossip
@testable import NodeAdminAPI
@testable import NodeConfiguration
@testable import NodeDaemon
@testable import NodeStatus
@testable import Proxy

extension SimulatedNode {
    fileprivate var hour: Hour { ledger.recorder.hour }
}

extension Hour {
    /// The requests and failures of the cluster, and then those of the backend.
    fileprivate var totals: [Int] {
        let api = backends["api"] ?? []
        let series = [cluster.map(\.requests), cluster.map(\.failures), api.map(\.requests), api.map(\.failures)]
        return series.map { Int($0.reduce(0, +).rounded()) }
    }
}

extension SimulatedCluster {
    /// The owner serves 100 requests. Three get status 500, two find no server, and four succeed after a retry.
    fileprivate func serve() throws {
        for node in running where node.dataPlane.metrics.backends.isEmpty {
            node.dataPlane.metrics.backends["api"] = BackendMetrics()
        }
        try run(for: .seconds(5))
        let plane = try #require(owner).dataPlane
        let counts: [ServerMetric: Int] = [.requests: 102, .responses5: 3, .errors: 4, .retries: 4]
        for (metric, count) in counts { plane.metrics.servers["api/a", default: .init()].counted[metric] += count }
        plane.metrics.servers["api/a"]?.latency.counts[6] += 98
        let outcomes: [BackendMetric: Int] = [.served: 95, .failed: 5, .unserved: 2]
        for (metric, count) in outcomes { plane.metrics.backends["api"]?.counted[metric] += count }
        try run(for: .seconds(4))
    }

    fileprivate func expectOnAll(_ totals: [Int], line: Int = #line) {
        for node in running { #expect(node.hour.totals == totals + totals, "\(node.id), line \(line)") }
    }
}

@Suite struct LastHourTests {
    private static let noon: Int64 = 1_800_014_400_000

    @Test func itSurvivesTheOwnersDeathAndARollingRestart() throws {
        let cluster = try SimulatedCluster.settled()
        try cluster.serve()
        let first = try #require(cluster.owner)
        first.kill(withFence: true)
        try cluster.serve()
        cluster.expectOnAll([200, 10])
        try cluster.start(first.id)
        for node in cluster.followers + [try #require(cluster.owner)] {
            try cluster.run(for: .milliseconds(2_200))
            node.send(.restart)
            try cluster.run("the restart") { cluster[node.id] !== node }
        }
        try cluster.run(for: .seconds(9))
        cluster.expectOnAll([200, 10])
        #expect(cluster["n1"].hour.backends["api"]?.map(\.p50).max() == 0.0075)
    }

    @Test(arguments: [false, true]) func aNodeFetchesWhatItMissed(isFrozen: Bool) throws {
        let cluster = try SimulatedCluster.settled()
        try cluster.serve()
        let (away, other) = (cluster.followers[0], cluster.followers[1])
        if isFrozen { away.process.isFrozen = true } else { cluster.world.isolate(away.id) }
        try cluster.run(for: .seconds(2))
        try cluster.serve()
        let awayMs = away.hour.observedMs.reduce(0, +)
        let otherMs = other.hour.observedMs.reduce(0, +)
        #expect(awayMs < otherMs - 4_000)
        cluster.heal()
        try cluster.run(for: .seconds(9))
        #expect(away.hour.totals == [200, 10, 200, 10])
    }

    @Test func rowsInRotationGiveASteadyRateAcrossAClockJump() {
        var recorder = HourRecorder()
        var outcomes = ClientOutcomes()
        outcomes[.served] = 130
        let servers = ServerList(configuration: Configuration(), table: BackendTable())
        for second in 0..<Int64(170) {
            let now = Instant(nanoseconds: UInt64(100 + second) * 1_000_000_000)
            let since = Instant(nanoseconds: now.nanoseconds - 13_000_000_000)
            if second % 13 == 0 {
                recorder.record([.init(backend: "api", outcomes: outcomes, since: since)], from: 1, now: now)
            }
            recorder.close(
                ServerSecond(
                    now: now, node: 0, boot: 1, configuration: Configuration(), servers: servers,
                    wallMs: Self.noon + second * 1_000 - (second > 100 ? 7_200_000 : 0),
                    coverage: Coverage(heard: [0, 1], serving: [1])), rowCount: 4_096)
        }
        let observed = zip(recorder.hour.cluster, recorder.hour.observedMs).filter { $1 > 0 }
        #expect(observed.map { Int(($0.requests * 1e5 / Float($1)).rounded()) } == Array(repeating: 1_000, count: 6))
    }

    /// A clock that is slightly behind is still in the previous step.
    @Test(arguments: [(0, 100), (-15_000, 99), (25_000, 101), (86_400_000, 100), (-86_400_000, 100)])
    func aMergeAlignsClocksAndCanBeRepeated(offsetMs: Int, step: Int) throws {
        var (own, other) = (Hour(), Hour())
        own.advance(toMs: Self.noon + 10_000)
        other.advance(toMs: own.nowMs + Int64(offsetMs))
        (other.observedMs[100], other.cluster[100].requests) = (30_000, 7)
        for _ in 0..<2 { own.merge(try #require(Hour(other.bytes))) }
        #expect(own.cluster[step].requests == 7)
    }

    @Test func memoryIsBoundedAndFreedAfterAnHour() {
        var hour = Hour()
        hour.advance(toMs: Self.noon)
        let long = String(repeating: "x", count: 60)
        var one = hour
        one.backends[long + "1234"] = Hour.idle.map { _ in Hour.Sample(requests: 1e9, failures: 1e9, p50: 9, p99: 9) }
        #expect(hour.bytes.count + (one.bytes.count - hour.bytes.count) * 4_097 < 10 << 20)

        for number in 0..<4_200 { hour.update("\(long)\(number)") { $0.requests = 1 } }
        hour.advance(toMs: Self.noon + Hour.stepMs)
        #expect(hour.backends.count == 4_096)
        // Each allocation has at most 48 bytes of headers, and a dictionary's slot has 24 bytes.
        var bytes = hour.backends.capacity * 32
        for (name, samples) in hour.backends {
            bytes += name.utf8.count + samples.capacity * MemoryLayout<Hour.Sample>.stride + 96
        }
        #expect(bytes < 9 << 20)
        one.advance(toMs: Self.noon + 3_600_000)
        #expect(one.backends.isEmpty)
    }
}
