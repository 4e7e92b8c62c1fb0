// AdminCommands: the commands that change something: drain, ready, maint, weight, add, remove, handover, reload, retry, force-leader.
// Each is one request to the status port of any node, which answers when the cluster has agreed; only reload, retry and
// force-leader are for one node alone.

import Gossip
import Proxy
package import NodeBase
import NodeConfiguration

package enum AdminCommands {
    /// In the order in which help lists them.
    package static let all = [drain, ready, maint, weight, add, remove, handover, reload, retry, forceLeader]

    static let drain = command("drain", "takes a server out of use; requests under way finish") {
        .setAdmin($0, .drain)
    }
    static let ready = command("ready", "puts a server back into use") { .setAdmin($0, .ready) }
    static let maint = command("maint", "takes a server out of use and ignores its checks") { .setAdmin($0, .maint) }
    static let remove = command("remove", "removes a server from every node") { .remove($0) }

    private static let server = [Subcommand.Positional(name: "BACKEND/SERVER", values: .server)]
    package static let options = [
        StatusCommand.urlOption,
        Subcommand.Option.value(
            "token-file", "FILE", "the file with the admin token; else TRIAD_TOKEN holds it", .file),
    ]
    private static let details = [
        "Any node will do; done means that the cluster agreed and that the change survives a restart of all nodes."
    ]

    static let weight = Subcommand(
        name: "weight", summary: "sets a server's weight, 0 (no new request) to \(Limits.weightMax)",
        positionals: server + [.init(name: "N")], options: options, details: details,
        run: { (arguments) throws(UsageProblem) in
            let id = try server(arguments)
            guard let weight = try arguments.integer("N", in: 0...Limits.weightMax) else {
                throw UsageProblem("N is missing")
            }
            return try send(.setWeight(id, weight), "weight", arguments)
        })

    static let add = Subcommand(
        name: "add", summary: "adds a server to a backend on every node",
        positionals: [.init(name: "BACKEND/SERVER"), .init(name: "ADDRESS:PORT")], options: options, details: details,
        run: { (arguments) throws(UsageProblem) in
            let id = try server(arguments)
            let text = arguments.required("ADDRESS:PORT")
            guard let address = SocketAddress(text), address.port > 0 else {
                throw UsageProblem("\"\(text)\" must be ADDRESS:PORT with an IP address, as in 10.0.0.21:8080")
            }
            return try send(.add(id, address), "add", arguments)
        })

    static let handover = Subcommand(
        name: "handover", summary: "moves leadership and the VIP to another node, as planned",
        options: options + [.value("to", "NODE", "the node to move to; else the fittest", .node)],
        details: ["Any node will do. It is done when the other node owns the VIP."],
        run: { (arguments) throws(UsageProblem) in
            let node = arguments["to"]
            if let node, !Limits.isName(node) { throw UsageProblem("\"\(node)\" isn't a node's id") }
            return try send(.handover(to: node), "handover", arguments)
        })

    static let reload = Subcommand(
        name: "reload", summary: "makes a node read its file again, and says what changed", options: options,
        details: ["For one node alone, whose file it is: run it there, or give that node's URL."],
        run: { (arguments) throws(UsageProblem) in try send(.reload, "reload", arguments) })

    static let retry = Subcommand(
        name: "retry", summary: "takes a check, name or order in again that a node leaves out",
        positionals: [.init(name: "WHAT", values: .server)], options: options,
        details: [
            "For one node alone: run it there, or give that node's URL.",
            "WHAT is a server (api/api_1), a host name or a certificate's name, as `triad status` names it.",
        ],
        run: { (arguments) throws(UsageProblem) in
            try send(.retry(arguments.required("WHAT")), "retry", arguments)
        })

    static let forceLeader = Subcommand(
        name: "force-leader", summary: "makes the last running node own the VIP, without a majority",
        options: [
            .value("node", "NODE", "the node that is to own the VIP", .node, required: true),
            .flag("i-accept-two-owners", "you have made sure that the other nodes are off, or accept two owners"),
        ] + options,
        details: [
            "For one node alone: run it there, or give that node's URL.",
            "It is refused while a majority is in touch, and ends by itself when one is again.",
            "Where a new cluster waits for some of its nodes, it begins without them.",
        ],
        run: { (arguments) throws(UsageProblem) in
            let node = arguments.required("node")
            if !Limits.isName(node) { throw UsageProblem("\"\(node)\" isn't a node's id") }
            guard arguments.has("i-accept-two-owners") else {
                throw UsageProblem("--i-accept-two-owners is missing: \(AdminRequest.forceMeaning)")
            }
            return try send(.forceLeader(node: node), "force-leader", arguments)
        })

    private static func command(
        _ name: String, _ summary: String, _ request: @escaping @Sendable (ServerID) -> AdminRequest
    ) -> Subcommand {
        Subcommand(
            name: name, summary: summary, positionals: server, options: options, details: details,
            run: { (arguments) throws(UsageProblem) in
                try send(request(try server(arguments)), name, arguments)
            })
    }

    private static func server(_ arguments: Arguments) throws(UsageProblem) -> ServerID {
        let text = arguments.required("BACKEND/SERVER")
        guard let id = ServerID(text) else {
            throw UsageProblem("\"\(text)\" must be BACKEND/SERVER, as in api/api_1")
        }
        return id
    }

    package static func send(
        _ request: AdminRequest, _ name: String, _ arguments: Arguments
    ) throws(UsageProblem) -> Int32 {
        let url = try StatusURL(arguments["url"] ?? LocalNode.url)
        if let warning = lastServerWarning(request, url) {
            guard Console.canAsk else {
                Console.error("triad \(name): warning: \(warning)")
                return try sendAtOnce(request, name, arguments, url)
            }
            guard Console.ask("\(warning). Go on? [y/N] ") else {
                Console.error("triad \(name): nothing was changed")
                return 1
            }
        }
        return try sendAtOnce(request, name, arguments, url)
    }

    /// What clients would feel; nil when they wouldn't, or the node's status can't be read.
    private static func lastServerWarning(_ request: AdminRequest, _ url: StatusURL) -> String? {
        let id: ServerID
        switch request {
        case .setAdmin(let server, .drain), .setAdmin(let server, .maint), .setWeight(let server, 0),
            .remove(let server):
            id = server
        default: return nil
        }
        guard let report = try? StatusCommand.fetch(HTTPClient(url: url, timeoutMs: 3000)).0,
            let backend = report.backends.first(where: { $0.name == id.backend }), backend.isLast(id.server)
        else { return nil }
        return "\(id) is the last server of backend \(id.backend) that can serve: without it, clients get errors"
    }

    private static func sendAtOnce(
        _ request: AdminRequest, _ name: String, _ arguments: Arguments, _ url: StatusURL
    ) throws(UsageProblem) -> Int32 {
        guard let text = answer(to: request, name, arguments, url) else { return 1 }
        Console.out(Printable.lines(text))
        return 0
    }

    /// What a node says when it has done it; nil: it hasn't, and why was printed.
    package static func answer(to request: AdminRequest, _ name: String, _ arguments: Arguments, _ url: StatusURL)
        -> String?
    {
        do throws(HTTPProblem) {
            let response = try AdminResponse(to: request, name, arguments, url)
            if response.isOK { return response.text }
            response.print()
        } catch {
            Console.error("triad \(name): \(error)")
        }
        return nil
    }

    /// Of the file if one is given, else of the environment or this machine's own node; nil without any, and the node says what
    /// it thinks of that.
    package static func token(_ file: String?) throws(HTTPProblem) -> String? {
        var text = Environment.variable("TRIAD_TOKEN") ?? ""
        if file == nil, text.isEmpty, let bytes = try? Disk().read(LocalNode.tokenFile, limit: 4096) {
            text = (try? SavedText.decode(bytes)) ?? ""
        }
        if let file {
            do throws(DiskError) {
                let bytes = try Disk().read(file, limit: 4096)
                text = (try? SavedText.decode(bytes)) ?? String(decoding: bytes, as: UTF8.self)
            } catch {
                throw HTTPProblem(description: "--token-file \(error.path): \(error.reason.lowercased())")
            }
        }
        let token = text.trimmed
        guard token.utf8.allSatisfy({ $0 > 32 && $0 < 127 }) else {
            throw HTTPProblem(description: "the admin token has blanks or other characters that a header can't carry")
        }
        if token.isEmpty, let file { throw HTTPProblem(description: "--token-file \(file): the file is empty") }
        return token.isEmpty ? nil : String(token)
    }
}
