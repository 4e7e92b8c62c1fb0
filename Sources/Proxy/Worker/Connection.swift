// Connection: a worker's state for one client connection. Per-request state is in `Exchange`. An HTTP/1.1 connection
// has one exchange at a time, and a connection to a TCP frontend is a single exchange.
//
//   state      waits for                                 timeout     on expiry
//   preface    the rest of a PROXY header                request     closed silently
//   hello      the ClientHello of a TLS client           request*    routed by what has arrived
//   handshake  the client's part of the TLS handshake    request     closed silently
//   idle       a request's first byte                    keepAlive*  closed silently
//   serving    its exchange, which has the deadlines     none
//   sharing    requests on streams (HTTP/2)              keepAlive   GOAWAY, then closed; not while there are streams
//                                                                    or a slow client is still reading responses
//   lingering  the client's EOF after the last response  linger      closed
//
//   accepted ─▶ (preface) ─▶ (hello | handshake) ─▶ idle ─▶ serving ─▶ idle (keep-alive) | lingering | closed
//                                                  └▶ sharing ─▶ lingering | closed
//   * `request` applies until the first request; hello is also limited to `ProxyLimits.helloMs`.

typealias ConnectionSlot = Slot<Connection>
typealias ExchangeSlot = Slot<Exchange>
typealias LinkSlot = Slot<ServerLink>

enum ConnectionState: UInt8 {
    case preface, hello, handshake, idle, serving, sharing, lingering
}

/// A client connection, or one HTTP/2 stream. A stream is modelled as a connection whose channel goes through its
/// parent connection's session. A plain value in a slab, owned by one worker thread.
struct Connection: BitwiseCopyable {
    var channel: Channel
    /// The slot of the frontend that accepted the connection.
    let frontend: Int32
    /// The client's address, taken from the PROXY header if there is one.
    var peer: SocketAddress
    var state = ConnectionState.idle
    /// The request in progress. In TCP mode, the exchange for the whole connection.
    var exchange = ExchangeSlot.missing
    /// The frontend is in TCP mode: bytes are forwarded without parsing.
    let isTCP: Bool
    /// The socket is registered with the reactor. Registration is delayed, because short connections end without
    /// needing it.
    var isRegistered = false
    /// The connection is queued for another turn, in `Worker.pending` or `WorkerTLS.handshakes`.
    var isPending = false
    /// A PROXY header gave the destination address, which is in `Worker.destinations`.
    var hasDestination = false
    /// The client came over TLS, to this frontend or, as a PROXY header said, to a proxy in front.
    var isSecure = false
    /// A PROXY header named the client, and its sender is a trusted proxy.
    var trustsSender = false
    /// The client presented a certificate. The header fields for servers are in `WorkerTLS.certificates`.
    var hasCertificate = false
    /// The connection counts against its frontend's connection limit.
    var holdsPermit = false
    /// The entry in which the connection counts against its source address's limit, if any.
    var counted: SourceCounts.Connection?

    /// The HTTP/2 session; nil for HTTP/1.1 and TCP connections.
    var session: HTTP2Session?
    /// For an HTTP/2 stream: the connection that carries it.
    var parent = ConnectionSlot.missing
    /// The first bytes must still be checked for the HTTP/2 connection preface.
    var mayShare = false
    /// The connection began with a PROXY header.
    var hasPreface = false
    /// For the traffic sample: a hash of its local address and of how it was opened.
    var sampleTraits: UInt16 = 0

    /// Bytes received from the client and not yet consumed.
    var input = BufferRange()
    var requestScan = HeadScan()
    /// The idle server connection that is bound to this client (see Worker+BoundLinks).
    var own = LinkSlot.missing

    /// While lingering: the final deadline, the number of bytes discarded, and whether they belong to a request body.
    /// While an HTTP/2 session has no streams: the deadline for the client to read more, and the bytes not yet
    /// acknowledged.
    var lingerEndMs: UInt64 = 0
    var lingerBytes: UInt64 = 0
    var isMidBody = false

    /// The control thread was told about this connection (see Worker+Reports).
    var isReported = false

    /// For the traffic sample: the hour of its last request, and that request's host key. The key is 0 before the first
    /// request.
    var sampleHour: UInt16 = 0
    var sampleKey: UInt32 = 0

    init(_ channel: Channel, frontend: Int, peer: SocketAddress, isTCP: Bool) {
        self.channel = channel
        self.frontend = Int32(frontend)
        self.peer = peer
        self.isTCP = isTCP
    }
}

/// The owner of an index on the worker's timer wheel. Connections use even indexes and exchanges odd ones.
enum TimerOwner {
    case connection(ConnectionSlot)
    case exchange(ExchangeSlot)

    @inline(__always) init(_ timer: Int) {
        self = timer % 2 == 0 ? .connection(ConnectionSlot(timer / 2)) : .exchange(ExchangeSlot(timer / 2))
    }
}

extension Slot<Connection> {
    @inline(__always) var timer: Int { 2 * index }
}

extension Slot<Exchange> {
    @inline(__always) var timer: Int { 2 * index + 1 }
}
