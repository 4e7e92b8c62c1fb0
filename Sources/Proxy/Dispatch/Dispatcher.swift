// Dispatcher: decides which server gets a request, whether it waits or is repeated, and what a failure costs the server.
// Each worker has one. It has no socket, buffer or clock: events go in, and a `DispatchStep` comes out. DESIGN.md gives
// the rules. Other folders use only the members that `dispatcherInterface` lists in Tests/Unit/Tidy/Rules.swift.

/// What the shell must do next with a request.
enum DispatchStep {
    /// Over an idle connection, or else a new one.
    case send(to: Int)
    /// Over a new connection, because the idle one was closed.
    case reconnect(to: Int)
    /// The request is queued. At this time, the shell calls `queueTimedOut`.
    case wait(untilMs: UInt64)
    /// The attempt continues, and its timer expires at this time.
    case stay(untilMs: UInt64)
    /// The shell closes the attempt's connection, and reports that to `endAttempt`.
    case move(ErrorCause)
    case fail(LocalAnswer, ErrorCause)
    /// The client has left, and gets no response.
    case abort
}

struct Dispatcher: ~Copyable {
    private let inMemory = InMemory()
    /// The index of this dispatcher's worker.
    let worker: Int
    let concurrency: ConcurrencyLimits
    let balancing: SharedBalancing
    let adaptive: Adaptive
    let counters: CounterWriter

    var requests: Slab<RequestRecord>
    var servers: ContiguousArray<ServerStanding> = []
    var backends: ContiguousArray<BackendStanding> = []
    /// The requests that wait for any server, by backend, and those that wait for one, by server.
    var forAny = WaitingRequests()
    var forOne = WaitingRequests()

    private(set) var nowUs: UInt64 = 0
    private(set) var nowMs: UInt64 = 0
    var tickMs: UInt64 = 0
    /// When the shell must repeat `reviewHealth`; `.max`: never.
    var healthReviewMs = UInt64.max
    /// The node doesn't know yet which servers are up, so a request without a server waits.
    var isStarting = false
    var limits: ProxyLimits

    init(
        worker: Int, capacity: Int, _ limits: ProxyLimits, _ balancing: SharedBalancing, _ adaptive: Adaptive,
        _ counters: CounterWriter
    ) {
        self.worker = worker
        self.limits = limits
        self.balancing = balancing
        self.adaptive = adaptive
        self.counters = counters
        concurrency = balancing.concurrency
        requests = Slab(capacity: capacity)
    }

    /// Sets the time of the events that follow.
    @inline(__always) mutating func advance(toUs timeUs: UInt64) {
        nowUs = timeUs
        nowMs = timeUs / 1_000
    }

    // MARK: a request's life

    /// Adds a request's share to the retry budget, even if it never needs a server.
    @inline(__always) mutating func countRequest(to backend: Int) { backends[backend].budget.request() }

    @inline(__always) mutating func open(_ request: RequestRecord) -> RequestSlot { requests.insert(request) }

    /// - Parameter hadServer: the request was still on a server, so its client has left.
    @inline(__always) mutating func close(_ slot: RequestSlot, hadServer: Bool) {
        if requests[slot].isQueued { abandonQueue(slot) }
        if requests[slot].wasQueued, hadServer { endQueuedRequest(slot, isInVain: true) }
        requests.remove(slot)
    }

    // MARK: permits

    /// Counts the request against the server's limit. Returns false if the server is full.
    @inline(__always) mutating func acquirePermit(_ slot: RequestSlot, _ server: Int) -> Bool {
        guard servers[server].needsPermit else { return true }
        guard concurrency.acquire(.server(server)) else { return false }
        requests[slot].permitServer = Int32(server)
        adaptive.ratings.noteStart(on: server, nowMs: nowMs)
        return true
    }

    /// Counts the request even if the server is full. Returns false if there is nothing to count.
    @discardableResult mutating func acquirePermitOverLimit(_ slot: RequestSlot, _ server: Int) -> Bool {
        guard requests[slot].permitServer < 0, servers[server].needsPermit else { return false }
        concurrency.add(.server(server))
        requests[slot].permitServer = Int32(server)
        return true
    }

    /// Counts a request that was already on its server when that began to need permits.
    mutating func countPresent(_ slot: RequestSlot) {
        let server = requests[slot].server
        if acquirePermitOverLimit(slot, server) { adaptive.ratings.noteStart(on: server, nowMs: nowMs) }
    }

    /// Frees the request's room on its server, if it has any.
    @inline(__always) mutating func releasePermit(_ slot: RequestSlot) {
        let server = Int(requests[slot].permitServer)
        guard server >= 0 else { return }
        requests[slot].permitServer = -1
        concurrency.release(.server(server))
        offerRoom(of: server)
    }

    // MARK: what the shell may read

    @inline(__always) func owner(of slot: RequestSlot) -> Int { Int(requests[slot].owner) }
    @inline(__always) func chosenUs(of slot: RequestSlot) -> UInt64 { requests[slot].chosenUs }
    @inline(__always) func isInBurst(_ slot: RequestSlot) -> Bool { requests[slot].isInBurst }
    @inline(__always) func isUsable(_ server: Int) -> Bool { servers[server].isUsable }
    @inline(__always) func isAdaptive(_ backend: Int) -> Bool { backends[backend].isAdaptive }
    func isSingle(_ backend: Int) -> Bool { backends[backend].isSingle }
    mutating func serves(_ server: Int32, in backend: Int) -> Bool { backends[backend].balancer.serves(server) }
    @inline(__always) func attempts(of slot: RequestSlot) -> Attempts {
        slot.isThere ? requests[slot].attempts : Attempts()
    }
}
