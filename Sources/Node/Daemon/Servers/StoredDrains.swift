// StoredDrains: the admin states of the servers between a node's start and its first commit. Pure.
//
// Until then the core has applied only its snapshot, which may be older than a drain. The node would send its first
// clients to the drained server, and the kernel would keep their flows there.

import Gossip

struct StoredDrains {
    /// The snapshot, with the admin states of the stored log.
    private(set) var table: BackendTable
    private(set) var backends: Set<String> = []
    let snapshotIndex: UInt64

    /// nil if the snapshot has all admin states.
    init?(_ core: Member) {
        (table, snapshotIndex) = (core.table, core.appliedIndex)
        for index in core.appliedIndex..<core.log.lastIndex {
            guard let entry = core.log[index + 1], case .setAdmin(let id, _) = entry.command else { continue }
            _ = table.apply(entry)
            backends.insert(id.backend)
        }
        if backends.isEmpty { return nil }
    }
}
