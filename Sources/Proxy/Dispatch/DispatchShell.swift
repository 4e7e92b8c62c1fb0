// DispatchShell: the events that end in steps, for a worker and for the simulation of sites alike.
//
// Carrying out a step may free room or end the next attempt at once. So an event that concerns many requests hands each
// step to the shell before it decides on the next. Queues are served at the end of a turn, never within another event.

/// Does the I/O for a dispatcher.
protocol DispatchShell: ~Copyable {
    var dispatcher: Dispatcher { get set }

    /// The server to which the client has a connection of its own: see Worker+BoundLinks.
    mutating func boundServer(of slot: RequestSlot) -> Int?
    /// Whether a connection could be opened. The shell may close an idle client for it.
    mutating func findDescriptor(for slot: RequestSlot) -> Bool
    mutating func hasClientClosed(_ slot: RequestSlot) -> Bool

    mutating func carryOut(_ step: DispatchStep, for slot: RequestSlot)
    /// Asks for an immediate health check.
    mutating func report(_ suspicion: Suspicion)
    /// Makes another worker serve its queues.
    mutating func wake(worker: Int)
}

extension DispatchShell where Self: ~Copyable {
    // MARK: one request

    mutating func findServer(_ slot: RequestSlot) {
        if dispatcher.queuesBehindOthers(slot), usableBoundServer(slot) == nil {
            return enqueue(slot, for: dispatcher.limitedStickyServer(slot))
        }
        switch choose(slot) {
        case .server(let server):
            dispatcher.noteRoom(of: server, slot)
            carryOut(.send(to: server), for: slot)
        case .mustWait: enqueue(slot)
        case .awaits(let server): enqueue(slot, for: server)
        case .none: carryOut(dispatcher.giveUp(slot), for: slot)
        }
    }

    /// Continues a request whose attempt has got no response for the client, and whose connection is gone.
    mutating func endAttempt(_ slot: RequestSlot, on server: Int, _ end: AttemptEnd) {
        let (next, fault) = dispatcher.judge(end, slot, on: server)
        if let fault { blame(server, for: fault, slot) }
        if next != .sameServer { dispatcher.releasePermit(slot) }
        switch next {
        case .sameServer:
            guard dispatcher.isUsable(server) else { return endAttempt(slot, on: server, .notReopened) }
            carryOut(.reconnect(to: server), for: slot)
        case .otherServer: findServer(slot)
        case .wait: enqueue(slot)
        case .giveUp: carryOut(dispatcher.giveUp(slot), for: slot)
        }
    }

    mutating func blame(_ server: Int, for fault: ServerFault, _ slot: RequestSlot) {
        if let suspicion = dispatcher.charge(server, with: fault, slot) { report(suspicion) }
    }

    mutating func queueTimedOut(_ slot: RequestSlot) {
        // A short timeout may expire before a tick has offered the request another server.
        if dispatcher.requests[slot].awaitedServer >= 0, case .server(let server) = choose(slot) {
            return dequeue(slot, to: server)
        }
        carryOut(dispatcher.expire(slot), for: slot)
    }

    @inline(__always) private mutating func choose(_ slot: RequestSlot) -> Dispatcher.Choice {
        if let server = usableBoundServer(slot) {
            dispatcher.acquirePermitOverLimit(slot, server)
            return .server(server)
        }
        return findDescriptor(for: slot) ? dispatcher.choose(slot) : .mustWait
    }

    @inline(__always) private mutating func usableBoundServer(_ slot: RequestSlot) -> Int? {
        guard let server = boundServer(of: slot) else { return nil }
        return dispatcher.mayReturn(slot, to: server) ? server : nil
    }

    private mutating func enqueue(_ slot: RequestSlot, for server: Int? = nil) {
        let hasLeft = hasClientClosed(slot) && !dispatcher.requests[slot].isTCP
        carryOut(hasLeft ? .abort : dispatcher.enqueue(slot, for: server), for: slot)
    }

    /// - Parameter server: nil if none is left for the request.
    private mutating func dequeue(_ slot: RequestSlot, to server: Int?) {
        dispatcher.leaveQueue(slot)
        carryOut(server.map { .send(to: $0) } ?? dispatcher.giveUp(slot), for: slot)
    }

    // MARK: the queues

    /// Serves the queues for which room has become free.
    mutating func serveQueues() {
        for _ in 0..<dispatcher.forAny.dueCount {
            if let backend = dispatcher.forAny.takeDue() { serve(backend, inOrder: true) }
        }
        for _ in 0..<dispatcher.forOne.dueCount {
            if let server = dispatcher.forOne.takeDue() { serveInOrder(server: server) }
        }
    }

    /// Serves all queues once in each `queueTickMs`, because a wake-up can be lost. Returns whether a tick was due.
    mutating func tickQueues() -> Bool {
        guard dispatcher.nowMs >= dispatcher.tickMs else { return false }
        dispatcher.tickMs = dispatcher.nowMs + UInt64(dispatcher.limits.queueTickMs)
        for backend in dispatcher.backends.indices where dispatcher.forAny.count(of: backend) > 0 {
            if let inOrder = dispatcher.servesInOrderAtTick(backend) { serve(backend, inOrder: inOrder) }
        }
        guard dispatcher.forOne.count > 0 else { return true }
        for server in dispatcher.servers.indices where dispatcher.forOne.count(of: server) > 0 {
            let order = dispatcher.servingOrder(Int(dispatcher.servers[server].backend))
            while dispatcher.concurrency.next(.server(server), order)?.isNewest == true,
                serve(dispatcher.forOne.end(of: server, newest: true), awaiting: server)
            {}
            while serve(dispatcher.forOne.end(of: server, newest: false), awaiting: server) {}
            serveRetries(awaiting: server)
            dispatcher.moveToShorterQueue(from: server)
        }
        return true
    }

    /// A retry may use room on another server, which those ahead of it can't.
    private mutating func serveRetries(awaiting server: Int) {
        var slot = dispatcher.forOne.end(of: server, newest: false)
        while slot.isThere {
            let next = dispatcher.forOne.next(after: slot)
            let isRetry = !dispatcher.requests[slot].attempts.tried.isEmpty
            if isRetry, dispatcher.hasRoom(for: slot, avoids: true) { _ = serve(slot, awaiting: server) }
            slot = next
        }
    }

    private mutating func serve(_ backend: Int, inOrder: Bool) {
        while let next = dispatcher.concurrency.next(.backend(backend), dispatcher.servingOrder(backend)) {
            if inOrder, next.worker != dispatcher.worker { return wake(worker: next.worker) }
            guard serveNext(backend, newestFirst: next.isNewest) else { return }
        }
    }

    /// Serves the first request that can proceed. Those that have already tried all servers with room are skipped.
    private mutating func serveNext(_ backend: Int, newestFirst: Bool) -> Bool {
        var slot = dispatcher.forAny.end(of: backend, newest: newestFirst)
        while slot.isThere {
            switch choose(slot) {
            case .none:
                dequeue(slot, to: nil)
                return true
            case .server(let server):
                dequeue(slot, to: server)
                if dispatcher.concurrency.isAwaited(.server(server)) { dispatcher.offerRoom(of: server) }
                return true
            case .mustWait, .awaits:
                if dispatcher.requests[slot].attempts.tried.isEmpty { return false }
                slot = newestFirst ? dispatcher.forAny.previous(before: slot) : dispatcher.forAny.next(after: slot)
            }
        }
        return false
    }

    /// Gives the server's free permits to its queue, unless the backend's next request is older.
    private mutating func serveInOrder(server: Int) {
        let backend = Int(dispatcher.servers[server].backend)
        let order = dispatcher.servingOrder(backend)
        let concurrency = dispatcher.concurrency
        while !concurrency.isFull(.server(server)), let next = concurrency.next(.server(server), order) {
            if let other = concurrency.next(.backend(backend), order), other.sinceUs < next.sinceUs { return }
            if next.worker != dispatcher.worker { return wake(worker: next.worker) }
            guard serve(dispatcher.forOne.end(of: server, newest: next.isNewest), awaiting: server) else { return }
        }
    }

    /// Returns false if the slot is missing, or if the request keeps waiting for the server.
    private mutating func serve(_ slot: RequestSlot, awaiting server: Int) -> Bool {
        guard slot.isThere else { return false }
        switch choose(slot) {
        case .awaits(server): return false
        case .awaits(let other): dispatcher.move(slot, toQueueOf: other)
        case .mustWait: dispatcher.move(slot, toQueueOf: nil)
        case .none: dequeue(slot, to: nil)
        case .server(let chosen): dequeue(slot, to: chosen)
        }
        return true
    }
}
