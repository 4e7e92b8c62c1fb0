// ForcedTable: the state of the servers on a node that owns the VIP by `triad force-leader`. Pure.
//
// Nothing is committed without a quorum, and after a restart the core has applied only its snapshot. So the node uses all
// of its stored log, which has the operators' latest changes, and its own health checks. A `single` backend keeps the
// agreed health, because this node can't know which server the others selected last.

import Gossip
import NodeConfiguration

struct ForcedTable {
    private(set) var table: BackendTable

    /// - Parameter ownCheck: this node's result for a server; nil if it has none yet.
    init(_ core: Member, _ configuration: Configuration, ownCheck: (ServerID) -> Observation?) {
        table = core.table
        for index in core.appliedIndex..<core.log.lastIndex {
            if let entry = core.log[index + 1], !entry.command.isVerdict { _ = table.apply(entry) }
        }
        let list = ServerList(configuration: configuration, table: table)
        for server in list.backends.joined() {
            if let result = ownCheck(server.id) { adopt(result, in: list) }
        }
    }

    mutating func adopt(_ result: Observation, in list: ServerList) {
        guard result.health != .unknown, result.health != table[result.server]?.health,
            let position = list.position(of: result.server), !list.isRestricted(position.backend, by: table.selections)
        else { return }
        let verdict = Command.verdict(result.server, result.health, reason: result.reason, atMs: 0)
        _ = table.apply(Entry(index: 0, term: 0, request: nil, command: verdict))
    }
}

extension Command {
    fileprivate var isVerdict: Bool { if case .verdict = self { true } else { false } }
}
