// Probe: one running health check of a server: its socket, request and response. `Prober` starts it and interprets its
// outcome.
//
//   connecting ─▶ (tcp: over) ─▶ TLS, if wanted ─▶ sending ─▶ reading the response ─▶ over
//
// An ICMP echo has its own socket: sent ─▶ answered. One turn of the event loop reads only part of a long response, so
// that no server delays the thread's other work.

import CLinux
import Glibc

struct Probe {
    enum Outcome {
        case passed(String)
        case failed(String, FailureCause = .other)
        /// The server asks to be drained.
        case drains(String)
        /// The probe failed for a local reason, which says nothing about the server.
        case gaveUp(String, shortage: Int32 = 0)
    }

    /// Whether an errno indicates a local resource shortage rather than a server failure.
    static func isShortage(_ code: Int32) -> Bool {
        [EMFILE, ENFILE, ENOBUFS, ENOMEM, EADDRNOTAVAIL, EAGAIN].contains(code)
    }

    /// The result of `advance`.
    enum Progress {
        /// Waiting for the server, or for room to send.
        case waits
        /// There may be more to read.
        case reads
        /// A complete HTTP response, which the caller must evaluate.
        case answered(HTTPCheck, ResponseReader, status: Int)
        case over(Outcome)
    }

    /// The number of reads per turn of the event loop, and the size of each.
    private static let readsPerTurn = 4
    private static let pieceBytesMax = 16 << 10
    /// Turns that one probe may take. Only a server that sends its response byte by byte needs more.
    private static let turnsMax = 2_048
    /// Within this time the server can't have seen the handshake complete: the kernel delays the final ACK by 200 ms.
    private static let delayedACKNs: UInt64 = 150_000_000
    /// Datagrams examined per turn in search of the echo reply.
    private static let datagramsPerTurn = 32

    // Set by `Prober`.
    var generation: UInt32 = 0
    var target = 0
    var startedNs: UInt64 = 0
    /// The server was down when the probe began.
    var wasServerDown = false

    /// `Channel.none` means that the slot is free.
    var channel = Channel.none
    /// A copy from when the probe began, because settings may change meanwhile.
    var kind = ProbeSettings.Kind.tcp
    var destination = SocketAddress(high: 0, low: 0, port: 0, isIPv6: false)
    var names = ServerNames()
    var connected = false
    var request: [UInt8] = []
    private var sent = 0
    private var turns = 0
    /// nil until the request is sent.
    private var response: ResponseReader?
    private var conversation: Conversation?
    var echo: (socket: EchoSocket, sent: Echo)?
    /// The TLS client and the server's key in its session cache; nil without TLS or after the handshake.
    var tls: (client: TLSClient, server: Int)?
    private var isHandshaking = false
    private var relay: RelayHandshake?

    init(generation: UInt32 = 0) { self.generation = generation }

    /// Whether the probe only opens a connection and sends nothing.
    var isConnectOnly: Bool { kind == .tcp && request.isEmpty && tls == nil && names.relayKey == nil }

    /// Runs until the probe would block, or has read enough for one turn.
    mutating func advance(_ readiness: Readiness, now: UInt64) -> Progress {
        if kind == .icmp { return receiveEcho(now) }
        turns += 1
        if turns > Self.turnsMax { return .over(.failed("the response arrived in too many fragments")) }
        if !connected {
            let code = channel.pendingError
            if code != 0 { return .over(.failed(Self.explain(code))) }
            guard readiness.contains(.writable) else { return .waits }
            connected = true
            relay = names.relayKey.map(RelayHandshake.init)
            isHandshaking = tls != nil
            if case .service(let check) = kind {
                isHandshaking = tls != nil && !check.startsTLS
                let own = System.localAddress(channel.descriptor)
                conversation = Conversation(
                    check, from: own, isSecure: tls != nil && !check.isBehindTLS, host: names.certificate ?? names.host,
                    queryID: .random(in: 0...(.max)))
            }
        }
        switch relay?.advance(on: &channel) {
        case .pending: return .waits
        case .failed: return .over(.failed("the relay refuses, or another program has its port; see the agent's log"))
        case .passed, nil: relay = nil
        }
        // First send any cleartext that precedes TLS: a PROXY header, or the service's request to start TLS.
        guard send() else { return .waits }
        if let progress = secure() { return progress }
        switch kind {
        case .http(let check): return ask(check)
        case .service: return converse(now)
        case .tcp, .icmp, .disabled:
            if isConnectOnly, now - startedNs < Self.delayedACKNs { channel.resetOnClose() }
            return .over(.passed("connected in \(milliseconds(now))ms"))
        }
    }

    /// Advances the TLS handshake; nil if it is complete or not yet due.
    private mutating func secure() -> Progress? {
        guard isHandshaking, let tls else { return nil }
        if channel.isClear {
            let session = tls.client.open(
                channel.descriptor, server: tls.server, address: destination, names: names)
            guard let session else { return .over(.gaveUp("not checked: this node can't set up TLS")) }
            channel.secure(by: session)
        }
        switch channel.shakeHands() {
        case .pending: return .waits
        case .failed(let failure): return .over(.failed("TLS: \(failure.serverDescription)"))
        case .complete:
            self.tls = nil
            return nil
        }
    }

    /// Sends the rest of the request. Returns false if the socket would block.
    private mutating func send() -> Bool {
        while sent < request.count {
            switch channel.send(request, from: sent) {
            case .moved(let count): sent += count
            case .wouldBlock: return false
            // A server may respond and close without reading the request. Its response still counts.
            case .ended, .failed: sent = request.count
            }
        }
        return true
    }

    /// Sends an HTTP request and reads the response.
    private mutating func ask(_ check: HTTPCheck) -> Progress {
        if response == nil {
            response = ResponseReader(readsBodyOf: check.readsBodyOf, isHead: check.method == "HEAD")
            request += check.request(to: destination, name: names.certificate ?? names.host, isSecure: !channel.isClear)
            guard send() else { return .waits }
        }
        for _ in 0..<Self.readsPerTurn {
            var piece: [UInt8] = []
            let outcome: ResponseReader.Outcome?
            switch channel.receive(onto: &piece, atMost: Self.pieceBytesMax) {
            case .wouldBlock: return .waits
            case .ended: outcome = response?.end()
            case .failed(let code): return .over(.failed(Self.explain(code)))
            case .moved: outcome = response?.read(piece)
            }
            switch outcome {
            case .needMore?, nil: continue
            case .refused(let why)?: return .over(.failed(why))
            case .status(let status)?: return .answered(check, response ?? ResponseReader(), status: status)
            }
        }
        return .reads
    }

    /// Advances the exchange in the service's own protocol.
    private mutating func converse(_ now: UInt64) -> Progress {
        var reads = 0
        while let step = conversation?.next() {
            switch step {
            case .say(let bytes):
                request += bytes
                guard send() else { return .waits }
                continue
            case .secure(let bytes):
                request += bytes
                isHandshaking = true
                guard send() else { return .waits }
                if let progress = secure() { return progress }
                continue
            case .passed(let reason): return .over(.passed("\(reason) in \(milliseconds(now))ms"))
            case .failed(let reason, let cause): return .over(.failed(reason, cause))
            case .listen: break
            }
            if reads == Self.readsPerTurn { return .reads }
            reads += 1
            var piece: [UInt8] = []
            switch channel.receive(onto: &piece, atMost: Self.pieceBytesMax) {
            case .wouldBlock: return .waits
            // Some servers end the exchange with a reset.
            case .ended, .failed(ECONNRESET): conversation?.end()
            case .failed(let code): return .over(.failed(Self.explain(code)))
            case .moved: conversation?.receive(piece)
            }
        }
        return .waits
    }

    /// Searches the received datagrams for the echo reply. The socket stays readable while more are queued.
    private func receiveEcho(_ now: UInt64) -> Progress {
        guard let (socket, echo) = echo else { return .waits }
        var datagram: [UInt8] = []
        for _ in 0..<Self.datagramsPerTurn {
            switch socket.receive(into: &datagram) {
            case .moved where echo.isAnswered(by: datagram):
                return .over(.passed("echo answered in \(milliseconds(now))ms"))
            case .moved: continue
            case .failed(let code): return .over(.failed(code == ECONNREFUSED ? "echo refused" : Self.explain(code)))
            case .wouldBlock, .ended: return .waits
            }
        }
        return .waits
    }

    // MARK: messages

    func milliseconds(_ now: UInt64) -> UInt64 { Self.milliseconds(now -| startedNs) }

    /// Converts to the nearest millisecond, but at least 1.
    static func milliseconds(_ nanoseconds: UInt64) -> UInt64 { max(1, (nanoseconds +| 500_000) / 1_000_000) }

    static func explain(_ code: Int32) -> String {
        switch code {
        case ECONNREFUSED: "connection refused"
        case ECONNRESET, EPIPE: "connection reset"
        case EHOSTUNREACH: "host unreachable"
        case ENETUNREACH: "network unreachable"
        case ETIMEDOUT: "no connection: timed out"
        default: System.explain(code)
        }
    }
}
