// AdminResponse: sends a command's request to the cluster, and prints the response.

package import NodeAdminAPI
package import NodeHTTPClient
package import NodeSupport
import Proxy

package struct AdminResponse {
    /// A node responds at the latest when its `timeouts.drain` expires. If it crashes, the connection closes.
    static let moveTimeoutMs = Int(AdminRequest.moveNs / 1_000_000) + 5000
    private static let moveNotice =
        "the leader is draining its connections, for at most timeouts.drain; Ctrl-C stops waiting, but the handover continues"
    private static let changeNotice = "waiting for the nodes (with a canary, up to a minute); Ctrl-C cancels"

    package let status: Int
    package let json: JSONValue
    package let text: String
    private let body: String
    private let command: String

    package var isOK: Bool { (200..<300).contains(status) && json["ok"].flag }

    /// Sends the request and waits.
    /// - Parameter command: the command's name, for messages.
    package init(to request: AdminRequest, _ command: String, _ cluster: ClusterClient) throws(HTTPError) {
        // The token may be rotated while a command waits.
        try cluster.loadToken()
        var isCancellable = false
        if case .configuration(let change) = request { isCancellable = [.apply, .rollback].contains(change.verb) }
        defer { if isCancellable { Interruption.reset() } }
        let response = try cluster.send(request, timeoutMs: Self.timeoutMs(of: request)) { client in
            if let notice = Self.notice(during: request) { client.onSilence = (5000, { Console.error(notice) }) }
            if isCancellable { client.onSent = Interruption.cancelsRequest(on:) }
        }
        json = JSONValue(JSON5.parse(response.body, bytesMax: HTTPAnswer.statusBytesMax).value)
        (status, body, self.command) = (response.status, response.text, command)
        text = cluster.message(of: response)
    }

    private static func timeoutMs(of request: AdminRequest) -> Int {
        switch request {
        // Another node can tell the state of a deploy.
        case .deploy(let deploy) where deploy.action == .status: 5_000
        case .handover: moveTimeoutMs
        case .configuration: Int(ChangeRequest.timeoutNs / 1_000_000) + 5000
        // Longer than a node takes to report that the cluster doesn't respond.
        default: 20_000
        }
    }

    private static func notice(during request: AdminRequest) -> String? {
        switch request {
        case .handover: moveNotice
        case .configuration(let change) where change.verb == .apply: changeNotice
        default: nil
        }
    }

    /// The nodes that a response about a deploy or an evacuation offers in case its sender fails.
    var otherNodes: [StatusURL] { json["nodes"].elements.compactMap { try? StatusURL($0.text ?? "") } }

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
