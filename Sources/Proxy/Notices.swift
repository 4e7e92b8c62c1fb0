// Notices: reports from workers to the control thread on why a message was refused or a server was unreachable.
//
// A refusal tells the client little, and counters tell the operator only how many there were. So for each cause, a
// worker posts the first case of each second as an example, with the request and its destination. The other cases are
// not posted, so a flood of malformed requests produces at most one notice per cause, worker and second.

import Synchronization

/// One message that wasn't forwarded, or one connection to a server that couldn't be made.
public struct ProxyNotice: Sendable, Equatable {
    public enum Kind: Sendable, Equatable, Hashable {
        /// A client's request violated a protocol rule and got a local response.
        case requestRefused
        /// A server's response violated a protocol rule, and was replaced with 502 or truncated.
        case responseRefused
        /// This machine lacks a resource, such as ports or descriptors, that it needs to connect to a server.
        case shortage
        /// A TLS handshake with a client or with a server failed.
        case clientHandshake, serverHandshake
        /// A timeout or the minimum rate ended a request.
        case clientTimeout, serverTimeout
        /// A backend's servers respond that they expect HTTPS, or redirect HTTPS clients to the same URL.
        case serverExpectsTLS, redirectLoop
        /// Any other failure of a request: see `ErrorCause`.
        case requestFailed
        /// A request or connection was ended as configured, for example by a rule, a limit or a ban.
        case requestDenied
    }

    public var kind: Kind
    /// A message for the operator: the violated rule with its RFC section, or the exhausted resource and the remedy.
    public var reason: String
    /// The method and the target without its query, truncated to `requestBytesMax`. Bytes other than printable ASCII
    /// appear as `\xNN`. Empty if there is no request. For a client's handshake, the requested server name (SNI).
    public var request: String
    public var client: SocketAddress
    public var frontend: String
    public var backend: String
    /// `backend/server`; empty when none was chosen.
    public var server: String

    public static let requestBytesMax = 120

    public init(
        kind: Kind, reason: String, request: String, client: SocketAddress, frontend: String, backend: String,
        server: String
    ) {
        self.kind = kind
        self.reason = reason
        self.request = request
        self.client = client
        self.frontend = frontend
        self.backend = backend
        self.server = server
    }
}

/// The causes that a worker has already reported in the current second.
struct NoticedCauses: BitwiseCopyable {
    private var requests: UInt64 = 0
    private var responses: UInt64 = 0
    private var others: UInt16 = 0
    private var sessions: UInt32 = 0
    private var errors: UInt64 = 0

    /// Marks a cause as reported. Returns true if it had not been reported yet.
    mutating func insert(_ cause: NoticeCause) -> Bool {
        switch cause {
        case .request(let refusal): return Self.insert(Int(refusal.rawValue), &requests)
        case .response(let refusal): return Self.insert(Int(refusal.rawValue), &responses)
        case .error(let cause): return Self.insert(cause.rawValue, &errors)
        case .shortage: return insert(other: 1)
        case .handshake: return insert(other: 2)
        case .clientHandshake: return insert(other: 4)
        case .timeout(let limit): return insert(other: 8 << limit.rawValue)
        case .patternLimit: return insert(other: 128)
        case .scheme(let mistake): return insert(other: 256 << mistake.rawValue)
        case .session(let fault):
            let bit = UInt32(1) << UInt32(fault.rawValue)
            defer { sessions |= bit }
            return sessions & bit == 0
        }
    }

    private mutating func insert(other bit: UInt16) -> Bool {
        defer { others |= bit }
        return others & bit == 0
    }

    private static func insert(_ index: Int, _ bits: inout UInt64) -> Bool {
        let bit = UInt64(1) << index
        defer { bits |= bit }
        return bits & bit == 0
    }
}

enum NoticeCause: Sendable, Equatable {
    case request(Refusal)
    case response(Refusal)
    /// An errno of `connect` or `socket`.
    case shortage(Int32)
    case handshake(TLSFailure)
    case clientHandshake(TLSFailure)
    /// An error in a client's HTTP/2 session.
    case session(HTTP2Fault)
    /// The regular expressions hit a limit at this rule, counted from 1.
    case patternLimit(rule: Int)
    case timeout(ExpiredLimit)
    case scheme(SchemeMistake)
    /// A failure about which nothing more is known than its cause.
    case error(ErrorCause)
}

/// The limit that ended a request after its head.
enum ExpiredLimit: UInt8, Sendable {
    case client, rate, stream, server

    /// Names the key to change.
    var text: String {
        switch self {
        case .client: "the client stalled for timeouts.client; raise it if clients may pause for longer"
        case .rate:
            "the client was slower than minimumRate; to allow that, raise timeouts.client or set minimumRate: \"0B\" "
                + "in the frontend"
        case .stream: "the stream was idle in both directions; to allow that, raise timeouts.server in the backend"
        case .server:
            "the server sent nothing for timeouts.server; for long polls and event streams, raise it in the backend"
        }
    }
}

/// A notice as a worker posts it, with slots instead of names.
struct RawNotice: Sendable, Equatable {
    let cause: NoticeCause
    let request: [UInt8]
    let client: SocketAddress
    let frontend: Int
    // -1: none.
    let backend: Int
    let server: Int
}

final class NoticeBox: Sendable {
    /// Further notices are dropped. This many accumulate only if the control thread hangs.
    static let waitingMax = 64

    private let waiting = Mutex<[RawNotice]>([])
    /// Signalled when a notice is posted to an empty box.
    private let wake: Int32

    /// - Parameter wake: an eventfd that the control thread polls. It must outlive this box.
    init(wake: Int32) { self.wake = wake }

    func post(_ notice: RawNotice) {
        let isFirst = waiting.withLock { waiting in
            guard waiting.count < Self.waitingMax else { return false }
            waiting.append(notice)
            return waiting.count == 1
        }
        if isFirst { System.signal(wake) }
    }

    func drain() -> [RawNotice] {
        waiting.withLock {
            let drained = $0
            $0 = []
            return drained
        }
    }
}
