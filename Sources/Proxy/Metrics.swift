// Metrics: the names of all data plane metrics, and snapshots of their values.
//
// Within this module, a new metric needs only a case below. Workers count it through `CounterWriter`, and snapshots
// hold its sum over all workers. The names that users see are in MetricTables.swift of the Node module. Metrics
// described with "now" are gauges. All others are counters that only increase while the data plane runs.

/// A worker's own metrics.
public enum WorkerMetric: Int, CaseIterable, Sendable {
    /// Client connections open now, idle ones included.
    case connections
    /// Client connections without a request now.
    case idle
    /// Requests being worked on now.
    case inFlight
    /// Client connections accepted.
    case accepted
    /// Requests whose head was complete and well-formed.
    case requests
    /// Unused. It puts status class n at `responses0 + n`.
    case responses0
    /// Responses sent, by status class, including local responses.
    case responses1, responses2, responses3, responses4, responses5
    /// Requests retried on another server.
    case retries
    /// Retries not made because the budget was used up.
    case retriesDenied
    /// Local 502, 503 and 504 responses, and responses that a server truncated.
    case errors
    /// Requests refused as malformed or beyond a limit.
    case refused
    /// Requests whose client went away before its response was complete.
    case aborted
    /// Bytes from clients and to clients.
    case bytesIn, bytesOut
    /// Clients that got 408 or were disconnected for being slow. `slowHeads`: the head took longer than `requestMs`.
    /// `slowBodies` and `slowReaders`: the client was inactive for `clientMs`, or below the minimum rate, while sending
    /// a body or reading a response.
    case slowHeads, slowBodies, slowReaders
    /// Connections closed immediately because their source exceeded its connection limit or its connection rate limit.
    case sourceConnections, sourceConnectionRate
    /// Requests that got 429 because their source exceeded its rate limit.
    case sourceRequestRate
    /// 1 while the worker has paused accepting. The sum is the number of paused workers.
    case acceptPaused
    /// Pauses of `ProxyLimits.acceptPauseMs` because the system had no descriptor or memory left.
    case acceptPausesSystem
    /// Pauses because a worker had `connectionsMax` clients.
    case acceptPausesFull
    /// Clients that speak HTTP/2 now.
    case http2Connections
    /// HTTP/2 connections or streams ended for exceeding a limit: on header size, control frames, cancelled requests or
    /// concurrent streams. `http2Faults` counts all other protocol errors.
    case http2Heads, http2Controls, http2Resets, http2Streams, http2Faults
    /// The generation of the settings that the worker uses. The sum over workers is meaningless.
    case generation
    /// The number of the last `SessionLease` that the worker has installed. The sum is meaningless too.
    case sessionLease
}

/// A frontend's metrics, kept per frontend slot.
public enum FrontendMetric: Int, CaseIterable, Sendable {
    /// Client connections open now.
    case connections
    /// Client connections accepted.
    case accepted
    /// 1 while the worker has paused accepting because the frontend is at its connection limit. The sum is the number
    /// of paused workers.
    case paused
    /// How often a worker paused at the frontend's connection limit.
    case pauses
    /// Whether the worker polls the listener, how often it tried to accept, and how often it had to reopen the
    /// listener.
    case listens, looks, reopenings
    /// Full and resumed TLS handshakes by version, and failed handshakes.
    case newTLS12, resumedTLS12, newTLS13, resumedTLS13, failedTLS
    /// Failed handshakes by cause: no certificate for the name; no common version, cipher or protocol; the client
    /// rejected the certificate; a client certificate was required; the client disconnected; the client did not speak
    /// TLS; other.
    case failedTLSName, failedTLSCommon, failedTLSRefused, failedTLSOwn, failedTLSLeft, failedTLSForeign, failedTLSOther
    /// Responses sent, by status class, including local responses.
    case responses1, responses2, responses3, responses4, responses5
    /// TCP connections for which no server was available.
    case unserved
    /// TCP connections that a rule rejected.
    case rejected
    /// Connections and requests that were refused or ended because their client is banned.
    case banned
    /// The part of `responses4` and `responses5` that Triad generated because of a rule, a password or a limit per
    /// source.
    case ruleResponses4, ruleResponses5
    /// Requests that got 429 from a rule's rate limit, and those refused because a regular expression hit a limit.
    case rateLimited, patternLimits
    /// Questions to login services by result: 2xx; 3xx or 4xx; 5xx or no valid response.
    case loginsAllowed, loginsDenied, loginsFailed
    /// Requests that wait for the head of their response now, and those that ended without one, as when the client gave
    /// up.
    case waiting, abandoned
    /// Compressed responses by encoding, and the bytes of their content before and after compression.
    case compressedZstd, compressedBrotli, compressedGzip, compressionBytesIn, compressionBytesOut
    /// Responses that were sent uncompressed because the worker had no encoder left, or was short of CPU time.
    case uncompressedForMemory, uncompressedForCPU
}

/// A backend's metrics, kept per backend slot.
public enum BackendMetric: Int, CaseIterable, Sendable {
    /// Requests being worked on now.
    case inFlight
    /// Requests (TCP: connections) that wait now because every server is full.
    case queued
    /// Requests that have been queued.
    case everQueued
    /// Requests that timed out in the queue after `queueMs`.
    case queueTimeouts
    /// Requests refused because the queue was full.
    case queueFull
    /// Requests (TCP: connections) that found no server, including those that the queue refused.
    case unserved
    /// Requests (TCP: connections) by outcome: see Worker+Outcomes.
    case served, refused, failed, abandoned
    /// Requests whose client waits for the head of a response now.
    case waiting
    /// Final responses to waiting clients by status class, excluding refusals.
    case responses1, responses2, responses3, responses4, responses5
    /// The part of `failed` in which the client got a server's own status 500 or above.
    case serverErrors
    /// The part of `abandoned` that looks like a client's timeout: see `WaitLimits`.
    case gaveUp
    /// Responses below 500 that began soon, and those that took as long as a long poll.
    case promptResponses, lateResponses
}

/// A server's metrics, kept per server slot. They cover only this node's connections.
public enum ServerMetric: Int, CaseIterable, Sendable {
    /// Requests being worked on now.
    case sessions
    /// Connections open now, idle ones included.
    case connections
    /// Requests sent to the server.
    case requests
    /// Requests retried after an attempt on this server, on another server or on a new connection.
    case retries
    /// Failed connection attempts, broken or malformed responses, timeouts.
    case errors
    /// How often the server reached the outlier threshold of consecutive errors.
    case outlier
    /// The server's responses by status class, excluding interim responses.
    case responses1, responses2, responses3, responses4, responses5
    /// The part of `responses5` and of `retries` in which another attempt replaced the response.
    case retried5
}

/// One number for each case of an enum, summed over the workers.
public struct Tally<Metric: RawRepresentable<Int> & CaseIterable & Sendable>: Sendable, Equatable {
    private var values = [Int](repeating: 0, count: Metric.allCases.count)

    public init() {}

    public subscript(metric: Metric) -> Int {
        get { values[metric.rawValue] }
        set { values[metric.rawValue] = newValue }
    }
}

/// A recent snapshot of all counters. Workers never wait for a reader.
public struct Metrics: Sendable, Equatable {
    public var totals = Tally<WorkerMetric>()
    /// Failed requests and connections. A request counts once, however many attempts it took.
    public var causes = Tally<ErrorCause>()
    public var accessLog = AccessLogMetrics()
    /// By server id, for every server of a published table.
    public var servers: [String: ServerMetrics] = [:]
    /// By name, for the backends and frontends in the current settings.
    public var backends: [String: BackendMetrics] = [:]
    public var frontends: [String: Tally<FrontendMetric>] = [:]
    /// By the name of the frontend.
    public var frontendClients: [String: ClientGroups] = [:]

    public init() {}

    public subscript(metric: WorkerMetric) -> Int { totals[metric] }
}

/// A backend's counters and the age of its queue.
public struct BackendMetrics: Sendable, Equatable {
    public var counted = Tally<BackendMetric>()
    /// How long the first request of the queue has waited, in milliseconds.
    public var longestWaitMs = 0
    public var clients = ClientGroups()

    public init() {}

    public subscript(metric: BackendMetric) -> Int { counted[metric] }
}

/// A server's counters, consecutive errors and latency.
public struct ServerMetrics: Sendable, Equatable {
    public var counted = Tally<ServerMetric>()
    /// The current number of consecutive errors, across all workers. Counted only if `outlier` is configured.
    public var errorsInRow = 0
    /// Why this node avoids the server now; nil if it doesn't.
    public var avoidance: Avoidance?
    /// The server fails its health check, but has just served a request because no other was left.
    public var servesAsLastResort = false
    /// The histogram of response times.
    public var latency = LatencyMetrics()

    public init() {}

    public subscript(metric: ServerMetric) -> Int { counted[metric] }
}
