// ForwardedTraffic: the counters and log records of connections that the kernel forwards. No worker sees them, but they belong in
// the same metrics and the same access log.

public struct ForwardedTraffic: Sendable, Equatable {
    public struct Counts: Sendable, Equatable {
        /// The flows that are open now.
        public var open = 0
        public var accepted = 0
        /// Connections that the server refused or didn't answer.
        public var errors = 0

        public init() {}
    }

    /// By name, and by server id.
    public var frontends: [String: Counts] = [:]
    public var servers: [String: Counts] = [:]

    public init() {}

    func add(to totals: inout Tally<WorkerMetric>) {
        for counts in frontends.values {
            totals[.connections] += counts.open
            totals[.accepted] += counts.accepted
            totals[.errors] += counts.errors
        }
    }

    func add(to metrics: inout Metrics) {
        for (name, counts) in frontends {
            metrics.causes[.connectFailed] += counts.errors
            metrics.frontends[name, default: Tally()][.connections] += counts.open
            metrics.frontends[name, default: Tally()][.accepted] += counts.accepted
        }
        for (id, counts) in servers {
            guard var server = metrics.servers[id] else { continue }
            server.counted[.sessions] += counts.open
            server.counted[.connections] += counts.open
            server.counted[.requests] += counts.accepted
            server.counted[.errors] += counts.errors
            metrics.servers[id] = server
        }
    }
}

/// A flow that has ended.
public struct ForwardedRecord: Sendable {
    public enum End: Sendable {
        case closed, refused, banned
        /// This node ended the flow, because its server may no longer have it.
        case evicted
    }

    private var record: LogRecord
    private let frontend: String
    private let server: String
    /// In milliseconds since 1970.
    private let startMs: Int64

    /// - Parameter server: `backend/server`.
    public init(
        client: SocketAddress, frontend: String, server: String, startMs: Int64, endMs: Int64,
        bytes: (in: UInt64, out: UInt64), end: End
    ) {
        (self.frontend, self.server, self.startMs) = (frontend, server, startMs)
        record = LogRecord(startMs: 0, client: client, frontend: 0, backend: 0, isConnection: true)
        (record.server, record.totalMs) = (0, Int32(clamping: max(0, endMs - startMs)))
        (record.bytesIn, record.bytesOut) = bytes
        switch end {
        case .closed: break
        case .refused: record.error = .connectFailed
        case .banned: record.error = .banned
        case .evicted: record.error = .serverDown
        }
        guard let error = record.error else { return }
        record.cause = end == .evicted ? .killed : error.termination
        record.phase = error.phase ?? .data
    }

    func add(to format: inout LogFormat) {
        let backend = Array(server.utf8.prefix { $0 != UInt8(ascii: "/") })
        let names = LogNames(frontends: [Array(frontend.utf8)], backends: [backend], servers: [Array(server.utf8)])
        format.add(record, text: [], atMs: startMs, names)
    }
}
