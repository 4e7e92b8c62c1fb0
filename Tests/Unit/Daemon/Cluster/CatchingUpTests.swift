// CatchingUpTests: a node that replays the log acts only on where it ends, and keeps files that are newer than a revision.

import Foundation
import Testing

@testable import Gossip
@testable import NodeAdminAPI
@testable import NodeConfiguration
@testable import NodeDaemon
@testable import NodeRollout
@testable import NodeSupport
@testable import Proxy

@Suite struct CatchingUpTests {
    enum Absence: CaseIterable { case lostDisk, off, cutOff, frozen }

    private let cluster: SimulatedCluster
    private let server = ServerID(backend: "api", server: "a")

    init() throws {
        cluster = try SimulatedCluster(Self.text(seconds: 20), files: ["office": "203.0.113.1\n"])
        try cluster.settle()
    }

    private static func text(seconds: Int) -> String {
        let rules = "rules: [{fromFile: 'office', answer: 403}], port: 80"
        return SimulatedCluster.text(
            SimulatedCluster.site.replacing("port: 80", with: rules) + "timeouts: {server: '\(seconds)s'},")
    }

    private static func change(seconds: Int, office: String? = nil) -> AdminRequest {
        let files = office.map { [["path": "office", "base64": Data($0.utf8).base64EncodedString()]] } ?? []
        return .change(
            .apply, ["text": text(seconds: seconds), "files": files, "atOnce": true, "overwrite": true, "yes": true])
    }

    private func succeed(_ request: AdminRequest) throws {
        let response = try cluster.request(request, on: try #require(cluster.leader).id)
        try #require(response.status == 200, "\(response.bodyText)")
        try cluster.run(for: .milliseconds(50))
    }

    private func edit(_ name: String, _ text: String) throws {
        for node in cluster.nodes {
            node.write(name, text)
            if node.isRunning { try cluster.request(.reload, on: node.id) }
        }
    }

    private func start(_ id: String) throws -> SimulatedNode {
        let node = try cluster.start(id)
        try cluster.run { node.view.revisions.isSettled }
        return node
    }

    @Test(arguments: Absence.allCases) func onlyTheEndOfTheLogHasEffects(absence: Absence) throws {
        // One ban stays, because lifting the last one would compact the log.
        try succeed(.bans(BanRequest(.ban(durationMs: 0, note: ""), [BanRequest.network("192.0.2.4")])))
        let id = cluster.followers[0].id
        switch absence {
        case .lostDisk: try cluster[id].loseDisk()
        case .off: cluster[id].kill()
        case .cutOff: cluster.world.isolate(id)
        case .frozen: cluster[id].process.isFrozen = true
        }
        try cluster.run(for: .seconds(2))
        let client = try #require(SocketAddress("192.0.2.3:1"))
        for seconds in 21...24 {
            try succeed(.setAdmin(server, .drain))
            try succeed(.bans(BanRequest(.ban(durationMs: 0, note: ""), [BanRequest.network("192.0.2.3")])))
            try succeed(Self.change(seconds: seconds))
            try succeed(.bans(BanRequest(.unban, [BanRequest.network("192.0.2.3")])))
            try succeed(.setAdmin(server, .ready))
        }
        for failing: Set<String> in [["10.0.0.22"], [], ["10.0.0.22"]] {
            cluster.world.failingServers = failing
            try cluster.run { cluster.leader?.usable("api").count == 2 - failing.count }
        }
        cluster.world.onChange = { [unowned cluster, server] in
            let node = cluster[id]
            if node.dataPlane.bans.contains(client) { cluster.world.fail("an old ban") }
            if node.view.table[server]?.admin == .drain { cluster.world.fail("an old drain") }
            if ![20_000, 24_000].contains(node.dataPlane.settings.timeouts.serverMs) {
                cluster.world.fail("an old revision")
            }
        }
        cluster.heal()
        try cluster.run { cluster[id].dataPlane.settings.timeouts.serverMs == 24_000 }
        #expect(!cluster[id].events(.ban).mention("192.0.2.3") && cluster[id].events(.admin).isEmpty)
        #expect(cluster[id].events(.serverDown).count == 1)
        cluster.world.onChange = {}
        try cluster.run(for: .seconds(1))
        try succeed(.setAdmin(server, .drain))
        #expect(cluster[id].events(.admin) == ["api/a set to drain"])
    }

    @Test func aNodeWithoutAQuorumUsesItsWholeLog() throws {
        try succeed(.setAdmin(server, .drain))
        try succeed(Self.change(seconds: 21))
        for node in cluster.nodes { node.kill() }
        let node = try cluster.start("n1")
        try cluster.run(for: .seconds(4))
        #expect(node.usable("api").map(\.host) == ["10.0.0.22"])
        #expect(node.view.revisions.log?.last?.number == 2)
    }

    @Test func aNodeThatReachesOnlyAFollowerCatchesUpThroughIt() throws {
        let id = cluster.followers[0].id
        cluster[id].kill()
        try cluster.run(for: .seconds(2))
        try succeed(Self.change(seconds: 21))
        try succeed(.setAdmin(server, .drain))
        cluster.world.cuts = [[id, try #require(cluster.leader).id]]
        let node = try start(id)
        #expect(node.read("triad.json5") == Self.text(seconds: 21))
        #expect(node.usable("api").map(\.host) == ["10.0.0.22"])
    }

    /// The edits return to the content of an earlier revision, so only the peers and the files' times tell their age.
    @Test(arguments: [Absence.lostDisk, .off]) func currentFilesStay(absence: Absence) throws {
        try succeed(Self.change(seconds: 21, office: "203.0.113.2\n"))
        let old = cluster.followers[0]
        if absence == .lostDisk { try old.loseDisk() } else { old.kill() }
        try cluster.run(for: .seconds(2))
        for seconds in 22...25 { try succeed(Self.change(seconds: seconds, office: "203.0.113.\(seconds)\n")) }
        try edit("triad.json5", Self.text(seconds: 21))
        try edit("office", "203.0.113.2\n")
        let node = try start(old.id)
        #expect(node.read("triad.json5") == Self.text(seconds: 21))
        #expect(node.read("office") == "203.0.113.2\n")
        try succeed(Self.change(seconds: 30, office: "203.0.113.30\n"))
        #expect(node.read("office") == "203.0.113.30\n")
    }

    @Test(arguments: [Absence.lostDisk, .off]) func outdatedFilesAreReplaced(absence: Absence) throws {
        try succeed(Self.change(seconds: 21))
        let old = cluster.followers[0]
        if absence == .lostDisk { try old.loseDisk() } else { old.kill() }
        try cluster.run(for: .seconds(2))
        try succeed(Self.change(seconds: 22, office: "203.0.113.2\n"))
        try succeed(Self.change(seconds: 23))
        let node = try start(old.id)
        #expect(node.read("triad.json5") == Self.text(seconds: 23))
        #expect(node.read("office") == "203.0.113.2\n")
    }

    /// The first content was only replaced by a revision, and the second was sent by one.
    @Test(arguments: [Absence.lostDisk, .off], ["203.0.113.1\n", "203.0.113.2\n"])
    func aFreshCopyOfAnOldFileIsReplaced(absence: Absence, content: String) throws {
        try succeed(Self.change(seconds: 21, office: "203.0.113.2\n"))
        let old = cluster.followers[0]
        if absence == .lostDisk { try old.loseDisk() } else { old.kill() }
        try cluster.run(for: .seconds(2))
        try succeed(Self.change(seconds: 21, office: "203.0.113.3\n"))
        old.write("office", content)
        #expect(try start(old.id).read("office") == "203.0.113.3\n")
    }

    /// Each node renews the file by itself. The last revision stores the leader's version, but doesn't replace it.
    @Test(arguments: [false, true]) func theTimeDecidesForUnknownContent(isRenewedLater: Bool) throws {
        try succeed(Self.change(seconds: 21))
        let old = cluster.followers[0]
        old.kill()
        if !isRenewedLater { old.write("office", "203.0.113.7\n") }
        try cluster.run(for: .seconds(2))
        try succeed(Self.change(seconds: 22, office: "203.0.113.2\n"))
        if isRenewedLater { try edit("office", "203.0.113.7\n") }
        let other = [["path": "other", "base64": "eA=="]]
        try succeed(.change(.apply, ["text": Self.text(seconds: 23), "files": other, "atOnce": true]))
        for node in cluster.running { node.write("office", "203.0.113.8\n") }
        #expect(try start(old.id).read("office") == (isRenewedLater ? "203.0.113.7\n" : "203.0.113.2\n"))
    }

    @Test func aFileThatHasStayedTakesPartInARollback() throws {
        try succeed(Self.change(seconds: 21))
        let old = cluster.followers[0]
        old.kill()
        try cluster.run(for: .seconds(2))
        try succeed(Self.change(seconds: 22, office: "203.0.113.2\n"))
        try succeed(Self.change(seconds: 23, office: "203.0.113.1\n"))
        let node = try start(old.id)
        try succeed(.change(.rollback, ["atOnce": true]))
        #expect(node.read("office") == "203.0.113.2\n")
    }

    @Test func aRestoredFileIsReplacedAlthoughTheConfigurationIsCurrent() throws {
        try succeed(Self.change(seconds: 21))
        let old = cluster.followers[0]
        try old.loseDisk()
        try cluster.run(for: .seconds(2))
        try succeed(Self.change(seconds: 21, office: "203.0.113.2\n"))
        #expect(try start(old.id).read("office") == "203.0.113.2\n")
    }

    /// With a rollback, the revision that it undoes leaves the history just before the rollback itself would. The nodes
    /// then remove the content, so the file must come from a peer that uses it.
    @Test(arguments: [Absence.lostDisk, .off], [false, true])
    func aFileOutlastsTheHistoryOfItsRevision(absence: Absence, isRolledBack: Bool) throws {
        try succeed(Self.change(seconds: 21, office: "203.0.113.2\n"))
        let old = cluster.followers[0]
        if absence == .lostDisk { try old.loseDisk() } else { old.kill() }
        try cluster.run(for: .seconds(2))
        try succeed(Self.change(seconds: 22, office: "203.0.113.3\n"))
        if isRolledBack {
            try succeed(Self.change(seconds: 23, office: "203.0.113.4\n"))
            try succeed(.change(.rollback, ["atOnce": true]))
        }
        for step in 0..<RevisionLog.countMax - (isRolledBack ? 1 : 0) { try succeed(Self.change(seconds: 30 + step)) }
        for node in cluster.running {
            let history = node.view.snapshot(node.drivers.inspectors).file.history
            for name in Disk.names(in: history.folder) ?? [] { Disk.setModified("\(history.folder)/\(name)", ms: 0) }
        }
        try succeed(Self.change(seconds: 99))
        for node in cluster.running { #expect(!hasInHistory("203.0.113.", node)) }
        old.write("office", "203.0.113.2\n")
        let node = try start(old.id)
        #expect(node.read("office") == "203.0.113.3\n")
        try cluster.run(for: .seconds(2))
        #expect(!hasInHistory("203.0.113.4", node))
    }

    private func hasInHistory(_ content: String, _ node: SimulatedNode) -> Bool {
        let folder = node.view.snapshot(node.drivers.inspectors).file.history.folder
        return (Disk.names(in: folder) ?? []).contains { name in
            let bytes = (try? Disk().read("\(folder)/\(name)", limit: History.bytesMax)) ?? []
            return String(decoding: bytes, as: UTF8.self).contains(content)
        }
    }

    @Test(arguments: [false, true]) func theLaterOfAnEditAndAMissedRevisionWins(isEditLater: Bool) throws {
        try succeed(Self.change(seconds: 21))
        let old = cluster.followers[0]
        old.kill()
        if !isEditLater { old.write("triad.json5", Self.text(seconds: 99)) }
        try cluster.run(for: .seconds(2))
        try succeed(Self.change(seconds: 22))
        if isEditLater { old.write("triad.json5", Self.text(seconds: 99)) }
        #expect(try start(old.id).read("triad.json5") == Self.text(seconds: isEditLater ? 99 : 22))
    }

    @Test func aFileFromBeforeTheFirstRevisionIsReplaced() throws {
        let old = cluster.followers[0]
        func editOthers(seconds: Int) throws {
            for node in cluster.running {
                node.write("triad.json5", Self.text(seconds: seconds))
                try cluster.request(.reload, on: node.id)
            }
        }
        old.kill()
        try cluster.run(for: .seconds(2))
        try editOthers(seconds: 21)
        try succeed(Self.change(seconds: 22))
        try editOthers(seconds: 23)
        #expect(try start(old.id).read("triad.json5") == Self.text(seconds: 22))
    }

    @Test(arguments: [0, 20, 40, 60, 80, 120, 200]) func aDiskIsLostDuringAChange(afterMs: Int) throws {
        try succeed(Self.change(seconds: 21))
        let old = cluster.followers[0]
        let call = try #require(cluster.leader).statusPort.post(Self.change(seconds: 22, office: "203.0.113.2\n"))
        try cluster.run(for: .milliseconds(afterMs))
        try old.loseDisk()
        let node = try start(old.id)
        try cluster.run { call.response != nil }
        try cluster.run { cluster.nodes.allSatisfy { $0.dataPlane.settings.timeouts.serverMs == 22_000 } }
        #expect(node.read("office") == "203.0.113.2\n")
    }
}
