// LogRecord: one request or TCP connection, for the access log and the request history. Plain values.
//
// A worker fills in one record per request in flight. When the request ends, the record is copied to the worker's ring
// buffer, followed by its text (method and target). The log thread adds names and the time of day, and formats the
// line.

/// The party that ended a request (`ErrorCause.termination`): the first letter of the termination state.
enum LogCause: UInt8, CaseIterable {
    /// Complete.
    case none = 0x2d  // -
    /// The client closed or broke the connection.
    case client = 0x43  // C
    /// The client was silent or too slow for too long.
    case clientTimeout = 0x63  // c
    /// The server refused, closed or broke the connection.
    case server = 0x53  // S
    /// The server was silent for too long.
    case serverTimeout = 0x73  // s
    /// Refused here: malformed, beyond a limit, or by a rule.
    case proxy = 0x50  // P
    /// The client is banned.
    case banned = 0x42  // B
    /// A resource ran out, such as a queue, a table or file descriptors.
    case resource = 0x52  // R
    /// This node ended the request, because it stopped or gave up the address.
    case killed = 0x4b  // K
}

/// The phase in which a request ended: the second letter of the termination state.
enum LogPhase: UInt8, CaseIterable {
    /// Complete.
    case none = 0x2d  // -
    /// Receiving the request head.
    case request = 0x52  // R
    /// Waiting in the queue for a server.
    case queue = 0x51  // Q
    /// Connecting to a server.
    case connect = 0x43  // C
    /// Sending the request body or waiting for the response head.
    case head = 0x48  // H
    /// Transferring the response, or the data of a tunnel.
    case data = 0x44  // D
}

struct LogRecord: BitwiseCopyable {
    /// The time of the request's first byte or of the connection's start, in milliseconds of the boot clock.
    var startMs: UInt64
    /// The end of the last step.
    var markMs: UInt64
    var client: SocketAddress
    var bytesIn: UInt64 = 0
    var bytesOut: UInt64 = 0
    var frontend: Int32
    /// -1: none was chosen.
    var backend: Int32
    /// The slot of the last server tried; -1: none.
    var server: Int32 = -1
    // How long each step took, in milliseconds; -1 when it wasn't reached.
    var headMs: Int32 = -1
    var queueMs: Int32 = -1
    var connectMs: Int32 = -1
    var responseMs: Int32 = -1
    var totalMs: Int32 = -1
    /// The time spent on login services that allowed the request; -1: none did.
    var authMs: Int32 = -1
    /// When the current attempt began, in milliseconds after `startMs`; -1: there is none.
    var attemptStartMs: Int32 = -1
    /// The first failed attempts, and the last.
    var failedAttempts = InlineArray<4, FailedAttempt>(repeating: FailedAttempt())
    var failedAttemptCount: UInt8 = 0
    /// The rule that responded or refused, counted from 1; 0: none did.
    var rule: UInt16 = 0
    /// 0: no response was begun.
    var status: UInt16 = 0
    /// The length of the text: the method, a space and the target, followed by the TLS server name, the request ID,
    /// the traceparent, the host, the user agent and the referer.
    var textBytes: UInt16 = 0
    /// The offsets of the path in the text. The rest of the target may hold secrets.
    var pathStart: UInt16 = 0
    var pathEnd: UInt16 = 0
    var nameBytes: UInt8 = 0
    var idBytes: UInt8 = 0
    var traceBytes: UInt8 = 0
    var hostBytes: UInt8 = 0
    var agentBytes: UInt8 = 0
    var refererBytes: UInt8 = 0
    /// The cipher suite's number (RFC 8446, B.4); 0: cleartext.
    var cipher: UInt16 = 0
    var isTLS12 = false
    var methodBytes: UInt8 = 0
    var retries: UInt8 = 0
    var error: ErrorCause?
    var cause = LogCause.none
    var phase = LogPhase.none
    /// The record is for a TCP connection rather than a request.
    var isConnection = false
    var isVersion10 = false
    var isVersion2 = false
    /// The target was truncated, or its query was omitted.
    var isCut = false
    /// A rule with `users` refused the request's password. A request without a password doesn't count.
    var isWrongPassword = false
    /// `rule` is one of a backend's rules.
    var isBackendRule = false
    /// The details of `ErrorCause.clientHandshake`.
    var handshakeFault: HandshakeFault?

    init(startMs: UInt64, client: SocketAddress, frontend: Int32, backend: Int32, isConnection: Bool = false) {
        self.startMs = startMs
        markMs = startMs
        self.client = client
        self.frontend = frontend
        self.backend = backend
        self.isConnection = isConnection
    }

    /// The length of the method and target.
    var lineBytes: Int { hostStart &- Int(nameBytes) &- Int(idBytes) &- Int(traceBytes) }

    /// The ranges of the other parts of the text.
    var name: Range<Int> { lineBytes..<lineBytes + Int(nameBytes) }
    var id: Range<Int> { name.upperBound..<name.upperBound + Int(idBytes) }
    var trace: Range<Int> { id.upperBound..<hostStart }
    var host: Range<Int> { hostStart..<hostStart + Int(hostBytes) }
    var agent: Range<Int> { host.upperBound..<host.upperBound + Int(agentBytes) }
    var referer: Range<Int> { agent.upperBound..<Int(textBytes) }
    var path: Range<Int> { Int(min(pathStart, pathEnd))..<Int(pathEnd) }
    private var hostStart: Int { Int(textBytes) &- Int(hostBytes) &- Int(agentBytes) &- Int(refererBytes) }

    var endMs: UInt64 { startMs + UInt64(clamping: totalMs) }

    /// A client that leaves during a good response is no failure: event streams and videos end that way.
    @inline(__always) var isFailed: Bool {
        guard let error else { return false }
        return error != .clientClosed || status == 0 || status >= 500
    }

    mutating func endAttempt(_ attempt: FailedAttempt, nowMs: UInt64) {
        let index = min(Int(failedAttemptCount), failedAttempts.count - 1)
        failedAttempts[index] = attempt
        if attemptStartMs >= 0 { failedAttempts[index].ms = Int32(clamping: nowMs - startMs) - attemptStartMs }
        failedAttemptCount = UInt8(index + 1)
        attemptStartMs = -1
        server = attempt.server
    }

    /// The HTTP version.
    var version: StaticString { isVersion2 ? "2.0" : isVersion10 ? "1.0" : "1.1" }

    /// The milliseconds since the last step, which ends now.
    @inline(__always) mutating func lap(_ nowMs: UInt64) -> Int32 {
        let span = Int32(clamping: nowMs - markMs)
        markMs = nowMs
        return span
    }

    /// The most bytes kept of the method and target, of the server name (RFC 6066, 3, has no limit; OpenSSL's is 255),
    /// of a traceparent (W3C Trace Context, 3.2: 55), of the host, of the user agent or referer, and of the whole text.
    static let lineBytesMax = 1_024
    static let nameBytesMax = 255
    static let traceBytesMax = 64
    static let hostBytesMax = 128
    static let valueBytesMax = 255
    static var textBytesMax: Int {
        lineBytesMax + nameBytesMax + RequestID.bytesMax + traceBytesMax + hostBytesMax + 2 * valueBytesMax
    }
}
