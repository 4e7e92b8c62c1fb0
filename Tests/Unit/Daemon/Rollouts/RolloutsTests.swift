// RolloutsTests: changes from the request to the data plane, in a simulated cluster.

import Testing

@testable import NodeAdminAPI
@testable import NodeDaemon

extension SimulatedCluster {
    /// The default configuration with another port for the server b.
    static let changedText = text().replacing("10.0.0.22:8080", with: "10.0.0.22:9090")

    var nodesWithChange: [String] {
        running.filter { $0.view.configuration.source.text == Array(Self.changedText.utf8) }.map(\.id)
    }

    @discardableResult
    func applyChange(confirmSeconds: Int = 0) throws -> StatusResponse {
        try request(.change(.apply, ["text": Self.changedText, "yes": true, "confirmSeconds": confirmSeconds]))
    }
}

@Suite struct RolloutsTests {
    private let cluster: SimulatedCluster

    init() throws {
        cluster = try SimulatedCluster()
        try cluster.settle()
    }

    @Test func appliesAndRollsBack() throws {
        let response = try cluster.applyChange()
        #expect(response.status == 200, "\(response.bodyText)")
        #expect(cluster.nodesWithChange == ["n1", "n2", "n3"])
        #expect(try cluster.status(of: "n3").revision == 2)
        #expect(try cluster.request(.change(.rollback), on: "n2").status == 200)
        #expect(cluster.nodesWithChange.isEmpty)
    }

    @Test func aPlanChangesNothing() throws {
        let response = try cluster.request(.change(.plan, ["text": SimulatedCluster.changedText]))
        #expect(response.status == 200)
        #expect(!response.bodyText.contains("is missing from this plan"))
        #expect(cluster["n1"].view.revisions.version == 0)
    }

    @Test(arguments: [true, false]) func onlyAConfirmedRevisionStays(confirms: Bool) throws {
        #expect(try cluster.applyChange(confirmSeconds: 3).status == 200)
        if confirms { #expect(try cluster.request(.change(.confirm), on: "n2").status == 200) }
        try cluster.run(for: .seconds(6))
        #expect(cluster.nodesWithChange.count == (confirms ? 3 : 0))
    }

    @Test func restartsAnotherNode() throws {
        let boot = cluster["n2"].view.boot
        #expect(try cluster.request(.change(.restart, ["node": "n2"])).status == 200)
        #expect(cluster["n2"].view.boot > boot)
    }
}
