// Worker+Reports: tells the control thread which client connections last, so that another node can reset their clients
// after a crash (see Node/Daemon/Handover/FLOWS.md).
//
//   accepted ─▶ young ── open for a whole tick ──▶ reported ── closed, with all data acknowledged ──▶ end reported
//
// A connection that ends while it is young costs one entry in an array, and no system call.

/// A worker's connections that haven't been reported yet.
struct YoungConnections: ~Copyable {
    fileprivate struct Entry {
        let token: Token
        let acceptedMs: UInt64

        /// The end of the connection's first whole tick. All workers tick together, so their reports share datagrams.
        var dueMs: UInt64 { (acceptedMs / ProxyLimits.reportTickMs + 2) * ProxyLimits.reportTickMs }
    }

    var areReported = false
    /// When to call `reportLastingConnections`; `.max`: never.
    fileprivate(set) var dueMs = UInt64.max
    /// Oldest first. Some have ended.
    fileprivate var entries: ContiguousArray<Entry> = []
    fileprivate let reports: ConnectionReportWriter

    init(_ reports: ConnectionReportWriter) {
        self.reports = reports
        entries.reserveCapacity(ProxyLimits.youngMax)
    }
}

extension Worker {
    @inline(__always) mutating func reportIfLasting(_ token: Token) {
        guard young.areReported, young.entries.count < ProxyLimits.youngMax else { return }
        let entry = YoungConnections.Entry(token: token, acceptedMs: nowMs)
        if young.entries.isEmpty { young.dueMs = entry.dueMs }
        young.entries.append(entry)
    }

    @inline(never) mutating func reportLastingConnections() {
        let acceptedByMs = nowMs - ProxyLimits.reportTickMs
        var done = 0
        while done < young.entries.count, young.entries[done].acceptedMs <= acceptedByMs {
            let token = young.entries[done].token
            let slot = ConnectionSlot(token.slot)
            if connections.isCurrent(slot, token.generation) {
                guard young.reports.hasRoom else { break }
                connections[slot].isReported = true
                appendReport(slot, isOpen: true)
            }
            done += 1
        }
        young.entries.removeFirst(done)
        young.dueMs = young.entries.isEmpty ? .max : young.entries[0].dueMs
        // The ring is full, so the rest waits for the next tick.
        if young.dueMs <= nowMs { young.dueMs = nowMs + ProxyLimits.reportTickMs }
        young.reports.flush()
    }

    /// Call it before the socket is closed. If the kernel still has data to deliver, the connection outlives the
    /// socket, and its client would wait for that data after a crash. So that end isn't reported.
    @inline(never) mutating func reportEnd(of slot: ConnectionSlot) {
        if connections[slot].channel.unsentBytes == 0 { appendReport(slot, isOpen: false) }
    }

    private mutating func appendReport(_ slot: ConnectionSlot, isOpen: Bool) {
        let remote = connections[slot].hasPreface ? connections[slot].channel.peerAddress : connections[slot].peer
        guard let remote, let local = connections[slot].channel.localAddress else { return }
        young.reports.append(ConnectionReport(remote: remote, local: local, isOpen: isOpen))
    }
}
