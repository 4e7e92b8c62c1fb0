// Dispute: the servers that pass another member's checks but not the leader's, while the leader reaches too few. Pure.
//
// When a site's only server restarts, members notice at different times, and the leader may seem to reach nothing. So it
// asks all members to check those servers at once, and its share of servers counts only when they have had time for that.

struct Dispute: Sendable {
    /// More servers than this are left to the regular checks.
    static let rechecksMax = 32

    /// The first of the servers, up to one more than `rechecksMax`.
    private var servers: [ServerID] = []
    private var checkSkew = Duration.zero
    private var recheckSkew = Duration.zero
    private var since: Instant?

    /// Takes the servers from a new count. An open dispute keeps its start.
    mutating func adoptServers(of count: Dispute) {
        servers = count.servers
        checkSkew = count.checkSkew
        recheckSkew = count.recheckSkew
    }

    /// - Parameter isChecked: false if the leader's checks have only just started, which no request speeds up.
    mutating func add(_ server: ServerID, of backend: UsedBackend, isChecked: Bool) {
        if servers.count <= Self.rechecksMax { servers.append(server) }
        checkSkew = max(checkSkew, backend.checkSkew)
        recheckSkew = max(recheckSkew, isChecked ? backend.recheckSkew : backend.checkSkew)
    }

    /// Call it periodically.
    /// - Parameter matters: this member leads, and reaches too few servers.
    /// - Returns: the servers that all members should check now.
    mutating func step(matters: Bool, now: Instant) -> [ServerID] {
        since = matters && !servers.isEmpty ? since ?? now : nil
        return isRechecked && isOpen(at: now) ? servers : []
    }

    mutating func discount(stall span: Duration) { since = since?.advanced(by: span) }

    /// The timing of the checks can still explain the difference at that time.
    func isOpen(at time: Instant) -> Bool {
        since.map { $0.duration(to: time) < (isRechecked ? recheckSkew : checkSkew) } ?? false
    }

    private var isRechecked: Bool { servers.count <= Self.rechecksMax }
}
