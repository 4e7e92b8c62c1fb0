// LatencyTests: which bucket a time belongs to, and what percentiles are told from buckets.

import Testing

@testable import Proxy

@Suite struct LatencyTests {
    @Test func everyTimeHasTheBucketOfItsBounds() {
        let bounds = LatencyMetrics.boundsUs
        #expect(LatencyMetrics.bucketCount == bounds.count + 1)
        #expect(bounds == bounds.sorted() && Set(bounds).count == bounds.count)
        for (index, bound) in bounds.enumerated() {
            #expect(LatencyMetrics.bucket(us: bound) == index, "\(bound)")
            #expect(LatencyMetrics.bucket(us: bound + 1) == index + 1, "\(bound)")
        }
        #expect(LatencyMetrics.bucket(us: 0) == 0 && LatencyMetrics.bucket(us: .max) == bounds.count)
    }

    @Test func recordedLatenciesAreReadBack() {
        let counters = Counters()
        let writer = counters.writer
        for us in [50, 90, 700, 20_000_000] as [UInt64] { writer.answered(slot: 3, status: 200, us: us) }
        writer.answered(slot: ProxyLimits.serversMax - 1, status: 503, us: 260)
        writer.add(.errors, slot: 3)
        var metrics = LatencyMetrics()
        counters.add(to: &metrics, slot: 3)
        #expect(metrics.count == 4 && metrics.sumUs == 20_000_840)
        #expect(metrics.counts[0] == 2 && metrics.counts[3] == 1 && metrics.counts[16] == 1)
        var last = LatencyMetrics()
        counters.add(to: &last, slot: ProxyLimits.serversMax - 1)
        #expect(last.count == 1 && last.counts[2] == 1)
        #expect(counters.read(.errors, slot: 3) == 1 && counters.read(.requests, slot: 4) == 0)
        #expect(counters.read(.responses2, slot: 3) == 4 && counters.read(.responses5, slot: 3) == 0)
        #expect(counters.read(.responses5, slot: ProxyLimits.serversMax - 1) == 1)
    }

    @Test func percentilesAreWithinTheirBucket() throws {
        var metrics = LatencyMetrics()
        #expect(metrics.percentile(0.5) == nil)
        metrics.counts[3] = 90
        metrics.counts[6] = 10
        #expect(abs(try #require(metrics.percentile(0.45)) - 0.000_75) < 1e-9)
        #expect(abs(try #require(metrics.percentile(0.99)) - 0.0095) < 1e-9)
        #expect(metrics.percentile(1) == 0.01)
        metrics.counts[16] = 1000
        #expect(metrics.percentile(0.99) == 10)
    }
}
