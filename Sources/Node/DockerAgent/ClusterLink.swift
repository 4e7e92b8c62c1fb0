// ClusterLink: sends the agent's reports, and steers the client to the leader. Its calls block.

import NodeAdminAPI
import NodeContainers
import NodeHTTPClient
import NodeSupport
import Proxy

struct ClusterLink: Sendable {
    /// A dead leader must not hold a report back for long, but a live one may need time to write it.
    private static let timeoutMs = (probe: 1_000, report: 10_000)

    let client: ClusterClient

    init(_ arguments: Arguments) throws(UsageError) {
        client = try ClusterClient(arguments["url"], tokenFile: arguments["token-file"], probeMs: Self.timeoutMs.probe)
    }

    /// Reads the token each time, so that it can be rotated, or created after the agent has started.
    func send(_ report: AgentReport) throws(HTTPError) -> AgentReply {
        try client.loadToken()
        let response = try client.send(.docker(report.bytes), timeoutMs: Self.timeoutMs.report)
        guard response.status == 200, let reply = AgentReply(response.body) else {
            client.moveOn()
            throw HTTPError(
                description: "the node refuses the report (\(response.status)): \(client.message(of: response))")
        }
        client.learn(addresses: reply.nodes)
        guard reply.progress == .elsewhere else { return reply }
        if reply.hasLeader, let leader = reply.nodes.first {
            client.prefer(leader)
        } else {
            client.moveOn()
        }
        return reply
    }
}
