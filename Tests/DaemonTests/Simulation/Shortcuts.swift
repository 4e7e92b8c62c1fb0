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
