// WorkerSettings: what a worker runs by, as one snapshot that replaces the one before, and what it makes of it.
//
// The control thread makes the snapshot and never changes it again. A worker takes it over between two events
// (Worker+Settings) and turns it into flat tables: what the request path asks is a number in a slot.

/// Everything a worker is told of the file.
struct WorkerSettings: Sendable {
    /// Counts up; the worker says which one it runs by.
    let generation: Int
    let frontends: [FrontendEntry]
    let backends: [BackendEntry]
    let timeouts: ProxyTimeouts
    let limits: ProxyLimits
    let accessLog: AccessLogSettings?
}

/// What all workers share.
struct WorkerShares: Sendable {
    let suspicions: SuspicionBox
    let notices: NoticeBox
    let sources: SourceTable
    let hash: SourceHash
    let log: AccessLog
    let concurrency: ConcurrencyTable
    let passwords: Passwords
    let sample: SampleStore
    /// Of the workers' mailboxes.
    let wakes: [Int32]
}

struct FrontendEntry: Sendable {
    let slot: Int
    let settings: FrontendSettings
    /// The slot of its backend.
    let backend: Int
    /// The slots of the backends of its routes and of its rules, in their order; -1 for a rule that names none.
    let routes: [Int]
    let ruled: [Int]
    let socket: ListenerSocket
}

struct BackendEntry: Sendable {
    let slot: Int
    let settings: BackendSettings
}

/// Some of the elements of a table.
struct TablePart: BitwiseCopyable {
    var first: Int32 = 0
    var count: Int32 = 0

    init() {}

    init(_ range: Range<Int>) { (first, count) = (Int32(range.lowerBound), Int32(range.count)) }

    var range: Range<Int> { Int(first)..<Int(first + count) }
}

/// What a worker keeps for a frontend. Connections name it by its slot; it outlives its place in the settings until
/// they have ended.
struct FrontendState: BitwiseCopyable {
    /// The listening socket, -1 when there is none (any more).
    var listener: Int32 = -1
    /// The slot of the backend that gets the requests.
    var backend: Int32 = 0
    var rules = FrontendRules()
    /// Its clients come over TLS: `Worker.secured`; and are asked for certificates.
    var isSecure = false
    var asksForCertificates = false
    /// It is no longer in the settings: each response tells its client to close.
    var isLeaving = true
    /// Its clients are under limits: `Worker.sourceLimits`.
    var limitsSources = false
    /// Its clients are counted, all workers together; it has all it may have, and doesn't accept.
    var isLimited = false
    var isPaused = false
    /// When it stops listening, if it is leaving and still listens.
    var leaveMs = UInt64.max
    /// What its clients may take.
    var timeouts = ProxyTimeouts()
    /// Its trusted proxies, in the worker's `tables.networks`.
    var firstNetwork: Int32 = 0
    var networkCount: Int32 = 0
    /// Behind them, the networks whose clients begin with a PROXY header.
    var proxyCount: Int32 = 0
    /// Behind them, those that are under no limit.
    var exemptCount: Int32 = 0
    /// Which requests go to other backends, in `tables.routes`.
    var firstRoute: Int32 = 0
    var routeCount: Int32 = 0
    /// What is done with which requests, in `tables.rules`, and what that may change.
    var firstRule: Int32 = 0
    var ruleCount: Int32 = 0
    var requestChanges = TablePart()
    var responseChanges = TablePart()
    /// The bits of those rules that fit every request.
    var commonRules: UInt64 = 0
    /// Another number for each other set of rules; 0 is none's.
    var ruleset: Int32 = 1
    /// Its first answer, in `tables.answers`.
    var firstAnswer: Int32 = 0

    /// Takes over what the settings say; connections that are open go by it from their next request.
    /// - Parameter common: for a frontend that has no timeouts of its own.
    mutating func adopt(_ entry: FrontendEntry, _ common: ProxyTimeouts) {
        backend = Int32(entry.backend)
        rules = entry.settings.rules
        isLeaving = false
        limitsSources = entry.settings.sources != nil
        isLimited = entry.settings.connectionsMax != nil
        leaveMs = .max
        timeouts = entry.settings.timeouts ?? common
    }
}

extension BackendRules {
    /// Connections to its servers serve the client they were made for, and no other.
    @inline(__always) var isBound: Bool { reuse == .never }
    /// So many errors in a row set a server aside, 0: none do.
    @inline(__always) var outlierErrors: Int { outlier?.errors ?? 0 }
}

/// What a worker keeps for a backend. Removed ones stay until their requests have ended.
struct BackendState {
    private(set) var rules: BackendRules
    var balancer: Balancer
    /// Host for HTTP/1.0 requests that name none: the backend's name, in a buffer that is never given back.
    var host = BufferRange()
    /// What a request's key is.
    var keyKind = RequestKey.none
    /// The name of the field or cookie that has it, in `host`'s buffer.
    var keyName = BufferRange()
    /// The name of the cookie that keeps clients with their servers, in `host`'s buffer; no buffer: there is none.
    var stickName = BufferRange()
    var isStickSecure = false
    var stickSite = SameSite.lax
    /// Its servers speak TLS: `Worker.securedBackends`.
    var isSecure = false
    var stickKeys: ContiguousArray<StickKey> = []
    var stick = StickTable()
    /// One of its servers has a limit.
    var isLimited = false
    /// Requests that wait for a place at one of its servers.
    var queue = WaitQueue()
    /// It stands in the worker's list of queues to be looked at.
    var isDue = false

    var budget: RetryBudget
    /// What its servers may take.
    var timeouts = ProxyTimeouts()

    init(_ settings: BackendSettings, nowMs: UInt64) {
        rules = settings.rules
        balancer = Self.balancer(settings)
        budget = RetryBudget(settings.retries, nowMs: nowMs)
    }

    /// Each with a seed of its own: workers that draw alike would choose alike.
    private static func balancer(_ settings: BackendSettings) -> Balancer {
        var generator = SystemRandomNumberGenerator()
        return Balancer(settings.balance, seed: generator.next())
    }

    /// Takes over what the settings say; requests go by it from the next one on. The servers follow with their table.
    /// - Parameter common: for a backend that has no timeouts of its own.
    mutating func adopt(_ settings: BackendSettings, _ common: ProxyTimeouts) {
        rules = settings.rules
        if balancer.balance != settings.balance { balancer = Self.balancer(settings) }
        balancer.boundPercent = settings.hashBoundPercent
        balancer.usesOneBackup = settings.usesOneBackup
        timeouts = settings.timeouts ?? common
        balancer.setSlowStart(ms: UInt64(max(settings.slowStartMs, 0)))
        keyKind = settings.balance == .hash ? RequestKey(settings.hashOn) : .none
        budget.adopt(settings.retries)
        isStickSecure = settings.stickCookie?.isSecure ?? false
        stickSite = settings.stickCookie?.sameSite ?? .lax
        stickKeys = ContiguousArray(settings.stickCookie?.keys ?? [])
    }
}
