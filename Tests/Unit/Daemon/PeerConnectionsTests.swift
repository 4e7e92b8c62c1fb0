// PeerConnectionsTests: when the owner tickles the clients of another node.

import Testing

@testable import Gossip
@testable import NodeDaemon

@Suite struct PeerConnectionsTests {
    private func at(_ milliseconds: Int) -> Instant { Instant(nanoseconds: UInt64(milliseconds) * 1_000_000) }

    /// When a peer's client is tickled in a minute, with steps of 100 ms.
    private func ticklesMs(
        cutOff: Range<Int>, silentFromMs: Int = .max, restartsAtMs: Int = .max, ownsFromMs: Int = 0,
        reportsFromMs: Int = .max
    ) -> [Int] {
        var peers = PeerConnections()
        let end = FlowRecord.Endpoint(high: 1 << 32, low: 0, port: 1)
        let change = FlowChange(slot: 0, record: FlowRecord(client: end, vip: end, isIPv6: false))
        _ = peers.receive(FlowDelta(after: 0, upTo: 1, changes: [change]), from: MemberID(1), boot: 1, now: at(0))
        return stride(from: 0, to: 60_000, by: 100).filter { now in
            if now >= reportsFromMs {
                let delta = FlowDelta(after: 1, upTo: 2, changes: [change])
                _ = peers.receive(delta, from: MemberID(1), boot: 1, now: at(now))
            }
            peers.observe(
                MemberID(1), boot: now < restartsAtMs ? 1 : 2, isServing: !cutOff.contains(now),
                lastContactAt: at(min(now, silentFromMs)), now: at(now))
            if now < ownsFromMs { peers.leaveToOwner(now: at(now)) }
            return now >= ownsFromMs && peers.nextRound(now: at(now))?.flows.count == 1
        }
    }

    @Test func aDeadNodesClientsAreTickledOnceNoPacketsGoThere() {
        #expect(ticklesMs(cutOff: 600..<60_000, silentFromMs: 0) == [1000, 1600, 3600, 8600])
        #expect(ticklesMs(cutOff: 3000..<60_000, silentFromMs: 0) == [3100, 3700, 5700, 10_700])
    }

    @Test func aNodeThatServesAgainKeepsItsClients() {
        #expect(ticklesMs(cutOff: 600..<900, silentFromMs: 0) == [])
        #expect(ticklesMs(cutOff: 600..<1200, silentFromMs: 0) == [1000])
    }

    @Test func aLateReportRestartsTheTicklesOnce() {
        #expect(ticklesMs(cutOff: 0..<60_000, reportsFromMs: 2000) == [1000, 1600, 2000, 2600, 4600, 9600])
    }

    @Test func aRestartLosesTheConnections() {
        #expect(ticklesMs(cutOff: 0..<0, restartsAtMs: 500) == [500, 1100, 3100, 8100])
    }

    @Test func aStandbyTicklesOnlyIfItTakesOverSoon() {
        #expect(ticklesMs(cutOff: 0..<60_000, ownsFromMs: 5000).first == 5000)
        #expect(ticklesMs(cutOff: 0..<60_000, ownsFromMs: 40_000) == [])
    }
}
