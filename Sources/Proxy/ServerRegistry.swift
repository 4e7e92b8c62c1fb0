// ServerRegistry: assigns a stable slot to every server id, so that metrics survive table changes and workers can refer
// to servers by number. Owned by `DataPlane`, under its lock.

struct ServerRegistry: Sendable {
    private(set) var slots: [String: Int] = [:]
    private(set) var ids: [String] = []
    /// The hash of each id.
    private var keys: [UInt64] = []
    /// The version of the last table that named the slot.
    private var lastNamed: [UInt64] = []

    /// Translates a table; servers beyond `ProxyLimits.serversMax` are omitted.
    /// - Parameter backends: the backends of the current settings. Each gets an entry, even if the table does not list
    ///   it yet. Other backends in the table are ignored.
    mutating func entries(of table: ServerTable, backends: [(name: String, slot: Int)]) -> [BackendSlots] {
        // Mark all known servers first, so that no slot that this table still uses is reassigned.
        for entry in table.backends.lazy.flatMap(\.servers) {
            if let slot = slots[entry.id] { lastNamed[slot] = table.version }
        }
        let named = Dictionary(table.backends.map { ($0.name, $0.servers) }, uniquingKeysWith: { first, _ in first })
        // Former servers keep their slots and counters, up to a number that depends on the size of the site.
        let kept = min(max(Self.keptMin, 2 * named.values.reduce(0) { $0 + $1.count }), ProxyLimits.serversMax)
        var gone: [Int]?
        return backends.map { backend in
            let servers = named[backend.name, default: []].compactMap { server in
                slot(of: server.id, version: table.version, kept: kept, &gone).map { slotted(server, $0) }
            }
            return BackendSlots(slot: backend.slot, servers: servers)
        }
    }

    /// The entries that differ between two tables. Returns nil if the tables do not list the same servers in the same
    /// order, or if so many differ that sending the whole table is no more expensive.
    func changes(
        from last: ServerTable, to table: ServerTable, backends: [(name: String, slot: Int)]
    ) -> [ServerChange]? {
        guard last.backends.count == table.backends.count else { return nil }
        var changes: [ServerChange] = []
        for (old, new) in zip(last.backends, table.backends) where old != new {
            guard old.name == new.name, old.servers.count == new.servers.count else { return nil }
            for number in new.servers.indices where new.servers[number] != old.servers[number] {
                let entry = new.servers[number]
                guard entry.id == old.servers[number].id, changes.count < Self.changesMax else { return nil }
                guard let slot = slots[entry.id], let backend = backends.first(where: { $0.name == new.name }) else {
                    continue
                }
                changes.append(ServerChange(slot: backend.slot, number: number, entry: slotted(entry, slot)))
            }
        }
        return changes
    }

    private static var changesMax: Int { 64 }
    static var keptMin: Int { 4_096 }

    private func slotted(_ entry: ServerEntry, _ slot: Int) -> ServerSlot {
        ServerSlot(
            slot: slot, key: keys[slot], address: entry.address, weight: entry.weight, usable: entry.usable,
            isBackup: entry.isBackup, upSinceMs: entry.upSinceMs, connectionsMax: entry.connectionsMax,
            isDown: entry.isDown, names: entry.names, selection: entry.selection, cohort: entry.cohort,
            newPercent: entry.newPercent, failsCheck: entry.failsCheck, mayBeBusy: entry.mayBeBusy,
            lastResortSinceMs: entry.lastResortSinceMs,
            isCanary: entry.isCanary)
    }

    /// - Parameters:
    ///   - kept: the number of slots from which on those of former servers are reassigned.
    ///   - gone: the slots that the table does not use, with the longest unused last. Computed on first need; nil until
    ///     then.
    private mutating func slot(of id: String, version: UInt64, kept: Int, _ gone: inout [Int]?) -> Int? {
        if let slot = slots[id] { return slot }
        if ids.count < kept {
            slots[id] = ids.count
            ids.append(id)
            keys.append(StableHash.of(id.utf8))
            lastNamed.append(version)
            return ids.count - 1
        }
        // Reuse the slot of the server that was removed first. Its counters continue under the new id.
        if gone == nil {
            gone = lastNamed.indices.filter { lastNamed[$0] < version }
                .sorted { (lastNamed[$0], $0) > (lastNamed[$1], $1) }
        }
        guard let oldest = gone?.popLast() else { return nil }
        slots[ids[oldest]] = nil
        slots[id] = oldest
        ids[oldest] = id
        keys[oldest] = StableHash.of(id.utf8)
        lastNamed[oldest] = version
        return oldest
    }
}
