// AdminResponse: sends a command's request to a node's status port, and prints the response.

package import NodeAdminAPI
package import NodeHTTPClient
package import NodeSupport
import Proxy

package struct AdminResponse {
    /// A node responds at the latest when its `timeouts.drain` expires. If it crashes, the connection closes.
    static let moveTimeoutMs = Int(AdminRequest.moveNs / 1_000_000) + 5000
    private static let moveNotice =
        "the leader is draining its connections, for at most timeouts.drain; Ctrl-C stops waiting, but the handover continues"
    private static let changeNotice = "waiting for the nodes (a canary can take a minute); Ctrl-C cancels"

    package let status: Int
    package let json: JSONValue
    package let text: String
    private let body: String
    private let command: String

    package var isOK: Bool { (200..<300).contains(status) && json["ok"].flag }

    /// Sends the request and waits.
    /// - Parameter command: the command's name, for messages.
    package init(to request: AdminRequest, _ command: String, _ arguments: Arguments, _ url: StatusURL)
        throws(HTTPError)
    {
        // Longer than a node takes to report that the cluster doesn't respond.
        var client = HTTPClient(url: url, timeoutMs: 20_000, token: try AdminCommands.token(arguments["token-file"]))
        // Another node can tell the state of a deploy.
        if case .deploy(let deploy) = request, deploy.action == .status { client.timeoutMs = 5_000 }
        if case .handover = request {
            client.timeoutMs = Self.moveTimeoutMs
            client.onSilence = (5000, { Console.error(Self.moveNotice) })
        }
        if case .configuration(let change) = request {
            client.timeoutMs = Int(ChangeRequest.timeoutNs / 1_000_000) + 5000
            if change.verb == .apply {
                client.onSilence = (5000, { Console.error(Self.changeNotice) })
            }
            if change.verb == .apply || change.verb == .rollback { client.onSent = Interruption.cancelsRequest(on:) }
        }
        defer { if client.onSent != nil { Interruption.reset() } }
        let response = try client.send(request.path, body: request.body)
        json = JSONValue(JSON5.parse(response.body, bytesMax: HTTPAnswer.statusBytesMax).value)
        (status, body, self.command) = (response.status, response.text, command)
        let said = json["text"].text ?? StatusText.firstLine(response.text)
        if status == 401, client.token == nil {
            text = "an admin token is needed: --token-file FILE or TRIAD_TOKEN"
        } else if response.isUnknownAdminRoute {
            text =
                "the node runs an earlier version of Triad without this command. Upgrade it, or name another node with --url"
        } else {
            text = said
        }
    }

    /// The nodes that the response offers in case `url` fails. A token that was sent over TLS goes nowhere without it.
    func otherNodes(after url: StatusURL) -> [StatusURL] {
        json["nodes"].elements.compactMap { try? StatusURL($0.text ?? "") }.filter { $0.isSecure || !url.isSecure }
    }

    /// - Returns: the command's exit code.
    @discardableResult package func print(asJSON: Bool = false) -> Int32 {
        if asJSON, !json.isMissing {
            Console.raw(body)
        } else if isOK {
            Console.out(Printable.lines(text))
        } else {
            Console.error("triad \(command): \(Printable.lines(text))")
            if status == 503 { Console.error("run 'triad status' to see which nodes are reachable and what is wrong") }
        }
        return isOK ? 0 : 1
    }
}
