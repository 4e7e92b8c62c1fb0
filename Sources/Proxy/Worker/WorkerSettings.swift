// WorkerSettings: a snapshot of a worker's settings, and the frontend and backend state that the worker derives from
// it.
//
// The control thread creates each snapshot and never modifies it. A worker applies it between two events
// (Worker+Settings) and converts it to flat tables, so the request path only reads numbers by slot.

/// The part of the configuration that a worker needs.
struct WorkerSettings: Sendable {
    /// Increases with each snapshot. The worker reports the generation that it uses.
    let generation: Int
    let frontends: [FrontendEntry]
    let backends: [BackendEntry]
    let timeouts: ProxyTimeouts
    let limits: ProxyLimits
    let accessLog: AccessLogSettings?
    let keepsRequests: Bool
}

/// The objects that all workers share.
struct WorkerShares: Sendable {
    let suspicions: SuspicionBox
    let notices: NoticeBox
    let reports: ConnectionReports
    let sources: SourceTable
    let hash: SourceHash
    let log: AccessLog
    let concurrency: ConcurrencyTable
    let balancing: BalancingTable
    let idleLinks: IdleLinkTable
    let bodyMemory: BodyMemoryTable
    let adaptive: AdaptiveTables
    let passwords: Passwords
    let sample: SampleStore
    let disk: DiskQueue
    let served = ServedRequestsTable()
    /// By worker.
    let histories: [HistoryStore]
    /// The eventfds of the workers' mailboxes.
    let wakes: [Int32]
}

struct FrontendEntry: Sendable {
    let slot: Int
    let settings: FrontendSettings
    /// The slot of each backend, by its index in the settings.
    let backendSlots: [Int]
    let socket: ListenerSocket
}

struct BackendEntry: Sendable {
    let slot: Int
    let settings: BackendSettings
    /// As in `FrontendEntry`; empty if the backend has no rules.
    var backendSlots: [Int] = []
}

/// A worker's state for one frontend. Connections refer to it by slot, so the state of a removed frontend is kept until
/// they have ended.
struct FrontendState: BitwiseCopyable {
    /// The listening socket; -1 if there is none.
    var listener: Int32 = -1
    /// The slot of the backend that gets the requests.
    var backend: Int32 = 0
    var hasDefaultBackend = true
    var rules = FrontendRules()
    /// Whether clients use TLS (see `WorkerTLS.secured`), and whether they are asked for certificates.
    var isSecure = false
    var asksForCertificates = false
    /// The frontend has been removed from the settings, so each response closes its connection.
    var isLeaving = true
    /// The frontend has limits per source address: see `Worker.sourceLimits`.
    var limitsSources = false
    /// Whether the frontend has a connection limit across all workers, and whether it has stopped accepting at that
    /// limit.
    var isLimited = false
    var isPaused = false
    /// The time at which a removed frontend stops listening; otherwise `.max`.
    var leaveMs = UInt64.max
    /// The timeouts that apply to clients.
    var timeouts = ProxyTimeouts()
    var minimumRate = MinimumRate.Limit()
    /// The trusted proxies, as a range of the worker's `tables.networks`.
    var firstNetwork: Int32 = 0
    var networkCount: Int32 = 0
    /// The number of networks that must send a PROXY header. They follow the trusted proxies in the table.
    var proxyCount: Int32 = 0
    /// The number of networks that are exempt from limits per source. They come last.
    var exemptCount: Int32 = 0
    /// The frontend's routes, as a range of `tables.routes`.
    var firstRoute: Int32 = 0
    var routeCount: Int32 = 0
    var ruleList = RuleList()
    /// The headers that the login services of the frontend and of its backends may supply, as a range of
    /// `tables.rules.identityNames`.
    var identityNames = TablePart()
    /// The rules of a TCP frontend, as a range in `tables.connectionRules`.
    var connectionRules = TablePart()
    /// The index of the frontend's first local response in `tables.answers`.
    var firstAnswer: Int32 = 0
    var compression = CompressionRules()

    /// Applies new settings. Open connections use them from their next request on.
    /// - Parameter common: the timeouts to use if the frontend has none of its own.
    mutating func adopt(_ entry: FrontendEntry, _ common: ProxyTimeouts) {
        backend = Int32(entry.backendSlots[entry.settings.backend])
        hasDefaultBackend = entry.settings.hasDefaultBackend
        rules = entry.settings.rules
        isLeaving = false
        limitsSources = entry.settings.sources != nil
        isLimited = entry.settings.connectionsMax != nil
        leaveMs = .max
        timeouts = entry.settings.timeouts ?? common
    }
}

/// A worker's state for one backend. A removed backend's state is kept until its requests have ended.
struct BackendState {
    var rules: BackendRules
    var ruleList = RuleList()
    /// The backend has an entry in `WorkerFiles.sites` instead of servers.
    var servesFiles = false
    /// The backend's entry in `tables.compressions`; -1: the frontend decides.
    var compression: Int32 = -1
    /// The Host for HTTP/1.0 requests that have none: the backend's name, in a buffer that is never released.
    var host = BufferRange()
    /// The part of a request that hash balancing uses.
    var keyKind = RequestKey.none
    /// The name of the header field, cookie or query parameter to hash, stored in `host`'s buffer.
    var keyName = BufferRange()
    /// The name of the sticky cookie, stored in `host`'s buffer. Has no buffer if the backend has no sticky cookie.
    var stickName = BufferRange()
    var stickAttributes = (isSecure: false, sameSite: SameSite.lax)
    /// The servers use TLS: see `WorkerTLS.securedBackends`.
    var isSecure = false
    var stickKeys: ContiguousArray<StickKey> = []
    var stick = StickTable()
    var takeovers = TakeoverBudget()
    /// The timeouts that apply to servers.
    var timeouts = ProxyTimeouts()
    /// The backend's own limit on request bodies, or else the common one.
    var bodyBytesMax = UInt64.max

    /// - Parameter common: the timeouts to use if the backend has none of its own.
    mutating func adopt(_ settings: BackendSettings, _ common: ProxyTimeouts) {
        rules = settings.rules
        servesFiles = settings.files != nil
        timeouts = settings.timeouts ?? common
        keyKind = settings.balance.usesKey ? RequestKey(settings.hashOn) : .none
        stickAttributes.isSecure = settings.stickCookie?.isSecure ?? false
        stickAttributes.sameSite = settings.stickCookie?.sameSite ?? .lax
        stickKeys = ContiguousArray(settings.stickCookie?.keys ?? [])
    }
}
