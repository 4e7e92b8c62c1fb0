// Exchange: a worker's state for one request and its response. An exchange has no socket. It refers to the client
// connection and to the link (server connection) by their slots.
//
//   state       waits for                          timeout        on expiry
//   head        the rest of the request head       request        408, closed
//   collecting  the body, or memory for it         client         408 or 503, closed
//   queued      a server below its limit           queue          503
//   connecting  the server's accept                connect        another server, or 504
//               a possible close (a silent link)   a moment       the request is sent
//   exchanging  request body and response          client/server  408, 504 or closed; see below
//   tunnel      bytes either way (TCP, after 101)  tunnel         reset
//
//   head ─▶ connecting ─▶ exchanging ─▶ over
//    │          ▲  │          │  └──▶ tunnel ─▶ over
//    │          └──┴──────────┘ retry: connect failed, closed before a response byte, or redispatched
//    └─▶ exchanging without a server: a local response or a published file is being sent
//   After a login service has allowed a request, its exchange returns from exchanging to head (Worker+Logins).
//   collecting follows head if the backend has `bufferBody` (Worker+Bodies).
//   queued precedes connecting when the dispatcher says so. A TCP connection starts in connecting.
//
// In state exchanging, the first of these that applies sets the timeout: the client must read response bytes (client),
// the client must send more of its body (client), the server must act (server). Each event restarts the timeout.
// A published file that waits for the disk has the server's timeout.
// An idle two-way stream (`isIdleStream`) gets the longer of the two.

enum ExchangeState: UInt8 {
    case head, collecting, queued, connecting, exchanging, tunnel
}

/// One request, or a TCP connection as a whole. A plain value in a slab; one worker thread owns it.
struct Exchange: BitwiseCopyable {
    let connection: ConnectionSlot
    /// Slots of the connection's frontend, and of the backend that the request goes to.
    let frontend: Int32
    var backend: Int32
    /// The client's address: the connection's peer, or the address that a trusted proxy reported. Never used as a
    /// destination.
    var client: SocketAddress
    var state: ExchangeState
    /// The frontend is in TCP mode: bytes are forwarded without parsing.
    let isTCP: Bool
    /// The exchange is queued for another turn in `Worker.pending`.
    var isPending = false
    /// The server gets a PROXY header with the client's address.
    var sendsHeader = false
    /// The tunnel's state, once the exchange has become one.
    var tunnel = Slot<Tunnel>.missing
    /// Body bytes in pipes. That of the response is used only after the `ready` bytes have been sent.
    var piped = (request: PipedBytes(), response: PipedBytes())

    // The request.
    /// The number of bytes that the framer has identified as body, and that are not in `request` or sent. They are in
    /// `piped.request` if it has a pipe, and otherwise at the start of the connection's `input`.
    var framed: Int32 = 0
    /// The request as the server gets it: its head and as much of its body as fits. Kept until a response starts,
    /// because it may have to be sent again.
    var request = BufferRange()
    var requestSent: Int32 = 0
    /// The offset of the request line in `request`, after any PROXY header.
    var lineStart: Int32 = 0
    var requestFramer = BodyFramer.empty
    /// The bytes of the request body so far. Framing counts, unless it was removed during collection.
    var bodyBytes: UInt64 = 0
    /// The same without any framing. The limit on bodies applies to this.
    var contentBytes: UInt64 = 0
    var awaitsBodyMemory = false
    /// The client holds back its body until it receives 100 Continue or times out.
    var awaitsContinue = false
    var keepsAlive = false
    var isVersion10 = false
    var prefersHTML = false
    var isHeadMethod = false
    /// The method that the server gets.
    var method = Method.other
    /// The request's credentials authenticate the server connection itself (NTLM, Negotiate).
    var signsIn = false
    var upgrades = false
    /// The request ID for logs; empty if there is none.
    var id = RequestID()
    /// A hash of what the request asks for: see `Worker.identifyResource`.
    var resource: UInt64 = 0
    var rules = RuleProgress()
    var login = LoginState()
    /// The password check is pending. The head is still in the connection's `input`.
    var awaitsPassword = false
    /// The head has been parsed, and the request counts as in flight.
    var isBusy = false
    /// The request is counted in `FrontendMetric.waiting`.
    var isWaiting = false
    var outcomeStage = OutcomeStage.none
    /// When the request was handed to its backend. Before that: when its collected body last made progress.
    var waitingSinceMs: UInt64 = 0

    // The response.
    var source = ResponseSource.link
    /// Bytes for the client. The first `ready` bytes can be sent; the rest is an incomplete response head.
    var response = BufferRange()
    var ready: Int32 = 0
    var responseScan = HeadScan()
    var responseFramer = BodyFramer.empty
    /// The final response's head has been read and rewritten.
    var hasResponseHead = false
    /// A byte of a final response was handed to the client's connection.
    var responseStarted = false
    /// Interim responses so far.
    var interims: UInt16 = 0
    /// The whole response has been read.
    var responseDone = false
    var filter = BodyFilter.none
    /// What the request allows for compression, and the state of the filter `compress`.
    var offer = CompressionOffer()
    var mayCompress = false
    var compressed = Slot<CompressedBody>.missing

    // The server.
    /// The connection to the server.
    var link = LinkSlot.missing
    /// The link can carry another request.
    var linkIsReusable = false
    /// The request's record in the dispatcher, once it needs a server.
    var dispatched = RequestSlot.missing
    /// The key for `Balance.hash`; 0 for none.
    var key: UInt64 = 0
    /// Valid only if the backend has a sticky cookie.
    var stick = RequestStick()
    /// As in `AttemptWatch`.
    var url: UInt64?

    /// Why the request has failed: see Worker+Causes.
    var cause: ErrorCause?
    /// A route, a rule or the frontend's default has chosen `backend`.
    var hasBackend = false
    /// The end of the request has been counted and logged.
    var isLogged = false
    /// The request's weight in the traffic sample; 0 if it wasn't drawn.
    var sampleWeight: UInt32 = 1
    /// The record for the access log and the request history.
    var logEntry = Slot<LogRecord>.missing
    /// The time left for a client that stays below the minimum transfer rate.
    var minimumRate = MinimumRate.none
    /// The bytes in the kernel's send queue when a write to the client last blocked.
    var unsent: Int32 = 0

    /// - Parameter backend: the frontend's default backend. A route may replace it later.
    @inline(__always) init(on slot: ConnectionSlot, _ connection: Connection, backend: Int32, state: ExchangeState) {
        self.connection = slot
        frontend = connection.frontend
        client = connection.peer
        isTCP = connection.isTCP
        self.backend = backend
        self.state = state
    }

    /// The part of `request` that hasn't been sent.
    @inline(__always) var unsentRequest: BufferRange {
        BufferRange(buffer: request.buffer, start: request.start + requestSent, end: request.end)
    }

    /// The whole request has been written to the server connection.
    @inline(__always) var requestDone: Bool { requestFramer.isDone && framed == 0 && unsentRequest.isEmpty }

    /// Bytes of the response are ready to be sent.
    @inline(__always) var owesClient: Bool { ready > 0 || !piped.response.isEmpty }

    /// The response can continue as soon as the client reads.
    var waitsForReader: Bool { owesClient || source.stored != nil }

    /// With `waitsForClient`: the server has begun its response before the request has ended, and nothing is to be
    /// sent. Either side may send next.
    @inline(__always) var isIdleStream: Bool { hasResponseHead && link.isThere && !owesClient }

    /// Whether state `exchanging` is waiting for the client rather than the server.
    @inline(__always) var waitsForClient: Bool {
        owesClient || !link.isThere || !requestFramer.isDone && framed == 0 && unsentRequest.isEmpty && !awaitsContinue
    }
}
