// Shortcuts: the clusters and steps that many tests of components share.

@testable import NodeAdminAPI
@testable import NodeDaemon

extension SimulatedCluster {
    /// A cluster whose leader serves clients.
    static func settled(nodes: Int = 3, _ sections: String = site) throws -> SimulatedCluster {
        let cluster = try SimulatedCluster(text(nodes: nodes, sections))
        try cluster.settle()
        return cluster
    }

    /// The usual sections, with further keys in the backend.
    static func site(backend keys: String) -> String { site.replacing("servers:", with: "\(keys), servers:") }

    /// Evacuates a machine, and waits until it may go down.
    func evacuate(_ machine: String) throws {
        let grant = try request(.evacuate(machine)).grant
        try run("the drain of \(machine)") { try request(.evacuate(machine, grant: grant)).status == 200 }
    }

    /// Replaces a node's file, and waits for the reload's result.
    @discardableResult
    func reload(_ sections: String, on id: String = "n1") throws -> StatusResponse {
        self[id].write("triad.json5", Self.text(nodes: nodes.count, sections))
        return try request(.reload, on: id)
    }
}

extension [String] {
    func mention(_ text: String) -> Bool { contains { $0.contains(text) } }
}

extension AdminRequest {
    static func evacuate(_ machine: String, grant: UInt64? = nil) -> AdminRequest {
        var request = EvacuationRequest(machine: machine)
        (request.grant, request.drainTimeout) = (grant, .seconds(1))
        return .evacuate(request)
    }
}

extension StatusResponse {
    var grant: UInt64? { bodyText.firstMatch(of: /"grant": ?(\d+)/).flatMap { UInt64($0.1) } }
}
