// Worker: one data-plane thread with its reactor, listeners, client connections, exchanges (requests), links (server
// connections), pools and timers.
//
// A worker receives commands from the control thread through its mailbox, and reports back through counters and
// suspicions (servers that failed). It reads the clock once per turn of its event loop. The request path does not
// allocate or count references, and takes only the worker's own lock (except for sampled requests and another worker's
// idle link): it uses only numbers and slots in flat tables. Methods on the request path are `mutating` even if they only read, because Swift passes other methods a copy
// of the whole worker. The methods are in the `Worker+…` files, one for each topic.

import CLinux

struct Worker: ~Copyable {
    /// The values of `Token.kind` that a worker uses.
    enum TokenKind {
        static let mailbox: UInt8 = 0
        static let listener: UInt8 = 1
        static let client: UInt8 = 2
        static let server: UInt8 = 3
        /// Used only in `pending`; never registered with the reactor.
        static let exchange: UInt8 = 4
    }

    struct Unwatched {
        let token: Token
        let untilMs: UInt64
    }

    // Limits, and the channels to the control thread
    var limits: ProxyLimits
    /// The largest request body that any backend accepts.
    var bodyBytesMax = UInt64.max
    private let inMemory = InMemory()
    let reactor: Reactor
    let mailbox: Mailbox
    let suspicions: SuspicionBox
    /// Reports refused messages and resource shortages. `noticed` holds the causes already reported in this second.
    let notices: NoticeBox
    var noticed = NoticedCauses()
    /// Owns the memory that `counters` writes.
    let counterBlock: Counters
    let counters: CounterWriter

    // Frontends, and the checks of their clients
    var frontends: ContiguousArray<FrontendState> = []
    /// Indexed by frontend slot. Read only if the frontend has `limitsSources`.
    var sourceLimits: ContiguousArray<SourceLimits> = []
    /// Owns the memory behind the handles to what all workers share, such as `sourceCounts` and `concurrency`.
    private let shares: WorkerShares
    let sourceCounts: SourceCounts
    let sourceHash: SourceHash
    /// The banned clients. `banSet` owns the memory behind `bans`.
    var banSet = AddressSet.empty
    var bans = AddressSet.empty.view
    /// The number of sticky cookies that this worker has generated.
    var cookieCount: UInt64 = 0
    /// State for generating request IDs: a counter, a random first half, and the hash that turns the counter into the
    /// second half.
    var idCount: UInt64 = 0
    let idStart: UInt64
    let idHash: SipHash
    /// The cache of password check results, and the thread that checks credentials that are not cached.
    var passwords = PasswordMemory()
    let passwordThread: Passwords

    // Balancing and queues
    let concurrency: ConcurrencyLimits
    var dispatcher: Dispatcher
    /// This worker's index, and the eventfd that wakes each worker.
    let index: Int
    let wakes: [Int32]

    // Listeners and TLS
    /// Keeps the sockets of `frontends` open, by slot.
    var listeners: ContiguousArray<ListenerSocket?> = []
    var accepting = AcceptState()
    var tls = WorkerTLS()

    // Connections and requests in progress
    var connections: Slab<Connection>
    var exchanges: Slab<Exchange>
    var links: Slab<ServerLink>
    var tunnels: Slab<Tunnel>
    var pipes: PipePool
    var encoders: EncoderPool
    var compressedBodies: Slab<CompressedBody>
    var compressionLoad = CompressionLoad()
    /// State that all of this worker's HTTP/2 sessions share.
    let http2: HTTP2Shared
    /// The end of the period in which HTTP/2 output is batched, in microseconds (0: not batching), and whether the
    /// worker has already slept to wait for more output.
    var gatherUntilUs: UInt64 = 0
    var hasRested = false
    /// By connection slot: the destination address from the PROXY header, if it had one.
    var destinations: ContiguousArray<SocketAddress> = []

    // Backends and their servers
    var servers: ContiguousArray<ServerState> = []
    /// Indexed like `servers`.
    var serverNames: ContiguousArray<ServerNames> = []
    var backends: ContiguousArray<BackendState> = []
    /// The latest server lists from the control thread.
    var serverTable: [BackendSlots] = []
    var selection = SelectionState()
    var files: WorkerFiles

    // Buffers, parsed heads and timeouts
    let buffers: BufferPool
    /// A buffer for rewriting response heads.
    let scratch: Int32
    /// A buffer for the client's certificate as rules see it.
    let certificateScratch: Int32
    var fields: FieldTable
    /// For the head that a backend's rules see. It changes places with `fields` while they are evaluated.
    var sentFields: FieldTable
    var timers: TimerWheel

    // Records of requests
    /// Owns the memory behind `sample`, which all workers share.
    let sampleStore: SampleStore
    let sample: SampleTable
    var sampleFilter: SampleFilter
    let served: ServedRequests
    var log: RequestLog
    var history: RequestHistory
    /// The eventfd that wakes the access log thread.
    let logWake: Int32

    // What requests look up
    /// The tables that the entries of `frontends` index into.
    var tables = FrontendTables()
    /// The current time as an HTTP date. At most a second old while the worker has events.
    let date: BufferRange
    var dateDueMs: UInt64 = 0

    // Work that no event announces
    /// The tokens of the client connections, exchanges and HTTP/2 links to servers that can continue without an event.
    /// Each is served in the next round.
    var pending: ContiguousArray<UInt64> = []
    /// Clients that aren't registered with the reactor.
    var unwatched = FIFO<Unwatched>()
    var young: YoungConnections

    // Time
    /// The time of this turn of the loop.
    var nowMs: UInt64
    var nowUs: UInt64
    /// The time up to which all events have been handled. Deadlines are compared with this time.
    var seen: SeenTime

    // Idle connections
    let idleLinks: IdleLinks
    /// The HTTP/2 connections to servers that have no stream.
    var idleParents = 0
    /// The slot at which the search for an idle client continues.
    var idleScanCursor = 0
    var purgeMs: UInt64 = 0

    // Start and end
    var isDraining = false
    var isStopping = false

    /// - Parameters:
    ///   - index: the worker's index among all workers.
    ///   - settings: provide the memory limits, which are fixed for the worker's lifetime. All other settings arrive
    ///     through the mailbox.
    ///   - reactor: has the mailbox registered as `Token(kind: 0, slot: 0)`.
    init(
        _ settings: ProxySettings, reactor: consuming Reactor, mailbox: Mailbox, counters: Counters,
        shared: WorkerShares, index: Int
    ) {
        limits = settings.limits
        shares = shared
        idleLinks = shared.idleLinks.links(ofWorker: index, reactor: reactor.remote)
        self.reactor = reactor
        self.mailbox = mailbox
        counterBlock = counters
        self.counters = counters.writer
        suspicions = shared.suspicions
        notices = shared.notices
        young = YoungConnections(shared.reports.writer(ofWorker: index))
        sourceCounts = shared.sources.counts
        sourceHash = shared.hash
        served = shared.served.requests
        passwordThread = shared.passwords
        concurrency = shared.concurrency.limits
        dispatcher = Dispatcher(
            worker: index, capacity: settings.limits.connectionSlots, settings.limits, shared.balancing.shared,
            shared.adaptive.handle, counters.writer)
        self.index = index
        var generator = SystemRandomNumberGenerator()
        idStart = generator.next()
        idHash = SipHash(key0: generator.next(), key1: generator.next())
        wakes = shared.wakes
        sampleStore = shared.sample
        sample = shared.sample.table
        sampleFilter = SampleFilter(workers: shared.wakes.count, seed: generator.next())
        // One more record is for a refusal that has no exchange.
        log = RequestLog(ring: shared.log.rings[index], capacity: settings.limits.connectionSlots + 1)
        history = RequestHistory(shared.histories[index], seed: generator.next())
        logWake = shared.log.wake
        nowUs = System.bootNanoseconds() / 1_000
        nowMs = nowUs / 1_000
        seen = SeenTime(nowMs: nowMs)
        let connections = settings.limits.connectionSlots
        self.connections = Slab(capacity: connections)
        exchanges = Slab(capacity: connections)
        links = Slab(capacity: settings.limits.linkSlots)
        tunnels = Slab(capacity: connections)
        files = WorkerFiles(settings.limits, disk: shared.disk)
        pipes = PipePool(max: settings.limits.workerPipesMax)
        let encoders = EncoderPool(workers: max(shared.wakes.count, 1))
        compressedBodies = Slab(capacity: encoders.capacity)
        self.encoders = encoders
        http2 = HTTP2Shared(headBytesMax: settings.limits.headBytesMax)
        let pool = BufferPool(
            smallBytes: max(settings.limits.bufferBytes, 4_096),
            smallMax: 14 * connections + 14 + ProxyLimits.backendsMax + 2 * FrontendTables.buffersMax,
            bodyMemory: shared.bodyMemory.memory)
        scratch = pool.acquire()
        certificateScratch = pool.acquire()
        date = BufferRange(buffer: pool.acquire(), start: 0, end: Int32(DateText.bytes))
        buffers = pool
        fields = FieldTable(max: settings.limits.fieldsMax)
        sentFields = FieldTable(max: settings.limits.sentFieldsMax)
        timers = TimerWheel(nowMs: nowMs, capacity: 2 * connections)
        dispatcher.advance(toUs: nowUs)
        pending.reserveCapacity(2 * connections)
        unwatched.reserveCapacity(ProxyLimits.unwatchedMax)
    }

    /// Runs the event loop until the control thread stops it.
    mutating func run() {
        // sendfile(2) has no MSG_NOSIGNAL.
        System.blockBrokenPipes()
        while !isStopping {
            clinux_leave_request()
            let most = ProcessorShare.isLimited ? min(ProcessorShare.eventsMax, reactor.eventsMax) : reactor.eventsMax
            let count = reactor.wait(timeoutMs: waitMs(), most: most)
            turn(count, of: most, atUs: System.bootNanoseconds() / 1_000)
            if ProcessorShare.isLimited { ProcessorShare.throttle() }
        }
        closeEverything()
        http2.free()
    }

    /// Runs one turn of the loop: handles the events of the reactor's last wait, then expired deadlines.
    /// - Parameters:
    ///   - count: the number of events that the wait returned.
    ///   - most: the number of events that was requested; nil: the reactor's maximum.
    ///   - timeUs: the boot clock, or a test's simulated clock.
    @inline(__always) mutating func turn(_ count: Int, of most: Int? = nil, atUs timeUs: UInt64) {
        let askedMs = nowMs
        tls.handshakeNs = 0
        compressionLoad.beginTurn(isFull: count == reactor.eventsMax)
        nowUs = timeUs
        nowMs = nowUs / 1_000
        dispatcher.advance(toUs: timeUs)
        if nowMs >= dateDueMs { eachSecond() }
        if nowMs >= selection.leaseEndMs { expireSessionLease() }
        for index in 0..<count {
            let (token, readiness) = reactor.event(at: index)
            dispatch(token, readiness)
        }
        servePending()
        if !tls.handshakes.isEmpty { serveHandshakes() }
        seen.took(
            count, askedMs: askedMs, isAll: count < most ?? reactor.eventsMax,
            most: connections.count + links.count + frontends.count + 1)
        expireTimers()
        if dispatcher.hasDueQueues { serveQueues() }
        if accepting.mustResume { resumeFrontends() }
        if http2.hasUnsent || gatherUntilUs > 0, !gathers(count) { flushSessions() }
        if log.hasNewRecords, log.mustWake() { System.signal(logWake) }
    }

    /// Does housekeeping off the request path, once a second while the worker has events.
    private mutating func eachSecond() {
        noticed = NoticedCauses()
        buffers.trim()
        compressionLoad.recordIdleTime(totalNs: ProcessorShare.restedNanoseconds, nowMs: nowMs)
        let milliseconds = max(Int(System.wallMilliseconds()), 0)
        DateText.write(milliseconds / 1_000, buffers, into: date)
        dateDueMs = nowMs + UInt64(1_000 - milliseconds % 1_000)
    }
}
