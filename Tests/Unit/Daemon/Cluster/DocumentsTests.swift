// DocumentsTests: `Documents`, `AgreedCertificates` and `CertificateRequests` in a simulated cluster.

import Testing

@testable import NodeCertificates
@testable import NodeDaemon

extension SimulatedCluster {
    /// Writes as the scout of n1.
    @discardableResult
    fileprivate func write(_ name: String, _ bytes: [UInt8]?, replacing revision: UInt64 = 0) throws -> WrittenDocument
    {
        let scout = self["n1"].scout
        let count = scout.documentResults.count
        scout.documentChanges.append(DocumentChange(name: name, bytes: bytes, replaced: revision))
        try run { scout.documentResults.count > count }
        return try scout.documentResults[count].get()
    }
}

@Suite struct DocumentsTests {
    @Test func aWriteReachesAllNodesAndNamesTheRevisionThatItReplaces() throws {
        let cluster = try SimulatedCluster.settled()
        let bytes = [UInt8](repeating: 7, count: 5_000)
        let written = try cluster.write("test", bytes)
        #expect(written.isEverywhere)
        try cluster.run { cluster.nodes.allSatisfy { $0.view.core.table.documents["test"]?.bytes == bytes } }
        let problem = #expect(throws: DocumentError.self) { try cluster.write("test", [1]) }
        #expect(problem?.isOvertaken == true)
        #expect(try cluster.write("test", nil, replacing: written.revision).revision == 0)
    }
}

@Suite struct AgreedCertificatesTests {
    @Test func theLeaderOrdersAndAllNodesHaveTheChallenge() throws {
        let cluster = try SimulatedCluster.settled()
        try cluster.run { cluster.nodes.allSatisfy { $0.scout.duty?.leads == $0.view.leads } }
        var order = AgreedOrder(names: ["a.example"], directory: "https://ca.example")
        order.proofs = [ACMEProof(type: .http, name: "a.example", token: "t", authorization: "t.k")]
        try cluster.write(
            "order.a", Vault(gossipKeys: cluster["n1"].view.documentKeys).seal(order.bytes, as: "order.a"))
        try cluster.run { cluster.nodes.allSatisfy { $0.view.certificates.proofs == order.proofs } }
    }
}

@Suite struct CertificateRequestsTests {
    @Test func anOperatorSeesTheResultOfItsOwnRequest() throws {
        let cluster = try SimulatedCluster.settled()
        try cluster.write("certificate.a", [1, 2, 3])
        try cluster.run { cluster["n2"].view.certificates.unreadable == ["certificate.a"] }
        #expect(try cluster.request(.certificate(.remove(name: "certificate.a")), on: "n2").status == 200)
        #expect(try cluster.request(.certificate(.remove(name: "certificate.a")), on: "n2").status == 404)
        #expect(try cluster.request(.certificate(.add(pem: "no PEM"))).status == 409)
    }

    @Test func aRequestFailsWithoutAQuorum() throws {
        let cluster = try SimulatedCluster.settled()
        try cluster.write("certificate.a", [1, 2, 3])
        for id in ["n2", "n3"] { cluster[id].kill() }
        try cluster.run(for: .seconds(2))
        #expect(try cluster.request(.certificate(.remove(name: "certificate.a"))).status == 503)
    }
}
