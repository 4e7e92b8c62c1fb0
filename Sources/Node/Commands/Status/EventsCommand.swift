// EventsCommand: `triad events`: the cluster's timeline, once or live.

import Glibc
import NodeAdminAPI
import NodeHTTPClient
import NodeStatus
package import NodeSupport
import Proxy

package enum EventsCommand {
    package static let command = Subcommand(
        name: "events", summary: "list failovers, outages, changes and deploys of the last 30 days, with their reasons",
        options: [
            .value("since", "TIME", "list only events since this time, such as 3d, 10:03 or \"12-27 10:03\""),
            .value("until", "TIME", "list only events that began by this time"),
            .value("backend", "BACKEND", "omit the events that are about only one other backend"),
            .flag("follow", "print new events, and events that have gained details, until Ctrl-C"),
            .flag("json", "print one JSON object per line"),
        ] + AdminCommands.options,
        details: [
            "Works through any node, with the same access as `triad status`. Times are in UTC, oldest first.",
            "The notes and authors of changes are shown only with credentials.",
            "  triad events --since 12h    find out what happened last night",
        ],
        run: { (arguments) throws(UsageError) in
            let window = try TimeWindow(arguments, nowMs: System.wallMilliseconds())
            let cluster = try ClusterClient(arguments)
            var output = EventsOutput(window, backend: arguments["backend"], asJSON: arguments.has("json"))
            do throws(HTTPError) {
                let first = try fetch(cluster, window)
                if arguments.has("follow") { follow(cluster, after: first, &output) } else { output.printAll(first) }
                return 0
            } catch {
                Console.error("triad events: \(error)")
                return 1
            }
        })

    private static let pollMicroseconds: UInt32 = 1_000_000

    private static func fetch(_ cluster: ClusterClient, _ window: TimeWindow) throws(HTTPError) -> JSONValue {
        let path = "/timeline?since=\(window.sinceMs ?? 0)&until=\(window.untilMs ?? .max)"
        let response = try cluster.get(path, timeoutMs: 10_000, token: .ifLocalOrNamed)
        try StatusCommand.requireSuccess(response, from: cluster)
        let json = StatusCommand.json(response.body)
        guard !json["events"].isMissing else {
            throw HTTPError(description: "the response from \(cluster.current.text) isn't a node's timeline")
        }
        return json
    }

    /// Returns when standard output is closed. It outlasts failures of the node.
    private static func follow(_ cluster: ClusterClient, after first: JSONValue, _ output: inout EventsOutput) {
        var response = first
        var hasWarned = false
        while output.printNew(response) {
            usleep(pollMicroseconds)
            do {
                response = try fetch(cluster, output.window)
                hasWarned = false
            } catch {
                if !hasWarned { Console.error("triad events: \(error); trying again") }
                hasWarned = true
            }
        }
    }
}

/// Standard output gets only the table or the JSON lines, and standard error what the timeline may lack.
struct EventsOutput {
    /// The earlier rows that `--follow` prints without `--since`.
    private static let tailLength = 10
    private static let kindWidth = Timeline.Row.Kind.allCases.map(\.rawValue.count).max() ?? 0

    let window: TimeWindow
    private let backend: String?
    private let asJSON: Bool
    /// The lines of the previous response; nil before the first.
    private var known: Set<String>?
    private var problems: Set<String> = []

    init(_ window: TimeWindow, backend: String?, asJSON: Bool) {
        self.window = window
        self.backend = backend
        self.asJSON = asJSON
    }

    mutating func printAll(_ response: JSONValue) {
        let lines = lines(response)
        if !lines.isEmpty { print(lines, hasTitles: true) }
        if lines.isEmpty, !asJSON { Console.error("no event matches \(period)") }
        if let backend, !response["events"].elements.contains(where: { $0["backend"].text == backend }) {
            Console.error("no event is about backend \(backend.printable) alone; `triad status` lists the backends")
        }
        warn(response)
    }

    /// It reveals a local time that was taken for UTC.
    private var period: String {
        let since = window.sinceMs.map { "from \(StatusText.date($0)) UTC" } ?? "in the last 30 days"
        return since + (window.untilMs.map { " until \(StatusText.date($0)) UTC" } ?? " until now")
    }

    /// False if standard output is closed.
    mutating func printNew(_ response: JSONValue) -> Bool {
        let lines = lines(response)
        warn(response)
        guard let before = exchange(&known, with: Set(lines)) else {
            return print(window.sinceMs == nil ? lines.suffix(Self.tailLength) : lines, hasTitles: true)
        }
        // A node that has just restarted lacks rows for a moment.
        if lines.count < before.count { known?.formUnion(before) }
        return print(lines.filter { !before.contains($0) }, hasTitles: false)
    }

    func lines(_ response: JSONValue) -> [String] {
        response["events"].elements.compactMap { row in
            if let backend, let own = row["backend"].text, own != backend { return nil }
            let atMs = WallTime.ms(row["at"].text ?? "") ?? 0
            if asJSON { return JSONWriter.line(row) }
            return Self.line(String(StatusText.date(atMs).dropFirst(5)), row["kind"].text ?? "", row["text"].text ?? "")
        }
    }

    private static func line(_ time: String, _ kind: String, _ details: String) -> String {
        let padding = String(repeating: " ", count: max(0, kindWidth - kind.count))
        return "\(time)  \(kind)\(padding)  \(details)".printable
    }

    @discardableResult private func print(_ lines: [String], hasTitles: Bool) -> Bool {
        let titles = hasTitles && !asJSON ? [Self.line("TIME (UTC)    ", "EVENT", "DETAILS")] : []
        return (titles + lines).isEmpty || Console.out((titles + lines).joined(separator: "\n"))
    }

    private mutating func warn(_ response: JSONValue) {
        let texts = response["problems"].elements.compactMap(\.text)
        for text in texts where !problems.contains(text) { Console.error("warning: \(text.printable)") }
        problems = Set(texts)
    }
}
