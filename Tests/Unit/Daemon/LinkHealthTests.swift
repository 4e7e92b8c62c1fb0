// LinkHealthTests: how a link's history affects a node's fitness to own the VIP.

import Gossip
import Testing

@testable import NodeDaemon

@Suite struct LinkHealthTests {
    private var link = LinkHealth()

    private func at(_ seconds: Double) -> Instant { Instant(nanoseconds: UInt64(1e12 + seconds * 1e9)) }

    private func fault(_ seconds: Double, leads: Bool = false) -> LinkFault? {
        link.fault(leads: leads, now: at(seconds))
    }

    /// Goes at one time and comes back at another.
    private mutating func flap(_ from: Double, _ to: Double) {
        _ = link.record(.noCarrier, now: at(from))
        _ = link.record(nil, now: at(to))
    }

    @Test mutating func aLossCountsAtOnceForEverybody() {
        #expect(fault(0) == nil)
        var isNew = link.record(.off, now: at(1))
        #expect(isNew)
        #expect(fault(1) == .off && fault(1, leads: true) == .off)
        isNew = link.record(.off, now: at(2))
        #expect(!isNew)
        isNew = link.record(.missing, now: at(3))
        #expect(isNew && fault(3) == .missing)
        #expect(link.deadline(now: at(3)) == nil)
    }

    @Test mutating func aRestoredLinkMustProveStableExceptOnTheLeader() {
        flap(0, 5)
        #expect(fault(5) == .unproven && fault(5, leads: true) == nil)
        #expect(link.deadline(now: at(5)) == at(6))
        #expect(fault(6) == nil && link.deadline(now: at(6)) == nil)
    }

    @Test mutating func eachLossDoublesTheTrial() {
        var time = 0.0
        for trial in [1.0, 2, 4, 8, 16, 32, 60, 60, 60] {
            flap(time, time + 1)
            #expect(fault(time + 1 + trial - 0.01) == .unproven && fault(time + 1 + trial) == nil, "\(trial)")
            time += 2
        }
        flap(time + 400, time + 401)
        #expect(fault(time + 402) == nil, "what was five minutes ago is forgotten")
    }

    @Test mutating func anOwnerWhoseLinkComesAndGoesIsNotSpared() {
        flap(0, 0.1)
        flap(1, 1.1)
        #expect(fault(1.2, leads: true) == nil)
        flap(2, 2.1)
        #expect(fault(2.2, leads: true) == .unproven)
        #expect(fault(12.1, leads: true) == nil)
    }

    @Test mutating func whereNobodyElseServesThereIsNoTrial() {
        flap(0, 1)
        link.spare(now: at(1))
        #expect(fault(1) == nil && link.deadline(now: at(1)) == nil)
        flap(20, 21)
        #expect(fault(22.9) == .unproven && fault(23) == nil, "the loss counts all the same")
        for time in [30.0, 32, 34] { flap(time, time + 1) }
        link.spare(now: at(35))
        #expect(fault(35) == .unproven, "not one that goes all the time")
        _ = link.record(.off, now: at(60))
        link.spare(now: at(60))
        #expect(fault(60) == .off)
    }

    /// Three nodes on a bad switch: each has its link for three of four seconds.
    @Test func aFlappingLinkMovesTheVIPOnce() {
        var links = [LinkHealth(), LinkHealth(), LinkHealth()]
        var owner = 0
        var moves = 0
        for tick in 0..<6000 {
            let now = at(Double(tick) / 10)
            _ = links[0].record(tick % 40 < 10 ? .noCarrier : nil, now: now)
            if links[owner].fault(leads: true, now: now) != nil,
                let next = links.indices.first(where: { links[$0].fault(leads: false, now: now) == nil })
            {
                owner = next
                moves += 1
            }
        }
        #expect(moves == 1 && owner != 0)
    }

    @Test func theFaultsOfAllVIPsAreOneNumber() {
        let faults = LinkFault.noCarrier.rawValue << (15 * LinkFault.bits) | LinkFault.off.rawValue
        #expect(LinkFault.at(0, of: faults) == .off && LinkFault.at(15, of: faults) == .noCarrier)
        #expect((1..<15).allSatisfy { LinkFault.at($0, of: faults) == nil })
        #expect(faults < 1 << 62, "as a row of metrics takes it")
        #expect(LinkFault.at(0, of: 7) == nil, "of a later version")
    }
}
