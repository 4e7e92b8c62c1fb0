// ForcedTable: the state of the servers on a node that owns the VIP without a quorum. Pure.
//
// Nothing is committed without a quorum, and after a restart the core has applied only its snapshot. So the node uses all
// of its stored log, which has the operators' latest changes, and its own lookups and health checks. Its checks can't
// bring back a server of a `single` backend that the cluster had found down, because the others may have switched since.

import Gossip
import NodeConfiguration

struct ForcedTable {
    private let agreed: BackendTable
    private(set) var table: BackendTable
    /// The addresses that this node's lookups have changed since it was forced.
    var addresses: [ServerID: LocatedServer]

    /// - Parameter ownCheck: this node's result for a server; nil if it has none yet.
    init(
        _ core: Member, _ configuration: Configuration, addresses: [ServerID: LocatedServer],
        ownCheck: (ServerID) -> Observation?
    ) {
        agreed = core.table
        table = core.table
        self.addresses = addresses
        for index in core.appliedIndex..<core.log.lastIndex {
            if let entry = core.log[index + 1], !entry.command.isVerdict { _ = table.apply(entry) }
        }
        for located in addresses.values { apply(.locate(located.server, address: located.address)) }
        let list = ServerList(configuration: configuration, table: table)
        for server in list.backends.joined() {
            if let result = ownCheck(server.id) { adopt(result, in: list) }
        }
    }

    mutating func adopt(_ result: Observation, in list: ServerList) {
        guard result.health != .unknown, result.health != table[result.server]?.health,
            let position = list.position(of: result.server)
        else { return }
        if list.isRestricted(position.backend, by: table.selections), agreed[result.server]?.health != .up { return }
        apply(.verdict(result.server, result.health, reason: result.reason, atMs: 0))
    }

    private mutating func apply(_ command: Command) {
        _ = table.apply(Entry(index: 0, term: 0, request: nil, command: command))
    }
}

extension Command {
    fileprivate var isVerdict: Bool { if case .verdict = self { true } else { false } }
}
