// Member+Capacity: the leader keeps room in the replicated table. It enlarges a table that is full, and removes the
// records of former servers from a large one.

extension Member {
    /// The number of records above which those of former servers are removed, and how many at a time.
    private static var recordsKept: Int { Limits.serversMax + Limits.serversMax / 2 }
    private static var removalsMax: Int { 256 }

    /// The table's initial capacity isn't enough.
    var needsLargerTable: Bool {
        guard table.capacity == .initial else { return false }
        return servers.count > table.capacity.records || table.records.count >= table.capacity.records
            || table.documents.isNearlyFull(table.capacity)
    }

    /// As leader, with each summary.
    mutating func makeRoom() {
        guard mayDecide else { return }
        if needsLargerTable {
            if !unapplied.contains(where: { $0.command == .enlarge }) { appendAsLeader(.enlarge, request: nil) }
        } else if table.records.count > Self.recordsKept, unapplied.isEmpty {
            var used = SortedWalk(servers)
            let former = table.records.filter { !used.contains($0.id) && !$0.hasOrders }
            for record in former.prefix(Self.removalsMax) {
                appendAsLeader(.locate(record.id, address: nil), request: nil)
            }
        }
    }

    /// Whether the command removes a record that `makeRoom` found unused. Operators need no event for that.
    func isCleanup(_ command: Command) -> Bool {
        guard case .locate(let id, nil) = command else { return false }
        return table.agreed(id)?.origin == .file
    }
}
