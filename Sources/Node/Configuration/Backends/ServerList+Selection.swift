// ServerList+Selection: limits backends to the server that the cluster has selected (`balance: "single"`). Pure.
//
// The agreed selection overrides this node's configuration, including the server's address. So nodes whose
// configurations differ, as during a rollout or a canary, still use the same server. But an address that DNS has
// withdrawn gets no new clients, even while it stays selected for lack of another server.

package import Gossip
package import Proxy

extension ServerList {
    /// The backends that need a selection, each with its servers in order of preference: backups come last.
    package var singleBackends: [SingleBackend] {
        names.indices.filter { isSingle[$0] }.map { index in
            let ordered = backends[index].filter { !$0.isBackup } + backends[index].filter(\.isBackup)
            return SingleBackend(
                name: names[index],
                servers: ordered.filter { !$0.deploy.isWithheld }.map {
                    .init(
                        name: $0.id.server, address: $0.address.description, weight: $0.ownWeight,
                        isEvacuated: $0.evacuatedWith != nil)
                })
        }
    }

    /// Whether `restrict` changes the backend's entries.
    package func isRestricted(_ backend: Int, by selections: SelectionTable) -> Bool {
        isSingle[backend] || selections[names[backend]] != nil
    }

    /// Whether the selected address came from a host name that no longer has it.
    package func isWithdrawn(_ selected: SelectedServer, of backend: Int) -> Bool {
        let id = ServerID(backend: names[backend], server: selected.name)
        guard let position = position(of: id) else { return withHostName.contains(id) || discovers[backend] }
        return withHostName.contains(id) && backends[backend][position.number].address.description != selected.address
    }

    /// Applies the selections to a table of this list.
    /// - Parameter isProposed: the list is a canary's. The cluster selects no server for a configuration that it
    ///   doesn't have yet, so such a backend uses its first usable server instead of waiting.
    package func restrict(_ table: ServerTable, to selections: SelectionTable, isProposed: Bool = false) -> ServerTable
    {
        if selections.isEmpty, !isSingle.contains(true) { return table }
        var table = table
        for index in names.indices where isRestricted(index, by: selections) {
            // Servers that are held from before a reload follow the backend's own, and are dropped.
            var entries = Array(table.backends[index].servers.prefix(backends[index].count))
            if let selected = selections[names[index]] {
                // A proposed configuration may give the server another name, which withdraws nothing yet.
                let isWithdrawn = isWithdrawn(selected, of: index) && (!isProposed || backends[index].isEmpty)
                Self.restrict(&entries, to: selected, of: names[index])
                if isWithdrawn { for number in entries.indices { entries[number].usable = false } }
            } else if !isProposed {
                for number in entries.indices { entries[number].usable = false }
            }
            table.backends[index].servers = entries
        }
        return table
    }

    private static func restrict(_ entries: inout [ServerEntry], to selected: SelectedServer, of backend: String) {
        let id = ServerID(backend: backend, server: selected.name).description
        let position = entries.firstIndex { $0.id == id }
        for number in entries.indices where number != position {
            (entries[number].usable, entries[number].selection) = (false, .excluded)
        }
        guard let address = SocketAddress(selected.address) else { return entries.removeAll { $0.id == id } }
        var entry = position.map { entries[$0] } ?? ServerEntry(id: id, address: address)
        // This node's check of another address says nothing about the selected one.
        entry.usable = selected.isOpen && (entry.usable || entry.address != address)
        (entry.address, entry.selection) = (address, .selected)
        if let position { entries[position] = entry } else { entries.append(entry) }
    }
}

/// Why the cluster can't select a server.
package enum SelectionFailure: Sendable {
    case cannotCommit
    /// The node serves alone. After `triad force-leader` it would use this server, although it may have missed a switch.
    case needsQuorum(node: String, server: String?)

    package func text(backend: String) -> String {
        let why =
            switch self {
            case .cannotCommit: "a switch must be stored by a majority of the nodes; restore the quorum and their disks"
            case .needsQuorum(let node, let server):
                "balance: \"single\" serves no clients without a quorum, because other nodes may have switched; "
                    + "restore the quorum"
                    + (server.map {
                        ". Only if \(backend)/\($0) is still the primary, and the other machines are off: "
                            + "`triad force-leader --node \(node) --i-accept-two-owners`"
                    } ?? "")
            }
        return "backend \(backend) can't select a server: \(why)"
    }
}
