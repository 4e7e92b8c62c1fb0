// Connection: what a worker keeps for a client's connection. What belongs to a request is an `Exchange`; HTTP/1.1 has one at
// a time on a connection, and a connection of a TCP frontend is one.
//
//   state      waits for                                deadline    then
//   preface    the rest of a PROXY header               request     closed in silence
//   hello      which host a TLS client asks for             request*    the frontend's own backend
//   handshake  the client's part of the TLS handshake   request     closed in silence
//   idle       a request's first byte                   keepAlive*  closed in silence
//   serving    its exchange, which has the deadlines    none
//   sharing    requests on streams (HTTP/2)             keepAlive   told, and closed; none while there are streams, or a
//                                                                   slow client takes the end of its answers
//   lingering  the client's end, after the last answer  linger      closed
//
//   accepted ─▶ (preface) ─▶ (hello | handshake) ─▶ idle ─▶ serving ─▶ idle (keep-alive) | lingering | closed
//                                                  └▶ sharing ─▶ lingering | closed
//   * a connection that has not had a request yet has `request` instead; a hello has `ProxyLimits.helloMs` at most.

typealias ConnectionSlot = Slot<Connection>
typealias ExchangeSlot = Slot<Exchange>
typealias LinkSlot = Slot<ServerLink>

enum ConnectionState: UInt8 {
    case preface, hello, handshake, idle, serving, sharing, lingering
}

/// A client's connection, or a stream of one that speaks HTTP/2: that is a connection, too, whose channel leads through the other's
/// session. A plain value in a slab; one worker thread owns it.
struct Connection: BitwiseCopyable {
    var channel: Channel
    /// The slot of the frontend that accepted it.
    let frontend: Int32
    /// The client; the one that its PROXY header names, when it has one.
    var peer: SocketAddress
    var state = ConnectionState.idle
    /// The request that is being worked on, or the TCP connection itself.
    var exchange = ExchangeSlot.missing
    /// Its bytes are forwarded as they come.
    let isTCP: Bool
    /// Short connections end before they are worth registering with the reactor.
    var isRegistered = false
    /// It stands in the worker's list of those that have more to do.
    var isPending = false
    /// A PROXY header said what the client connected to.
    var hasDestination = false
    /// The client came over TLS, to this frontend or, as a PROXY header said, to a proxy in front.
    var isSecure = false
    /// A PROXY header named the client, and who sent it is a trusted proxy.
    var trustsSender = false
    /// The client showed a certificate, of which servers are told: `Worker.certificates`.
    var hasCertificate = false
    /// It has one of its frontend's limited places.
    var holdsPlace = false
    /// How it was counted among its client's connections, if it was.
    var counted: SourceCounts.Connection?

    /// The client speaks HTTP/2; nil: HTTP/1.1, or whatever goes through a TCP frontend.
    var session: HTTP2Session?
    /// The connection that this one is a stream of.
    var trunk = ConnectionSlot.missing
    /// Its first bytes may say that it speaks HTTP/2.
    var mayShare = false
    /// It began with a PROXY header.
    var hasPreface = false
    /// For the traffic sample: a hash of its local address and of how it was opened.
    var sampleTraits: UInt16 = 0

    /// Bytes from the client that aren't consumed.
    var input = BufferRange()
    var requestScan = HeadScan()
    /// A connection to a server that no other client may use, waiting for the next request.
    var own = LinkSlot.missing

    /// While lingering: when it is closed, whatever it still sends; what was thrown away; whether that is a request's body. While a session
    /// has no streams: when it is closed if its client takes no more; what that hasn't taken.
    var lingerEndMs: UInt64 = 0
    var lingerBytes: UInt64 = 0
    var isMidBody = false

    /// For the traffic sample: the hour of its last request, and that request's host key. The key is 0 before the first request.
    var sampleHour: UInt16 = 0
    var sampleKey: UInt32 = 0

    init(_ channel: Channel, frontend: Int, peer: SocketAddress, isTCP: Bool) {
        self.channel = channel
        self.frontend = Int32(frontend)
        self.peer = peer
        self.isTCP = isTCP
    }
}

extension Slot<Connection> {
    /// Its place on the worker's timer wheel, which connections and exchanges share.
    @inline(__always) var timer: Int { 2 * index }
}

extension Slot<Exchange> {
    @inline(__always) var timer: Int { 2 * index + 1 }
}
