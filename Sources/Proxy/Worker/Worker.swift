// Worker: one data-plane thread: its reactor, listeners, clients' connections, exchanges, links to servers, pools and timers.
//
// Shares nothing with other workers; hears from the control thread through its mailbox and speaks through counters and
// suspicions. One clock read per turn of the loop. The request path allocates nothing, touches no reference and takes
// no lock (except for the few requests that are sampled): everything it uses is a slot in a flat table or a number. What requests need is
// `mutating` also where it only reads: Swift hands other methods a copy of the whole worker. The verbs are in the extensions:
//   Worker+Phases    a request's way from its head to its server, step by step
//   Worker+Clients   accept connections, close them
//   Worker+Heads     read request heads, answer by ourselves
//   Worker+Servers   choose, connect, retry, pool
//   Worker+Descriptors  who gives up a connection when there are too many
//   Worker+ServerTable  which servers there are
//   Worker+Keys      what a request's server is chosen by
//   Worker+Sticking  the cookie that keeps a client with its server
//   Worker+TLS       handshakes with clients
//   Worker+ServerTLS handshakes with servers
//   Worker+HTTP2     clients that speak HTTP/2
//   Worker+ServerHTTP2  servers that speak it
//   Worker+ServerName  which backend a TLS connection is for
//   Worker+Rules     what a frontend's rules say of a request
//   Worker+Passwords requests that are asked for a password
//   Worker+Requests  forward a request upwards
//   Worker+Responses forward a response downwards, finish the exchange
//   Worker+Preface   PROXY headers
//   Worker+Tunnels   TCP and upgraded connections
//   Worker+Events    readiness, deadlines, mail
//   Worker+Protection limits per source, slow clients
//   Worker+Log       what the access log is told
//   Worker+Sample    the traffic sample
//   Worker+Queues    limits on connections, requests that wait for a server
//   Worker+Outliers  servers that fail again and again
//   Worker+Settings  new settings while it runs
//   Worker+BoundLinks  connections to servers that one client has to itself
//   Worker+Notices   why messages are refused

import CLinux

struct Worker: ~Copyable {
    /// What a reactor's token means here.
    enum TokenKind {
        static let mailbox: UInt8 = 0
        static let listener: UInt8 = 1
        static let client: UInt8 = 2
        static let server: UInt8 = 3
        /// Only in the worker's own list of those that have more to do.
        static let exchange: UInt8 = 4
    }

    struct Unwatched {
        let token: Token
        let untilMs: UInt64
    }

    var limits: ProxyLimits
    let reactor: Reactor
    let mailbox: Mailbox
    let suspicions: SuspicionBox
    /// Where refused messages and shortages are told, and which were in this second.
    let notices: NoticeBox
    var noticed = NoticedCauses()
    /// Keeps the words that `counters` writes.
    let counterBlock: Counters
    let counters: CounterWriter

    var frontends: ContiguousArray<FrontendState> = []
    /// Of `frontends`, by slot; looked at only where `limitsSources`.
    var sourceLimits: ContiguousArray<SourceLimits> = []
    /// Keeps the words that `sourceCounts` changes, for all workers.
    let sourceTable: SourceTable
    let sourceCounts: SourceCounts
    let sourceHash: SourceHash
    /// Cookies that were made here.
    var cookieCount: UInt64 = 0
    /// Ids that requests got here, what they begin with, and what makes the rest of numbers.
    var idCount: UInt64 = 0
    let idStart: UInt64
    let idHash: SipHash
    /// What is known of credentials, and who looks at others.
    var passwords = PasswordMemory()
    let passwordThread: Passwords
    /// Keeps the words that `concurrency` changes, for all workers.
    let concurrencyTable: ConcurrencyTable
    let concurrency: ConcurrencyLimits
    /// Its number among the workers, and what wakes each of them.
    let index: Int
    let wakes: [Int32]
    var waits = WaitTable()
    /// Backends, by slot, whose queue is to be looked at in this turn.
    var dueQueues: ContiguousArray<Int32> = []
    var queueTickMs: UInt64 = 0
    /// Frontends that have as many clients as they may have, and whether to look if they still do.
    var pausedFrontends = 0
    var mustResume = false
    /// Of `frontends`, by slot; nil for those in clear text.
    var secured: ContiguousArray<FrontendTLS?> = []
    /// Of `backends`, by slot; nil for those in clear text.
    var securedBackends: ContiguousArray<BackendTLS?> = []
    /// By connection: what servers are told of its client's certificate.
    var certificates: ContiguousArray<ContiguousArray<UInt8>> = []
    /// Authorities' questions whether a name leads here; as a rule none.
    var challenges: [HTTPChallenge] = []
    /// Clients whose TLS handshake waits for its turn, and how long handshakes have taken in this turn of the loop.
    var handshakes = FIFO<Token>()
    var handshakeNs: UInt64 = 0
    /// Keeps the sockets of `frontends` open, by slot.
    var listeners: ContiguousArray<ListenerSocket?> = []
    /// When the next frontend that was removed stops listening; `.max` when none was.
    var nextLeaveMs = UInt64.max
    var listenersPaused = false
    var resumeAcceptMs: UInt64 = 0

    var connections: Slab<Connection>
    var exchanges: Slab<Exchange>
    var links: Slab<ServerLink>
    var tunnels: Slab<Tunnel>
    var pipes: PipePool
    /// Of all sessions of HTTP/2.
    let http2: HTTP2Shared
    /// Until when answers over HTTP/2 gather before they leave, in microseconds; 0: they don't. And whether it rested for them last.
    var gatherUntilUs: UInt64 = 0
    var hasRested = false
    /// By connection: what its client connected to, for those whose PROXY header said it.
    var destinations: ContiguousArray<SocketAddress> = []
    var servers: ContiguousArray<ServerState> = []
    /// Of `servers`.
    var serverNames: ContiguousArray<ServerNames> = []
    var backends: ContiguousArray<BackendState> = []
    /// What the control thread said last.
    var serverTable: [BackendSlots] = []
    let buffers: BufferPool
    /// A buffer for rewriting response heads.
    let scratch: Int32
    var fields: FieldTable
    var timers: TimerWheel
    /// Keeps the memory that `sample` changes, for all workers.
    let sampleStore: SampleStore
    let sample: SampleTable
    var sampleGate: SampleGate
    var log: RequestLog
    /// Wakes the log's thread.
    let logWake: Int32
    /// What `frontends` point into.
    var tables = FrontendTables()
    /// The time of day as HTTP writes it, not older than a second while something happens.
    let date: BufferRange
    var dateDueMs: UInt64 = 0

    /// Connections and exchanges that have more to do without waiting for an event, by token; each gets a turn in the next round.
    var pending: ContiguousArray<UInt64> = []

    /// Clients that aren't registered with the reactor.
    var unwatched = FIFO<Unwatched>()

    /// The time of this turn of the loop.
    var nowMs: UInt64
    var nowUs: UInt64
    /// What had happened by then is looked at, and deadlines are held against it.
    var seen: SeenTime
    var idleLinks = 0
    /// Where the next client without a request is looked for.
    var idleLook = 0
    var purgeMs: UInt64 = 0
    var isDraining = false
    var isStopping = false

    /// - Parameters:
    ///   - index: its place among the workers.
    ///   - settings: those that a worker has for life: how much memory it may come to use. The rest comes by mail.
    ///   - reactor: has the mailbox registered as `Token(kind: 0, slot: 0)`.
    init(
        _ settings: ProxySettings, reactor: consuming Reactor, mailbox: Mailbox, counters: Counters,
        shared: WorkerShares, index: Int
    ) {
        limits = settings.limits
        self.reactor = reactor
        self.mailbox = mailbox
        counterBlock = counters
        self.counters = counters.writer
        suspicions = shared.suspicions
        notices = shared.notices
        sourceTable = shared.sources
        sourceCounts = shared.sources.counts
        sourceHash = shared.hash
        concurrencyTable = shared.concurrency
        passwordThread = shared.passwords
        concurrency = shared.concurrency.limits
        self.index = index
        var generator = SystemRandomNumberGenerator()
        idStart = generator.next()
        idHash = SipHash(key0: generator.next(), key1: generator.next())
        wakes = shared.wakes
        sampleStore = shared.sample
        sample = shared.sample.table
        sampleGate = SampleGate(workers: shared.wakes.count, seed: generator.next())
        log = RequestLog(ring: shared.log.rings[index], capacity: settings.limits.connectionPlaces)
        logWake = shared.log.wake
        nowUs = System.bootNanoseconds() / 1_000
        nowMs = nowUs / 1_000
        seen = SeenTime(nowMs: nowMs)
        let connections = settings.limits.connectionPlaces
        self.connections = Slab(capacity: connections)
        exchanges = Slab(capacity: connections)
        // As many in use as there are exchanges, and as many idle.
        links = Slab(capacity: 2 * connections)
        tunnels = Slab(capacity: connections)
        pipes = PipePool(max: settings.limits.workerPipesMax)
        http2 = HTTP2Shared(headBytesMax: settings.limits.headBytesMax)
        let pool = BufferPool(
            smallBytes: max(settings.limits.bufferBytes, 4_096),
            smallMax: 4 * connections + 2 + ProxyLimits.backendsMax + 2 * FrontendTables.buffersMax)
        scratch = pool.take()
        date = BufferRange(buffer: pool.take(), start: 0, end: Int32(DateText.bytes))
        buffers = pool
        fields = FieldTable(max: settings.limits.fieldsMax)
        timers = TimerWheel(nowMs: nowMs, capacity: 2 * connections)
        pending.reserveCapacity(2 * connections)
        dueQueues.reserveCapacity(ProxyLimits.backendsMax)
        unwatched.reserveCapacity(ProxyLimits.unwatchedMax)
    }

    /// Turns the loop until told to stop.
    mutating func run() {
        while !isStopping {
            clinux_leave_request()
            let most = ProcessorShare.isLimited ? min(ProcessorShare.eventsMax, reactor.eventsMax) : reactor.eventsMax
            let count = reactor.wait(timeoutMs: waitMs(), most: most)
            turn(count, of: most, atUs: System.bootNanoseconds() / 1_000)
            if ProcessorShare.isLimited { ProcessorShare.settle() }
        }
        closeEverything()
        http2.free()
    }

    /// Reacts to what the reactor's last wait brought, and to the time.
    /// - Parameters:
    ///   - count: the reactor's events.
    ///   - most: that it was asked for; nil: as many as it takes.
    ///   - timeUs: of the boot clock; a test has one of its own.
    @inline(__always) mutating func turn(_ count: Int, of most: Int? = nil, atUs timeUs: UInt64) {
        let askedMs = nowMs
        handshakeNs = 0
        nowUs = timeUs
        nowMs = nowUs / 1_000
        if nowMs >= dateDueMs { eachSecond() }
        for index in 0..<count {
            let (token, readiness) = reactor.event(at: index)
            dispatch(token, readiness)
        }
        servePending()
        if !handshakes.isEmpty { serveHandshakes() }
        seen.took(
            count, askedMs: askedMs, isAll: count < most ?? reactor.eventsMax,
            most: connections.count + links.count + frontends.count + 1)
        expireTimers()
        if !dueQueues.isEmpty || mustResume { serveQueues() }
        if http2.hasUnsent || gatherUntilUs > 0, !gathers(count) { flushSessions() }
        if log.hasNews, log.mustWake() { System.signal(logWake) }
    }

    /// What requests need not do themselves; while something happens, once a second.
    private mutating func eachSecond() {
        noticed = NoticedCauses()
        buffers.trim()
        let milliseconds = max(Int(System.wallMilliseconds()), 0)
        DateText.write(milliseconds / 1_000, buffers, into: date)
        dateDueMs = nowMs + UInt64(1_000 - milliseconds % 1_000)
    }
}
