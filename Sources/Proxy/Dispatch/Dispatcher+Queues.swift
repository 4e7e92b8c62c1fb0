// Dispatcher+Queues: how requests join and leave the queues of backends and servers. `DispatchShell` serves them.

extension Dispatcher {
    @inline(__always) var hasQueuedRequests: Bool { forAny.count > 0 || forOne.count > 0 }
    /// The shell must call `serveQueues` at the end of this turn.
    @inline(__always) var hasDueQueues: Bool { forAny.dueCount > 0 || forOne.dueCount > 0 }

    // MARK: joining

    /// Appends the request to the queue of its backend or of one server, or refuses it if too many wait.
    mutating func enqueue(_ slot: RequestSlot, for server: Int?) -> DispatchStep {
        let backend = requests[slot].backend
        guard backends[backend].queued < backends[backend].rules.queueMax else {
            counters.add(.queueFull, backend: backend)
            counters.add(.unserved, backend: backend)
            return .fail(.noServer, .queueFull)
        }
        requests[slot].isQueued = true
        requests[slot].wasQueued = backends[backend].isAdaptive && !requests[slot].isTCP
        backends[backend].queued += 1
        counters.add(.queued, backend: backend)
        counters.add(.everQueued, backend: backend)
        join(slot, queueOf: server, sinceUs: nowUs)
        let policy = retryPolicy(slot)
        return .wait(untilMs: requests[slot].attempts.queueDeadline(policy, nowMs: nowMs))
    }

    /// False if the request has moved to the backend's queue, or if it would find no room in a queue.
    mutating func mayAwaitOneServer(_ slot: RequestSlot) -> Bool {
        if requests[slot].isQueued { return requests[slot].awaitedServer >= 0 }
        return backends[requests[slot].backend].queued < backends[requests[slot].backend].rules.queueMax
    }

    /// Moves a request from a server's queue to another server's; for nil, to the backend's.
    mutating func move(_ slot: RequestSlot, toQueueOf server: Int?) {
        let sinceUs = forOne.sinceUs(slot)
        leaveServerQueue(slot)
        // With its age, the request would be the last in a backend's queue that serves its newest first.
        let isRenewed = server == nil && servingOrder(requests[slot].backend).isReversed(oldestUs: sinceUs)
        join(slot, queueOf: server, sinceUs: isRenewed ? nowUs : sinceUs)
    }

    /// The queue is due at once, because a permit may have been released before other workers could see this request.
    private mutating func join(_ slot: RequestSlot, queueOf server: Int?, sinceUs: UInt64) {
        if let server {
            requests[slot].awaitedServer = Int32(server)
            forOne.insert(slot, into: server, sinceUs: sinceUs)
            concurrency.announce(.server(server), worker: worker, forOne.ages(in: server))
            return forOne.markDue(server)
        }
        let backend = requests[slot].backend
        // If other requests are waiting, the next release of a permit already triggers a wake-up.
        let isFirst = !concurrency.isAwaited(.backend(backend))
        forAny.insert(slot, into: backend, sinceUs: sinceUs)
        concurrency.announce(.backend(backend), worker: worker, forAny.ages(in: backend))
        if isFirst { forAny.markDue(backend) }
    }

    // MARK: leaving

    mutating func leaveQueue(_ slot: RequestSlot) {
        let backend = requests[slot].backend
        requests[slot].isQueued = false
        backends[backend].queued -= 1
        counters.add(.queued, backend: backend, -1)
        if requests[slot].awaitedServer >= 0 { return leaveServerQueue(slot) }
        forAny.remove(slot, from: backend)
        concurrency.announce(.backend(backend), worker: worker, forAny.ages(in: backend))
    }

    private mutating func leaveServerQueue(_ slot: RequestSlot) {
        let server = Int(requests[slot].awaitedServer)
        requests[slot].awaitedServer = -1
        forOne.remove(slot, from: server)
        concurrency.announce(.server(server), worker: worker, forOne.ages(in: server))
        offerRoom(of: server)
    }

    /// Removes an unserved request from its queue. A permit that was freed for it goes to the next request.
    mutating func abandonQueue(_ slot: RequestSlot) {
        let backend = requests[slot].backend
        if requests[slot].wasQueued {
            adaptive.ratings.updateQueueOrder(of: backend) { [nowMs] in $0.noteUnserved(nowMs: nowMs) }
        }
        leaveQueue(slot)
        forAny.markDue(backend)
    }

    /// For a request whose wait has timed out.
    mutating func expire(_ slot: RequestSlot) -> DispatchStep {
        let policy = retryPolicy(slot)
        if let endMs = requests[slot].attempts.extendedDeadline(policy, nowMs: nowMs) { return .wait(untilMs: endMs) }
        abandonQueue(slot)
        counters.add(.unserved, backend: requests[slot].backend)
        if requests[slot].attempts.awaitsServer { return .fail(.noServer, .noServer) }
        counters.add(.queueTimeouts, backend: requests[slot].backend)
        return .fail(.noServer, .queueTimeout)
    }

    /// Records whether a server has worked in vain on a request that had waited in the queue.
    mutating func endQueuedRequest(_ slot: RequestSlot, isInVain: Bool) {
        requests[slot].wasQueued = false
        let backend = requests[slot].backend
        if isInVain, requests[slot].server == requests[slot].stick.server {
            let queuedMs = requests[slot].attempts.queueEndMs -| UInt64(backends[backend].timeouts.queueMs)
            guard requests[slot].chosenUs / 1_000 >= queuedMs + QueueOrder.stickyWaitMinMs else { return }
        }
        adaptive.ratings.updateQueueOrder(of: backend) { [nowMs] in $0.noteResponse(isInVain: isInVain, nowMs: nowMs) }
    }

    // MARK: whose turn it is

    func servingOrder(_ backend: Int) -> ServingOrder { adaptive.ratings.servingOrder(backend, nowUs: nowUs) }

    /// The limits as they apply to the request, which may go ahead of a server's queue if it is queued itself.
    mutating func permits(for slot: RequestSlot) -> ConcurrencyLimits {
        guard requests[slot].isQueued else { return concurrency }
        let backend = requests[slot].backend
        let order = servingOrder(backend)
        let server = Int(requests[slot].awaitedServer)
        let nextUs = concurrency.next(server >= 0 ? .server(server) : .backend(backend), order)?.sinceUs ?? 0
        // A request of the backend's queue may stand in for one that can't proceed.
        let sinceUs = server >= 0 ? forOne.sinceUs(slot) : nextUs
        // Age gives no right while its own queue serves a newer request first.
        return sinceUs < nextUs ? concurrency : concurrency.forRequest(waitingSinceUs: sinceUs, order)
    }

    /// Schedules the queues that can use a free permit of this server.
    mutating func offerRoom(of server: Int) {
        guard !concurrency.isFull(.server(server)) else { return }
        let backend = Int(servers[server].backend)
        if backend >= 0, concurrency.isAwaited(.backend(backend)) { forAny.markDue(backend) }
        if servers[server].isLimited, concurrency.isAwaited(.server(server)) { forOne.markDue(server) }
    }

    /// Another worker has freed room, or the servers have changed.
    mutating func scheduleQueues() {
        guard hasQueuedRequests else { return }
        for backend in backends.indices where forAny.count(of: backend) > 0 {
            let waiterUs = otherWorkersTurn(in: .backend(backend), of: backend)
            forAny.markDue(backend, onceFor: waiterUs)
        }
        for server in servers.indices where forOne.count(of: server) > 0 {
            let waiterUs = otherWorkersTurn(in: .server(server), of: Int(servers[server].backend))
            forOne.markDue(server, onceFor: waiterUs)
        }
    }

    /// Since when the queue's next request has waited, if another worker has it.
    private func otherWorkersTurn(in line: ConcurrencyLimits.Line, of backend: Int) -> UInt64? {
        concurrency.next(line, servingOrder(backend)).flatMap { $0.worker == worker ? nil : $0.sinceUs }
    }

    /// nil if this worker leaves the queue alone. False if the node's oldest request has left a free server unused: its
    /// worker may hang, or the request may have tried that server.
    mutating func servesInOrderAtTick(_ backend: Int) -> Bool? {
        guard let oldest = concurrency.first(.backend(backend)) else { return nil }
        let full = Closed(tried: TriedServers(), avoids: false, concurrency: concurrency)
        let hasRoom = backends[backend].balancer.hasServers(1, outside: full, nowMs: nowMs)
        let isHeldUp = forAny.isHeldUp(backend, byRequestSince: hasRoom ? oldest.sinceUs : nil)
        return hasRoom || oldest.worker == worker ? !isHeldUp : nil
    }
}
