// TimelineRecordingTests: every node has one row for each happening, with its reason, whatever happens to the nodes.

import Testing

@testable import Gossip
@testable import NodeAdminAPI
@testable import NodeConfiguration
@testable import NodeDaemon
@testable import NodeStatus
@testable import NodeStorage

extension SimulatedCluster {
    /// The rows after the first, which is the cluster's start.
    fileprivate func expectOnAll(_ kinds: [Timeline.Row.Kind], line: Int = #line) throws {
        try run(for: .seconds(5))
        for node in running {
            let rows = node.timeline
            #expect(rows.dropFirst().map(\.kind) == kinds, "\(node.id), line \(line): \(rows.map(\.details))")
        }
    }
}

extension SimulatedNode {
    fileprivate var lastMove: Timeline.Row? { view.events.timeline.lastMove }
}

@Suite struct MoveRecorderTests {
    private static let faults: [Reason: @Sendable (SimulatedNode, SimulatedWorld) -> Void] = [
        .died: { node, _ in node.kill(withFence: true) },
        .killed: { node, _ in node.kill() },
        .stalled: { node, _ in node.process.isFrozen = true },
        .noQuorum: { node, world in world.isolate(node.id) },
        .linkLost: { node, world in
            node.machine.linkFaults["eth0"] = .noCarrier
            world.isolate(node.id)
        },
    ]

    @Test func aRestoredBackupDoesNotBackdateADeath() throws {
        let cluster = try SimulatedCluster.settled()
        let node = cluster.followers[0]
        let backup = node.journals.files
        try cluster.run(for: .seconds(1))
        _ = try cluster.request(.handover(to: node.id))
        try cluster.run(for: .seconds(3))
        for restores in [false, true] {
            cluster[node.id].kill(withFence: true)
            try cluster.run(for: .seconds(1))
            if restores { cluster[node.id].journals.files = backup }
            cluster.heal()
            try cluster.run(for: .seconds(5))
            #expect(cluster.leader?.moves.last?.reason?.endsProcess == true)
        }
    }

    @Test func aPowerLossSoonAfterAMoveKeepsItsReason() throws {
        let cluster = try SimulatedCluster.settled()
        try cluster.run(for: .seconds(3))
        let node = cluster.followers[0]
        let onDisk = node.journals.files["last-run"]
        try cluster.request(.handover(to: node.id))
        try cluster.run(for: .seconds(3))
        node.kill(withFence: true)
        node.journals.files["last-run"] = onDisk
        try cluster.run(for: .seconds(1))
        cluster.heal()
        try cluster.run(for: .seconds(5))
        #expect(cluster.leader?.moves.last?.reason == .died)

        // That end doesn't explain the next tenure's.
        try cluster.request(.handover(to: node.id))
        cluster.world.isolate(node.id)
        try cluster.run(for: .seconds(3))
        #expect(cluster.owner?.moves.last?.reason == .unreachable)
    }

    @Test func anEarlierVersionsShutdownDoesNotBecomeADeath() throws {
        let cluster = try SimulatedCluster.settled()
        let node = cluster.followers[0]
        node.send(.stopSignal)
        cluster.world.isolate(node.id)
        try cluster.run("the stop") { !node.isRunning }
        func records(in file: [UInt8]) -> [Journal.Record] { JournalFormat.decode(file[...]).records }
        node.journals.files = node.journals.files.mapValues { file in
            var old = records(in: file)
            for index in old.indices where old[index].key.hasPrefix("run ") {
                (old[index].key, old[index].rank) = ("end \(node.id) 1", 1)
            }
            return JournalFormat.encode(old)
        }
        cluster.heal()
        try cluster.run(for: .seconds(5))
        #expect(cluster[node.id].timeline.compactMap(\.reason).last == .stopped)
    }

    @Test func aHandoverIsNotBlamedOnALinkThatHasReturned() throws {
        let cluster = try SimulatedCluster.settled()
        let owner = try #require(cluster.owner)
        owner.machine.linkFaults = ["eth0": .noCarrier]
        try cluster.run(for: .milliseconds(20))
        cluster.heal()
        try cluster.run(for: .milliseconds(200))
        try #require(owner.ownsVIP)
        try cluster.request(.handover(to: nil))
        try cluster.run(for: .seconds(3))
        #expect(owner.moves.map(\.reason) == [.requested])
    }

    @Test(arguments: [Reason.died, .killed, .stalled, .noQuorum, .linkLost])
    func aFailoverGainsItsReasonWhenTheOwnerReturns(reason: Reason) throws {
        let cluster = try SimulatedCluster.settled()
        let first = try #require(cluster.owner)
        let standby = cluster.followers[0]
        Self.faults[reason]?(first, cluster.world)
        try cluster.run(for: .seconds(8))
        #expect(standby.moves.map(\.reason) == [reason == .killed ? .killed : .unreachable])
        cluster.heal()
        try cluster.expectOnAll([.nodeDown, .failover, .nodeUp])
        for node in cluster.nodes {
            #expect(node.moves.map(\.from) == [first.id] && node.moves.map(\.reason) == [reason])
            #expect(node.moves.allSatisfy { $0.isUnplanned && $0.durationMs ?? .max < 1_000 })
            #expect(node.timeline.first { $0.kind == .nodeDown }?.reason == reason)
        }
    }

    @Test(arguments: ["restart", "restart alone", "stop", "evacuation", "removal"])
    func plannedWorkIsAtNoMomentAnUnplannedMove(work: String) throws {
        let cluster = try SimulatedCluster.settled(nodes: work == "restart alone" ? 1 : 3)
        let owner = try #require(cluster.owner)
        let witness = cluster.followers.first?.id ?? owner.id
        #expect(owner.lastMove == nil)
        switch work {
        case "stop": owner.send(.stopSignal)
        case "evacuation": _ = owner.statusPort.post(.evacuate(owner.id))
        case "removal":
            let others = try Regex("\\{id: 'n[^\(witness.dropFirst())]'[^}]*\\},?")
            for node in cluster.nodes {
                node.write("triad.json5", SimulatedCluster.text().replacing(others, with: ""))
                node.send(.reloadSignal)
            }
        default: owner.send(.restart)
        }
        try cluster.run("the planned move") {
            for move in cluster.running.compactMap(\.lastMove) { try #require(!move.isUnplanned, "\(move.details)") }
            return cluster[witness].lastMove?.reason?.isPlanned == true
        }
        #expect(
            cluster[witness].lastMove?.text.hasSuffix("\(owner.id) was removed from the cluster") == (work == "removal")
        )
    }

    @Test(arguments: [false, true]) func theEndOfForcedModeHasARowAndIsNoFailover(losesElection: Bool) throws {
        let cluster = try SimulatedCluster.settled()
        let survivor = cluster.followers[0]
        for node in cluster.nodes where node !== survivor { node.kill(withFence: true) }
        try cluster.run(for: .seconds(5))
        try cluster.request(.forceLeader(node: survivor.id), on: survivor.id)
        try cluster.run("the forced VIP") { survivor.ownsVIP }
        if losesElection { survivor.storage.failure = "the disk is full" }
        cluster.heal()
        try cluster.run(for: .seconds(8))
        #expect(survivor.ownsVIP != losesElection)
        for node in cluster.running {
            #expect(node.timeline.count { $0.text.hasPrefix("\(survivor.id) is no longer forced") } == 1)
            #expect(node.moves.dropFirst().map(\.reason) == (losesElection ? [.quorumRestored] : []))
        }
    }

    @Test func aNodeThatStopsHasGivenItsReason() throws {
        let cluster = try SimulatedCluster.settled()
        cluster.owner?.send(.stopSignal)
        try cluster.run(for: .seconds(2))
        for node in cluster.running {
            #expect(node.moves.map { "\($0.kind) \($0.reason ?? .unknown)" } == ["handover stopped"])
        }
    }
}

@Suite struct PresenceRecorderTests {
    @Test(arguments: [1, 3]) func aPowerLossOfAllNodesIsRecordedAfterwards(nodes: Int) throws {
        let cluster = try SimulatedCluster.settled(nodes: nodes)
        try cluster.request(.setWeight(ServerID(backend: "api", server: "a"), 5))
        try cluster.run(for: .seconds(4))
        for node in cluster.nodes { node.kill(withFence: true) }
        try cluster.run(for: .seconds(30))
        cluster.heal()
        try cluster.run(for: .seconds(8))
        for node in cluster.nodes {
            let rows = node.timeline
            #expect(rows.count == 5 && rows[1].details == "api/a has weight 5", "\(rows.map(\.details))")
            let move = try #require(node.view.events.timeline.lastMove)
            #expect(move.reason == .died && 30_000...35_000 ~= move.durationMs ?? 0)
        }
    }
}

@Suite struct TimelineRecorderTests {
    @Test func aNodeThatCatchesUpAddsNoRows() throws {
        let cluster = try SimulatedCluster.settled()
        cluster.world.isolate(cluster.followers[0].id)
        try cluster.run(for: .seconds(4))
        try cluster.request(.setWeight(ServerID(backend: "api", server: "a"), 5), on: cluster.followers[1].id)
        try cluster.run(for: .seconds(10))
        cluster.heal()
        try cluster.expectOnAll([.nodeDown, .change, .nodeUp])
    }

    @Test func aNodeThatCatchesUpGivesNoOldEntryTheCurrentTime() throws {
        let cluster = try SimulatedCluster.settled()
        let late = cluster.followers[0]
        cluster.world.isolate(late.id)
        try cluster.run(for: .seconds(4))
        try cluster.request(.setWeight(ServerID(backend: "api", server: "a"), 5), on: cluster.followers[1].id)
        try cluster.run(for: .seconds(2))
        // The others have no record of the entry, as if an earlier version had applied it.
        for node in cluster.nodes where node.id != late.id {
            node.kill(withFence: true)
            node.journals.files = [:]
        }
        try cluster.run(for: .seconds(2))
        cluster.heal()
        try cluster.run(for: .seconds(8))
        #expect(late.view.core.table[ServerID(backend: "api", server: "a")]?.weight == 5)
        let recorded = late.view.events.journal.records.compactMap(KeptEvent.init).filter {
            $0.text.contains("has weight")
        }
        #expect(
            recorded.isEmpty, "\(late.id) has \(recorded), and its rows are \(late.timeline.map { ($0.atMs, $0.text) })"
        )
    }

    @Test func aForcedNodeRecordsItsOutages() throws {
        let cluster = try SimulatedCluster.settled()
        for node in cluster.nodes.dropFirst() { node.kill(withFence: true) }
        try cluster.run(for: .seconds(5))
        try cluster.request(.forceLeader(node: "n1"))
        cluster["n1"].scout.failing = ["api/a", "api/b"]
        try cluster.run("the row") { cluster["n1"].timeline.contains { $0.kind == .outage && $0.backend == "api" } }
    }

    @Test func aDeployAndAnEffectiveReloadAreOneRowEach() throws {
        let cluster = try SimulatedCluster.settled(nodes: 1)
        for keys in ["slowStart: '7s'", "slowStart: '7s'", "invalid: 1"] {
            try cluster.reload(SimulatedCluster.site(backend: keys))
        }
        try cluster.request(.deploy("api", ["10.0.0.31:80"], ["watch": "1s"]))
        try cluster.run(to: .deployed)
        try cluster.expectOnAll([.change, .deploy])
    }
}

@Suite struct JournalKeeperTests {
    @Test(arguments: [false, true]) func aDiskThatIsFullOrHangsOnlyDelaysTheFile(hangs: Bool) throws {
        let cluster = try SimulatedCluster.settled(nodes: 1)
        let node = cluster["n1"]
        try cluster.run(for: .seconds(1))
        if hangs { node.process.delays["journal-disk"] = .seconds(15) } else { node.journals.isFull = true }
        let before = node.journals.files["events"]
        try cluster.request(.setWeight(ServerID(backend: "api", server: "a"), 5))
        try cluster.run(for: .seconds(7))
        try cluster.expectOnAll([.change])
        #expect(try cluster.problems().mention("can't save events") && node.ownsVIP)
        #expect(node.journals.files["events"] == before)
        node.journals.isFull = false
        try cluster.run(for: .seconds(7))
        #expect(try cluster.problems() == [] && node.journals.files["events"] != before)
    }
}
