// ServerRegistry: assigns a stable slot to every server id, so that metrics survive table changes and workers can refer
// to servers by number. Owned by `DataPlane`, under its lock.

/// The former servers that workers still use, whose slots must not be reassigned.
struct ServerUsage {
    /// The requests of a removed backend may try any of its last servers.
    var drainingBackends: Set<Int> = []
    /// Whether the server in a slot has requests or connections.
    var isConnected: (Int) -> Bool = { _ in false }
}

struct ServerRegistry: Sendable {
    private(set) var slots: [String: Int] = [:]
    private(set) var ids: [String] = []
    /// Each id as the access log needs it.
    private(set) var idBytes: [[UInt8]] = []
    /// The hash of each id.
    private var keys: [UInt64] = []
    /// Counts the translated tables.
    private var generation = 0
    /// The generation of the last table that named the slot.
    private var lastNamed: [Int] = []
    /// The slot of each server's backend.
    private var backendSlots: [Int] = []
    /// The latest table's backends by name, each with its translation.
    private var translated: [String: (entries: [ServerEntry], slots: [ServerSlot])] = [:]
    /// The most servers that any table had.
    private var peak = 0
    /// The slots that the latest table took from former servers.
    private(set) var reassigned: [Int] = []

    /// Translates a table; servers beyond `ProxyLimits.serversMax` are omitted.
    /// - Parameter backends: the backends of the current settings. Each gets an entry, even if the table does not list
    ///   it yet. Other backends in the table are ignored.
    mutating func entries(
        of table: ServerTable, backends: [(name: String, slot: Int)], usage: ServerUsage = ServerUsage()
    ) -> [BackendSlots] {
        generation += 1
        reassigned = []
        var kept = exchange(&translated, with: Dictionary(minimumCapacity: backends.count))
        var named: [String: [ServerEntry]] = Dictionary(minimumCapacity: table.backends.count)
        // Mark all known servers first, so that no slot that this table still uses is reassigned.
        for backend in table.backends where named[backend.name] == nil {
            named[backend.name] = backend.servers
            if let (entries, known) = kept[backend.name], entries == backend.servers, known.count == entries.count {
                for number in known.indices { lastNamed[known[number].slot] = generation }
                continue
            }
            kept[backend.name] = nil
            for server in backend.servers { if let slot = slots[server.id] { lastNamed[slot] = generation } }
        }
        peak = max(peak, named.values.reduce(0) { $0 + $1.count })
        var former: FormerSlots?
        let incomplete = Set(table.backends.lazy.filter(\.lacksAddresses).map(\.name))
        let awaiting = Set(table.backends.lazy.filter(\.awaitsChecks).map(\.name))
        return backends.map { backend in
            guard let entries = named[backend.name] else {
                return BackendSlots(slot: backend.slot, servers: [], lacksAddresses: true)
            }
            let servers =
                kept[backend.name]?.slots
                ?? entries.compactMap { server in
                    (slots[server.id] ?? assign(server.id, &former, usage)).map { slotted(server, $0) }
                }
            for number in servers.indices { backendSlots[servers[number].slot] = backend.slot }
            translated[backend.name] = (entries, servers)
            return BackendSlots(
                slot: backend.slot, servers: servers, lacksAddresses: incomplete.contains(backend.name),
                awaitsChecks: awaiting.contains(backend.name))
        }
    }

    /// The entries that differ between two tables. Returns nil if the tables do not list the same servers in the same
    /// order, or if so many differ that sending the whole table is no more expensive.
    func changes(from last: ServerTable, to table: ServerTable, slotOf: (String) -> Int?) -> [ServerChange]? {
        guard last.backends.count == table.backends.count else { return nil }
        var changes: [ServerChange] = []
        for (old, new) in zip(last.backends, table.backends) where old != new {
            guard old.name == new.name, old.servers.count == new.servers.count,
                old.lacksAddresses == new.lacksAddresses,
                old.awaitsChecks == new.awaitsChecks
            else { return nil }
            for number in new.servers.indices where new.servers[number] != old.servers[number] {
                let entry = new.servers[number]
                guard entry.id == old.servers[number].id, changes.count < Self.changesMax else { return nil }
                guard let slot = slots[entry.id], let backend = slotOf(new.name) else { continue }
                changes.append(ServerChange(slot: backend, number: number, entry: slotted(entry, slot)))
            }
        }
        return changes
    }

    private static var changesMax: Int { 1_024 }

    private func slotted(_ entry: ServerEntry, _ slot: Int) -> ServerSlot {
        ServerSlot(
            slot: slot, key: keys[slot], address: entry.address, weight: entry.weight, usable: entry.usable,
            isBackup: entry.isBackup, upSinceMs: entry.upSinceMs, connectionsMax: entry.connectionsMax,
            isDown: entry.isDown, names: entry.names, selection: entry.selection, cohort: entry.cohort,
            newPercent: entry.newPercent, failsCheck: entry.failsCheck, mayBeBusy: entry.mayBeBusy,
            lastResortSinceMs: entry.lastResortSinceMs, isUnavailable: entry.isUnavailable,
            isCanary: entry.isCanary, mayBeRestarting: entry.mayBeRestarting)
    }

    private var isFull: Bool { ids.count == ProxyLimits.serversMax }

    /// - Parameter former: computed on first need; nil until then.
    private mutating func assign(_ id: String, _ former: inout FormerSlots?, _ usage: ServerUsage) -> Int? {
        if former == nil {
            former = FormerSlots(
                lastNamed.indices.filter { lastNamed[$0] < generation }.map { (lastNamed[$0], $0) }, peak: peak)
        }
        // In a full table, a configured server takes precedence over a former one that is still in use.
        let free = former?.take(isFull: isFull) { slot in
            let isInUse = usage.drainingBackends.contains(backendSlots[slot]) || usage.isConnected(slot)
            return isFull || !isInUse
        }
        if let free {
            slots[ids[free]] = nil
            slots[id] = free
            ids[free] = id
            idBytes[free] = Array(id.utf8)
            keys[free] = StableHash.of(id.utf8)
            lastNamed[free] = generation
            reassigned.append(free)
            return free
        }
        if isFull { return nil }
        slots[id] = ids.count
        ids.append(id)
        idBytes.append(Array(id.utf8))
        keys.append(StableHash.of(id.utf8))
        lastNamed.append(generation)
        backendSlots.append(-1)
        // The slots that were skipped are candidates now.
        if isFull { former = nil }
        return ids.count - 1
    }
}
