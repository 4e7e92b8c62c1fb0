// AdminCommands: the commands handover, reload, retry and force-leader, and the sending of a change for all commands.
// A change is one request to the status port of any node, which responds once the cluster has committed it.
// Only reload, retry and force-leader act on a single node.

import Gossip
package import NodeAdminAPI
import NodeHTTPClient
package import NodeSupport
import Proxy

package enum AdminCommands {
    package static let options = [
        StatusCommand.urlOption,
        Subcommand.Option.value(
            "token-file", "FILE", "read the admin token from this file instead of TRIAD_TOKEN", .file),
    ]
    private static let singleNode =
        "Affects one node only: run it on that node, or pass that node's URL. Of several URLs, only the first is used."

    package static let handover = Subcommand(
        name: "handover", summary: "move leadership and the VIP to another node (planned failover)",
        options: options + [.value("to", "NODE", "move them to this node instead of the most suitable one", .node)],
        details: ["Works through any node. The command returns when the new leader owns the VIP."],
        run: { (arguments) throws(UsageError) in
            let node = arguments["to"]
            if let node { try checkNodeID(node) }
            return try send(.handover(to: node), "handover", arguments)
        })

    package static let reload = Subcommand(
        name: "reload", summary: "reload one node's configuration file and print what changed", options: options,
        details: [singleNode],
        run: { (arguments) throws(UsageError) in try send(.reload, "reload", arguments) })

    package static let retry = Subcommand(
        name: "retry", summary: "re-enable a health check, DNS lookup or certificate order that was quarantined",
        positionals: [.init(name: "WHAT", values: .server)], options: options,
        details: [
            singleNode,
            "A node quarantines work that crashed its process twice.",
            "WHAT is a server (shop/web_1 or shop/10.0.0.21:3001), a host name or a certificate's name, as `triad status` shows it.",
        ],
        run: { (arguments) throws(UsageError) in
            let what = arguments.required("WHAT")
            return try send("retry", ClusterClient(arguments, firstOnly: true)) { cluster in
                switch ServerArgument(what) {
                // A host name without a backend means its DNS lookup.
                case nil, .address(.name, backend: nil): .retry(what)
                case let server?: .retry(try server.resolve(through: cluster).description)
                }
            }
        })

    package static let forceLeader = Subcommand(
        name: "force-leader", summary: "make the last running node own the VIP without a quorum",
        options: [
            .value("node", "NODE", "name the node that will own the VIP", .node, required: true),
            .flag("i-accept-two-owners", "confirm that the other nodes are off, or that you accept a split brain"),
        ] + options,
        details: [
            singleNode,
            "The node refuses while it has a quorum. Forced ownership ends automatically when a leader is elected.",
            "In a new cluster that is still waiting for some nodes, this starts the cluster without them.",
        ],
        run: { (arguments) throws(UsageError) in
            let node = arguments.required("node")
            try checkNodeID(node)
            guard arguments.has("i-accept-two-owners") else {
                throw UsageError("--i-accept-two-owners is missing: \(AdminRequest.forceMeaning)")
            }
            return try send(.forceLeader(node: node), "force-leader", arguments)
        })

    static func checkNodeID(_ node: String) throws(UsageError) {
        if !Limits.isName(node) { throw UsageError("\"\(node)\" isn't a valid node id") }
    }

    package static func send(
        _ request: AdminRequest, _ name: String, _ arguments: Arguments
    ) throws(UsageError) -> Int32 {
        send(name, try ClusterClient(arguments, firstOnly: request.addressesOneNode)) { _ in request }
    }

    /// - Parameter makeRequest: may query the cluster first.
    static func send(
        _ name: String, _ cluster: ClusterClient, makeRequest: (ClusterClient) throws -> AdminRequest
    ) -> Int32 {
        let request: AdminRequest
        do { request = try makeRequest(cluster) } catch {
            Console.error("triad \(name): \(error)")
            return 1
        }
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
        guard let report = try? StatusCommand.fetch(cluster, timeoutMs: 3000, token: .ifLocalOrNamed).0,
            let backend = report.backends.first(where: { $0.name == id.backend }), backend.isLast(id.server)
        else { return nil }
        return "\(id) is the last usable server of backend \(id.backend): without it, clients get errors"
            + " (with waitForServer, only after that time)"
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
