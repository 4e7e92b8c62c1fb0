// UnknownBootTests: a rebuilt node that has caught up keeps its vote when a peer names its lost run much later.

import Testing

@testable import Gossip
@testable import NodeAdminAPI
@testable import NodeDaemon

@Suite struct UnknownBootTests {
    @Test(arguments: [false, true]) func aFormerOwnerIsKilled(hasBackup: Bool) throws {
        let cluster = try SimulatedCluster.settled()
        let former = try #require(cluster.owner)
        let (id, successor) = (cluster.followers[0].id, cluster.followers[1].id)
        let backup = cluster[id].storage.image
        cluster[id].kill()
        try cluster.start(id)
        try cluster.run(for: .seconds(2))
        try cluster.request(.handover(to: successor))
        try cluster[id].loseDisk()
        if hasBackup { cluster[id].storage.image = backup }
        try startUnnoticed(id, in: cluster)
        try cluster.request(.handover(to: id))
        former.kill()
        try cluster.run(for: .seconds(3))
        #expect(cluster.owner?.id == id)
    }

    @Test func aNodeThatMissedTheRebuildReturns() throws {
        let cluster = try SimulatedCluster.settled(nodes: 5)
        let (id, away) = (cluster.followers[0].id, cluster.followers[1].id)
        cluster.world.isolate(away)
        try cluster[id].loseDisk()
        try startUnnoticed(id, in: cluster)
        cluster.heal()
        try cluster.run(for: .seconds(1))
        #expect(!cluster.world.trace.mention("its disk has no record"))
    }

    /// The node's greeting must reach the peers before their next regular message.
    private func startUnnoticed(_ id: String, in cluster: SimulatedCluster) throws {
        try cluster.run(for: .milliseconds(20))
        try cluster.start(id)
        try cluster.run(for: .seconds(4))
        try #require(!cluster[id].view.core.isRecovering && !cluster.world.trace.mention("its disk has no record"))
    }
}
