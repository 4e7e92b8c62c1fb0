// BanCommands: `triad ban`, `triad unban` and `triad bans`.

import Gossip
import NodeAdminAPI
import NodeHTTPClient
package import NodeSupport
import Proxy

package enum BanCommands {
    package static let all = [ban, unban, list]

    private static let addresses = [Subcommand.Positional(name: "ADDRESS[/N]", isList: true)]

    private static let ban = Subcommand(
        name: "ban", summary: "block clients on all frontends of all nodes, and end their connections",
        positionals: addresses,
        options: [
            .value(
                "for", "DURATION", "lift the ban after this time, such as 1h; by default it lasts until `triad unban`"),
            .value("note", "TEXT", "record the reason, for `triad bans`"),
            .value("owner", "NAME", "name the tool that the ban belongs to, such as fail2ban"),
        ] + AdminCommands.options,
        details: [
            "Works through any node. A ban survives failovers and restarts, and replaces the same owner's ban of the address.",
            "An address stays banned while any of its bans holds.",
            "Nodes, VIPs and trusted proxies can't be banned.",
        ],
        run: { (arguments) throws(UsageError) in
            try send("ban", arguments) { () throws(AdminRequest.ParseError) in
                try BanRequest.ban(for: arguments["for"], note: arguments["note"])
            }
        })

    private static let unban = Subcommand(
        name: "unban", summary: "lift bans", positionals: addresses,
        options: [.value("owner", "NAME", "lift only this tool's bans; by default all bans of the address are lifted")]
            + AdminCommands.options,
        details: ["Works through any node. An address that isn't banned is no error."],
        run: { (arguments) throws(UsageError) in try send("unban", arguments) { .unban } })

    private static let list = Subcommand(
        name: "bans", summary: "list the banned clients, the latest first",
        options: AdminCommands.options + [.flag("json", "print the list as JSON")],
        run: { (arguments) throws(UsageError) in
            let cluster = try ClusterClient(arguments)
            do throws(HTTPError) {
                let response = try cluster.get("/bans", timeoutMs: 20_000, token: .always)
                guard response.status == 200 else { throw HTTPError(description: StatusText.firstLine(response.text)) }
                Console.raw(arguments.has("json") ? Printable.lines(response.text) : table(response.body))
                return 0
            } catch {
                Console.error("triad bans: \(error)")
                return 1
            }
        })

    /// Sends as many requests as the addresses need. It goes on after a refused address, and stops at other failures.
    private static func send(
        _ name: String, _ arguments: Arguments, _ action: () throws(AdminRequest.ParseError) -> BanChange.Action
    ) throws(UsageError) -> Int32 {
        let cluster = try ClusterClient(arguments)
        let words = arguments.required("ADDRESS[/N]").split(whereSeparator: \.isWhitespace).map(String.init)
        let whole: BanRequest
        do throws(AdminRequest.ParseError) {
            let networks = try (words.isEmpty ? [""] : words).map(BanRequest.network)
            whole = BanRequest(try action(), networks, owner: try BanRequest.owner(arguments["owner"]))
        } catch {
            throw UsageError(error.text)
        }
        var code: Int32 = 0
        for start in stride(from: 0, to: whole.networks.count, by: Limits.bansPerChangeMax) {
            let part = BanRequest(
                whole.action, Array(whole.networks[start...].prefix(Limits.bansPerChangeMax)), owner: whole.owner)
            do throws(HTTPError) {
                let response = try AdminResponse(to: .bans(part), name, cluster)
                code = max(code, response.print())
                if !response.isOK, response.status != 409 { break }
            } catch {
                Console.error("triad \(name): \(error)")
                return 1
            }
        }
        return code
    }

    private static func table(_ body: [UInt8]) -> String {
        let parsed = JSON5.parse(body, bytesMax: HTTPAnswer.statusBytesMax, valuesMax: HTTPAnswer.statusBytesMax)
        let rows = JSONValue(parsed.value)["bans"].elements.map { ban -> [String] in
            [
                ban["address"].text ?? "", StatusText.date(WallTime.ms(ban["since"].text ?? "") ?? 0),
                ban["until"].text == nil ? "never" : "in \(StatusText.span(ban["remainingSeconds"].number))",
                ban["owner"].text ?? "-", ban["note"].text ?? "",
            ]
        }
        if rows.isEmpty { return "nobody is banned\n" }
        func width(_ column: Int, atLeast least: Int) -> Int { rows.reduce(least) { max($0, $1[column].count) } }
        let widths: [Int] = [width(0, atLeast: 7), 19, 10, width(3, atLeast: 5), 0]
        return ([["ADDRESS", "SINCE (UTC)", "EXPIRES", "OWNER", "NOTE"]] + rows).map { row in
            let cells = zip(row, widths).map { (text: String, width: Int) in
                text.printable + String(repeating: " ", count: max(0, width - text.count))
            }
            return "\(cells.joined(separator: "  ").trimmed)\n"
        }.joined()
    }
}
