// Worker+Queues: enforces connection limits. Requests queue when all servers are full, and a full frontend stops
// accepting.
//
// A permit is one unit of a server's or frontend's limit, shared by all workers. A request acquires a permit when its
// server is chosen, and releases it with the link. If every eligible server is full, the request waits in this worker's
// queue for the backend. A released permit goes to the worker whose first request has waited longest
// (`ConcurrencyLimits`). Queues are served at the end of the loop's turn, never while another request is being handled.
// Methods that balance by load count permits too. Otherwise the cost without limits is one flag test.
//
// A request that can't use every server would hold up that queue, so it waits in a server's own (Worker+ServerQueues).
// All queues of a backend serve in the same order, which may be newest first if it is adaptive: see `QueueOrder`.

extension Worker {
    // MARK: server permits

    /// Acquires one of the server's permits for the exchange. Returns false if the server is full.
    @inline(__always) mutating func acquirePermit(_ slot: ExchangeSlot, _ server: Int) -> Bool {
        guard servers[server].needsPermit else { return true }
        guard concurrency.acquire(.server(server)) else { return false }
        exchanges[slot].permitServer = Int32(server)
        adaptive.ratings.noteStart(on: server, nowMs: nowMs)
        return true
    }

    /// Releases the exchange's server permit, if it has one.
    @inline(__always) mutating func releasePermit(_ slot: ExchangeSlot) {
        if exchanges[slot].permitServer >= 0 { returnPermit(slot) }
    }

    private mutating func returnPermit(_ slot: ExchangeSlot) {
        let server = Int(exchanges[slot].permitServer)
        exchanges[slot].permitServer = -1
        concurrency.release(.server(server))
        offerRoom(of: server)
    }

    /// Schedules the queues that can use a free permit of this server.
    mutating func offerRoom(of server: Int) {
        guard !concurrency.isFull(.server(server)) else { return }
        let backend = Int(servers[server].backend)
        if backend >= 0, concurrency.isAwaited(.backend(backend)) { waiting.forAny.markDue(backend) }
        if servers[server].isLimited, concurrency.isAwaited(.server(server)) { waiting.forOne.markDue(server) }
    }

    /// Counts existing requests and clients for servers and frontends that have just begun to need permits.
    mutating func countPresent() {
        for slot in connections.slots where connections.isOccupied(slot) && !connections[slot].holdsPermit {
            let frontend = Int(connections[slot].frontend)
            // An HTTP/2 stream is covered by the permit of its parent connection, and would never release one of its own.
            guard frontends[frontend].isLimited, !connections[slot].parent.isThere else { continue }
            concurrency.add(.frontend(frontend))
            connections[slot].holdsPermit = true
        }
        for link in links.slots where links.isOccupied(link) && links[link].exchange.isThere {
            let (slot, server) = (links[link].exchange, Int(links[link].server))
            guard exchanges[slot].permitServer < 0, servers[server].needsPermit else { continue }
            concurrency.add(.server(server))
            exchanges[slot].permitServer = Int32(server)
            adaptive.ratings.noteStart(on: server, nowMs: nowMs)
        }
    }

    // MARK: the queue

    /// Appends the exchange to the queue of its backend or of one server, or refuses it if too many wait.
    mutating func enqueue(_ slot: ExchangeSlot, for server: Int? = nil) {
        let connection = exchanges[slot].connection
        if connections[connection].channel.peerClosed, !exchanges[slot].isTCP { return abort(slot, .clientClosed) }
        let backend = Int(exchanges[slot].backend)
        guard waiting.totals[backend] < backends[backend].rules.queueMax else {
            counters.add(.queueFull, backend: backend)
            return refuseWithoutServer(slot, .queueFull)
        }
        exchanges[slot].state = .queued
        exchanges[slot].wasQueued = backends[backend].isAdaptive && !exchanges[slot].isTCP
        waiting.totals[backend] += 1
        counters.add(.queued, backend: backend)
        counters.add(.everQueued, backend: backend)
        if let server {
            joinQueue(slot, ofServer: server, sinceUs: nowUs)
        } else {
            joinBackendQueue(slot, sinceUs: nowUs)
        }
        let policy = retryPolicy(backend)
        timers.set(slot.timer, deadlineMs: exchanges[slot].attempts.queueDeadline(policy, nowMs: nowMs))
        awaitClient(connection)
    }

    mutating func joinBackendQueue(_ slot: ExchangeSlot, sinceUs: UInt64) {
        let backend = Int(exchanges[slot].backend)
        // If other requests are waiting, the next release of a permit already triggers a wake-up.
        let isFirst = !concurrency.isAwaited(.backend(backend))
        waiting.forAny.insert(slot, into: backend, sinceUs: sinceUs)
        announceQueue(ofBackend: backend)
        // A permit may have been released before other workers could see that this request is waiting.
        if isFirst { waiting.forAny.markDue(backend) }
    }

    /// - Precondition: state queued.
    mutating func leaveQueue(_ slot: ExchangeSlot) {
        let backend = Int(exchanges[slot].backend)
        exchanges[slot].state = .connecting
        waiting.totals[backend] -= 1
        counters.add(.queued, backend: backend, -1)
        if exchanges[slot].awaitedServer >= 0 { return leaveServerQueue(slot) }
        waiting.forAny.remove(slot, from: backend)
        announceQueue(ofBackend: backend)
    }

    mutating func servingOrder(_ backend: Int) -> ServingOrder { adaptive.ratings.servingOrder(backend, nowUs: nowUs) }

    /// The limits as they apply to the exchange, which may go ahead of a server's queue if it is queued itself.
    mutating func permits(for slot: ExchangeSlot) -> ConcurrencyLimits {
        guard exchanges[slot].state == .queued else { return concurrency }
        let backend = Int(exchanges[slot].backend)
        let order = servingOrder(backend)
        let server = Int(exchanges[slot].awaitedServer)
        let nextUs = concurrency.next(server >= 0 ? .server(server) : .backend(backend), order)?.sinceUs ?? 0
        // A request of the backend's queue may stand in for one that can't proceed.
        let sinceUs = server >= 0 ? waiting.forOne.sinceUs(slot) : nextUs
        // Age gives no right while its own queue serves a newer request first.
        return sinceUs < nextUs ? concurrency : concurrency.forRequest(waitingSinceUs: sinceUs, order)
    }

    /// Removes an unserved exchange from its queue. A permit that was freed for it goes to the next request.
    mutating func abandonQueue(_ slot: ExchangeSlot) {
        let backend = Int(exchanges[slot].backend)
        if exchanges[slot].wasQueued {
            adaptive.ratings.updateQueueOrder(of: backend) { [nowMs] in $0.noteUnserved(nowMs: nowMs) }
        }
        leaveQueue(slot)
        waiting.forAny.markDue(backend)
    }

    /// Records whether a server has worked in vain on a request that had waited in the queue.
    mutating func endQueuedRequest(_ slot: ExchangeSlot, isInVain: Bool) {
        exchanges[slot].wasQueued = false
        let backend = Int(exchanges[slot].backend)
        if isInVain, links[exchanges[slot].link].server == exchanges[slot].stick.server {
            let queuedMs = exchanges[slot].attempts.queueEndMs -| UInt64(backends[backend].timeouts.queueMs)
            guard exchanges[slot].chosenUs / 1_000 >= queuedMs + QueueOrder.stickyWaitMinMs else { return }
        }
        adaptive.ratings.updateQueueOrder(of: backend) { [nowMs] in $0.noteResponse(isInVain: isInVain, nowMs: nowMs) }
    }

    private mutating func announceQueue(ofBackend backend: Int) {
        concurrency.announce(.backend(backend), worker: index, waiting.forAny.ages(in: backend))
    }

    /// Refuses an exchange whose queue timeout has expired.
    mutating func queueTimedOut(_ slot: ExchangeSlot) {
        // A short timeout may expire before a tick has offered the request another server.
        if exchanges[slot].awaitedServer >= 0, case .server(let server) = choose(slot) {
            leaveQueue(slot)
            return send(slot, to: server)
        }
        let policy = retryPolicy(Int(exchanges[slot].backend))
        if let deadlineMs = exchanges[slot].attempts.extendedDeadline(policy, nowMs: nowMs) {
            return timers.set(slot.timer, deadlineMs: deadlineMs)
        }
        abandonQueue(slot)
        if exchanges[slot].attempts.awaitsServer { return refuseWithoutServer(slot, .noServer) }
        counters.add(.queueTimeouts, backend: Int(exchanges[slot].backend))
        refuseWithoutServer(slot, .queueTimeout)
    }

    private mutating func refuseWithoutServer(_ slot: ExchangeSlot, _ cause: ErrorCause) {
        counters.add(.unserved, backend: Int(exchanges[slot].backend))
        if exchanges[slot].isTCP { return refuseStream(slot, cause) }
        answer(slot, .error(.noServer, cause), keepingAlive: true)
    }

    // MARK: serving the queue

    /// Schedules all of this worker's queues and paused frontends to be checked at the end of the turn.
    mutating func serveAllSoon() {
        if waiting.forAny.count > 0 {
            for backend in backends.indices where waiting.forAny.count(of: backend) > 0 {
                waiting.forAny.markDue(backend)
            }
        }
        if waiting.forOne.count > 0 {
            for server in servers.indices where waiting.forOne.count(of: server) > 0 { waiting.forOne.markDue(server) }
        }
        if pausedFrontends > 0 { mustResume = true }
    }

    /// Serves the scheduled queues. Called at the end of a turn.
    mutating func serveQueues() {
        for _ in 0..<waiting.forAny.dueCount {
            if let backend = waiting.forAny.takeDue() { serve(backend, inOrder: true) }
        }
        for _ in 0..<waiting.forOne.dueCount {
            if let server = waiting.forOne.takeDue() { serveInOrder(server: server) }
        }
        if mustResume { resumeFrontends() }
    }

    /// Periodically serves all queues, because a wake-up can be lost. A queue is served out of turn only if the node's
    /// oldest request leaves a free server unused: its worker may hang, or the request may have tried that server.
    mutating func tickQueues() {
        guard waiting.forAny.takeTick(nowMs: nowMs, intervalMs: limits.queueTickMs) else { return }
        for backend in backends.indices where waiting.forAny.count(of: backend) > 0 {
            guard let oldest = concurrency.first(.backend(backend)) else { continue }
            let full = Balancer.Closed(tried: TriedServers(), avoids: false, concurrency: concurrency)
            let hasRoom = backends[backend].balancer.hasServers(1, outside: full, nowMs: nowMs)
            let isHeldUp = waiting.forAny.isHeldUp(backend, byRequestSince: hasRoom ? oldest.sinceUs : nil)
            if hasRoom || oldest.worker == index { serve(backend, inOrder: !isHeldUp) }
        }
        if waiting.forOne.count > 0 { tickServerQueues() }
        if pausedFrontends > 0 { resumeFrontends() }
    }

    private mutating func serve(_ backend: Int, inOrder: Bool) {
        while let next = concurrency.next(.backend(backend), servingOrder(backend)) {
            if inOrder, next.worker != index { return System.signal(wakes[next.worker]) }
            guard serveNext(backend, newestFirst: next.isNewest) else { return }
        }
    }

    /// Dispatches the first queued request that can proceed. Requests that have already tried all servers with free
    /// capacity are skipped.
    private mutating func serveNext(_ backend: Int, newestFirst: Bool) -> Bool {
        var slot = waiting.forAny.end(of: backend, newest: newestFirst)
        while slot.isThere {
            switch choose(slot) {
            case .none:
                leaveQueue(slot)
                giveUp(slot)
                return true
            case .server(let server):
                leaveQueue(slot)
                send(slot, to: server)
                if concurrency.isAwaited(.server(server)) { offerRoom(of: server) }
                return true
            case .mustWait, .awaits:
                if exchanges[slot].attempts.tried.isEmpty { return false }
                slot = newestFirst ? waiting.forAny.previous(before: slot) : waiting.forAny.next(after: slot)
            }
        }
        return false
    }

    // MARK: frontends

    /// Stops accepting for a frontend that is at its connection limit. New clients wait in the kernel's accept queue.
    mutating func pauseFrontend(_ frontend: Int) {
        guard !frontends[frontend].isPaused else { return }
        frontends[frontend].isPaused = true
        pausedFrontends += 1
        ignoreListener(frontend)
        counters.set(.paused, frontend: frontend, 1)
        counters.add(.pauses, frontend: frontend)
        concurrency.announce(.frontend(frontend), worker: index, sinceUs: nowUs)
        // A client may have left before other workers could see that this worker is waiting.
        if !concurrency.isFull(.frontend(frontend)) { mustResume = true }
    }

    mutating func endPause(_ frontend: Int) {
        guard frontends[frontend].isPaused else { return }
        frontends[frontend].isPaused = false
        pausedFrontends -= 1
        counters.set(.paused, frontend: frontend, 0)
        concurrency.announce(.frontend(frontend), worker: index, sinceUs: 0)
    }

    private mutating func resumeFrontends() {
        mustResume = false
        for frontend in frontends.indices
        where frontends[frontend].isPaused && !concurrency.isFull(.frontend(frontend)) {
            endPause(frontend)
            if !listenersPaused { listen(frontend) }
            _ = acceptClients(frontend)
        }
    }

    /// Releases a frontend permit after a close or a failed accept, and wakes the worker that has waited longest.
    mutating func releaseFrontend(_ frontend: Int) {
        concurrency.release(.frontend(frontend))
        guard let first = concurrency.isAwaited(.frontend(frontend)) ? concurrency.first(.frontend(frontend)) : nil
        else {
            return
        }
        if first.worker == index { mustResume = true } else { System.signal(wakes[first.worker]) }
    }
}
