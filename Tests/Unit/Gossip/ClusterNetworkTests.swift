// ClusterNetworkTests: a leader that misses a backend or loses packets, and the limit on the moves for that.

import Testing

@testable import Gossip
@testable import Simulation

@Suite("A leader with a faulty network") struct ClusterNetworkTests {
    private enum Backend {
        static let api: UInt64 = 1
        static let pay: UInt64 = 2
        static let shop: UInt64 = 4
    }

    private static let faults = [NetworkRun.Faults(missed: Backend.pay), NetworkRun.Faults(isLossy: true)]

    /// A cluster in which n0 leads. Slow heartbeats make minutes cheap.
    private func cluster(priorities: [Int] = []) throws -> NetworkRun {
        var settings = ClusterSettings.allGated
        settings.timing = Timing(
            heartbeat: .milliseconds(100), lease: .milliseconds(500), electionTimeoutMin: .milliseconds(600),
            electionTimeoutMax: .milliseconds(900))
        let run = NetworkRun(seed: 1, settings, priorities: priorities)
        run.loss = 30
        run.run(seconds: 3)
        run.world.step(0, .requestHandover(to: MemberID(0)))
        run.run(seconds: 1)
        try #require(run.world.owners == [0])
        return run
    }

    @Test(arguments: faults) func theOnlySoundNodeTakesOver(_ fault: NetworkRun.Faults) throws {
        let run = try cluster(priorities: [9, 5, 0])
        run.faults[0] = fault
        run.faults[1] = fault
        #expect(run.run(seconds: 7) == 1)
        #expect(run.world.owners == [2])
        #expect(run.run(seconds: 20) == 0, "priority doesn't bring the VIP back")
        run.faults[0] = NetworkRun.Faults()
        run.run(seconds: 13)
        #expect(run.world.owners == [0])
        #expect(run.world.violation == nil)
    }

    @Test(arguments: faults) func aSharedFaultMovesNothing(_ fault: NetworkRun.Faults) throws {
        let run = try cluster()
        run.faults = [fault, fault, fault]
        #expect(run.run(seconds: 15) == 0)
    }

    @Test func noticingADeadBackendFirstMovesNothing() throws {
        let run = try cluster()
        run.faults[0].missed = Backend.pay
        let handovers = run.run(seconds: 3)
        for node in 1...2 { run.faults[node].missed = Backend.pay }
        #expect(handovers + run.run(seconds: 10) == 0)
    }

    @Test func anyHandoverAvoidsANodeThatHasJustLostABackend() throws {
        let run = try cluster()
        run.faults[1].missed = Backend.pay
        run.run(seconds: 2)
        run.world.step(0, .requestHandover(to: nil))
        run.run(seconds: 1)
        #expect(run.world.owners == [2])
    }

    @Test func noSiteIsGivenUpForAnother() throws {
        let run = try cluster()
        run.faults = [Backend.api | Backend.pay, Backend.shop, Backend.shop].map { NetworkRun.Faults(missed: $0) }
        run.faults[0].isLossy = true
        #expect(run.run(seconds: 15) == 0)
        let observer = try #require(run.world.nodes[2].member)
        let missed = (0..<3).map { observer.missedBackends(of: MemberID($0), now: run.world.local(2)) }
        #expect(missed == [["api", "pay"], ["shop"], ["shop"]])
    }

    @Test(arguments: faults, [[], [9, 5, 0]]) func aFaultThatFollowsTheVIPMovesItTwice(
        _ fault: NetworkRun.Faults, priorities: [Int]
    ) throws {
        let run = try cluster(priorities: priorities)
        run.ownerFaults = fault
        #expect(run.run(seconds: 130) == 2)
        #expect(run.world.isServed && run.world.violation == nil)
    }

    @Test(arguments: faults) func faultsThatStayWithTheirNodesCostNoBudget(_ fault: NetworkRun.Faults) throws {
        let run = try cluster()
        for _ in 0..<3 {
            let leader = try run.world.someLeader()
            run.faults[leader] = fault
            #expect(run.run(seconds: 70) == 1)
            run.faults[leader] = NetworkRun.Faults()
        }
    }

    @Test func theBudgetReturnsAfterAnHour() {
        let start = Instant(nanoseconds: 1)
        var budget = MoveBudget()
        for node in 0..<2 { budget.record(.packetLoss, from: MemberID(node), now: start) }
        func allows(after seconds: Int) -> Bool {
            budget.reviewed(now: start.advanced(by: .seconds(seconds))) { _, _ in false }.allowsMove(for: .packetLoss)
        }
        #expect(budget.allowsMove(for: .missedBackend))
        #expect(!allows(after: 3599))
        #expect(allows(after: 3600))
    }
}
