// Records: what a dispatcher knows about each request, server and backend. Plain values, owned by one worker thread.

typealias RequestSlot = Slot<RequestRecord>

/// What a request's sticky cookie says.
struct RequestStick: BitwiseCopyable {
    /// Tells this client's cookie from those of other clients.
    var nonce: UInt64 = 0
    /// The slot of the server that the cookie selects; -1 if that server is unusable.
    var server: Int32 = -1
    /// The cookie need not be replaced if that server responds.
    var isFresh = false
}

/// A request or TCP connection that needs a server.
struct RequestRecord: BitwiseCopyable {
    /// The shell's own number for it.
    let owner: Int32
    let backend: Int
    let client: SocketAddress
    let method: Method
    let isTCP: Bool
    /// The key for `Balance.hash`; 0 for none.
    let key: UInt64
    /// Valid only if the backend has a sticky cookie.
    let stick: RequestStick
    var watch: AttemptWatch

    var attempts = Attempts()
    /// When the latest attempt began.
    var chosenUs: UInt64 = 0
    /// The server whose limit the request counts against, and the one in whose queue it waits; -1 for none.
    var permitServer: Int32 = -1
    var awaitedServer: Int32 = -1
    var isQueued = false
    /// The request has waited in an adaptive backend's queues, and has no response yet.
    var wasQueued = false
    /// The cookie's server had no room for the request, but hadn't been full for long.
    var isInBurst = false

    /// The server of the latest attempt.
    @inline(__always) var server: Int { Int(watch.server) }
}

/// What this worker knows about a server. `Balancer.obstacle` adds what all workers have learned.
struct ServerStanding: BitwiseCopyable {
    var backend: Int32 = -1
    /// The server is up, or panic mode has brought it back, or it is a last resort.
    var isUsable = false
    /// As in `ServerEntry`.
    var isDown = false
    var failsCheck = false
    var mayBeBusy = false
    var isCanary = false
    var cohort = Cohort.both
    /// The server is used although it fails its check.
    var isLastResort = false
    /// The outcomes of its attempts are reported to its `ServerRating`.
    var isRated = false
    /// The balancer gives it requests.
    var isActive = false
    var isLimited = false
    /// Its requests take permits, because of its limit or because the balancer needs its load.
    var needsPermit = false
    /// When it was last suspected.
    var suspectedMs: UInt64 = 0
    var pending = PendingReports()
}

/// A removed backend's standing is kept until its requests have ended.
struct BackendStanding {
    /// The hash of the backend's name.
    var key: UInt64
    var rules: BackendRules
    var timeouts = ProxyTimeouts()
    var balancer: Balancer
    var budget: RetryBudget
    var hasCookie = false
    /// As in `OutlierSettings`; 0 errors: off. WHY not `rules.outlier`: to unwrap that, the compiler copies this struct.
    var outlierErrors = 0
    var countsStatus = false
    /// Requests may have to wait: a server has a connection limit, or `isSingle`.
    var isLimited = false
    /// The backend uses one server at a time, and no connection to it is opened before `reconnectAtMs`.
    var isSingle = false
    var reconnectAtMs: UInt64 = 0
    /// As in `BackendServers`.
    var awaitsChecks = false
    /// During a deploy: the share of clients that belong to the new cohort. Otherwise 0.
    var newPercent: UInt8 = 0
    /// The settings ask for adaptive balancing, and the backend may use several servers.
    var isAdaptive = false
    /// Set while the balancer has only last resorts: since when.
    var failingSinceMs: UInt64?
    /// This worker's requests in all queues of the backend and its servers.
    var queued = 0

    var failsOpen: Bool { failingSinceMs != nil }
    var hasHealthyServer: Bool { !balancer.candidates.isEmpty && !failsOpen }
}
