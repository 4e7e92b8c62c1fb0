// AdminCommands: the commands drain, ready, maint, weight, add, remove, handover, reload, retry and force-leader.
// Each sends one request to the status port of any node, which responds once the cluster has committed the change.
// Only reload, retry and force-leader act on a single node.

import Gossip
package import NodeAdminAPI
import NodeHTTPClient
package import NodeSupport
import Proxy

package enum AdminCommands {
    /// In the order in which help lists them.
    package static let all = [drain, ready, maint, weight, add, remove, handover, reload, retry, forceLeader]

    static let drain = command("drain", "stop sending new requests to a server; requests in flight finish") {
        .setAdmin($0, .drain)
    }
    static let ready = command("ready", "put a server back into service after drain or maint") {
        .setAdmin($0, .ready)
    }
    static let maint = command("maint", "put a server in maintenance: no requests, health checks ignored") {
        .setAdmin($0, .maint)
    }
    static let remove = command("remove", "remove a server from every node") { .remove($0) }

    private static let server = [Subcommand.Positional(name: "BACKEND/SERVER", values: .server)]
    package static let options = [
        StatusCommand.urlOption,
        Subcommand.Option.value(
            "token-file", "FILE", "read the admin token from this file instead of TRIAD_TOKEN", .file),
    ]
    private static let details = [
        "Works through any node. On success, the cluster has committed the change, which survives a restart of all nodes."
    ]
    private static let singleNode =
        "Affects one node only: run it on that node, or pass that node's URL. Of several URLs, only the first is used."

    static let weight = Subcommand(
        name: "weight", summary: "set a server's weight, from 0 (no new requests) to \(Limits.weightMax)",
        positionals: server + [.init(name: "N")], options: options, details: details,
        run: { (arguments) throws(UsageError) in
            let id = try server(arguments)
            guard let weight = try arguments.integer("N", in: 0...Limits.weightMax) else {
                throw UsageError("N is missing")
            }
            return try send(.setWeight(id, weight), "weight", arguments)
        })

    static let add = Subcommand(
        name: "add", summary: "add a server to a backend on every node",
        positionals: [.init(name: "BACKEND/SERVER"), .init(name: "ADDRESS:PORT")], options: options, details: details,
        run: { (arguments) throws(UsageError) in
            let id = try server(arguments)
            let text = arguments.required("ADDRESS:PORT")
            guard let address = SocketAddress(text), address.port > 0 else {
                throw UsageError("\"\(text)\" must be ADDRESS:PORT with an IP address, as in 10.0.0.21:8080")
            }
            return try send(.add(id, address), "add", arguments)
        })

    static let handover = Subcommand(
        name: "handover", summary: "move leadership and the VIP to another node (planned failover)",
        options: options + [.value("to", "NODE", "move them to this node instead of the most suitable one", .node)],
        details: ["Works through any node. The command returns when the new leader owns the VIP."],
        run: { (arguments) throws(UsageError) in
            let node = arguments["to"]
            if let node, !Limits.isName(node) { throw UsageError("\"\(node)\" isn't a valid node id") }
            return try send(.handover(to: node), "handover", arguments)
        })

    static let reload = Subcommand(
        name: "reload", summary: "reload one node's configuration file and print what changed", options: options,
        details: [singleNode],
        run: { (arguments) throws(UsageError) in try send(.reload, "reload", arguments) })

    static let retry = Subcommand(
        name: "retry", summary: "re-enable a health check, DNS lookup or certificate order that was quarantined",
        positionals: [.init(name: "WHAT", values: .server)], options: options,
        details: [
            singleNode,
            "A node quarantines work that crashed its process twice.",
            "WHAT is a server (api/api_1), a host name or a certificate's name, as `triad status` shows it.",
        ],
        run: { (arguments) throws(UsageError) in
            try send(.retry(arguments.required("WHAT")), "retry", arguments)
        })

    static let forceLeader = Subcommand(
        name: "force-leader", summary: "make the last running node own the VIP without a quorum",
        options: [
            .value("node", "NODE", "name the node that will own the VIP", .node, required: true),
            .flag("i-accept-two-owners", "confirm that the other nodes are off, or that you accept a split brain"),
        ] + options,
        details: [
            singleNode,
            "The node refuses while it has a quorum. Forced ownership ends automatically when the quorum is back.",
            "In a new cluster that is still waiting for some nodes, this starts the cluster without them.",
        ],
        run: { (arguments) throws(UsageError) in
            let node = arguments.required("node")
            if !Limits.isName(node) { throw UsageError("\"\(node)\" isn't a valid node id") }
            guard arguments.has("i-accept-two-owners") else {
                throw UsageError("--i-accept-two-owners is missing: \(AdminRequest.forceMeaning)")
            }
            return try send(.forceLeader(node: node), "force-leader", arguments)
        })

    private static func command(
        _ name: String, _ summary: String, _ request: @escaping @Sendable (ServerID) -> AdminRequest
    ) -> Subcommand {
        Subcommand(
            name: name, summary: summary, positionals: server, options: options, details: details,
            run: { (arguments) throws(UsageError) in
                try send(request(try server(arguments)), name, arguments)
            })
    }

    private static func server(_ arguments: Arguments) throws(UsageError) -> ServerID {
        let text = arguments.required("BACKEND/SERVER")
        guard let id = ServerID(text) else {
            let nodeAdvice =
                ". To remove a node, `triad apply` a file without it; for maintenance, use `triad evacuate \(text)`"
            throw UsageError(
                "\"\(text)\" must be BACKEND/SERVER, as in api/api_1; `triad status` lists the servers"
                    + (Limits.isName(text) && arguments["ADDRESS:PORT"] == nil ? nodeAdvice : ""))
        }
        return id
    }

    package static func send(
        _ request: AdminRequest, _ name: String, _ arguments: Arguments
    ) throws(UsageError) -> Int32 {
        let cluster = try ClusterClient(arguments, firstOnly: request.addressesOneNode)
        if let warning = lastServerWarning(request, cluster) {
            guard Console.canAsk else {
                Console.error("triad \(name): warning: \(warning)")
                return sendAtOnce(request, name, cluster)
            }
            guard Console.ask("\(warning). Continue? [y/N] ") else {
                Console.error("triad \(name): nothing was changed")
                return 1
            }
        }
        return sendAtOnce(request, name, cluster)
    }

    /// A warning if the request would take a backend's last usable server away; nil otherwise, or without a status.
    private static func lastServerWarning(_ request: AdminRequest, _ cluster: ClusterClient) -> String? {
        let id: ServerID
        switch request {
        case .setAdmin(let server, .drain), .setAdmin(let server, .maint), .setWeight(let server, 0),
            .remove(let server):
            id = server
        default: return nil
        }
        guard let report = try? StatusCommand.fetch(cluster, timeoutMs: 3000, token: .never).0,
            let backend = report.backends.first(where: { $0.name == id.backend }), backend.isLast(id.server)
        else { return nil }
        return "\(id) is the last usable server of backend \(id.backend): without it, clients get errors"
    }

    static func sendAtOnce(_ request: AdminRequest, _ name: String, _ cluster: ClusterClient) -> Int32 {
        guard let text = answer(to: request, name, cluster) else { return 1 }
        Console.out(Printable.lines(text))
        return 0
    }

    /// Sends the request and returns the node's message. On failure, prints the reason and returns nil.
    package static func answer(to request: AdminRequest, _ name: String, _ cluster: ClusterClient)
        -> String?
    {
        do throws(HTTPError) {
            let response = try AdminResponse(to: request, name, cluster)
            if response.isOK { return response.text }
            response.print()
        } catch {
            Console.error("triad \(name): \(error)")
        }
        return nil
    }
}
