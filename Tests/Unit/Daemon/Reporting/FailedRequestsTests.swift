// FailedRequestsTests: a flood of failures reaches the standbys encrypted, and at a bounded rate.

import Testing

@testable import Gossip
@testable import NodeDaemon
@testable import NodeStorage
@testable import Proxy

@Suite struct FailedRequestsTests {
    private func failure(_ number: Int, atMs: Int64) -> RecordedRequest {
        var record = LogRecord(startMs: 1, client: .unspecified, frontend: 0, backend: -1)
        record.error = .noRoute
        return RecordedRequest(record: record, text: [], names: LogNames(), timeMs: atMs, serial: "\(number)")
    }

    @Test func aStandbyGetsAnEncryptedCopy() throws {
        let cluster = try SimulatedCluster.settled()
        try cluster.run(for: .seconds(2))
        let owner = try #require(cluster.owner)
        owner.dataPlane.failures = [failure(1, atMs: owner.view.wallMs)]
        try cluster.run(for: .seconds(3))
        let records = cluster.followers[0].view.failedRequests.journal.records
        #expect(records.map(\.origin) == [owner.id])
        #expect(records.allSatisfy { !String(decoding: $0.payload, as: UTF8.self).contains("no-route") })
    }

    @Test func aFloodIsCopiedUpToTheBurst() throws {
        let cluster = try SimulatedCluster.settled(nodes: 1)
        let node = cluster["n1"]
        node.dataPlane.failures = (0..<5_000).map { failure($0, atMs: node.view.wallMs) }
        try cluster.run(for: .seconds(2))
        let journal = node.view.failedRequests.journal
        #expect(1..<5_000 ~= journal.records.count)
        #expect(journal.size <= (1 << 20) + FailedRequests.bytesPerSecond)
    }
}
