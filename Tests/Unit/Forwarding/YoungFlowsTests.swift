// YoungFlowsTests: young flows make room before a server's source ports run out, and only then.

import Gossip
import Testing

@testable import NodeForwarding

@Suite struct YoungFlowsTests {
    private let path = KernelFlow.Path(
        vip: .init(high: 1, low: 0, port: 53), server: .init(high: 2, low: 0, port: 53), isIPv6: false, isUDP: true)

    private func flow(_ number: Int) -> KernelFlow {
        KernelFlow(client: .init(high: UInt64(number), low: 0, port: 1), source: path.vip, path: path, startMs: 0)
    }

    @Test(arguments: [0, 30_000]) func theOldestEndBeforeThePortsRunOut(sessions: Int) {
        var young = YoungFlows()
        var (open, copied) = (0, 0)
        for number in 0..<120_000 {
            // 8,000 a second.
            let now = Instant(nanoseconds: UInt64(number) * 125_000)
            if young.add(flow(number), now: now) { copied += 1 }
            open += 1
            guard number % 500 == 0 else { continue }
            let ended = young.makeRoom(used: [path.back: open + sessions], now: now)
            open -= ended.count
            #expect(open + sessions < 50_000 && ended.allSatisfy { Int($0.client.high) <= number - 8_000 })
            #expect(young.crowded(now: now).isEmpty)
        }
        #expect(copied == 8_192 && young.uncopied[path] == open && young.all.count == open)
    }

    @Test func flowsThatTimeOutByThemselvesAreLeftAlone() {
        var young = YoungFlows()
        let now = Instant(nanoseconds: 0)
        for number in 0..<60_000 {
            let isCopied = young.add(flow(number), now: now)
            young.remove(flow(max(number, 5_000) - 5_000))
            guard number % 500 == 0 else { continue }
            let ended = young.makeRoom(used: [path.back: 5_000], now: now)
            #expect(isCopied && ended.isEmpty)
        }
    }

    @Test func flowsThatEndWithinASecondAreReported() {
        var young = YoungFlows()
        for number in 0..<24_000 { _ = young.add(flow(number), now: Instant(nanoseconds: 0)) }
        let now = Instant(nanoseconds: 500_000_000)
        _ = young.makeRoom(used: [path.back: 24_000], now: now)
        #expect(young.crowded(now: now) == [path] && young.crowded(now: now.advanced(by: .seconds(10))).isEmpty)
    }
}
