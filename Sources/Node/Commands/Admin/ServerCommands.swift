// ServerCommands: the commands that change one server: drain, ready, maint, weight, add and remove.

import Gossip
import NodeAdminAPI
import NodeConfiguration
import NodeHTTPClient
package import NodeSupport
import Proxy

package enum ServerCommands {
    package static let drain = command(
        "drain", "stop sending new requests to a server; requests in flight finish",
        "The command doesn't wait: the server is idle when `triad status` shows 0 under SESS. `triad ready` undoes it."
    ) { .setAdmin($0, .drain) }
    package static let ready = command(
        "ready", "put a server back into service after drain or maint",
        "The servers of an evacuated machine need `triad restore` instead."
    ) { .setAdmin($0, .ready) }
    package static let maint = command(
        "maint", "put a server in maintenance: no requests, health checks ignored",
        "Requests in flight finish. `triad ready` undoes it."
    ) { .setAdmin($0, .maint) }
    package static let remove = command(
        "remove", "remove a server from every node",
        "The configuration file stays as it is. `triad add` brings the server back."
    ) { .remove($0) }

    /// For the help of each command that takes servers out of service.
    static let comparison =
        "To choose between drain, maint, remove, deploy and evacuate, see `triad manual servers`."

    private static let server = Subcommand.Positional(name: "BACKEND/SERVER", values: .server)
    private static let naming =
        "SERVER is an id or an address: shop/web_1, shop/10.0.0.21:3001. An address that only one server has needs no BACKEND/."
    private static let durability =
        "Works through any node. On success, the cluster has committed the change, which survives a restart of all nodes."

    package static let weight = Subcommand(
        name: "weight", summary: "set a server's weight, from 0 (no new requests) to \(Limits.weightMax)",
        positionals: [server, .init(name: "N")], options: AdminCommands.options, details: [naming, durability],
        run: { (arguments) throws(UsageError) in
            let server = try server(in: arguments)
            guard let weight = try arguments.integer("N", in: 0...Limits.weightMax) else {
                throw UsageError("N is missing")
            }
            return try AdminCommands.send("weight", ClusterClient(arguments)) {
                .setWeight(try server.resolve(through: $0), weight)
            }
        })

    package static let add = Subcommand(
        name: "add", summary: "add a server to a backend on every node",
        positionals: [.init(name: "BACKEND/SERVER"), .init(name: "ADDRESS:PORT", required: false)],
        options: AdminCommands.options,
        details: [
            "`triad add shop/10.0.0.23:3001` makes the id from the address. `triad add shop/web_3 10.0.0.23:3001` sets it.",
            durability,
        ],
        run: { (arguments) throws(UsageError) in
            let text = arguments.required("BACKEND/SERVER")
            switch (ServerArgument(text), arguments["ADDRESS:PORT"]) {
            case (.id(let id), let address?):
                return try AdminCommands.send(.add(id, newAddress(address)), "add", arguments)
            case (.address(let named, let backend?), nil):
                let address = try newAddress(String(text.dropFirst(backend.count + 1)))
                return try AdminCommands.send("add", ClusterClient(arguments)) {
                    // With the id of a server that has the address already, the node refuses the duplicate.
                    let existing = try ServerArgument.Directory(for: named, $0).servers(at: named, of: backend)
                    return .add(existing.first ?? ServerID(backend: backend, server: address.serverID), address)
                }
            default:
                throw UsageError(
                    "name the backend and one address, as in shop/10.0.0.23:3001, or with an id: shop/web_3 10.0.0.23:3001"
                )
            }
        })

    private static func command(
        _ name: String, _ summary: String, _ detail: String, _ request: @escaping @Sendable (ServerID) -> AdminRequest
    ) -> Subcommand {
        Subcommand(
            name: name, summary: summary, positionals: [server], options: AdminCommands.options,
            details: [naming, detail, durability, comparison],
            run: { (arguments) throws(UsageError) in
                let server = try server(in: arguments)
                return try AdminCommands.send(name, ClusterClient(arguments)) {
                    request(try server.resolve(through: $0))
                }
            })
    }

    private static func server(in arguments: Arguments) throws(UsageError) -> ServerArgument {
        let text = arguments.required("BACKEND/SERVER")
        if let server = ServerArgument(text) { return server }
        let report = try? StatusCommand.fetch(ClusterClient(arguments), timeoutMs: 1000).0
        let backend = report?.backends.first { $0.name == text }
        if backend?.servesFiles == true { throw UsageError(Configuration.Backend.refusalOfServers(for: text)) }
        if let backend, !backend.servers.isEmpty {
            let servers = backend.servers.map { "\(text)/\($0.id)" }.listed(atMost: 10)
            throw UsageError("\(text) is a backend; name one server as BACKEND/SERVER. It has \(servers)")
        }
        let nodeAdvice =
            ". If \(text) is a backend, write \(text)/SERVER. If it is a node, use `triad evacuate \(text)` for "
            + "maintenance, or `triad apply` a file without it"
        throw UsageError(
            "\"\(text)\" must be BACKEND/SERVER, as in shop/web_1, shop/10.0.0.21:3001 or shop/[2001:db8::21]:3001; "
                + "`triad status` lists the servers" + (Limits.isName(text) ? nodeAdvice : ""))
    }

    private static func newAddress(_ text: String) throws(UsageError) -> SocketAddress {
        try refuseScheme(ofNew: text)
        guard let address = SocketAddress(text), address.port > 0 else {
            throw UsageError("\"\(text)\" must be ADDRESS:PORT with an IP address, as in 10.0.0.21:8080")
        }
        return address
    }

    /// Ignoring the `https://` of a new server would send it plain text if its backend has no TLS.
    static func refuseScheme(ofNew server: String) throws(UsageError) {
        guard SocketAddress(server) == nil, case .ip(let address) = ServerArgument.Address(server) else { return }
        throw UsageError("write \"\(server)\" as \(address): a new server uses TLS if its backend does")
    }
}
