// Exchange: what a worker keeps for one request and its response. It has no socket: it names the connection that it came on, and
// the link to its server.
//
//   state       waits for                          deadline       then
//   head        the rest of the request head       request        408, closed
//   queued      a place at a server                queue          503
//   connecting  the server's accept                connect        another server, or 504
//   exchanging  body upwards, response downwards   client/server  408/504 or cut, see below
//   tunnel      bytes either way (TCP, after 101)  tunnel         reset
//
//   head ─▶ connecting ─▶ exchanging ─▶ over
//    │          ▲  │          │  └──▶ tunnel ─▶ over
//    │          └──┴──────────┘ retry: connect failed, or closed before a response byte
//    └─▶ exchanging without a server: an answer of our own is being sent
//   queued stands before connecting when every server is full. A TCP connection begins with connecting.
//
// exchanging waits, in this order, for: the client to take response bytes (client), the client to send more of its
// body (client), the server (server). Each event starts the span anew.

enum ExchangeState: UInt8 {
    case head, queued, connecting, exchanging, tunnel
}

/// One request, or a TCP connection as a whole. A plain value in a slab; one worker thread owns it.
struct Exchange: BitwiseCopyable {
    let connection: ConnectionSlot
    /// Slots of the connection's frontend, and of the backend that the request goes to.
    let frontend: Int32
    var backend: Int32
    /// Who the request came from: the connection's peer, or whom a trusted proxy named. Not for sending anything there.
    var client: SocketAddress
    var state: ExchangeState
    /// Its bytes are forwarded as they come.
    let isTCP: Bool
    /// It stands in the worker's list of those that have more to do.
    var isPending = false
    /// The server is told of the client by a PROXY header.
    var sendsHeader = false
    /// What it is as a tunnel.
    var tunnel = Slot<Tunnel>.missing

    // The request.
    /// The bytes at the start of the connection's `input` that belong to the body and passed the framer.
    var framed: Int32 = 0
    /// The request as the server gets it: its head and as much of its body as fits. Kept until a response starts, because it
    /// may have to be sent again.
    var request = BufferRange()
    var requestSent: Int32 = 0
    /// Where its first line stands in that buffer: behind a PROXY header.
    var lineStart: Int32 = 0
    var requestFramer = BodyFramer.empty
    /// Of its body, framing included.
    var bodyBytes: UInt64 = 0
    /// The client holds its body back until it hears 100 (or loses patience).
    var awaitsContinue = false
    var keepsAlive = false
    var isVersion10 = false
    var prefersHTML = false
    var isHeadMethod = false
    var isIdempotent = false
    /// Its credentials sign in the connection to the server.
    var signsIn = false
    var upgrades = false
    /// What names it in logs; none when nothing does.
    var id = RequestID()
    /// The frontend's rules that fit it and change fields, a bit for each, and which of its sets of rules said so.
    var fitting: UInt64 = 0
    var ruleset: Int32 = 0
    /// Its credentials are being looked at; its head is still where it was received.
    var awaitsPassword = false
    /// Its head is understood, and it counts as under way.
    var isBusy = false
    /// It is counted in `FrontendMetric.waiting`.
    var isWaiting = false

    // The response.
    /// Bytes for the client: first `ready` ones that may be sent, then those of a response head that isn't complete.
    var response = BufferRange()
    var ready: Int32 = 0
    /// Bytes of its body that pass through a pipe; only when `ready` has left.
    var piped = PipedBytes()
    var responseScan = HeadScan()
    var responseFramer = BodyFramer.empty
    /// Its own head has been read and rewritten.
    var hasResponseHead = false
    /// A byte of a final response was handed to the client's connection.
    var responseStarted = false
    /// Interim responses so far.
    var interims: UInt16 = 0
    /// The whole response has been read.
    var responseDone = false
    /// Its chunked coding is taken off (HTTP/1.0 clients).
    var decodes = false

    // The server.
    /// The connection to it.
    var link = LinkSlot.missing
    /// The link can carry another request.
    var linkIsReusable = false
    /// The server of whose limited places it has one, -1 when there is none.
    var place: Int32 = -1
    var tried = TriedServers()
    /// What `Balance.hash` goes by; 0: nothing.
    var key: UInt64 = 0
    /// The slot of the server that its cookie names, -1 when none can be used; counts only where the backend has a cookie.
    var stuck: Int32 = -1
    /// That cookie needs no replacement as long as this server answers.
    var isStickFresh = false
    /// When the server was chosen, in microseconds: the turn's time.
    var chosenUs: UInt64 = 0
    /// Attempts after the first.
    var retries: UInt8 = 0
    /// The last failure was a timeout (504) rather than a broken connection (502).
    var timedOut = false

    /// What the access log knows of it.
    var logEntry = Slot<LogRecord>.missing
    /// How long its client may go on being slow.
    var patience = MinimumRate.none
    /// What the kernel held for the client when it last took nothing more.
    var unsent: Int32 = 0

    /// - Parameter backend: of its frontend; a route may say another.
    init(on slot: ConnectionSlot, _ connection: Connection, backend: Int32, state: ExchangeState) {
        self.connection = slot
        frontend = connection.frontend
        client = connection.peer
        isTCP = connection.isTCP
        self.backend = backend
        self.state = state
    }

    /// The part of `request` that hasn't been sent.
    var unsentRequest: BufferRange {
        BufferRange(buffer: request.buffer, start: request.start + requestSent, end: request.end)
    }

    /// Everything of the request has been taken by the server's connection.
    var requestDone: Bool { requestFramer.isDone && framed == 0 && unsentRequest.isEmpty }

    /// Bytes of the response are ready to be sent.
    var owesClient: Bool { ready > 0 || !piped.isEmpty }

    /// What `exchanging` waits for.
    var waitsForClient: Bool {
        if owesClient || !link.isThere { return true }
        return !requestFramer.isDone && framed == 0 && unsentRequest.isEmpty && !awaitsContinue
    }
}
