// RefusalWatchTests: which rejections are reported, how often, and what is retained.

import Gossip
import Proxy
import Testing

@testable import NodeDaemon

@Suite struct RefusalWatchTests {
    private func notice(_ reason: String, frontend: String = "web", request: String = "GET /a") throws -> ProxyNotice {
        ProxyNotice(
            kind: .requestRefused, reason: reason, request: request,
            client: try #require(SocketAddress(address: "192.0.2.7", port: 5000)), frontend: frontend, backend: "api",
            server: "")
    }

    private func at(_ seconds: Int) -> Instant { Instant(nanoseconds: UInt64(seconds) * 1_000_000_000) }

    @Test func eachCauseIsToldOnceAMinuteAtEachPlace() throws {
        var watch = RefusalWatch()
        let (one, other) = (try notice("no host"), try notice("no host", frontend: "admin"))
        #expect(watch.record([one, other, try notice("no length")], now: at(0), atMs: 1).count == 3)
        #expect(watch.record([one, try notice("no host", request: "GET /b")], now: at(59), atMs: 2).isEmpty)
        #expect(watch.record([one], now: at(60), atMs: 3) == [one])
    }

    @Test func theLatestOfEachCauseStaysWithItsTime() throws {
        var watch = RefusalWatch()
        for number in 0..<40 { _ = watch.record([try notice("\(number)")], now: at(number), atMs: Int64(number)) }
        _ = watch.record([try notice("30", request: "GET /new")], now: at(41), atMs: 41)
        #expect(watch.latest.count == RefusalWatch.latestMax)
        #expect(watch.latest[0].notice.request == "GET /new" && watch.latest[0].atMs == 41)
        #expect(watch.latest.count { $0.notice.reason == "30" } == 1)
    }

    @Test func aLineSaysWhereWhatAndWhy() throws {
        #expect(try notice("no host").text.whole == "frontend web refused GET /a from 192.0.2.7: no host")
        var response = try notice("two lengths")
        (response.kind, response.server) = (.responseRefused, "api/api_1")
        #expect(response.text.whole == "server api/api_1: its response to GET /a was refused: two lengths")
    }
}
