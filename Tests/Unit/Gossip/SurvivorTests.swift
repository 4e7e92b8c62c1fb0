// SurvivorTests: the parts of serving alone that a simulated life doesn't reach: the hour, the stored record, a round's
// timing, lost links, session leases and refused changes.

import Testing

@testable import Gossip
@testable import Simulation

@Suite struct SurvivorTests {
    private static let names = ["a", "b", "c"]

    private func record(_ results: [LinkTest?]) -> SurvivorRecord {
        var record = SurvivorRecord()
        for (name, result) in zip(Self.names, results) {
            if let result { record.record(result, of: name, among: Self.names) }
        }
        return record
    }

    @Test func everyKnownTestMustHavePassed() {
        func doubt(_ results: LinkTest?...) -> LoneObstacle? { record(results).doubt(of: "a", among: Self.names) }
        #expect(doubt(.exempt, .passed, .passed) == nil)
        #expect(doubt(.exempt, .passed, nil) == nil)
        #expect(doubt(.passed, .exempt, .failed) == .hidden(from: ["c"]))
        #expect(doubt(.passed, .exempt, .untested) == .untested(by: ["c"]))
        #expect(doubt(nil, .exempt, .passed) == .untested(by: ["a"]))
        #expect(doubt(.exempt, nil, nil) == .untested(by: ["b", "c"]))
    }

    @Test func aRecordCountsForAnHourByAClockThatMayBeWrongEitherWay() {
        var record = SurvivorRecord()
        #expect(!record.isRecent(wallMs: 1_000))
        record.activeAtMs = 10_000_000
        #expect(record.isRecent(wallMs: 13_599_999) && record.isRecent(wallMs: 9_990_000))
        #expect(!record.isRecent(wallMs: 13_600_000) && !record.isRecent(wallMs: 0) && !record.isRecent(wallMs: .min))
    }

    @Test func aDamagedFileGivesTheEmptyRecord() {
        var record = record([.passed, .exempt, .failed])
        record.activeAtMs = 1_800_000_000_000
        record.isLeftBehind = true
        let bytes = record.bytes
        #expect(SurvivorRecord(bytes) == record)
        for length in bytes.indices { #expect(SurvivorRecord(Array(bytes[..<length])) == SurvivorRecord()) }
        #expect(SurvivorRecord(bytes + [0]) == SurvivorRecord())
    }

    /// Runs a search, in which the router answers one probe.
    private func search(answered: UInt64, endsAtMs: UInt64 = 500) -> LinkRound.Step? {
        var round = LinkRound(.search, at: Instant(nanoseconds: 0), after: 0)
        for milliseconds: UInt64 in [0, 150, 350] {
            _ = round.next(now: Instant(nanoseconds: milliseconds * 1_000_000))
        }
        round.hear(.routersAnswered(probe: answered))
        return round.next(now: Instant(nanoseconds: endsAtMs * 1_000_000))
    }

    @Test func silenceCountsOnlyWithAFreshAnswerOfTheRouter() {
        #expect(search(answered: 3) == .end(.vacant))
        #expect(search(answered: 2) == .end(.inconclusive))
        #expect(search(answered: 3, endsAtMs: 2_000) == .end(.inconclusive))
    }

    /// A cluster whose nodes have tested the link.
    private func testedWorld(_ adjust: (inout ClusterSettings) -> Void = { _ in }) throws -> ClusterWorld {
        var settings = ClusterSettings()
        settings.hasLink = true
        adjust(&settings)
        let world = ClusterWorld(seed: 1, settings)
        // The model of the data plane would inject faults of its own.
        world.isRepaired = true
        try #require(world.run(atMost: .seconds(10)) { $0.hasConverged })
        for node in world.nodes.indices {
            for server in settings.servers { world.observe(server, .up, at: node) }
        }
        for _ in 0..<3 {
            world.run(.seconds(1))
            world.tendSurvivors()
        }
        return world
    }

    @Test func aLoneOwnerRefusesAChangeAtOnce() throws {
        let world = try testedWorld()
        for node in [1, 2] { world.crash(node) }
        try #require(world.run(atMost: .seconds(3)) { $0.nodes[0].member?.servesAlone == true })
        world.propose(.setWeight(world.settings.servers[0], weight: 7), at: 0)
        guard case .unacknowledged(let reason) = world.answers.last?.outcome else {
            Issue.record("the change waits")
            return
        }
        #expect(reason.hasPrefix("nothing was changed"))
    }

    @Test(arguments: [false, true]) func aLoneOwnerWithoutServersStaysOnlyIfItHasReachedOneAlone(hasReached: Bool)
        throws
    {
        let world = try testedWorld()
        let withQuorum = world.local(0)
        for node in [1, 2] { world.crash(node) }
        try #require(world.run(atMost: .seconds(3)) { $0.nodes[0].member?.servesAlone == true })
        world.step(0, .serverResponded(checkBegunAt: hasReached ? world.local(0) : withQuorum))
        for server in world.settings.servers { world.observe(server, .down, at: 0) }
        world.run(.seconds(2))
        #expect(world.nodes[0].member?.servesAlone == hasReached)
        world.observe(world.settings.servers[0], .up, at: 0)
        #expect(world.run(atMost: .seconds(2)) { $0.nodes[0].member?.servesAlone == true })
    }

    @Test func aLoneOwnerWhoseServersHaveFailedKeepsTheVIPWhenTheQuorumReturns() throws {
        let world = try testedWorld()
        for node in [1, 2] { world.crash(node) }
        try #require(world.run(atMost: .seconds(3)) { $0.nodes[0].member?.servesAlone == true })
        world.run(.seconds(2))
        world.step(0, .serverResponded(checkBegunAt: world.local(0)))
        world.start(1)
        for server in world.settings.servers {
            for node in [0, 1] { world.observe(server, .down, at: node) }
        }
        #expect(!world.run(atMost: .seconds(5)) { $0.nodes[0].member?.holdsAddress != true })
        #expect(world.nodes[0].member?.role == .leader && world.nodes[0].member?.servesAlone == false)
    }

    @Test func aLoneOwnerHasNoSessionLeaseUntilItIsForced() throws {
        let world = try testedWorld { $0.hasSingleServer = true }
        func hasLease() -> Bool { world.nodes[0].member?.sessionLeaseEnd.map { world.local(0) < $0 } ?? false }
        #expect(hasLease())
        for node in [1, 2] { world.crash(node) }
        world.run(.seconds(4))
        #expect(world.nodes[0].member?.servesAlone == true && !hasLease())
        world.step(0, .forceLeader)
        #expect(world.run(atMost: .seconds(1)) { _ in hasLease() })
    }

    @Test(arguments: [Fencing.gate, .wait], [Timing.standard, .slow])
    func aNodeThatWasLeftBehindSitsOutEveryMoveOfAMajority(fencing: Fencing, timing: Timing) throws {
        let world = try testedWorld {
            $0.members = 5
            $0.fencing = fencing
            $0.gated = Array(repeating: true, count: 5)
            $0.timing = timing
        }
        world.isolate(0)
        try #require(world.run(atMost: .seconds(20)) { $0.nodes[0].member?.survivorRecord.isLeftBehind == true })
        for move in 0..<20 {
            let owner = try #require(world.owners.first)
            if move % 4 == 0 { world.step(owner, .requestHandover(to: nil)) } else { world.crash(owner) }
            try #require(world.run(atMost: .seconds(10)) { !$0.owners.isEmpty && !$0.isOwner(owner) })
            world.start(owner)
            try #require(!world.run(atMost: .milliseconds(1_000 + 70 * move)) { $0.isOwner(0) })
        }
        for node in 1..<5 { world.crash(node) }
        #expect(world.run(atMost: .seconds(10)) { $0.isOwner(0) })
        #expect(world.violation == nil)
    }

    @Test func aLeaderThatDiesJustBeforeATestDoesNotFailIt() throws {
        let world = try testedWorld { $0.timing = .slow }
        let last = try #require(world.followers.first)
        let nextTest = try #require(world.nodes[last].member?.survivorDeadline)
        world.run(world.local(last).duration(to: nextTest) - .milliseconds(10))
        for node in world.nodes.indices where node != last { world.crash(node) }
        #expect(world.run(atMost: .seconds(4)) { $0.owners == [last] })
    }

    @Test(arguments: 0..<3) func theLastOwnerGoesFirstWhenAllGossipIsBlocked(owner: Int) throws {
        let world = try testedWorld()
        world.step(try #require(world.leader), .requestHandover(to: MemberID(owner)))
        world.run(.seconds(2))
        try #require(world.owners == [owner])
        for node in world.nodes.indices { world.isolate(node) }
        #expect(!world.run(atMost: .seconds(4)) { $0.owners.contains { $0 != owner } })
        #expect(world.owners == [owner] && world.nodes[owner].member?.servesAlone == true)
        #expect(world.violation == nil)
    }

    @Test func aNodeWithAllItsLinksGoesBeforeTheLastOwner() throws {
        let world = try testedWorld()
        let leader = try #require(world.leader)
        let standbys = world.followers
        world.crash(standbys[0])
        world.isolate(leader)
        world.step(leader, .link(isUp: false))
        world.run(.seconds(4))
        #expect(world.owners == [standbys[1]])
    }

    @Test func aStandbyWithoutALinkLeavesTheVIPsToAnOwnerThatRestarts() throws {
        let world = try testedWorld()
        let owner = try #require(world.leader)
        let standbys = world.followers
        world.link?.hasInnerCarrier = [true, true, true]
        world.isolate(standbys[0])
        world.setInnerCarrier(of: standbys[0], false)
        world.crash(standbys[1])
        world.run(.seconds(8))
        world.crash(owner)
        world.run(.seconds(7))
        world.start(owner)
        #expect(world.run(atMost: .seconds(8)) { $0.owners == [owner] })
    }

    @Test(arguments: [true, false]) func aLoneOwnerThatLosesALinkYieldsToAFitNode(hasGossip: Bool) throws {
        let world = try testedWorld {
            $0.members = 5
            $0.gated = Array(repeating: true, count: 5)
        }
        let owner = try #require(world.leader)
        let standbys = world.followers
        world.link?.hasInnerCarrier = Array(repeating: true, count: 5)
        for node in standbys.dropFirst() { world.crash(node) }
        if !hasGossip { world.isolate(owner) }
        world.run(.seconds(8))
        try #require(world.owners == [owner])
        world.setInnerCarrier(of: owner, false)
        for server in world.settings.servers where !hasGossip { world.observe(server, .down, at: owner) }
        #expect(world.run(atMost: .seconds(8)) { $0.owners == [standbys[0]] })
    }

    @Test func aLoneOwnerWithoutALinkYieldsToANodeThatBecomesFit() throws {
        let world = try testedWorld {
            $0.members = 5
            $0.gated = Array(repeating: true, count: 5)
        }
        let owner = try #require(world.leader)
        let standbys = world.followers
        world.link?.hasInnerCarrier = Array(repeating: true, count: 5)
        for node in standbys.dropFirst() { world.crash(node) }
        for node in [standbys[0], owner] {
            world.run(.seconds(4))
            world.setInnerCarrier(of: node, false)
        }
        try #require(!world.run(atMost: .seconds(4)) { $0.owners != [owner] })
        world.setInnerCarrier(of: standbys[0], true)
        #expect(world.run(atMost: .seconds(4)) { $0.owners == [standbys[0]] })
    }

    @Test func aLoneOwnerGivesWayAtOnceToAnOwnerOnALinkThatReturns() throws {
        let world = try testedWorld()
        let lone = try #require(world.leader)
        world.link?.hasInnerCarrier = [true, true, true]
        world.link?.isBlocked[lone] = [true, true, true]
        for node in world.nodes.indices { world.link?.isBlocked[node][lone] = true }
        world.isolate(lone)
        world.setInnerCarrier(of: lone, false)
        try #require(world.run(atMost: .seconds(4)) { $0.nodes[lone].member?.servesAlone == true })
        world.run(.milliseconds(1_300))
        try #require(world.isOwner(lone))
        world.setInnerCarrier(of: lone, true)
        #expect(world.run(atMost: .milliseconds(50)) { !$0.isOwner(lone) })
    }

    @Test func aLoneOwnerAnnouncesAgainWhenItIsElected() throws {
        let world = try testedWorld()
        let lone = try #require(world.leader)
        for node in world.nodes.indices { world.isolate(node) }
        world.run(.seconds(6))
        try #require(world.nodes[lone].member?.servesAlone == true)
        world.heal()
        try #require(world.run(atMost: .seconds(2)) { $0.nodes[lone].member?.isForced == false })
        world.link?.routerEntry = nil
        #expect(world.run(atMost: .milliseconds(1_100)) { $0.link?.routerEntry == lone })
    }

    @Test func aNodeEndsItsCampaignWhenItMeetsTheOwner() throws {
        let world = try testedWorld()
        let standby = try #require(world.followers.first)
        world.isolate(standby)
        try #require(world.run(atMost: .seconds(4)) { $0.nodes[standby].member?.hasMetOwner == true })
        #expect(world.nodes[standby].member?.role == .follower)
    }

    @Test func aNodeThatWasOffForAnHourStaysQuiet() throws {
        let world = try testedWorld()
        for node in world.nodes.indices { world.crash(node) }
        world.run(.seconds(3_601))
        world.start(0)
        world.run(.seconds(5))
        #expect(world.owners.isEmpty && world.nodes[0].member?.loneObstacle(now: world.local(0)) == .outdated)
    }
}
