// GossipFaultsTests: which datagram failures are reported, and which are transient.

import Glibc
import Gossip
import Testing

@testable import NodeDaemon

@Suite struct GossipFaultsTests {
    private var faults = GossipFaults(memberCount: 3)
    private let peer = MemberID(1)
    private let second: UInt64 = 1_000_000_000

    private func datagram(from sender: UInt8) -> [UInt8] { Array("TRIA".utf8) + [1, sender, 0] }

    @Test mutating func aSendThatGoesOnFailingIsTold() {
        for time in stride(from: second, to: 3 * second, by: 30_000_000) {
            faults.sent(to: peer, .failed(EPERM), now: time)
            #expect(faults.sendError(to: peer, now: time) == (time >= 2 * second ? EPERM : nil))
        }
        #expect(faults.sendError(to: MemberID(2), now: 3 * second) == nil)
        faults.sent(to: peer, .moved(70), now: 3 * second)
        #expect(faults.sendError(to: peer, now: 3 * second) == nil)
    }

    @Test mutating func aRefusalNamesItsReasonUntilTheyUnderstandEachOther() {
        for time in stride(from: second, to: 3 * second, by: 100_000_000) {
            faults.refused(datagram(from: 1), .badMAC, now: time)
            faults.refused(datagram(from: 2), .replayed, now: time)
            faults.refused(datagram(from: 9), .badMAC, now: time)
        }
        faults.refused([1, 2], .badMagic, now: 3 * second)
        #expect(faults.refusal(of: peer, now: 3 * second) == .badMAC)
        #expect(faults.refusal(of: MemberID(2), now: 3 * second) == nil, "any network repeats packets")
        faults.understood(peer)
        #expect(faults.refusal(of: peer, now: 3 * second) == nil)
    }

    @Test mutating func transientFaultsAreNotReported() {
        faults.refused(datagram(from: 1), .oldBoot, now: second)
        faults.greeted(by: peer, now: second)
        #expect(
            faults.refusal(of: peer, now: 5 * second / 2) == nil && !faults.isNotReceiving(peer, now: 5 * second / 2))
        // One late packet, and another one much later.
        faults.refused(datagram(from: 1), .oldBoot, now: 9 * second)
        #expect(faults.refusal(of: peer, now: 9 * second) == nil)
    }

    @Test mutating func aPeerThatKeepsGreetingIsReportedAsNotReceiving() {
        for time in stride(from: second, to: 3 * second, by: 100_000_000) { faults.greeted(by: peer, now: time) }
        #expect(faults.isNotReceiving(peer, now: 3 * second) && !faults.isNotReceiving(MemberID(2), now: 3 * second))
        #expect(!faults.isNotReceiving(peer, now: 6 * second), "it is gone")
    }
}
