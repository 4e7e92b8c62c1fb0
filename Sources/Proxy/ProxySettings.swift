// ProxySettings: the data plane's frontends, backends, timeouts and limits.
// These are plain values that the configuration fills in. The raw values of enums are the words of the configuration
// file. `DataPlane.apply` replaces the settings at run time.

/// All settings of a `DataPlane`.
public struct ProxySettings: Sendable, Equatable {
    /// The number of worker threads, 1 ... `ProxyLimits.workersMax`. Fixed at startup.
    public var workers: Int
    public var frontends: [FrontendSettings]
    public var backends: [BackendSettings]
    public var timeouts: ProxyTimeouts
    public var limits: ProxyLimits
    /// nil: requests aren't logged.
    public var accessLog: AccessLogSettings?
    /// Workers keep recent requests in memory (`RequestHistory`).
    public var keepsRequests = true

    public init(
        workers: Int = 1, frontends: [FrontendSettings], backends: [BackendSettings],
        timeouts: ProxyTimeouts = ProxyTimeouts(), limits: ProxyLimits = ProxyLimits(),
        accessLog: AccessLogSettings? = nil
    ) {
        self.workers = workers
        self.frontends = frontends
        self.backends = backends
        self.timeouts = timeouts
        self.limits = limits
        self.accessLog = accessLog
    }
}

extension ProxySettings {
    /// The rules of a frontend, followed by those of the backends that it sends requests to.
    public func rules(behind frontend: FrontendSettings) -> [RequestRule] {
        frontend.requestRules + Set(frontend.reachedBackends).sorted().flatMap { backends[$0].requestRules }
    }
}

extension ProxyLimits {
    /// The limit on the bodies of requests to a backend.
    func bodyBytesMax(of backend: BackendRules) -> UInt64 { backend.limits.requestBodyBytesMax ?? requestBodyBytesMax }

    /// The limit on a request's body until its backend is known.
    func bodyBytesMax(ofAny backends: some Sequence<BackendRules>) -> UInt64 {
        backends.reduce(requestBodyBytesMax) { max($0, bodyBytesMax(of: $1)) }
    }
}

/// An address that clients connect to.
@dynamicMemberLookup
public struct FrontendSettings: Sendable, Equatable {
    /// How bytes are forwarded.
    public enum Mode: String, Sendable, CaseIterable, BitwiseCopyable {
        /// HTTP/1.1, request by request.
        case http
        /// Bytes are forwarded in both directions without parsing. Each connection goes to one server.
        case tcp
    }

    /// What forwards a frontend's traffic. A data plane accepts only `proxy`; `DryRun` also routes `kernelTCP`.
    public enum Forwarding: Sendable {
        case proxy, kernelTCP, kernelUDP
    }

    public var name: String
    public var forwarding = Forwarding.proxy
    /// `0.0.0.0` binds every IPv4 address; `::` binds every address of both families.
    /// An address that no interface has (yet) is bound all the same. Port 0 takes a free one (see `DataPlane.ports`).
    public var address: SocketAddress
    /// The TCP ports of the other frontends at this address, except 80 and 443. A redirect to one of them isn't repaired.
    public var otherPorts: [UInt16] = []
    /// An index into `ProxySettings.backends`.
    public var backend: Int
    /// false: requests that no route or rule takes get 404, and `backend` is a placeholder.
    public var hasDefaultBackend = true
    /// Routes that send requests to other backends; the first match wins. In TCP mode, routes match the connection's
    /// TLS server name (SNI).
    public var routes: [RouteRule] = []
    /// Rules that answer, redirect, authenticate or modify matching requests.
    public var requestRules: [RequestRule] = []
    /// In TCP mode: rules that reject connections or choose their backend, before the routes.
    public var connectionRules: [ConnectionRule] = []
    /// The proxies in front of this node that are trusted to report the client's address.
    public var trustedProxies: [Network] = []
    /// Custom pages that replace the built-in ones, by status.
    public var errorPages: [ErrorPage] = []
    /// Peers in these networks must begin each connection with a PROXY header that names the real client.
    public var acceptProxy: [Network]
    /// Connection and rate limits per source address; nil: unlimited.
    public var sources: SourceLimits?
    /// Clients speak TLS here; nil: clear text.
    public var tls: TLSServerSettings?
    /// Compression of responses; nil: none.
    public var compression: CompressionSettings?
    public var rules = FrontendRules()

    /// The backends that the frontend may send a client's request to.
    public var reachedBackends: [Int] {
        (hasDefaultBackend ? [backend] : []) + routes.map(\.backend) + requestRules.compactMap(\.backend)
            + connectionRules.compactMap(\.backend)
    }
    /// The backends that rules send traffic to, including login services.
    public var backendsOfRules: [Int] { requestRules.flatMap(\.backends) + connectionRules.compactMap(\.backend) }

    public subscript<Value>(dynamicMember path: WritableKeyPath<FrontendRules, Value>) -> Value {
        get { rules[keyPath: path] }
        set { rules[keyPath: path] = newValue }
    }

    public init(
        name: String, address: SocketAddress, mode: Mode = .http, backend: Int, acceptProxy: [Network] = [],
        sources: SourceLimits? = nil
    ) {
        self.name = name
        self.address = address
        self.backend = backend
        self.acceptProxy = acceptProxy
        self.sources = sources
        rules.mode = mode
    }
}

/// The frontend settings that are plain values, which a worker copies unchanged.
public struct FrontendRules: Sendable, Equatable, BitwiseCopyable {
    public var mode = FrontendSettings.Mode.http
    /// The header fields that tell servers the client's address.
    public var forwarded = ForwardedStyle.x
    /// The forwarding headers that the trusted proxies write themselves; nil: detected by `ProxyFields.init(of:)`.
    public var proxyFields: ProxyFields?
    /// Rules test and count the connection's address, whichever client a trusted proxy names.
    public var rulesTestPeer = false
    /// Response fields that clients don't get.
    public var hides = HiddenFields.all
    /// The connection limit across all workers; nil: unlimited. At the limit, accepting pauses and clients wait in the
    /// kernel's accept queue.
    public var connectionsMax: Int?
    /// Overrides the client timeouts of `ProxySettings.timeouts`: `requestMs`, `clientMs`, `keepAliveMs`.
    public var timeouts: ProxyTimeouts?
    /// Overrides `ProxyLimits.minimumRate`.
    public var minimumRate: Int?
    /// Clients use TLS to the proxy in front of this node, although that proxy does not report it.
    public var isClientSecure = false
    /// The max-age of the HSTS header (RFC 6797), in seconds; 0: no header.
    public var hstsSeconds = 0
    /// Requests without an id get one (`RequestID`).
    public var namesRequests = true
    /// Accept cleartext HTTP/2 from clients that begin with its connection preface.
    public var speaksClearHTTP2 = false

    public init() {}
}

/// A group of interchangeable servers.
@dynamicMemberLookup
public struct BackendSettings: Sendable, Equatable {
    public var name: String
    /// The part of a request that `Balance.hash` uses as its key.
    public var hashOn = HashOn.source
    /// The cookie for sticky sessions; nil: no sticky sessions.
    public var stickCookie: StickCookie?
    /// TLS to the servers; nil: cleartext.
    public var tls: TLSClientSettings?
    /// Rules for every HTTP request that a frontend sends here, but not for the questions to a login service. None of
    /// them chooses a backend.
    public var requestRules: [RequestRule] = []
    public var compression = BackendCompression.inherited
    /// The backend serves a published site (`DataPlane.publish(sites:)`); nil: it has servers.
    public var files: FileSettings?
    public var rules = BackendRules()
    /// The operator has chosen `rules.queueMax`: see `DefaultLimits`.
    public var isQueueExplicit = false

    public subscript<Value>(dynamicMember path: WritableKeyPath<BackendRules, Value>) -> Value {
        get { rules[keyPath: path] }
        set { rules[keyPath: path] = newValue }
    }

    public init(name: String, balance: Balance = .roundRobin, sendProxy: ProxyVersion? = nil) {
        self.name = name
        rules.balance = balance
        rules.sendProxy = sendProxy
    }
}

/// The compression of a backend's responses.
public enum BackendCompression: Sendable, Equatable {
    /// As the frontend says.
    case inherited
    case off
    case on(CompressionSettings)
}

/// Which redirects of a backend's servers are repaired: see Worker+Redirects.
public enum RedirectRepair: Sendable, BitwiseCopyable {
    case off
    /// Only those that leave HTTPS. Users may reach a login service at its servers' own addresses.
    case onlyScheme
    /// Also those to the server's own address or port.
    case all
}

/// The backend settings that are plain values, which a worker copies unchanged.
public struct BackendRules: Sendable, Equatable, BitwiseCopyable {
    public var balance = Balance.roundRobin
    /// Every server connection begins with this PROXY header. The header names one client, so connections are not
    /// pooled.
    public var sendProxy: ProxyVersion?
    /// Requests of one worker that may wait while every server is full. Beyond it: 503; a TCP connection ends.
    public var queueMax = 1_024
    /// A server that comes up starts at a tenth of its weight, and reaches its full weight after this time; 0: no slow
    /// start.
    public var slowStartMs = 0
    /// Outlier detection; nil: a server is avoided only after failed connections.
    public var outlier: OutlierSettings?
    /// Act on the outcomes of requests: see Balancing/ADAPTIVE.md.
    public var isAdaptive = false
    public var retries = RetrySettings()
    public var limits = BackendLimits()
    public var keptBodies = KeptBodies()
    /// Overrides the server timeouts of `ProxySettings.timeouts`: `queueMs`, `connectMs`, `serverMs`, `tunnelMs`,
    /// `halfClosedMs`, `idleServerMs`.
    public var timeouts: ProxyTimeouts?
    public var reuse = ConnectionReuse.safe
    /// Use HTTP/2 to the servers, with or without TLS. Requests share a few connections.
    public var speaksHTTP2 = false
    /// End a server's sessions as soon as it is marked down (`ServerEntry.isDown`), instead of letting them finish.
    public var resetsWhenDown = false
    /// Abort a request by closing its server connection when the client disconnects.
    public var abortsOnClose = false
    public var redirectRepair = RedirectRepair.all
    /// While no server accepts connections, requests wait for `ProxyTimeouts.queueMs` instead of failing.
    public var waitsForServers = false
    /// Above 0, they wait this long, in milliseconds.
    public var serverWaitMs = 0
    /// Only the first usable backup serves, not all of them together.
    public var usesOneBackup = false
    /// `Balance.hash` skips a server whose load exceeds this percentage of the mean load (above 100).
    /// 0: no bound, so a key always goes to the same server.
    public var hashBoundPercent = 0
    /// Equal for backends that are configured with the same servers and no rules, so that a request reaches the same
    /// resource through either. nil for a backend with rules.
    public var serversHash: UInt64?
    /// nil unless another backend reaches one of this backend's servers through guards that this one lacks, or the reverse.
    public var sharedServers: SharedServers?

    public var repairsRedirects: Bool {
        get { redirectRepair != .off }
        set { redirectRepair = newValue ? .all : .off }
    }

    /// Several such bodies fit into the part of `ProxyLimits.bodyMemoryBytes` that is kept for completing bodies.
    public static let bufferedBytesLimit = 16 << 20

    public init() {}
}

/// The request bodies that a backend keeps in memory.
public struct KeptBodies: Sendable, Equatable, BitwiseCopyable {
    /// A body up to this size is collected before a server is chosen (Worker+Bodies). At most `bufferedBytesLimit`.
    public var bufferedBytesMax = 0
    /// The largest Content-Length for which an idempotent request's body is kept for retries, while memory is ample.
    /// 0: only a body that fits into one buffer with the head.
    public var replayBytesMax = 0
}

/// The values of `ProxyLimits` that a backend overrides.
public struct BackendLimits: Sendable, Equatable, BitwiseCopyable {
    public var requestBodyBytesMax: UInt64?

    public init() {}
}

/// The clients that may reuse a server connection after its first request.
public enum ConnectionReuse: String, Sendable, CaseIterable, BitwiseCopyable {
    /// Any client, unless the connection itself is authenticated (NTLM, Negotiate). Then it stays with its client.
    case safe
    /// Only the client it was made for, as long as that client's connection lasts.
    case never
}

/// The limits on a backend's retries.
public struct RetrySettings: Sendable, Equatable, BitwiseCopyable {
    /// The most retries per request; nil: `ProxyLimits.retriesMax`.
    public var max: Int?
    /// The retry budget, as a percentage of the backend's requests. Each worker has its own budget.
    public var budgetPercent = 20
    /// Retries per second that are always allowed. The budget starts with ten times this number.
    public var perSecondMin = 3

    public init() {}
}

/// Outlier detection: when this node avoids a server although its health checks pass.
public struct OutlierSettings: Sendable, Equatable, BitwiseCopyable {
    /// The threshold of consecutive errors: failed or broken connections, timeouts and malformed responses.
    public var errors: Int
    /// Responses of 500 and above are errors, too.
    public var countsStatus: Bool

    public init(errors: Int = 5, countsStatus: Bool = false) {
        self.errors = errors
        self.countsStatus = countsStatus
    }
}

/// How a server is chosen for a request.
public enum Balance: String, Sendable, CaseIterable, BitwiseCopyable {
    /// In turn, as often as each server's weight says.
    case roundRobin = "roundrobin"
    /// The fewest requests in flight in proportion to weight.
    case leastConnections = "leastconn"
    /// Draws two servers by weight, and picks the one with fewer requests in flight in proportion to its weight.
    case random
    /// The same server for the same key, on every node.
    case hash
    /// The first in the table's order.
    case first
    /// The one server that the table selects (`ServerEntry.selection`). Clients wait while there is none.
    case single

    // These switches have no default, so that a new method must answer each question.

    /// The choice depends on a key of the request, by `HashOn`.
    public var usesKey: Bool {
        switch self {
        case .hash: true
        case .roundRobin, .leastConnections, .random, .first, .single: false
        }
    }

    /// The choice compares the servers' requests in flight.
    public var comparesLoads: Bool {
        switch self {
        case .leastConnections, .random: true
        case .roundRobin, .hash, .first, .single: false
        }
    }

    /// Requests are tied to one server, which they leave only if it is down or silent.
    public var pinsRequests: Bool {
        switch self {
        case .hash, .first, .single: true
        case .roundRobin, .leastConnections, .random: false
        }
    }

    /// The kernel can forward by this method, although it doesn't count each server's connections.
    public var worksInKernel: Bool {
        switch self {
        case .roundRobin, .random, .hash, .single: true
        case .leastConnections, .first: false
        }
    }
}

/// The part of a request that `Balance.hash` uses as its key. A request without that header, cookie or parameter is
/// balanced round robin.
public enum HashOn: Sendable, Equatable, CustomStringConvertible {
    /// The client's address.
    case source
    /// The target's path, without its query.
    case uri
    /// A request field's value, by the field's name; the first line, if there are several.
    case header(String)
    /// A cookie's value, by its name.
    case cookie(String)
    /// A query parameter's first value, percent-decoded, by its name.
    case query(String)

    /// As in the configuration: `header:X-User`.
    public var description: String {
        switch self {
        case .source: "source"
        case .uri: "uri"
        case .header(let name): "header:\(name)"
        case .cookie(let name): "cookie:\(name)"
        case .query(let name): "query:\(name)"
        }
    }
}

/// The data plane's timeouts, in milliseconds. Each is at least 1.
public struct ProxyTimeouts: Sendable, Equatable, BitwiseCopyable {
    /// Waiting in the queue while all servers are full. On expiry: 503, or a TCP connection is closed.
    public var queueMs = 5_000
    /// Connecting to a server. On expiry: a retry on another server, or 504.
    public var connectMs = 1_000
    /// Receiving a whole request head, from its first byte or from the start of the connection. On expiry: 408, or a
    /// silent close if no byte arrived.
    public var requestMs = 10_000
    /// Client inactivity while it should send a body or read a response.
    public var clientMs = 30_000
    /// Server inactivity while it should read a request or send a response. On expiry: 504.
    public var serverMs = 30_000
    /// An idle client connection between requests.
    public var keepAliveMs = 60_000
    /// Inactivity on a TCP or upgraded (WebSocket) connection.
    public var tunnelMs = 3_600_000
    /// Replaces `tunnelMs` after one side has sent EOF.
    public var halfClosedMs = 60_000
    /// An unused connection to a server.
    public var idleServerMs = 20_000

    public init() {}
}

/// The limits on everything that can grow in the data plane.
public struct ProxyLimits: Sendable, Equatable {
    /// Bytes of a request or response head. At most `bufferBytes`. Beyond it: 414 or 431; 502 for a response.
    public var headBytesMax = 16 << 10
    /// Fields of a head. Beyond it: 431; 502 for a response.
    public var fieldsMax = 100
    /// Client connections per worker. At the limit, accepting pauses. A reload can raise it only to its startup value
    /// or to `connectionSlotsMin`, whichever is larger.
    public var connectionsMax = 20_000
    /// The operator has chosen `connectionsMax`: see `DefaultLimits`.
    public var areConnectionsExplicit = false
    /// Retries on other servers after the first attempt.
    public var retriesMax = 2
    /// The size of a pooled buffer. A connection has at most three buffers, and none while idle. Fixed at startup.
    public var bufferBytes = 16 << 10
    /// The lowest transfer rate of a client that a request or response is waiting for, in bytes per second averaged
    /// over `minimumRateSpanMs`, or over a raised `ProxyTimeouts.clientMs`. A slower client gets 408 or is
    /// disconnected. 0: no minimum.
    public var minimumRate = 250
    public var minimumRateSpanMs = 20_000
    /// A request's body. Beyond it: 413.
    public var requestBodyBytesMax = UInt64.max
    /// Idle connections kept for one server by one worker.
    public var idlePerServerMax = 1_024
    /// All connections per worker, including server connections and idle ones: the worker's share of the descriptors.
    var descriptorsMax = Int.max
    /// Pipes of one worker, at most `pipesMax`.
    var workerPipesMax = ProxyLimits.pipesMax
    /// The interval at which non-empty queues are polled in case a wake-up was lost, in milliseconds.
    var queueTickMs = 20
    /// The number of workers without a CPU affinity or quota: see `DefaultLimits`.
    var nominalWorkers = 1
    /// The memory for the collected and replayable bodies of up to four workers. Each further worker adds a quarter.
    /// Fixed at startup.
    var bodyMemoryBytes = 256 << 20
    /// A client that takes longer for the next `bodyStepBytes` of a collected body may lose its memory to another.
    var slowBodyMs: UInt64 = 10_000

    public init() {}

    /// Fields of a head to which Triad and a frontend's rules have added theirs.
    var sentFieldsMax: Int { fieldsMax + 512 }

    /// The most client connections that a worker started with these limits can ever hold.
    public var connectionSlots: Int { min(max(connectionsMax, Self.connectionSlotsMin), 1 << 22) }

    /// One active link per exchange, and as many idle links.
    var linkSlots: Int { 2 * connectionSlots }

    /// Interim responses (1xx) per request. Beyond it: 502. Some servers send 102 every few seconds while they work.
    static let interimsMax = 1_000
    /// Bytes reserved for adding CRs to a response head whose lines end with a bare LF. A head that needs more and does
    /// not fit becomes 502.
    static let missingEndsMax = 128
    /// A page is stored in a pooled buffer if that leaves this many bytes for its head. A larger one is streamed.
    static let errorPageRoom = 1_024
    /// The largest error page, or body of a rule.
    public static let pageBytesMax = 1 << 20
    /// More than the cores of any machine this runs on.
    public static let workersMax = 256
    /// Servers across all backends at one time. Each has a fixed slot for its metrics. Twice what a configuration may
    /// have, because a reload or a canary uses the servers of two.
    public static let serversMax = 32_768
    /// The maximum numbers of frontends and of backends. A removed one counts until its connections have ended.
    public static let frontendsMax = 1_024
    public static let backendsMax = 16_384
    /// Routes per frontend.
    public static let routesMax = 16_384
    /// The smallest capacity of a worker's connection table. Unused slots cost no memory.
    public static let connectionSlotsMin = 65_536
    /// How long a removed frontend keeps listening, in milliseconds. The kernel hands over a silent client only after a
    /// second (TCP_DEFER_ACCEPT), and no established connection may be reset.
    static let leaveMs: UInt64 = 1_500
    /// The hard limit on attempts per request, regardless of `retriesMax`, because an exchange stores the servers that
    /// it tried.
    static let attemptsMax = 8
    /// A worker reuses a link that has been idle for less than this without looking at the other workers' links.
    static let recentLinkMs: UInt64 = 100
    /// Large buffers per worker, for bodies that exceed `bufferBytes`. Small buffers are used when none is free.
    static let largeBuffersMax = 36
    /// The part of them that bodies can't take, because a head that rules have enlarged fits in no small buffer.
    static let largeBuffersForHeads = 4
    static let largeBufferBytes = 256 << 10
    /// See `slowBodyMs`.
    static let bodyStepBytes: UInt64 = 64 << 10
    /// A request waits for body memory for this many times `ProxyTimeouts.clientMs`, because other uploads must end first.
    static let bodyMemoryTimeouts: UInt64 = 10
    /// The interval at which a request that waits for body memory tries again.
    static let bodyMemoryPollMs: UInt64 = 50
    /// Pipes per worker, of `pipeBytes` each, for splicing long streams. A stream is copied when no pipe is free.
    static let pipesMax = 128
    static let pipeBytes = 256 << 10
    /// A smaller pipe is not worth its system calls.
    static let pipeBytesMin = 64 << 10
    /// The backoff after a failure to create a pipe, in milliseconds.
    static let pipePauseMs: UInt64 = 1_000
    /// A stream returns to copying after `smallPiecesMax` consecutive reads of less than `splicedBytesMin`.
    static let splicedBytesMin = 16 << 10
    static let smallPiecesMax = 4
    /// When an idle client's descriptor is needed: the most slots to scan, and the most idle clients to compare. The
    /// one that has been idle longest is closed.
    static let idleScanSlotsMax = 4_096
    static let idleSamplesMax = 8
    /// A body's content is spliced while at least this many bytes of it remain.
    static let pipedBodyBytesMin: UInt64 = 64 << 10
    /// Reads that one direction of a tunnel makes before it yields to other connections.
    static let flowRoundsMax = 16
    /// Bytes of one response that are sent before it yields to other connections.
    static let bytesPerTurn = 256 << 10
    /// The same for sendfile(2), which copies nothing.
    static let fileBytesPerTurn = 2 << 20
    /// Connections that are accepted in one batch before the worker handles other events.
    static let acceptsPerTurnMax = 64
    /// How long a client may take to send its ClientHello on a frontend that routes by SNI, in milliseconds. A client
    /// that waits for the server to speak first goes to the default backend after this time.
    static let helloMs = 3_000
    /// The time budget for client handshakes per turn of a worker's loop, in nanoseconds. A step that has begun is
    /// always completed, which takes 1.5 ms with an RSA key.
    static let handshakeNsPerTurn: UInt64 = 300_000
    /// The longest time that a busy worker batches HTTP/2 output, and the time that an idle worker sleeps to wait for
    /// more, in microseconds.
    static let gatherUs: UInt64 = 200
    static let restUs: UInt32 = 50
    /// How long accepting pauses when descriptors ran out, in milliseconds.
    static let acceptPauseMs: UInt64 = 100
    /// How long a new client may stay unregistered with the reactor: most short connections end before.
    static let unwatchedMs: UInt64 = 100
    /// The most unregistered clients; further ones are registered at once. Enough for 80,000 new clients a second.
    static let unwatchedMax = 16_384
    /// How often a worker reports the new client connections that have been open for at least as long.
    static let reportTickMs: UInt64 = 20
    /// The most connections that wait for that; further ones aren't reported. Enough for 400,000 new clients a second.
    static let youngMax = 16_384
    /// The most reports of one worker that wait for the control thread.
    static let reportsMax = 2_048
    /// A lingering close ends when the client closes or has been silent for this long, in milliseconds (RFC 9112, 9.6).
    static let lingerMs: UInt64 = 1_000
    /// Replaces `lingerMs` for a client in the middle of a body, which may read the response only after sending
    /// everything. The whole lingering close is limited to `ProxyTimeouts.clientMs` and `lingerBytesMax`.
    static let lingerBodyMs: UInt64 = 5_000
    static let lingerBytesMax: UInt64 = 4 << 30
    /// The most bytes that GOAWAY and its TLS overhead take. More unacknowledged bytes mean that a response is still
    /// being delivered.
    static let goAwayBytesMax: UInt64 = 256
    /// The inactivity after which both peers of a tunnel are checked, and the interval of further checks while one has
    /// unacknowledged data. In milliseconds.
    static let tunnelCheckMs: UInt64 = 5_000
    static let tunnelRecheckMs: UInt64 = 5_000
    /// A peer counts as dead if it has acknowledged nothing for this long, despite retransmissions or probes.
    static let unansweredMs: UInt32 = 15_000
    /// The size of a worker's ring buffer for access log records: about 15,000 lines.
    static let logRingBytes = 2 << 20
    /// The length of a listener's accept queue.
    static let backlog: Int32 = 4_096
}
