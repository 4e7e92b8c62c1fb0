// Metrics: everything that the data plane counts, by name, and a reading of it.
//
// A case below is all that a figure needs in this module: workers count by it (CounterWriter), and a reading has it, summed
// over the workers. What a figure is called for users, MetricTables.swift of the module Node says. Metrics "now" go up and
// down; all others only grow while the data plane lives.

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
    /// Unused, so that class n of the responses stands at `responses0 + n`.
    case responses0
    /// Responses sent by status class, those made here included.
    case responses1, responses2, responses3, responses4, responses5
    /// Requests tried on a further server.
    case retries
    /// Retries not made because the budget was used up.
    case retriesDenied
    /// Requests answered 502, 503 or 504 here, and responses cut short by a server.
    case errors
    /// Requests refused as malformed or beyond a limit.
    case refused
    /// Requests whose client went away before its response was complete.
    case aborted
    /// Bytes from clients and to clients.
    case bytesIn, bytesOut
    /// Clients that were too slow and got 408 or were cut off: with a request's head, within `requestMs`; with its body, silent
    /// for `clientMs` or below the minimum rate; in taking a response, likewise.
    case slowHeads, slowBodies, slowReaders
    /// Connections closed at once because their source had as many as it may have, or opened them too fast.
    case sourceConnections, sourceConnectionRate
    /// Requests answered 429 because of their source's rate.
    case sourceRequestRate
    /// Whether accepting pauses now; summed: workers that accept no connection.
    case acceptPaused
    /// Pauses of `ProxyLimits.acceptPauseMs` because the system had no descriptor or memory left.
    case acceptPausesSystem
    /// Pauses because a worker had `connectionsMax` clients.
    case acceptPausesFull
    /// Clients that speak HTTP/2 now.
    case http2Connections
    /// Connections or streams of theirs that were ended, by what there was too much of: bytes in a header, frames that carry no
    /// message, cancelled requests, requests at a time; and those that broke another rule.
    case http2Heads, http2Controls, http2Resets, http2Streams, http2Faults
    /// Which settings the worker runs by. No sum of it means anything.
    case generation
}

/// A frontend's metrics, kept per frontend slot.
public enum FrontendMetric: Int, CaseIterable, Sendable {
    /// Clients now.
    case connections
    /// All that were accepted.
    case accepted
    /// Whether the worker doesn't accept now because the frontend has all the clients it may have; summed: such workers.
    case paused
    /// How often one stopped for that.
    case pauses
    /// Whether the worker wants to know of new clients; how often it looked for some, and how often it had to open its
    /// listener again.
    case listens, looks, reopenings
    /// TLS handshakes by version, new sessions and those that went on; and those that failed.
    case newTLS12, resumedTLS12, newTLS13, resumedTLS13, failedTLS
    /// The failed ones by why: no certificate for the name; no common version, cipher or protocol; the client refused the certificate;
    /// it had to show one of its own; it left; it spoke no TLS; anything else.
    case failedTLSName, failedTLSCommon, failedTLSRefused, failedTLSOwn, failedTLSLeft, failedTLSForeign, failedTLSOther
    /// Responses sent by status class, those made here included.
    case responses1, responses2, responses3, responses4, responses5
    /// Connections of TCP that no server took.
    case unserved
    /// Those of `responses4` and `responses5` that Triad made because of a rule, a password or a limit per source.
    case ruleResponses4, ruleResponses5
    /// Requests that wait for the head of their response now, and those that ended without one, as when the client gave up.
    case waiting, abandoned
}

/// A backend's metrics, kept per backend slot.
public enum BackendMetric: Int, CaseIterable, Sendable {
    /// Requests being worked on now.
    case inFlight
    /// Requests (TCP: connections) that wait now because every server is full.
    case queued
    /// That ever waited.
    case everQueued
    /// That waited for `queueMs` in vain.
    case queueTimeouts
    /// That found the queue full.
    case queueFull
}

/// A server's metrics, kept per server slot: of the connections this node made.
public enum ServerMetric: Int, CaseIterable, Sendable {
    /// Requests being worked on now.
    case sessions
    /// Connections open now, idle ones included.
    case connections
    /// Requests sent to it.
    case requests
    /// Requests that left it for another server, or for a fresh connection.
    case retries
    /// Failed connection attempts, broken or malformed responses, timeouts.
    case errors
    /// Times a worker set it aside for errors in a row.
    case outlier
    /// Its answers by status class, interim ones not included.
    case responses1, responses2, responses3, responses4, responses5
}

/// One number for each case of an enum, summed over the workers.
public struct Tally<Metric: RawRepresentable<Int> & CaseIterable & Sendable>: Sendable, Equatable {
    private var values = [Int](repeating: 0, count: Metric.allCases.count)

    public init() {}

    public subscript(figure: Metric) -> Int {
        get { values[figure.rawValue] }
        set { values[figure.rawValue] = newValue }
    }
}

/// A reading of all counters, as they stood a moment ago. Workers never wait for a reader.
public struct Metrics: Sendable, Equatable {
    public var totals = Tally<WorkerMetric>()
    public var accessLog = AccessLogMetrics()
    /// By server id, for every server of a published table.
    public var servers: [String: ServerMetrics] = [:]
    /// By name, for those of the settings.
    public var backends: [String: BackendMetrics] = [:]
    public var frontends: [String: Tally<FrontendMetric>] = [:]

    public init() {}

    public subscript(figure: WorkerMetric) -> Int { totals[figure] }
}

/// A backend's counters, and what is known of its queue besides.
public struct BackendMetrics: Sendable, Equatable {
    public var counted = Tally<BackendMetric>()
    /// How long the first request of the queue has waited, in milliseconds.
    public var longestWaitMs = 0

    public init() {}

    public subscript(figure: BackendMetric) -> Int { counted[figure] }
}

/// A server's counters, and what is known of its answers besides.
public struct ServerMetrics: Sendable, Equatable {
    public var counted = Tally<ServerMetric>()
    /// Errors it made one after the other up to now, all workers together; counted where `outlier` is configured.
    public var errorsInRow = 0
    /// How long its answers took.
    public var latency = LatencyMetrics()

    public init() {}

    public subscript(figure: ServerMetric) -> Int { counted[figure] }
}
