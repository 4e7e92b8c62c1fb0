// StatusCommand: `triad status` and what all client commands share: their options and their one-line failures.

import Proxy
package import NodeBase

package enum StatusCommand {
    package static let urlOption = Subcommand.Option.value(
        "url", "URL", "the status port of any node (\(StatusURL.standard))", variable: "TRIAD_URL")

    package static let command = Subcommand(
        name: "status", summary: "shows one node's view of the cluster",
        options: [urlOption, .flag("json", "prints the status as JSON")],
        details: [
            "URL is http://ADDRESS[:PORT], or http://USER:PASSWORD@… where reading needs them. Without a port: 8084.",
            "Lines that begin with `!` say what is wrong, the worst first. Servers have the metrics of all nodes; FAILED is the part of the",
            "last minute's requests that got status 500 and above, or no answer.",
            "VIEWS has a sign for each node, in the nodes' order: + up, - down, ~ asks to be drained, ? unknown.",
        ],
        run: { (arguments) throws(UsageProblem) in
            return run(try client(arguments), asJSON: arguments.has("json"))
        })

    /// For reading. This machine's own node shows everything to whoever may read its admin token; another one to whoever names it.
    static func client(_ arguments: Arguments, timeoutMs: Int = 5000) throws(UsageProblem) -> HTTPClient {
        let url = try StatusURL(arguments["url"] ?? LocalNode.url)
        let isOwn = url.authorization == nil && url.addresses.allSatisfy(\.isLoopback)
        let file = arguments["token-file"]
        return HTTPClient(
            url: url, timeoutMs: timeoutMs, token: isOwn || file != nil ? try? AdminCommands.token(file) : nil)
    }

    private static func run(_ client: HTTPClient, asJSON: Bool) -> Int32 {
        do throws(HTTPProblem) {
            let (report, bytes) = try fetch(client)
            if asJSON {
                Console.raw(Printable.lines(String(decoding: bytes, as: UTF8.self)))
            } else {
                let table = StatusTable(width: Terminal.size?.columns, usesColour: Terminal.hasColour)
                Console.out(table.lines(report).joined(separator: "\n"))
            }
            return 0
        } catch {
            Console.error("triad status: \(error)")
            return 1
        }
    }

    /// The report of a node, and the JSON it came from.
    package static func fetch(_ client: HTTPClient) throws(HTTPProblem) -> (StatusReport, [UInt8]) {
        let answer = try client.send("/status")
        guard answer.status == 200 else {
            let hint = answer.status == 401 ? " (put them into the URL: http://USER:PASSWORD@ADDRESS:PORT)" : ""
            throw HTTPProblem(
                description: "\(client.url.text) answered \(answer.status): \(firstLine(answer.text))\(hint)")
        }
        guard let report = StatusReport(json: answer.body) else {
            throw HTTPProblem(description: "what \(client.url.text) answered isn't a node's status")
        }
        return (report, answer.body)
    }

    package static func firstLine(_ text: String) -> String {
        (text.split(whereSeparator: \.isNewline).first ?? "").prefix(200).printable
    }
}
