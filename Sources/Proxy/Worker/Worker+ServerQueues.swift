// Worker+ServerQueues: the queue of one full server, for the clients of its sticky cookie and for retries that can't use
// every server. In the backend's queue (Worker+Queues), they would hold up requests that another server could take.
//
// A free permit goes to the older of the two queues' next requests, also while they serve their newest first. Otherwise a
// crowd in one queue would starve the other. A request keeps its deadline in every queue.
//
// A lost session is better than an error, but worse than the wait behind another user's burst. So during a burst, which
// is the first `timeouts.queue` in which a server is full, each request that it begins restarts the others' waits:
//
//   after this share of `timeouts.queue`   the request also takes
//   a half                                 another server's room that nobody waits for
//   two thirds                             any server, if the queue of one is shorter by 15% of that timeout
//
// Both apply after 95% of the timeout, whatever the restarts.

extension Worker {
    /// False if the request has moved to the backend's queue, or if it would find no room in a queue.
    mutating func mayAwaitOneServer(_ slot: ExchangeSlot) -> Bool {
        if exchanges[slot].state == .queued { return exchanges[slot].awaitedServer >= 0 }
        let backend = Int(exchanges[slot].backend)
        return waiting.totals[backend] < backends[backend].rules.queueMax
    }

    mutating func joinQueue(_ slot: ExchangeSlot, ofServer server: Int, sinceUs: UInt64) {
        exchanges[slot].awaitedServer = Int32(server)
        waiting.forOne.insert(slot, into: server, sinceUs: sinceUs)
        announceQueue(ofServer: server)
        // A permit may have been released before other workers could see that this request is waiting.
        waiting.forOne.markDue(server)
    }

    mutating func leaveServerQueue(_ slot: ExchangeSlot) {
        let server = Int(exchanges[slot].awaitedServer)
        exchanges[slot].awaitedServer = -1
        waiting.forOne.remove(slot, from: server)
        announceQueue(ofServer: server)
        offerRoom(of: server)
    }

    /// Moves a request from a server's queue to another server's; for nil, to the backend's.
    private mutating func move(_ slot: ExchangeSlot, toQueueOf server: Int?) {
        let sinceUs = waiting.forOne.sinceUs(slot)
        leaveServerQueue(slot)
        if let server { return joinQueue(slot, ofServer: server, sinceUs: sinceUs) }
        // With its age, the request would be the last in a queue that serves its newest first.
        let isReversed = servingOrder(Int(exchanges[slot].backend)).isReversed(oldestUs: sinceUs)
        joinBackendQueue(slot, sinceUs: isReversed ? nowUs : sinceUs)
    }

    private mutating func announceQueue(ofServer server: Int) {
        concurrency.announce(.server(server), worker: index, waiting.forOne.ages(in: server))
    }

    // MARK: serving

    /// Gives the server's free permits to its queue, or wakes the worker whose turn it is.
    mutating func serveInOrder(server: Int) {
        let backend = Int(servers[server].backend)
        let order = servingOrder(backend)
        while !concurrency.isFull(.server(server)), let next = concurrency.next(.server(server), order) {
            if let other = concurrency.next(.backend(backend), order), other.sinceUs < next.sinceUs { return }
            if next.worker != index { return System.signal(wakes[next.worker]) }
            guard serve(waiting.forOne.end(of: server, newest: next.isNewest), awaiting: server) else { return }
        }
    }

    /// Finds the permits that no wake-up has announced, and the servers that are no longer worth waiting for.
    mutating func tickServerQueues() {
        for server in servers.indices where waiting.forOne.count(of: server) > 0 {
            let order = servingOrder(Int(servers[server].backend))
            while concurrency.next(.server(server), order)?.isNewest == true,
                serve(waiting.forOne.newest(of: server), awaiting: server)
            {}
            while serve(waiting.forOne.oldest(of: server), awaiting: server) {}
            moveToShorterQueue(from: server)
        }
    }

    /// Returns false if the slot is missing, or if the request keeps waiting for the server.
    private mutating func serve(_ slot: ExchangeSlot, awaiting server: Int) -> Bool {
        guard slot.isThere else { return false }
        switch choose(slot) {
        case .awaits(server): return false
        case .awaits(let other): move(slot, toQueueOf: other)
        case .mustWait: move(slot, toQueueOf: nil)
        case .none:
            leaveQueue(slot)
            giveUp(slot)
        case .server(let chosen):
            leaveQueue(slot)
            send(slot, to: chosen)
        }
        return true
    }

    // MARK: leaving a server that stays full

    /// Whether a request that waits for its cookie's server may take room that nobody waits for.
    mutating func mayTakeSpareRoom(_ slot: ExchangeSlot, insteadOf server: Int) -> Bool {
        let backend = Int(exchanges[slot].backend)
        guard exchanges[slot].state == .queued, !concurrency.isAwaited(.backend(backend)) else { return false }
        guard hasWaited(percent: 50, slot, for: server) else { return false }
        // Cheaper than a choice that finds nothing, which walks the whole ring of `hash`.
        let full = Balancer.Closed(tried: exchanges[slot].attempts.tried, avoids: false, concurrency: concurrency)
        return backends[backend].balancer.hasServers(1, outside: full, nowMs: nowMs)
    }

    /// Until when a full server's clients can expect room. One burst is served or has expired within `timeouts.queue`.
    mutating func burstEndMs(of server: Int, in backend: Int) -> UInt64 {
        adaptive.ratings.lastRoomMs(of: server) + UInt64(backends[backend].timeouts.queueMs)
    }

    /// Whether a request in the server's queue has waited this share of its time since the last restart, or is about to
    /// expire.
    private mutating func hasWaited(percent: UInt64, _ slot: ExchangeSlot, for server: Int) -> Bool {
        let sinceUs = waiting.forOne.sinceUs(slot)
        let endMs = burstEndMs(of: server, in: Int(exchanges[slot].backend))
        let restartUs = min(adaptive.ratings.lastStartMs(of: server), endMs) * 1_000
        if nowUs >= max(sinceUs, restartUs) + timeoutUs(percent: percent, of: slot) { return true }
        return nowUs >= sinceUs + timeoutUs(percent: 95, of: slot)
    }

    /// Long connections may keep one server full while the others are always busy. In a rush, all queues are long.
    private mutating func moveToShorterQueue(from server: Int) {
        guard let oldest = expiringRequest(of: server), hasServerWithShorterQueue(for: oldest) else { return }
        while let slot = expiringRequest(of: server) { move(slot, toQueueOf: nil) }
    }

    private mutating func expiringRequest(of server: Int) -> ExchangeSlot? {
        let oldest = waiting.forOne.oldest(of: server)
        return oldest.isThere && hasWaited(percent: 67, oldest, for: server) ? oldest : nil
    }

    private mutating func hasServerWithShorterQueue(for slot: ExchangeSlot) -> Bool {
        let backend = Int(exchanges[slot].backend)
        let laterUs = waiting.forOne.sinceUs(slot) + timeoutUs(percent: 15, of: slot)
        // The backend's queue stands before every server, unless it has only old requests that have moved there.
        if let waits = concurrency.ages(in: .backend(backend)), waits.oldestUs <= laterUs {
            guard nowUs >= waits.newestUs + timeoutUs(percent: 50, of: slot) else { return false }
        }
        let closed = closedServers(for: slot, isPinned: false)
        return backends[backend].balancer.hasServer(outside: closed, withoutWaiterSinceUs: laterUs, nowMs: nowMs)
    }

    /// A share of `timeouts.queue` for a request in a server's queue. A reload doesn't extend its deadline.
    private mutating func timeoutUs(percent: UInt64, of slot: ExchangeSlot) -> UInt64 {
        let ownUs = exchanges[slot].attempts.queueEndMs * 1_000 -| waiting.forOne.sinceUs(slot)
        let queueUs = UInt64(backends[Int(exchanges[slot].backend)].timeouts.queueMs) * 1_000
        return min(ownUs, queueUs) / 100 * percent
    }
}
