// StaleState: what the cluster still stores for the backends and servers that an apply adds. Pure.
//
// The state of a deleted backend or server stays in the table, so that a rollback finds it. An apply that uses the name
// again means a new backend or server, and removes that state before its revision is agreed.

import Gossip
import NodeConfiguration

struct StaleState {
    /// The entries that remove the state, in order.
    private(set) var commands: [Command] = []
    /// The servers that lose it.
    private(set) var servers: [ServerID] = []

    init(in table: BackendTable, from old: Configuration, to new: Configuration) {
        // A backend that had `files` starts anew too.
        let pools = old.backends.filter { !$0.servesFiles }.map(\.name)
        let backends = Set(new.backends.filter { !$0.isDiscovered && !$0.servesFiles }.map(\.name)).subtracting(pools)
        commands = table.deploys.all.filter { backends.contains($0.plan.backend) }.map { $0.command(.forget) }
        let records = table.records.filter { $0.hasOverride || $0.hasOrders }
        if records.isEmpty { return }
        let entries = Set(new.serverIDs).subtracting(old.serverIDs)
        for record in records {
            // `FileFollower` decides on a server that a command has added to or removed from a backend in use.
            let isUnlisted = entries.contains(record.id) && record.origin == .file && !record.isRemoved
            guard backends.contains(record.id.backend) || isUnlisted else { continue }
            servers.append(record.id)
            commands += Self.commands(clearing: record)
        }
    }

    private static func commands(clearing record: ServerRecord) -> [Command] {
        var commands: [Command] = []
        if record.admin != .ready { commands.append(.setAdmin(record.id, .ready)) }
        if let weight = record.weight { commands.append(.endOverride(record.id, .weight(weight))) }
        // The removal takes the health along, which belongs to the server's former address.
        let isAdded = record.origin == .operator
        if isAdded { commands.append(.remove(record.id)) }
        if isAdded || record.isRemoved { commands.append(.endOverride(record.id, .removal(predecessor: nil))) }
        return commands
    }
}

extension BackendTable {
    /// The table once an apply has removed its `StaleState`.
    func withoutStaleState(from old: Configuration, to new: Configuration) -> BackendTable {
        var table = self
        for command in StaleState(in: self, from: old, to: new).commands {
            _ = table.apply(Entry(index: 1, term: 0, request: nil, command: command))
        }
        return table
    }
}
