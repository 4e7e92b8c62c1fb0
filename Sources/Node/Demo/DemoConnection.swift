// DemoConnection: the connection in `triad demo` that the kernel forwards, and that lives through the death of two leaders.

struct DemoConnection {
    static let promise = "a connection with forward: \"kernel\" survives the leader's death"

    private let client: LabLoad

    /// Whether `nft` and this kernel accept the kinds of rules that a kernel frontend needs.
    static func isPossible(in lab: Lab) -> Bool {
        let rules =
            "table inet probe { chain c { type nat hook prerouting priority 0; "
            + "fib daddr type local ct event set destroy dnat ip to 10.77.0.1; }; "
            + "chain d { type filter hook input priority 0; reject; }; }"
        let nft = try? lab.start(
            "nft", ["nft", "--check", rules], on: LabNetwork.clientName, log: "\(lab.directory)/nft")
        return nft.flatMap { try? lab.waitForEnd($0, seconds: 10) } == 0
    }

    /// Opens a WebSocket whose frames the API echoes, and waits until every node has a copy of its flow.
    init(_ cluster: LabCluster) throws {
        let url = "http://\(cluster.lab.network.endpoint(cluster.lab.network.vip, LabCluster.kernelPort))/"
        client = try cluster.startStreams(["--downloads", "0", "--websockets", "1", "--patience", "5000"], at: url)
        try Self.waitForCopies(cluster)
    }

    static func waitForCopies(_ cluster: LabCluster) throws {
        try cluster.lab.wait("every node has a copy of the forwarded connection") {
            cluster.lab.nodes.allSatisfy { node in
                let flows = cluster.report(node)?.nodes.first { $0.id == node }?.kernelFlows?.count ?? 0
                return flows > 0
            }
        }
    }

    func describe(from: UInt64, to: UInt64) -> String {
        let echoes = client.results().filter { $0.end > from && $0.start < to }
        if let failure = echoes.first(where: { !$0.outcome.isSuccess }) {
            return "the connection broke (\(failure.outcome.name))"
        }
        let longest = echoes.map { Double($0.end - $0.start) / 1e6 }.max() ?? 0
        return
            "the connection stayed open: \(DemoWindow.counted(echoes.count, "message")), the slowest took \(DemoWindow.ms(longest))"
    }

    /// Closes the connection, and returns why the promise didn't hold.
    func close(_ cluster: LabCluster) throws -> [String] {
        let results = try cluster.stop(client)
        if results.isEmpty { return ["it carried no message"] }
        return results.filter { !$0.outcome.isSuccess }.prefix(1).map { "it broke (\($0.outcome.name))" }
    }
}
