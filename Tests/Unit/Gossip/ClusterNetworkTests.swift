// ClusterNetworkTests: a leader that misses a backend, lacks an ability or loses packets, and the pauses between moves.

import Testing

@testable import Gossip
@testable import Simulation

@Suite("A leader with a faulty network") struct ClusterNetworkTests {
    private enum Backend {
        static let api: UInt64 = 1
        static let pay: UInt64 = 2
        static let shop: UInt64 = 4
    }

    private enum Lack {
        static let route: UInt64 = 8
        static let names: UInt64 = 32
        static let ipv6Route: UInt64 = 64
    }

    private static let faults = [
        NetworkRun.Faults(missed: Backend.pay), NetworkRun.Faults(missed: Lack.route), NetworkRun.Faults(isLossy: true),
    ]
    private static let noServer = NetworkRun.Faults(missed: Backend.api | Backend.pay | Backend.shop)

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

    @Test(arguments: [Backend.pay, Lack.route], [1, 2])
    func theSoundStandbyWinsTheElectionAfterACrash(_ gap: UInt64, faulty: Int) throws {
        let run = try cluster()
        run.loss = 0
        run.faults[faulty] = NetworkRun.Faults(missed: gap)
        run.run(seconds: 12)
        run.world.crash(0)
        for _ in 0..<40 {
            run.world.run(.milliseconds(100))
            #expect(!run.world.isOwner(faulty))
        }
        #expect(run.world.owners == [3 - faulty])
    }

    @Test(arguments: faults) func aSharedFaultMovesNothing(_ fault: NetworkRun.Faults) throws {
        let run = try cluster()
        run.faults = [fault, fault, fault]
        #expect(run.run(seconds: 15) == 0)
    }

    @Test(arguments: [Backend.pay, Backend.api, noServer.missed, Lack.route])
    func noticingASharedFaultFirstMovesNothing(_ missed: UInt64) throws {
        let run = try cluster()
        run.faults[0].missed = missed
        let handovers = run.run(seconds: 2)
        for node in 1...2 { run.faults[node].missed = missed }
        #expect(handovers + run.run(seconds: 10) == 0)
    }

    @Test func aLeaderThatReachesNoServerHasThemCheckedByAllNodes() throws {
        let run = try cluster()
        run.faults[0] = Self.noServer
        run.run(seconds: 2)
        var leader = try #require(run.world.nodes[0].member)
        leader.step(.tick, now: run.world.local(0).advanced(by: .milliseconds(300)))
        var effects: [Effect] = []
        while let effect = leader.nextEffect() { effects.append(effect) }
        for server in NetworkRun.servers {
            #expect(effects.contains(.probeNow(server)) && effects.contains(.send(.suspect(server), to: MemberID(2))))
        }
        #expect(run.run(seconds: 3) == 1)
    }

    @Test func aStallConfirmsNoGap() {
        let start = Instant(nanoseconds: 1)
        let members = [MemberID(0), MemberID(1)]
        var gaps = Gaps()
        gaps.add(
            .backend("pay"), results: [.missed, .met], of: members, before: gaps,
            confirmAt: start.advanced(by: .seconds(3)))
        gaps.discount(stallFrom: start.advanced(by: .seconds(1)), for: .seconds(5))
        #expect(gaps.missed(by: members[0], now: start.advanced(by: .seconds(7))).isEmpty)
        #expect(gaps.missed(by: members[0], now: start.advanced(by: .seconds(8))) == [.backend("pay")])
    }

    @Test func anOlderNodeIsNoBetterAndNoWorseForItsUnknownAbilities() throws {
        let run = try cluster()
        run.older = [1]
        run.faults[0].missed = Lack.route
        run.faults[2].missed = Lack.route
        #expect(run.run(seconds: 10) == 0)
        run.faults[0].missed = Backend.pay
        #expect(run.run(seconds: 8) == 1)
        #expect(run.world.owners == [1])
    }

    @Test func noAbilityIsGivenUpForAnother() throws {
        let run = try cluster()
        run.faults = [Lack.names, Lack.route, Backend.pay].map { NetworkRun.Faults(missed: $0) }
        #expect(run.run(seconds: 20) == 0)
    }

    @Test(arguments: [Lack.route, Lack.ipv6Route, Backend.pay]) func namesAreGivenUpForAnythingElse(_ missed: UInt64)
        throws
    {
        let run = try cluster()
        run.faults = [missed, Lack.names, Lack.names].map { NetworkRun.Faults(missed: $0) }
        #expect(run.run(seconds: 30) == 1)
    }

    @Test(arguments: [(Lack.ipv6Route, 1), (Lack.route, 0)])
    func onlyTheIPv6RouteIsGivenUpForABackend(_ lack: UInt64, moves: Int) throws {
        let run = try cluster()
        run.faults = [Backend.pay, lack, lack].map { NetworkRun.Faults(missed: $0) }
        #expect(run.run(seconds: 30) == moves)
    }

    @Test func theIPv6RouteIsKeptIfClientsHaveNoOther() throws {
        let run = try cluster()
        run.faults = [Backend.pay, Lack.ipv6Route, Lack.ipv6Route].map { NetworkRun.Faults(missed: $0 | Lack.route) }
        #expect(run.run(seconds: 20) == 0)
    }

    @Test(arguments: [Backend.pay, Lack.names]) func anyHandoverAvoidsANodeWithANewGap(_ missed: UInt64) throws {
        let run = try cluster()
        run.faults[1].missed = missed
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

    @Test(arguments: faults + [noServer], [[], [9, 5, 0]]) func aFaultThatFollowsTheVIPMovesItEverMoreRarely(
        _ fault: NetworkRun.Faults, priorities: [Int]
    ) throws {
        let run = try cluster(priorities: priorities)
        run.ownerFaults = fault
        // Pauses of 30, 60 and 120 seconds follow the first two moves.
        #expect([30, 40, 60, 90].map { run.run(seconds: $0) } == [2, 1, 1, 0])
        #expect(run.world.isServed && run.world.violation == nil)
    }

    @Test(arguments: faults) func faultsThatStayWithTheirNodesCauseNoPause(_ fault: NetworkRun.Faults) throws {
        let run = try cluster()
        for _ in 0..<3 {
            let leader = try run.world.someLeader()
            run.faults[leader] = fault
            #expect(run.run(seconds: 70) == 1)
            run.faults[leader] = NetworkRun.Faults()
            let member = try #require(run.world.nodes[leader].member)
            #expect(!member.fitness.pauses.contains { $0.isActive })
        }
    }

    @Test(arguments: faults) func aLastingFaultAfterShortOnesMovesTheVIP(_ fault: NetworkRun.Faults) throws {
        let run = try cluster()
        for _ in 0..<2 {
            let leader = try run.world.someLeader()
            run.faults[leader] = fault
            #expect(run.run(seconds: 12) == 1)
            run.faults[leader] = NetworkRun.Faults()
        }
        run.faults[try run.world.someLeader()] = fault
        #expect(run.run(seconds: 35) == 1)
    }

    @Test func thePauseDoublesUpToAnHourAndDecays() {
        var now = Instant(nanoseconds: 1)
        var pause = MovePause()
        func wait(seconds: Int) {
            for _ in 0..<seconds {
                now = now.advanced(by: .seconds(1))
                pause = pause.reviewed(now: now) { _ in false }
            }
        }
        for expected in [0, 30, 60, 120, 240, 480, 960, 1920, 3600, 3600] {
            pause.record(from: MemberID(0), now: now)
            #expect(pause.length ?? .zero == .seconds(expected))
            wait(seconds: expected)
            #expect(pause.length == nil)
        }
        wait(seconds: 8 * 600)
        pause.record(from: MemberID(0), now: now)
        #expect(pause.length == .seconds(30))
    }
}
