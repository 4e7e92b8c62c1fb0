// StatusCommand: `triad status`, and the URL option and status request that other commands share.

package import NodeAdminAPI
package import NodeHTTPClient
package import NodeStatus
package import NodeSupport
import Proxy

package enum StatusCommand {
    package static let urlOption = Subcommand.Option.value(
        "url", "URL", "connect to any node's status port; A,B,C tries several (\(StatusURL.standard))",
        variable: "TRIAD_URL")

    package static let command = Subcommand(
        name: "status", summary: "show one node's view of the cluster",
        options: AdminCommands.options + [.flag("json", "print the status as JSON")],
        details: [
            "URL is http://ADDRESS[:PORT], or http://USER:PASSWORD@… if the status needs a password. The default port is 8084.",
            "Lines that begin with `!` are problems, the most severe first. Server metrics are totals over all nodes.",
            "Under ROLE, `follower` is a standby node: it takes over if the leader fails.",
            "FAILED is the percentage of the requests in the \(ServerOutcomes.windowName) that got status 500 and above, or no response.",
            "VIEWS shows each node's own health check result, in node order: + up, - down, ~ drain, ? unknown.",
        ],
        run: { (arguments) throws(UsageError) in
            return run(try ClusterClient(arguments), asJSON: arguments.has("json"))
        })

    private static func run(_ cluster: ClusterClient, asJSON: Bool) -> Int32 {
        do throws(HTTPError) {
            let (report, bytes) = try fetch(cluster)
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
    /// - Parameter isBrief: the report may lack the frontends, backends and containers.
    package static func fetch(
        _ cluster: ClusterClient, isBrief: Bool = false, timeoutMs: Int = 5000,
        token: ClusterClient.TokenUse = .ifLocalOrNamed
    ) throws(HTTPError) -> (StatusReport, [UInt8]) {
        let answer = try cluster.get(isBrief ? "/status?brief" : "/status", timeoutMs: timeoutMs, token: token)
        return (try report(in: answer, from: cluster), answer.body)
    }

    static func json(_ response: [UInt8]) -> JSONValue {
        let limit = HTTPAnswer.statusBytesMax
        return JSONValue(JSON5.parse(response, bytesMax: limit, valuesMax: limit).value)
    }

    /// Prints some fields of a status as one JSON object.
    static func print(_ fields: [String], of status: JSONValue) {
        var writer = JSONWriter()
        writer.object { writer in for name in fields { writer.write(status[name], named: name) } }
        Console.out(String(decoding: writer.bytes, as: UTF8.self))
    }

    static func requireSuccess(_ answer: HTTPAnswer, from cluster: ClusterClient) throws(HTTPError) {
        guard answer.status == 200 else {
            let hint =
                answer.status == 401 ? " (put the user and password in the URL: http://USER:PASSWORD@ADDRESS:PORT)" : ""
            throw HTTPError(
                description:
                    "\(cluster.current.text) answered \(answer.status): \(StatusText.firstLine(answer.text))\(hint)"
            )
        }
    }

    static func report(in answer: HTTPAnswer, from cluster: ClusterClient) throws(HTTPError) -> StatusReport {
        try requireSuccess(answer, from: cluster)
        guard let report = StatusReport(json: answer.body) else {
            throw HTTPError(description: "the response from \(cluster.current.text) isn't a node's status")
        }
        return report
    }
}
