// RosterTests: who belongs to the cluster, and which majorities decide while that changes.

import Testing

@testable import Gossip
@testable import Simulation

@Suite("Roster") struct RosterTests {
    private static let leaseTerms = Timing.standard.leaseTerms
    private static func nodes(_ names: String...) -> [Roster.Node] { names.map { Roster.Node(name: $0, address: [1]) } }
    private let three = Roster(founding: nodes("n1", "n2", "n3"), leaseTerms: leaseTerms)

    private func isMajority(_ roster: Roster, _ names: String...) -> Bool {
        roster.isMajority { names.contains(roster.name($0)) }
    }

    @Test func whileMembersChangeBothSetsHaveToAgree() {
        var roster = three
        roster.addLearners(Self.nodes("n3", "n4", "n5"))
        #expect(isMajority(roster, "n1", "n2") && !isMajority(roster, "n3", "n4", "n5"), "who learns doesn't count")
        roster.beginChange(to: Self.nodes("n3", "n4", "n5"))
        #expect(!isMajority(roster, "n1", "n2") && !isMajority(roster, "n3", "n4", "n5"))
        #expect(isMajority(roster, "n1", "n3", "n4"))
        roster.endChange()
        #expect(isMajority(roster, "n4", "n5") && !isMajority(roster, "n1", "n2", "n3"))
        #expect(roster.nodes.map(\.name) == ["n3", "n4", "n5"] && roster.members.count == 5)
    }

    @Test func theHighestThatAMajorityReaches() {
        var roster = three
        let matches = ["n1": 9, "n2": 7, "n3": 5, "n4": 2, "n5": 1]
        func agreed() -> Int? { roster.agreed { matches[roster.name($0)] } }
        #expect(agreed() == 7)
        roster.addLearners(Self.nodes("n4", "n5"))
        roster.beginChange(to: Self.nodes("n1", "n2", "n3", "n4", "n5"))
        #expect(agreed() == 5)
    }

    @Test func aSeatIsKeptAndThenSomebodyElses() throws {
        var roster = three
        roster.free(MemberID(1))
        #expect(roster.member(named: "n3") == MemberID(2))
        roster.addLearners(Self.nodes("n9"))
        #expect(roster.member(named: "n9") == MemberID(1))
        #expect(roster.moves(from: Roster(founding: Self.nodes("a", "n1", "n3"), leaseTerms: Self.leaseTerms)))
        let back = try #require(Roster(roster.encode()))
        #expect(back == roster)
        #expect(Roster(roster.encode().dropLast()) == nil && Roster([]) == nil)
    }

    @Test func aNodeGoesByItsDiskAndThenByItsFile() {
        let file = Self.nodes("a", "n1", "n3")
        func start(_ name: String, _ recovered: RecoveredState) -> (roster: Roster, me: MemberID) {
            Roster.atStart(recovered, of: name, wanted: file, timing: .standard)
        }
        let fresh = start("n3", RecoveredState())
        #expect(fresh.me == MemberID(2) && fresh.roster.nodes.map(\.name) == ["a", "n1", "n3"])
        var disk = RecoveredState(votesFromTerm: 0)
        disk.lastRoster = three
        #expect(start("n3", disk) == (three, MemberID(2)), "by whom it went before the log says")
        disk.entries = [Entry(index: 1, term: 1, request: nil, command: three.command)]
        disk.lastRoster = nil
        #expect(start("n3", disk) == (three, MemberID(2)))
        let guest = start("a", disk)
        #expect(guest.me == MemberID(3) && !guest.roster.votes(guest.me) && guest.roster.nodes == three.nodes)
        disk.votesFromTerm = nil
        let lost = start("n3", disk).roster
        #expect(
            lost.member(named: "a") != nil && lost.nodes == three.nodes,
            "what it knows may be old: it hears its file's, too")
    }

    @Test func aNewMemberInheritsNoRequestHistory() {
        var table = BackendTable()
        let server = ServerID(backend: "api", server: "a")
        func apply(_ command: Command, _ index: UInt64, by request: RequestID? = nil) {
            _ = table.apply(Entry(index: index, term: 1, request: request, command: command))
        }
        apply(three.command, 1)
        apply(.setWeight(server, weight: 3), 2, by: RequestID(origin: MemberID(1), boot: 9, number: 5))
        var next = three
        next.free(MemberID(1))
        apply(next.command, 3)
        next.addLearners(Self.nodes("n9"))
        apply(next.command, 4)
        apply(.setWeight(server, weight: 7), 5, by: RequestID(origin: MemberID(1), boot: 8, number: 1))
        #expect(table[server]?.weight == 7)
    }

    @Test func theLogCarriesIt() {
        let entry = Entry(index: 1, term: 1, request: nil, command: three.command)
        #expect(Entry.decode(entry.encode())?.command.roster == three)
        let long = (0..<7).map {
            Roster.Node(name: String(repeating: "n", count: 63) + "\($0)", address: Array(repeating: 1, count: 20))
        }
        #expect(Roster(founding: long, leaseTerms: Self.leaseTerms).fits)
    }
}

@Suite("Members in a cluster") struct MembersTests {
    /// Three machines whose files name them all.
    private func world(spares: Int = 2) -> ClusterWorld {
        var settings = ClusterSettings()
        settings.gated = [true, true, true]
        settings.spares = spares
        return ClusterWorld(seed: 3, settings)
    }

    private func use(_ names: [Int], at nodes: [Int], in world: ClusterWorld) {
        for node in nodes {
            world.nodes[node].file.nodes = names.map { Roster.Node(name: "n\($0)") }
            world.step(node, .wanted(world.nodes[node].file.nodes))
        }
    }

    @Test func aNewClusterWaitsForAllItsNodesUnlessAnOperatorKnowsBetter() throws {
        let world = world()
        world.isolate(2)
        world.run(.seconds(3))
        #expect(world.leader == nil)
        let first = try #require(world.nodes[0].member)
        #expect(first.awaitedFounders(now: world.local(0)) == [MemberID(2)])
        #expect(first.forceProblem(now: world.local(0)) == nil)
        world.step(0, .forceLeader)
        #expect(world.run(atMost: .seconds(3)) { $0.owners.count == 1 && $0.leader != nil })
        world.heal()
        #expect(world.run(atMost: .seconds(5)) { $0.hasConverged && $0.nodes[2].member?.isRecovering == false })
        #expect(world.violation == nil)
    }

    @Test func aNodeThatWasAwayWhileAllOthersWereReplacedFindsThem() {
        let world = world()
        #expect(world.run(atMost: .seconds(3), until: \.hasConverged))
        world.killMain(0)
        use([0, 1, 3], at: [1, 2, 3, 4], in: world)
        #expect(world.run(atMost: .seconds(8)) { $0.voters.sorted() == [0, 1, 3] })
        use([0, 3, 4], at: [1, 3, 4], in: world)
        #expect(world.run(atMost: .seconds(8)) { $0.voters.sorted() == [0, 3, 4] && $0.leader != 1 })
        world.killMain(1)
        world.killMain(2)
        world.nodes[0].file.nodes = world.nodes[3].file.nodes
        world.start(0)
        #expect(world.run(atMost: .seconds(15)) { $0.nodes[0].roster?.nodes.map(\.name) == ["n0", "n3", "n4"] })
        #expect(world.violation == nil)
    }

    @Test func removedNodesThatHearOnlyEachOtherCanJoinAgain() {
        let world = world(spares: 5)
        #expect(world.run(atMost: .seconds(3), until: \.hasConverged))
        for members in [[2, 3, 4], [4, 5, 6], [5, 6, 7]] {
            use(members, at: Array(0...7), in: world)
            #expect(world.run(atMost: .seconds(20)) { $0.voters.sorted() == members }, "\(world.portrait)")
            world.run(.seconds(3))
        }
        // After a restart, the removed nodes know of no committed entries that they could pass on.
        let (removed, members) = (Array(0...4), [0, 1, 5, 6, 7])
        for node in removed {
            world.killMain(node)
            world.start(node)
        }
        use(members, at: removed, in: world)
        world.run(.seconds(6))
        use(members, at: [5, 6, 7], in: world)
        #expect(world.run(atMost: .seconds(20)) { $0.voters.sorted() == members }, "\(world.portrait)")
        #expect(world.violation == nil)
    }

    /// A joining node numbers the members from its file, so its slot may be that of a member with later requests.
    @Test(
        arguments: [("n1", 9, false), ("n1", 5, false), ("n9", 9, false), ("n9", 5, true)] as [(String, UInt64, Bool)])
    func aSnapshotAcknowledgesOnlyTheNodesOwnChange(slotHolder: String, boot: UInt64, isAcknowledged: Bool) {
        func roster(_ names: String...) -> Roster {
            Roster(founding: names.map { Roster.Node(name: $0) }, leaseTerms: Timing.standard.leaseTerms)
        }
        let slot = MemberID(2)
        let server = ServerID(backend: "api", server: "a")
        let change = Command.setWeight(server, weight: 3)
        var table = BackendTable()
        _ = table.apply(Entry(index: 1, term: 1, request: nil, command: roster("a", "b", slotHolder).command))
        _ = table.apply(
            Entry(index: 2, term: 1, request: RequestID(origin: slot, boot: boot, number: 1), command: change))
        var progress = PeerProgress()
        progress.begin(Snapshot(lastIndex: 2, lastTerm: 1, bytes: table.encode()))

        let configuration = ClusterConfiguration(
            roster: roster("a", "b", "n9"), me: slot, wanted: [], timing: .standard, fencing: .wait, hasVIP: false,
            digest: 7, leadership: LeadershipRules(), servers: [server])
        let now = Instant(nanoseconds: 1_000_000_000)
        var member = Member(configuration, recovered: RecoveredState(), boot: 5, seed: 1, now: now)
        member.step(.propose(change, RequestID(origin: slot, boot: 5, number: 1)), now: now)
        if let chunk = progress.snapshot?.nextChunk(term: 1) {
            member.step(.message(.snapshot(chunk), from: MemberID(0), boot: 1), now: now)
        }
        var outcomes: [Outcome] = []
        while let effect = member.nextEffect() {
            if case .answer(_, let outcome) = effect { outcomes.append(outcome) }
        }
        #expect(member.appliedIndex == 2)
        #expect(outcomes == (isAcknowledged ? [.done] : []))
    }

    @Test func aClusterWithSlowDisksStartsWithLongerTimeouts() throws {
        let world = world()
        try #require(world.run(atMost: .seconds(3)) { $0.hasConverged && $0.nodes[0].member?.hasAgreedMembers == true })
        world.run(.milliseconds(100))
        for node in 0..<3 {
            world.crash(node)
            world.nodes[node].file.timing = ClusterFile.timings[2]
            world.nodes[node].disk.lasting = 700_000_000...800_000_000
        }
        for node in 0..<3 { world.start(node) }
        #expect(world.run(atMost: .seconds(10)) { $0.hasLeader && $0.isServed }, "\(world.portrait)")
        #expect(world.violation == nil)
    }
}
