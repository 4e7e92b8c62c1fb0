// LogRecord: the access log's data for one request or TCP connection, as a worker records it. Plain values.
//
// A worker fills in one record per request in flight. When the request ends, the record is copied to the worker's ring
// buffer, followed by its text (method and target). The log thread adds names and the time of day, and formats the
// line.

/// The cause that ended a request: the first letter of the termination state.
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
    /// The rule that responded or refused, counted from 1; 0: none did.
    var rule: UInt16 = 0
    /// 0: no response was begun.
    var status: UInt16 = 0
    /// The length of the text: the method, a space and the target, followed by the TLS server name, the request ID and
    /// the traceparent.
    var textBytes: UInt16 = 0
    var nameBytes: UInt8 = 0
    var idBytes: UInt8 = 0
    var traceBytes: UInt8 = 0
    /// The cipher suite's number (RFC 8446, B.4); 0: cleartext.
    var cipher: UInt16 = 0
    var isTLS12 = false
    var methodBytes: UInt8 = 0
    var retries: UInt8 = 0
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

    init(startMs: UInt64, client: SocketAddress, frontend: Int32, backend: Int32, isConnection: Bool = false) {
        self.startMs = startMs
        markMs = startMs
        self.client = client
        self.frontend = frontend
        self.backend = backend
        self.isConnection = isConnection
    }

    /// The length of the method and target.
    var lineBytes: Int { Int(textBytes) - Int(nameBytes) - Int(idBytes) - Int(traceBytes) }

    /// The ranges of the other parts of the text.
    var name: Range<Int> { lineBytes..<lineBytes + Int(nameBytes) }
    var id: Range<Int> { name.upperBound..<name.upperBound + Int(idBytes) }
    var trace: Range<Int> { id.upperBound..<Int(textBytes) }

    /// The HTTP version.
    var version: StaticString { isVersion2 ? "2.0" : isVersion10 ? "1.0" : "1.1" }

    /// The milliseconds since the last step, which ends now.
    @inline(__always) mutating func lap(_ nowMs: UInt64) -> Int32 {
        let span = Int32(clamping: nowMs - markMs)
        markMs = nowMs
        return span
    }

    /// The most bytes kept of the method and target, of the server name (RFC 6066, 3, has no limit; OpenSSL's is 255),
    /// of a traceparent (W3C Trace Context, 3.2: 55), and of the whole text.
    static let lineBytesMax = 1_024
    static let nameBytesMax = 255
    static let traceBytesMax = 64
    static let textBytesMax = lineBytesMax + nameBytesMax + RequestID.bytesMax + traceBytesMax
}
