// ReleasesTests: a node that lacks a release says so, ranks below the others, and fetches it.

import Gossip
import Testing

@testable import NodeDaemon
@testable import NodeSupport

@Suite struct ReleasesTests {
    @Test func theStatusNamesTheCommandUntilTheFirstPublish() throws {
        let cluster = try SimulatedCluster.settled(nodes: 1, SimulatedCluster.published)
        try cluster.run(for: .seconds(10))
        #expect(try cluster.problems().mention("run `triad publish docs FOLDER`"))
        #expect(try cluster.publish("page", id: 1).status == 200)
        try cluster.run(for: .seconds(2))
        #expect(try cluster.problems() == [])
        #expect(try cluster.status().sites.first?.releases.map(\.note) == ["page"])
        #expect(cluster["n1"].events(.release).mention("docs: published release"))
    }

    @Test func aNodeThatWasOffFetchesTheRelease() throws {
        let cluster = try SimulatedCluster.settled(SimulatedCluster.published)
        cluster["n3"].kill()
        try cluster.settle()
        #expect(try cluster.publish("page", id: 1).status == 200)
        let returned = try cluster.start("n3")
        try cluster.run("the release on n3") { returned.servedNote == "page" }
    }

    @Test func anOwnerThatCannotStoreTheReleaseHandsOver() throws {
        let cluster = try SimulatedCluster.settled(SimulatedCluster.published)
        #expect(try cluster.publish("page", id: 1).status == 200)
        let owner = try cluster.settle()
        let folder = "\(cluster.world.folder)/\(owner.id)/sites/docs"
        for name in Disk.names(in: folder) ?? [] { try Disk().remove("\(folder)/\(name)") }
        Disk.removeEmptyDirectory(folder)
        owner.write("sites/docs", "not a directory")
        try cluster.run("a handover") { cluster.running.contains { $0.ownsVIP && $0.id != owner.id } }
        #expect(try cluster.problems(of: owner.id).mention("lacks the current release of docs"))
    }
}
