// RecentRequests: the request history of all workers, as the rest of the node reads it. Plain values.

public struct RecentRequests: Sendable {
    /// By their start, oldest first.
    public var requests: [RecordedRequest] = []
    /// Where the next read continues.
    public var cursor = RequestCursor(run: 0, numbers: [])
    /// The requests that have ended since the given cursor and are no longer kept.
    public var lost = 0

    public init() {}
}

/// A position in the history. A cursor of another process stands for the start of this one.
public struct RequestCursor: Sendable, Equatable, LosslessStringConvertible {
    /// Identifies the data plane.
    let run: UInt64
    /// By worker: the number of the last request that was read.
    var numbers: [UInt64]

    init(run: UInt64, numbers: [UInt64]) {
        self.run = run
        self.numbers = numbers
    }

    public init?(_ text: String) {
        let parts = text.split(separator: "-", omittingEmptySubsequences: false)
        let values = parts.compactMap { UInt64($0, radix: 36) }
        guard values.count == parts.count, let run = values.first else { return nil }
        self.init(run: run, numbers: Array(values.dropFirst()))
    }

    public var description: String { ([run] + numbers).map { String($0, radix: 36) }.joined(separator: "-") }
}

/// A request without its secrets, or a connection that was refused, failed its TLS handshake or found no server.
public struct RecordedRequest: Sendable {
    let record: LogRecord
    let text: [UInt8]
    let names: LogNames
    /// The start, in milliseconds since 1970.
    public let timeMs: Int64
    /// Identifies a finished request among those of its node; nil while the request waits for a response.
    public let serial: String?

    /// Drops the query, shortens secrets in the path, and keeps only the origin of the referer.
    init(record: LogRecord, text: [UInt8], names: LogNames, timeMs: Int64, serial: String? = nil) {
        let pathEnd = min(Int(record.pathEnd), HistoryLimits.lineBytes)
        let pathStart = min(Int(record.pathStart), pathEnd)
        let line = Array(text[..<pathStart]) + PathSecrets.shortened(Array(text[pathStart..<pathEnd]))
        let origin = PathSecrets.origin(of: text[record.referer])
        var redacted = record
        self.text = line + text[record.lineBytes..<record.referer.lowerBound] + origin
        redacted.pathEnd = UInt16(line.count)
        redacted.refererBytes = UInt8(origin.count)
        redacted.textBytes = UInt16(self.text.count)
        if pathEnd < record.lineBytes { redacted.isCut = true }
        self.record = redacted
        self.names = names
        self.timeMs = timeMs
        self.serial = serial
    }

    public var client: SocketAddress { record.client }
    public var isConnection: Bool { record.isConnection }
    /// As the client sent it, for a connection in its TLS handshake; empty if it sent none.
    public var host: String { String(decoding: text[isConnection ? record.name : record.host], as: UTF8.self) }
    public var agent: String { String(decoding: text[record.agent], as: UTF8.self) }
    public var path: String { String(decoding: text[record.path], as: UTF8.self) }
    public var id: String { String(decoding: text[record.id], as: UTF8.self) }
    public var status: Int? { record.status > 0 ? Int(record.status) : nil }
    public var totalMs: Int { Int(record.totalMs) }
    public var cause: ErrorCause? { record.error }
    public var isFailed: Bool { record.isFailed }

    /// The cause in words, with the server or the details of a handshake.
    public var causeText: String? {
        let explanation = cause?.explanation(server: server)
        return record.handshakeFault.map { "\(explanation ?? ""): \($0.text)" } ?? explanation
    }

    /// The last server that was tried, without `backend/`.
    public var server: String? {
        guard names.servers.indices.contains(Int(record.server)) else { return nil }
        let parts = names.servers[Int(record.server)].split(separator: UInt8(ascii: "/"), maxSplits: 1)
        return parts.last.map { String(decoding: $0, as: UTF8.self) }
    }

    public var backend: String? {
        guard names.backends.indices.contains(Int(record.backend)) else { return nil }
        return String(decoding: names.backends[Int(record.backend)], as: UTF8.self)
    }

    /// One object with the access log's fields and `attempts`.
    public var json: String { LogFormat.object(record, text: text, atMs: timeMs, names) }
}

public enum TopDimension: String, CaseIterable, Sendable {
    case client, path, host, agent
}

/// The requests of the last minutes by one dimension.
public struct TopList: Sendable, Equatable {
    /// The period, including the current minute.
    public static let minutes = 5

    /// The busiest first.
    public var entries: [TopEntry] = []
    /// All requests, including those of values that are too rare to be listed.
    public var total = 0

    public init() {}
}

public struct TopEntry: Sendable, Equatable {
    /// A client's own text, which may contain control characters. A path begins with its host.
    public var value: String
    public var requests = 0
    public var failed = 0
    /// The sum and the maximum of the requests' durations.
    public var totalMs = 0
    public var maxMs = 0

    public init(value: String) { self.value = value }
}

/// When slots were last given to new names, by the boot clock.
struct SlotReassignments {
    var frontends: [Int: UInt64] = [:]
    var backends: [Int: UInt64] = [:]
    var servers: [Int: UInt64] = [:]

    /// The record without the slots that have another name now, so that a new server isn't blamed for an old failure.
    func applied(to record: LogRecord) -> LogRecord {
        func current(_ slot: Int32, _ times: [Int: UInt64]) -> Int32 {
            times[Int(slot), default: 0] > record.endMs ? LogNames.unknownSlot : slot
        }
        var result = record
        result.frontend = current(record.frontend, frontends)
        result.backend = current(record.backend, backends)
        result.server = current(record.server, servers)
        for index in 0..<Int(record.failedAttemptCount) {
            result.failedAttempts[index].server = current(record.failedAttempts[index].server, servers)
        }
        return result
    }
}
