// ClusterLink: sends the agent's reports, and finds the leader through any node that responds. Its calls block.

import NodeAdminAPI
import NodeCommands
import NodeContainers
import NodeHTTPClient
import NodeSupport
import Proxy

struct ClusterLink: Sendable {
    /// A dead leader must not hold a report back for long, but a live one may need time to write it.
    private static let timeoutMs = (probe: 1_000, report: 10_000)

    private let given: [StatusURL]
    private let tokenFile: String?
    /// In the order in which they are tried.
    private var urls: [StatusURL]

    init(_ arguments: Arguments) throws(UsageError) {
        let texts = (arguments["url"] ?? LocalNode.url).split(separator: ",", omittingEmptySubsequences: false)
        given = try texts.map { (text) throws(UsageError) in try StatusURL(String(text.trimmed)) }
        (urls, tokenFile) = (given, arguments["token-file"])
    }

    mutating func send(_ report: AgentReport) throws(HTTPError) -> AgentReply {
        guard let index = urls.count == 1 ? 0 : urls.firstIndex(where: isAlive) else {
            throw HTTPError(description: "no node responds at \(urls.map(\.text).sorted().listed)")
        }
        urls.swapAt(0, index)
        let reply: AgentReply
        do { reply = try post(report, to: urls[0]) } catch {
            urls.append(urls.removeFirst())
            throw error
        }
        // A URL keeps its host, which the node's certificate may have to match.
        let nodes = reply.nodes.map { address in
            var url = given[0]
            (url.addresses, url.text, url.prefix) = ([address], address.description, "")
            return url
        }
        // A node without a leader lists the nodes in their usual order, and may be cut off itself.
        let first = reply.progress != .elsewhere ? urls.first : reply.hasLeader ? nodes.first : nodes.randomElement()
        urls = [first ?? urls[0]] + (given + nodes).filter { $0 != first }
        return reply
    }

    private func isAlive(_ url: StatusURL) -> Bool {
        (try? HTTPClient(url: url, timeoutMs: Self.timeoutMs.probe).send("/health")) != nil
    }

    /// Reads the token each time, so that it can be rotated, or created after the agent has started.
    private func post(_ report: AgentReport, to url: StatusURL) throws(HTTPError) -> AgentReply {
        let client = HTTPClient(url: url, timeoutMs: Self.timeoutMs.report, token: try AdminCommands.token(tokenFile))
        let request = AdminRequest.docker(report.bytes)
        let response = try client.send(request.path, body: request.body)
        if response.status == 200, let reply = AgentReply(response.body) { return reply }
        let text =
            if response.isUnknownAdminRoute {
                "it runs an earlier version of Triad; upgrade it"
            } else if response.status == 401, client.token == nil {
                "a token is needed: run the agent as root on a node, or pass --token-file FILE"
            } else {
                JSONValue(JSON5.parse(response.body).value)["text"].text ?? StatusText.firstLine(response.text)
            }
        throw HTTPError(description: "the node refuses the report (\(response.status)): \(text)")
    }
}
