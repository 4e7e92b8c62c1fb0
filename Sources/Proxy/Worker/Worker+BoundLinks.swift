// Worker+BoundLinks: connections to servers that serve one client only: see "Bound connections" in DESIGN.md. Such a
// link waits for its client's next request to the same server, and is closed with the client's connection.

extension Worker {
    /// Returns the client's bound link if it goes to this server and is still open.
    @inline(__always) mutating func acquireBoundLink(_ slot: ExchangeSlot, _ server: Int) -> LinkSlot? {
        let connection = exchanges[slot].connection
        let link = connections[connection].own
        guard link.isThere, Int(links[link].server) == server else { return nil }
        guard isFresh(link), links[link].channel.isQuiet else {
            closeOwn(connection)
            return nil
        }
        connections[connection].own = .missing
        links[link].owner = .missing
        return link
    }

    /// Keeps a link for the client's next request. A client has at most one bound link.
    mutating func keepOwn(_ slot: ConnectionSlot, _ link: LinkSlot) {
        closeOwn(slot)
        uncount(link)
        links[link].isReused = true
        links[link].idleSinceMs = nowMs
        links[link].owner = slot
        connections[slot].own = link
    }

    mutating func closeOwn(_ slot: ConnectionSlot) {
        let link = connections[slot].own
        guard link.isThere else { return }
        connections[slot].own = .missing
        closeLink(link)
    }

    /// Handles an event on an idle bound link: the server has closed it or has sent unexpected bytes.
    mutating func checkOwn(_ link: LinkSlot, _ readiness: Readiness) {
        if readiness.contains(.writable) { links[link].channel.isWritable = true }
        guard readiness != .writable, !links[link].channel.isQuiet else { return }
        closeOwn(links[link].owner)
    }
}
