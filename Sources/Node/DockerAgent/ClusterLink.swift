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
    private let urls: String

    /// The agent may start before the name server, so only a check needs names that resolve at once.
    init(_ arguments: Arguments) throws(UsageError) {
        let tokenFile = arguments["token-file"]
        urls = arguments["url"] ?? LocalNode.url
        if arguments.has("check") {
            client = try ClusterClient(urls, tokenFile: tokenFile, probeMs: Self.timeoutMs.probe)
        } else {
            client = try ClusterClient(unresolved: urls, tokenFile: tokenFile, probeMs: Self.timeoutMs.probe)
        }
    }

    /// Reads the token each time, so that it can be rotated, or created after the agent has started.
    func send(_ report: AgentReport) throws(HTTPError) -> AgentReply {
        try client.loadToken()
        if !client.isResolved { client.resolve(urls) }
        guard client.isResolved else {
            throw HTTPError(
                description:
                    "\(client.current.text.printable): the name doesn't resolve; check TRIAD_URL or --url, and DNS")
        }
        let response: HTTPAnswer
        do { response = try client.send(.docker(report.bytes), timeoutMs: Self.timeoutMs.report) } catch {
            // A name may have a new address.
            client.resolve(urls)
            throw error
        }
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
