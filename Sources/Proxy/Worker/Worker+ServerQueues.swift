// Worker+ServerQueues: the queue of one full server, for the clients of its sticky cookie and for retries that can't use
// every server. In the backend's queue (Worker+Queues), they would hold up requests that another server could take.
//
// A free permit goes to the older of the two queues' first requests. After half of `timeouts.queue`, a request moves to
// the backend's queue, so a server that stays full locks no client out.

extension Worker {
    /// False if the request has moved to the backend's queue, or if it would find no room in a queue.
    mutating func mayAwaitOneServer(_ slot: ExchangeSlot) -> Bool {
        if exchanges[slot].state == .queued { return exchanges[slot].awaitedServer >= 0 }
        let backend = Int(exchanges[slot].backend)
        return waiting.totals[backend] < backends[backend].rules.queueMax
    }

    mutating func joinQueue(_ slot: ExchangeSlot, ofServer server: Int) {
        exchanges[slot].awaitedServer = Int32(server)
        waiting.forOne.append(slot, to: server, nowUs: nowUs)
        announceFirst(server: server)
        // A permit may have been released before other workers could see that this request is waiting.
        waiting.forOne.markDue(server)
    }

    mutating func leaveServerQueue(_ slot: ExchangeSlot) {
        let server = Int(exchanges[slot].awaitedServer)
        exchanges[slot].awaitedServer = -1
        waiting.forOne.remove(slot, from: server)
        announceFirst(server: server)
        offerRoom(of: server)
    }

    /// Moves a request from a server's queue to the end of the backend's, for the rest of its time.
    mutating func awaitAnyServer(_ slot: ExchangeSlot) {
        leaveServerQueue(slot)
        joinBackendQueue(slot)
        timers.set(slot.timer, deadlineMs: exchanges[slot].attempts.queueEndMs)
    }

    private mutating func announceFirst(server: Int) {
        let sinceUs = waiting.forOne.sinceUs(waiting.forOne.oldest(of: server))
        concurrency.announce(.server(server), worker: index, sinceUs: sinceUs)
    }

    /// Gives the server's free permits to its queue, or wakes the worker whose turn it is.
    mutating func serveInOrder(server: Int) {
        let backend = Int(servers[server].backend)
        while !concurrency.isFull(.server(server)), let first = concurrency.first(.server(server)) {
            if backend >= 0, let other = concurrency.first(.backend(backend)), other.sinceUs < first.sinceUs { return }
            if first.worker != index { return System.signal(wakes[first.worker]) }
            guard serveOldest(ofServer: server) else { return }
        }
    }

    /// Finds the permits that no wake-up has announced, and the servers that are no longer worth waiting for.
    mutating func tickServerQueues() {
        for server in servers.indices {
            while serveOldest(ofServer: server) {}
        }
    }

    /// Returns false if the queue is empty, or if its first request keeps waiting for the server.
    private mutating func serveOldest(ofServer server: Int) -> Bool {
        let slot = waiting.forOne.oldest(of: server)
        guard slot.isThere else { return false }
        switch choose(slot) {
        case .awaits(server): return false
        case .awaits(let other):
            leaveServerQueue(slot)
            joinQueue(slot, ofServer: other)
        case .full: awaitAnyServer(slot)
        case .none:
            leaveQueue(slot)
            giveUp(slot)
        case .server(let chosen):
            leaveQueue(slot)
            send(slot, to: chosen)
        }
        return true
    }
}
