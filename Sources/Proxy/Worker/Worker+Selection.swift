// Worker+Selection: backends that use one server at a time (`Balance.single`).
//
// The server table says which server is selected. The worker resets every connection to the others, and to the selected
// one too when the node's session lease expires. It checks the lease itself, before it handles a turn's events, so a
// stalled control thread or a resumed process forwards nothing to a server that the cluster may have replaced.

/// The node's permission to have sessions on selected servers.
public struct SessionLease: Sendable, Equatable {
    /// The end, in milliseconds of CLOCK_BOOTTIME.
    public var endMs: UInt64
    /// Workers acknowledge this number once they have installed all earlier tables: see `DataPlane.acknowledgedLease`.
    public var number: Int

    public init(endMs: UInt64 = 0, number: Int = 0) { (self.endMs, self.number) = (endMs, number) }
}

struct SelectionState {
    /// The end of the `SessionLease` (`.max` without one), and its number.
    var leaseEndMs = UInt64.max
    var leaseNumber = 0
    /// The slots of the servers whose connections have yet to be reset.
    var excludedServers: [Int] = []
}

extension Worker {
    var hasSessionLease: Bool { selection.leaseEndMs != .max }

    /// Starts a lease before the mail's tables are installed. A busy worker reads the first lease and the first selection
    /// together, and would otherwise reset the sessions on the selected server.
    mutating func installFirst(_ lease: SessionLease) {
        if !hasSessionLease { setSessionLease(endMs: lease.endMs) }
    }

    /// Installs the lease of a mail, after its tables.
    mutating func install(_ lease: SessionLease) {
        setSessionLease(endMs: lease.endMs)
        closeExcludedServers()
        guard lease.number != selection.leaseNumber else { return }
        selection.leaseNumber = lease.number
        counters.set(.sessionLease, lease.number)
        suspicions.wake()
    }

    /// Ends the lease, unless a renewal is waiting in the mailbox.
    mutating func expireSessionLease() {
        readMail()
        guard nowMs >= selection.leaseEndMs else { return }
        setSessionLease(endMs: 0)
        closeExcludedServers()
    }

    private mutating func setSessionLease(endMs: UInt64) {
        let hadLease = hasSessionLease
        selection.leaseEndMs = nowMs < endMs ? endMs : .max
        if hasSessionLease != hadLease { install(serverTable) }
    }

    /// Excludes the servers that have left a table with selections, together with their backend or alone.
    /// - Parameter listed: by server slot, whether the table has the server.
    mutating func excludeUnlisted(_ listed: [Bool]) {
        for server in listed.indices where !listed[server] && servers[server].backend >= 0 {
            let backend = Int(servers[server].backend)
            guard servers[server].selection != .unrestricted || dispatcher.isSingle(backend) else { continue }
            exclude(server)
            // The queued clients of a removed backend would still be sent to its last server.
            if !serverTable.contains(where: { $0.slot == backend }) { dispatcher.dropServers(of: backend) }
        }
    }

    /// Marks the server's connections for `closeExcludedServers`, which runs when the whole mail is installed.
    mutating func exclude(_ server: Int) {
        if servers[server].selection != .excluded { selection.excludedServers.append(server) }
        servers[server].selection = .excluded
    }

    private mutating func closeExcludedServers() {
        while let server = selection.excludedServers.popLast() {
            closeIdleLinks(server)
            for link in links.slots where links.isOccupied(link) && Int(links[link].server) == server {
                // A reset also discards the bytes that the kernel has yet to deliver.
                links[link].channel.resetOnClose()
                if !links[link].exchange.isThere, links[link].owner.isThere { closeOwn(links[link].owner) }
            }
            resetExchanges(of: server)
            closeIdleLinks(server)
        }
    }
}
