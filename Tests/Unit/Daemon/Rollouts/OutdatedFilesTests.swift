// OutdatedFilesTests: a node warns of a file only if a revision has replaced its content, and a peer has a newer one.

import Foundation
import Testing

@testable import NodeAdminAPI
@testable import NodeConfiguration
@testable import NodeDaemon

@Suite struct OutdatedFilesTests {
    private static let old = "203.0.113.1\n"

    private func cluster(sendsFile: Bool = true, hasWitness: Bool = false) throws -> SimulatedCluster {
        let site = SimulatedCluster.site.replacing(
            "port: 80", with: "rules: [{fromFile: 'office', answer: 403}], port: 80")
        let text = SimulatedCluster.text(site).replacing("id: 'n3'", with: "id: 'n3', votesOnly: \(hasWitness)")
        let cluster = try SimulatedCluster(text, files: ["office": Self.old])
        try cluster.settle()
        let files = sendsFile ? [["path": "office", "base64": Data("203.0.113.2\n".utf8).base64EncodedString()]] : []
        let change = AdminRequest.change(
            .apply, ["text": text.replacing("403", with: "404"), "files": files, "atOnce": true, "yes": true])
        try #require(cluster.request(change).status == 200)
        return cluster
    }

    private func warnings(in cluster: SimulatedCluster) throws -> [String] {
        try cluster.run(for: .seconds(9))
        return try cluster.problems().filter { $0.contains("outdated file") }
    }

    @Test(arguments: [false, true]) func replacedContentIsAWarningUntilAllServingNodesUseIt(hasWitness: Bool) throws {
        let cluster = try cluster(hasWitness: hasWitness)
        #expect(try warnings(in: cluster) == [])
        cluster["n2"].write("office", Self.old)
        #expect(try warnings(in: cluster).mention("node n2 uses an outdated file: unlike n1"))
        #expect(try warnings(in: cluster).mention("if you undid that change by hand"))
        for id in hasWitness ? ["n1"] : ["n1", "n3"] { cluster[id].write("office", Self.old) }
        #expect(try warnings(in: cluster) == [])
    }

    @Test func aReplacedAddressListIsAWarningAlthoughNoPeerHasTheRevisionsFile() throws {
        let cluster = try cluster()
        for (id, list) in ["n1": "203.0.113.7\n", "n2": Self.old, "n3": "203.0.113.7\n"] {
            cluster[id].write("office", list)
        }
        #expect(try warnings(in: cluster).mention("node n2 uses an outdated file"))
    }

    @Test(arguments: ["sent", "own"]) func otherFilesAreOutdatedOnlyBesideTheRevisionsVersion(onPeers: String) throws {
        let text = SimulatedCluster.text(
            SimulatedCluster.site.replacing("port: 80", with: "errorPages: {'503': 'busy.html'}, port: 80"))
        let cluster = try SimulatedCluster(text, files: ["busy.html": "old"])
        try cluster.settle()
        let files = [["path": "busy.html", "base64": Data("sent".utf8).base64EncodedString()]]
        try #require(cluster.request(.change(.apply, ["text": text, "files": files, "atOnce": true])).status == 200)
        for node in cluster.nodes {
            node.write("busy.html", node.id == "n2" ? "old" : onPeers)
            try cluster.request(.reload, on: node.id)
        }
        #expect(try warnings(in: cluster).isEmpty == (onPeers == "own"))
    }

    @Test func replacedPasswordsAreAWarningAlthoughNoPeerHasTheRevisionsFile() throws {
        func users(_ names: String...) -> String { names.map { "\($0):{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g=\n" }.joined() }
        let text = SimulatedCluster.text(
            SimulatedCluster.site.replacing("port: 80", with: "rules: [{path: '/staff', users: 'staff'}], port: 80"))
        let cluster = try SimulatedCluster(text, files: ["staff": users("ann", "bob")])
        try cluster.settle()
        let files = [["path": "staff", "base64": Data(users("ann").utf8).base64EncodedString()]]
        try #require(cluster.request(.change(.apply, ["text": text, "files": files, "atOnce": true])).status == 200)
        for node in cluster.nodes {
            node.write("staff", users("ann", node.id == "n2" ? "bob" : "eve"))
            try cluster.request(.reload, on: node.id)
        }
        #expect(try warnings(in: cluster).mention("node n2 uses an outdated file: unlike n1"))
    }

    @Test func revocationListsAreGuardsAndCertificatesAreNot() {
        let text = """
            { certificates: [{ file: "site.pem" }], backends: [{ name: "api", servers: [], tls: { caFile: "ca.pem" } }],
              frontends: [{ name: "a", port: 443, backend: "api", tls: { clientCA: "clients.pem" } }] }
            """
        let files = NamedFile.all(in: Array(text.utf8), file: "triad.json5")
        #expect(files.count >= 3 && files.filter(\.isGuard).map(\.name) == ["clients.pem"])
    }

    @Test(arguments: [false, true]) func aListThatOneNodeDownloadsFirstIsNoWarning(sendsFile: Bool) throws {
        let cluster = try cluster(sendsFile: sendsFile)
        cluster["n3"].write("office", "203.0.113.3\n")
        #expect(try warnings(in: cluster) == [])
    }
}
