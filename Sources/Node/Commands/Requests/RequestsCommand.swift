// RequestsCommand: `triad requests`: the recent requests of all nodes, once or live, and the busiest clients and paths.

import Glibc
import NodeAdminAPI
import NodeConfiguration
import NodeHTTPClient
package import NodeSupport
import Proxy

package enum RequestsCommand {
    package static let command = Subcommand(
        name: "requests", summary: "list recent, failed or slow requests of all nodes, or the busiest clients",
        options: [
            .flag(
                "failed",
                "list only Triad's own errors, servers' 5xx responses, aborted requests and failed TLS handshakes"),
            .value("slow", "DURATION", "list only requests that took, or have waited, at least this long, such as 1s"),
            .value("since", "TIME", "list only requests that ended since this time, such as 10m or 10:03"),
            .value("until", "TIME", "list only requests that began by this time"),
            .value("status", "STATUS", "list only requests with this status, such as 502 or 5xx"),
            .value("host", "HOST", "list only requests for this host name"),
            .value("path", "PATH", "list only requests whose path begins with this"),
            .value("client", "ADDRESS", "list only requests from this address or network"),
            .value("backend", "BACKEND", "list only requests to this backend"),
            .value("id", "ID", "find a request by the ID on its error page or in its X-Request-Id header"),
            .flag("follow", "print requests as they end, until Ctrl-C"),
            .value(
                "top", "WHAT",
                "rank the last \(TopList.minutes) minutes by client, path, host or agent; with filters other than --failed, rank the kept requests",
                .words(TopDimension.allCases.map(\.rawValue))),
            .flag("json", "print one JSON object per line"),
        ] + AdminCommands.options,
        details: [
            "Works through any node, with the admin token or the password of `status.user`. Times are in UTC.",
            "Standard error names the nodes that are missing from the result.",
            "  triad requests --failed --since 10m    find the cause of an error",
            "  triad requests --slow 1s               find slow pages and their servers",
            "  triad requests --top client            find the clients that send the most requests",
        ],
        run: { (arguments) throws(UsageError) in
            let search = try search(arguments)
            let cluster = try ClusterClient(arguments)
            var output = RequestsOutput(search, asJSON: arguments.has("json"))
            do throws(Failure) {
                if arguments.has("follow") {
                    try follow(search, cluster, &output)
                } else {
                    output.printAll(try fetch(search, cluster))
                }
                return 0
            } catch {
                Console.error("triad requests: \(error.text)")
                return 1
            }
        })

    private static let pollMicroseconds: UInt32 = 250_000
    /// The earlier requests that `--follow` prints without `--since`.
    private static let tailLength = 10

    private struct Failure: Error {
        let text: String
        let isTemporary: Bool
    }

    private static func search(_ arguments: Arguments) throws(UsageError) -> RequestSearch {
        let spans = Duration.milliseconds(1)...Duration.seconds(365 * 86_400)
        var search = RequestSearch(top: arguments["top"].flatMap(TopDimension.init(rawValue:)))
        search.filter.isFailedOnly = arguments.has("failed")
        search.filter.slowMs = try arguments.duration("slow", in: spans)?.wholeMilliseconds
        let nowMs = System.wallMilliseconds()
        let window = try TimeWindow(arguments, nowMs: nowMs)
        search.filter.sinceMs = window.sinceMs.map { Int(nowMs - $0) }
        search.filter.untilMs = window.untilMs.flatMap { $0 < nowMs ? Int(nowMs - $0) : nil }
        search.filter.status = arguments["status"]
        search.filter.host = arguments["host"]
        search.filter.path = arguments["path"]
        search.filter.client = arguments["client"]
        search.filter.backend = arguments["backend"]
        search.filter.id = arguments["id"]
        if search.top == nil {
            search.limit = RequestSearch.limitMax
        } else if arguments.has("follow") {
            throw UsageError("--top can't be combined with --follow; repeat the command with watch(1)")
        }
        do { try search.validate() } catch { throw UsageError(error.text) }
        return search
    }

    private static func fetch(_ search: RequestSearch, _ cluster: ClusterClient) throws(Failure) -> JSONValue {
        let response: HTTPAnswer
        do {
            // The token may be rotated while the command follows.
            try cluster.loadToken()
            response = try cluster.send(.search(search), timeoutMs: 20_000)
        } catch { throw Failure(text: "\(error)", isTemporary: true) }
        guard response.status == 200 else {
            throw Failure(text: cluster.message(of: response), isTemporary: response.status >= 500)
        }
        let json = JSONValue(
            JSON5.parse(response.body, bytesMax: HTTPAnswer.statusBytesMax, valuesMax: HTTPAnswer.statusBytesMax).value)
        guard json["ok"].flag else {
            throw Failure(text: "the response is malformed; check that --url names a status port", isTemporary: false)
        }
        return json
    }

    /// Returns when standard output is closed. After the first response, it outlasts failures of the node.
    private static func follow(_ wanted: RequestSearch, _ cluster: ClusterClient, _ output: inout RequestsOutput)
        throws(Failure)
    {
        let startNs = System.bootNanoseconds()
        var search = wanted
        if wanted.filter.sinceMs == nil { search.limit = tailLength }
        var response = try fetch(search, cluster)
        while output.printNext(response, isTail: search.limit == tailLength) {
            search.limit = wanted.limit
            for entry in response["cursors"].elements {
                search.cursors[entry["node"].text ?? ""] = entry["cursor"].text
            }
            // A node that was missing at the start has no cursor, and would list everything that it has.
            let elapsedMs = Int((System.bootNanoseconds() - startNs) / 1_000_000)
            search.filter.sinceMs = (wanted.filter.sinceMs ?? 0) + elapsedMs
            response = try poll(search, cluster)
        }
    }

    private static func poll(_ search: RequestSearch, _ cluster: ClusterClient) throws(Failure) -> JSONValue {
        var hasWarned = false
        while true {
            usleep(pollMicroseconds)
            do { return try fetch(search, cluster) } catch {
                guard error.isTemporary else { throw error }
                if !hasWarned { Console.error("triad requests: \(error.text); trying again") }
                hasWarned = true
            }
        }
    }
}
