// Dispatcher+Cookies: keeps a client on the server of its sticky cookie, and decides when it leaves one that stays full.

extension Dispatcher {
    /// -1 if the request has no cookie for a server in service.
    @inline(__always) mutating func cookieServer(_ slot: RequestSlot, _ backend: Int) -> Int32 {
        backends[backend].hasCookie ? requests[slot].stick.server : -1
    }

    /// Whether the request belongs to this server, by a cookie, a hash or the servers' order.
    mutating func isPinned(_ slot: RequestSlot, to server: Int) -> Bool {
        let backend = requests[slot].backend
        return cookieServer(slot, backend) == server || backends[backend].balancer.pins(key: requests[slot].key)
    }

    /// The server of the request's cookie, if it has a limit and nothing else keeps the request from it.
    mutating func limitedStickyServer(_ slot: RequestSlot) -> Int? {
        let backend = requests[slot].backend
        let stuck = cookieServer(slot, backend)
        guard stuck >= 0, servers[Int(stuck)].isLimited, !backends[backend].isSingle, !backends[backend].failsOpen
        else { return nil }
        let closed = closedServers(for: slot, backend, isPinned: true)
        return backends[backend].balancer.keeps(stuck, closed, nowMs: nowMs) ? Int(stuck) : nil
    }

    /// nil if the request's cookie names no server with a limit, or if the request can't wait for that server.
    mutating func choiceByCookie(_ slot: RequestSlot, _ backend: Int, _ limits: ConcurrencyLimits) -> Choice? {
        guard let own = limitedStickyServer(slot) else { return nil }
        if limits.hasRoom(server: own), acquirePermit(slot, own) { return .server(own) }
        requests[slot].isInBurst = nowMs < burstEndMs(of: own, in: backend)
        guard mayAwaitOneServer(slot) else { return nil }
        guard mayTakeSpareRoom(slot, backend, insteadOf: own),
            let other = askBalancer(slot, backend, limits: concurrency), acquirePermit(slot, other)
        else { return .awaits(own) }
        return .server(other)
    }

    /// Notes that the server has got a request that didn't have to wait, which ends a burst.
    @inline(__always) mutating func noteRoom(of server: Int, _ slot: RequestSlot) {
        if backends[requests[slot].backend].hasCookie { adaptive.ratings.noteRoom(of: server, nowMs: nowMs) }
    }

    /// Long connections may keep one server full while the others are always busy. In a rush, all queues are long.
    mutating func moveToShorterQueue(from server: Int) {
        guard let oldest = expiringRequest(of: server), hasServerWithShorterQueue(for: oldest) else { return }
        while let slot = expiringRequest(of: server) { move(slot, toQueueOf: nil) }
    }

    /// The servers that the request avoids, whether or not they are full.
    private mutating func closedServers(for slot: RequestSlot, _ backend: Int, isPinned: Bool) -> Closed {
        var filter = Balancer.RatingFilter(ratings: adaptive.ratings, nowMs: nowMs)
        if isPinned { filter.demand.pinnedForMs = UInt64(backends[backend].timeouts.serverMs) }
        let cohort = shunnedCohort(slot, backend)
        return Closed(tried: requests[slot].attempts.tried, avoids: true, cohort: cohort, filter: filter)
    }

    /// Whether a request that waits for its cookie's server may take room that nobody waits for.
    private mutating func mayTakeSpareRoom(_ slot: RequestSlot, _ backend: Int, insteadOf server: Int) -> Bool {
        guard requests[slot].isQueued, !concurrency.isAwaited(.backend(backend)) else { return false }
        return hasWaited(percent: 50, slot, for: server) && hasRoom(for: slot, avoids: false)
    }

    /// Cheaper than a choice that finds nothing, which walks the whole ring of `hash`.
    mutating func hasRoom(for slot: RequestSlot, avoids: Bool) -> Bool {
        let backend = requests[slot].backend
        let full = Closed(tried: requests[slot].attempts.tried, avoids: avoids, concurrency: concurrency)
        return backends[backend].balancer.hasServers(1, outside: full, nowMs: nowMs)
    }

    /// Until when a full server's clients can expect room. One burst is served or has expired within `timeouts.queue`.
    private mutating func burstEndMs(of server: Int, in backend: Int) -> UInt64 {
        adaptive.ratings.lastRoomMs(of: server) + UInt64(backends[backend].timeouts.queueMs)
    }

    /// Whether the request has waited this share of its time since the last restart, or is about to expire.
    private mutating func hasWaited(percent: UInt64, _ slot: RequestSlot, for server: Int) -> Bool {
        let sinceUs = forOne.sinceUs(slot)
        let endMs = burstEndMs(of: server, in: requests[slot].backend)
        let restartUs = min(adaptive.ratings.lastStartMs(of: server), endMs) * 1_000
        if nowUs >= max(sinceUs, restartUs) + timeoutUs(percent: percent, of: slot) { return true }
        return nowUs >= sinceUs + timeoutUs(percent: 95, of: slot)
    }

    private mutating func expiringRequest(of server: Int) -> RequestSlot? {
        let oldest = forOne.end(of: server, newest: false)
        return oldest.isThere && hasWaited(percent: 67, oldest, for: server) ? oldest : nil
    }

    private mutating func hasServerWithShorterQueue(for slot: RequestSlot) -> Bool {
        let backend = requests[slot].backend
        let laterUs = forOne.sinceUs(slot) + timeoutUs(percent: 15, of: slot)
        // The backend's queue stands before every server, unless it has only old requests that have moved there.
        if let waits = concurrency.ages(in: .backend(backend)), waits.oldestUs <= laterUs {
            guard nowUs >= waits.newestUs + timeoutUs(percent: 50, of: slot) else { return false }
        }
        let closed = closedServers(for: slot, backend, isPinned: false)
        return backends[backend].balancer.hasServer(outside: closed, withoutWaiterSinceUs: laterUs, nowMs: nowMs)
    }

    /// A share of `timeouts.queue` for a request in a server's queue. A reload doesn't extend its deadline.
    private mutating func timeoutUs(percent: UInt64, of slot: RequestSlot) -> UInt64 {
        let ownUs = requests[slot].attempts.queueEndMs * 1_000 -| forOne.sinceUs(slot)
        return min(ownUs, UInt64(backends[requests[slot].backend].timeouts.queueMs) * 1_000) / 100 * percent
    }
}
