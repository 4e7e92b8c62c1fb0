// Worker+Descriptors: frees a file descriptor when the worker's share (`DescriptorBudget`) is used up. Idle server
// connections are closed first, then idle clients. If nothing is idle, requests wait in their backend's queue.

extension Worker {
    /// Whether the worker must stop accepting clients for now.
    var isFull: Bool {
        connections.count >= limits.connectionsMax || connections.isFull || lacksDescriptor && !canEvict
    }

    /// Whether an idle server connection can be evicted. Idle HTTP/2 connections are not.
    var canEvict: Bool { !idleLinks.isEmpty }

    /// The worker's share of descriptors is used up: a new connection requires closing another.
    @inline(__always) var lacksDescriptor: Bool { connections.count + links.count >= limits.descriptorsMax }

    /// Makes room for the exchange's link. The slab has room for one link per exchange, so when it is full there is
    /// either a pooled link or a link bound to this client to close.
    mutating func makeRoomForLink(_ slot: ExchangeSlot) {
        let connection = exchanges[slot].connection
        if !evictIdle() { closeOwn(connection) }
    }

    /// Closes one idle link, or forgets those that other workers have taken. Returns false if there is none.
    mutating func evictIdle() -> Bool {
        while !idleLinks.isEmpty {
            if forgetLostLinks() { return true }
            let server = servers.indices.max { idleLinks.count(of: $0) < idleLinks.count(of: $1) }
            if let server, closeOldestIdleLink(server) { return true }
        }
        return false
    }

    /// Closes the longest-idle client among a sample of connections. Returns false if none of them is idle.
    mutating func closeIdleClient() -> Bool {
        var (found, foundMs) = (ConnectionSlot.missing, UInt64.max)
        var idle = 0
        for _ in 0..<min(connections.highWater, ProxyLimits.idleScanSlotsMax) where idle < ProxyLimits.idleSamplesMax {
            idleScanCursor = (idleScanCursor + 1) % connections.highWater
            let slot = ConnectionSlot(idleScanCursor)
            guard connections.isOccupied(slot), hasNoRequest(slot) else { continue }
            idle += 1
            let deadlineMs = timers.deadlineMs(slot.timer)
            // The next request may have arrived unnoticed. WHY not `channel.isQuiet`: over TLS it consumes a byte.
            let channel = connections[slot].channel
            if deadlineMs < foundMs, connections[slot].input.isEmpty, !channel.isReadable,
                System.isQuiet(channel.descriptor)
            {
                (found, foundMs) = (slot, deadlineMs)
            }
        }
        guard found.isThere else { return false }
        if connections[found].session == nil { closeConnection(found) } else { endSession(found) }
        return true
    }

    private func hasNoRequest(_ slot: ConnectionSlot) -> Bool {
        if let session = connections[slot].session { return session.streamCount == 0 && session.isQuiet }
        return connections[slot].state == .idle && !connections[slot].parent.isThere
    }
}
