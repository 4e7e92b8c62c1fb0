// ServerLink: a worker's state for a server connection (`ServerLink`) and for the server itself (`ServerState`). Plain
// values, owned by one worker thread.

/// A connection to a server. It is used by one exchange, idle in the server's pool, or idle and bound to one client.
/// With HTTP/2, the parent connection is a link and so is each of its streams. Exchanges use the streams.
struct ServerLink: BitwiseCopyable {
    var channel: Channel
    /// The server's slot, and its `ServerState.epoch` when the connection was opened.
    let server: Int32
    let epoch: UInt32
    /// The exchange that is using the link, if any.
    var exchange = ExchangeSlot.missing
    var isConnected = false
    /// The attempt counts as `AttemptCounter.waiting`.
    var isWaiting = false
    /// The attempt may be what blocks its server, and has been reported to the other workers.
    var isReported = false
    /// The link counts as one of the server's connections: see Worker+Pools.
    var isCounted = false
    /// The session of an HTTP/2 parent connection, which has no exchange of its own.
    var session: HTTP2Session?
    /// For an HTTP/2 stream: the link that carries it.
    var parent = LinkSlot.missing
    /// The HTTP/2 connection gets no new streams, and closes after its last one.
    var isRetired = false
    /// Bytes received from an HTTP/2 server and not yet consumed.
    var input = BufferRange()
    /// The connection began with a PROXY header, so it carries only one request.
    var hasHeader = false
    /// The link serves only one client: see Worker+BoundLinks.
    var isBound = false
    /// While a bound link is idle: the client connection that it belongs to.
    var owner = ConnectionSlot.missing
    /// The link has carried an earlier request.
    var isReused = false
    /// Neighbours in the server's list of HTTP/2 connections.
    var next = LinkSlot.missing
    var previous = LinkSlot.missing
    var idleSinceMs: UInt64 = 0
    /// The longest idle time, derived from the server's `Keep-Alive` header; 0 if it sent none.
    var idleMaxMs: Int32 = 0
    var opening = LinkOpening()

    init(_ channel: Channel, server: Int, epoch: UInt32) {
        self.channel = channel
        self.server = Int32(server)
        self.epoch = epoch
    }
}

/// The steps between a server's accept and the first request.
struct LinkOpening: BitwiseCopyable {
    /// For a server behind a relay.
    var relay: RelayHandshake?
    /// How long the link sends nothing, to see whether the server closes it anyway.
    var silenceMs: UInt8 = 0

    /// Valid until the link `isConnected`.
    var isSilent: Bool { silenceMs > 0 }
}

/// What a worker needs to connect to one server.
struct ServerState: BitwiseCopyable {
    var address = SocketAddress(high: 0, low: 0, port: 0, isIPv6: false)
    /// The hash of its id.
    var key: UInt64 = 0
    /// Incremented when the server's address or TLS settings change, so that older connections are not reused.
    var epoch: UInt32 = 0
    var backend: Int32 = -1
    var selection = ServerSelection.unrestricted
    var cohort = Cohort.both
    /// The server has a connection limit.
    var isLimited = false
    /// The head of the list of HTTP/2 connections to the server.
    var firstParent = LinkSlot.missing
}
