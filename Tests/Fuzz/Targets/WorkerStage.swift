// WorkerStage: a real worker with loopback sockets, whose clients, servers and clock the fuzzer controls. Startup is
// expensive, so a process reuses one stage per buffer size, and every input must leave it idle.

import Glibc

@testable import Proxy

/// The fuzzer's end of a connection.
final class WorkerPeer {
    private var channel: Channel
    /// Remaining TLS handshake steps; 0 if finished or without TLS.
    private var steps: Int
    /// If false, data backs up in the worker.
    var reads = true
    private var isOver = false
    private var isClosed = false
    private(set) var heard: [UInt8] = []
    private var unsent: [UInt8] = []
    private static let bytesMax = 256 << 10

    init(_ descriptor: Int32, _ tls: TLSSession?) {
        channel = Channel(descriptor, isReady: true)
        if let tls { channel.secure(by: tls) }
        steps = tls == nil ? 0 : 12
    }

    func say(_ bytes: some Collection<UInt8>) { unsent += bytes.prefix(Self.bytesMax - unsent.count) }

    /// Does non-blocking I/O, and returns whether it progressed.
    /// - Parameter buffer: scratch space for reads.
    func go(_ buffer: inout [UInt8]) -> Bool {
        guard !isOver else { return false }
        (channel.isReadable, channel.isWritable) = (true, true)
        if steps > 0 {
            steps -= 1
            switch channel.shakeHands() {
            case .pending: return steps > 0
            case .complete: steps = 0
            case .failed: isOver = true
            }
        }
        var hasMoved = false
        if !unsent.isEmpty, case .moved(let count) = unsent.withUnsafeBytes({ channel.send($0) }) {
            unsent.removeFirst(count)
            hasMoved = true
        }
        guard reads else { return hasMoved }
        switch buffer.withUnsafeMutableBytes({ channel.receive(into: $0) }) {
        case .moved(let count):
            // Enough for a short response.
            heard += buffer[..<min(count, max(0, 1_024 - heard.count))]
            return true
        case .wouldBlock: break
        case .ended, .failed: reads = false
        }
        return hasMoved
    }

    func endSending() { if steps == 0, !isClosed { channel.endSending() } }

    /// Resets the connection to avoid TIME_WAIT.
    func close() {
        guard !isClosed else { return }
        channel.resetOnClose()
        channel.close()
        (isOver, isClosed) = (true, true)
    }
}

final class WorkerStage {
    /// A backend server's listener. The last server is always well-behaved.
    private struct Server {
        let listener: Int32
        let isSecure: Bool
    }

    private let plane: DataPlane
    private var servers: [Server] = []
    private let serverTLS: TLSServer
    private let clientTLS: [TLSClient]
    private var nowUs = System.bootNanoseconds() / 1_000
    private(set) var clients: [WorkerPeer] = []
    private(set) var answerers: [WorkerPeer] = []
    private var witness: WorkerPeer?
    private var buffer = [UInt8](repeating: 0, count: 64 << 10)
    /// The resource counts of an idle worker.
    private var quiet = Belongings()

    private struct Belongings: Equatable {
        var connections = 0, exchanges = 0, links = 0, tunnels = 0, pipes = 0, buffers = 0, waits = 0, pending = 0
    }

    static let backends = 5
    static let frontends = 6
    private static let turnsMax = 4_000

    init(bufferBytes: Int) throws {
        let certificate = try SigningKey().challenge(for: "a.example", digest: [UInt8](repeating: 1, count: 32))
        var tls = TLSServerSettings(certificates: [certificate])
        (tls.defaultCertificates, tls.protocols, tls.tickets) = ([certificate], ["h2", "http/1.1"], TLSTicketRing())
        serverTLS = try TLSServer(tls)
        clientTLS = try [["http/1.1"], ["h2"]].map { protocols in
            var settings = TLSClientSettings(name: "a.example")
            (settings.trust, settings.protocols) = (.anyone, protocols)
            return try TLSClient(settings)
        }
        plane = try DataPlane(Self.settings(bufferBytes, tls))
        for kind in 0...Self.backends {
            let listener = try System.socket(AF_INET, SOCK_STREAM.rawValue)
            try System.bind(listener, Self.loopback(0))
            try System.listen(listener, backlog: 128)
            servers.append(Server(listener: listener, isSecure: kind == 2 || kind == 3))
        }
        let entries = servers.enumerated().map { kind, server in
            let entry = ServerEntry(id: "\(kind)/s", address: Self.loopback(System.localPort(server.listener)))
            return BackendServers(name: "\(kind)", servers: [entry])
        }
        plane.publish(ServerTable(version: 1, backends: entries))
        try settle()
        // Connect to each frontend once, so that the baseline includes retained resources.
        for frontend in 0..<Self.frontends * Self.backends { _ = try connect(frontend, prefersHTTP2: false) }
        try settle()
        try empty()
        quiet = belongings()
    }

    private static func loopback(_ port: UInt16) -> SocketAddress {
        SocketAddress(high: 0x7f00_0001 << 32, low: 0, port: port, isIPv6: false)
    }

    // MARK: settings

    private static func settings(_ bufferBytes: Int, _ tls: TLSServerSettings) throws -> ProxySettings {
        var timeouts = ProxyTimeouts()
        (timeouts.queueMs, timeouts.connectMs, timeouts.requestMs) = (500, 500, 1_000)
        (timeouts.clientMs, timeouts.serverMs, timeouts.keepAliveMs) = (2_000, 3_000, 2_000)
        (timeouts.tunnelMs, timeouts.halfClosedMs, timeouts.idleServerMs) = (4_000, 1_000, 2_000)
        var limits = ProxyLimits()
        (limits.bufferBytes, limits.headBytesMax) = (bufferBytes, bufferBytes)
        var frontends: [FrontendSettings] = []
        for kind in 0..<Self.frontends {
            for backend in 0..<backends { frontends.append(try frontend(kind, backend, tls)) }
        }
        frontends.append(FrontendSettings(name: "witness", address: loopback(0), backend: backends))
        return ProxySettings(
            frontends: frontends, backends: (0...backends).map(backend), timeouts: timeouts, limits: limits,
            accessLog: AccessLogSettings(target: .file("/dev/null")))
    }

    private static func frontend(_ kind: Int, _ backend: Int, _ tls: TLSServerSettings) throws -> FrontendSettings {
        let isTCP = kind == 3 || kind == 4
        var frontend = FrontendSettings(
            name: "\(kind)-\(backend)", address: loopback(0), mode: isTCP ? .tcp : .http, backend: backend)
        frontend.speaksClearHTTP2 = !isTCP
        switch kind {
        case 1: frontend.tls = tls
        case 2:
            frontend.acceptProxy = [Network(loopback(0), prefix: 8)]
            frontend.trustedProxies = frontend.acceptProxy
        case 4: frontend.routes = [RouteRule(host: "a.example", backend: 0)]
        case 5:
            frontend.routes = [RouteRule(host: "b.example", path: "/old", backend: 0)]
            frontend.hstsSeconds = 60
            var rule = RequestRule()
            rule.path = PathChange(from: "/old", to: "/new")
            rule.path?.locationPrefix = "/old"
            rule.repairsLocation = true
            let twice = RuleText([.capture("1"), .text(", "), .capture("1")])
            rule.replacements = try ["Link", "Set-Cookie"].map {
                FieldReplacement($0, pattern: try RegularExpression("(.*)"), text: twice)
            }
            rule.requestFields = [FieldChange(.set, "X-Id", RuleText([.value(.requestId), .value(.path)]))]
            rule.responseFields = [FieldChange(.add, "X-Client", RuleText([.value(.client)]))]
            var login = RequestRule()
            login.conditions = [.expression(.host, [try RegularExpression("^(a)$")])]
            login.forwardAuth = ForwardAuth(
                backend: backend, path: "/verify", copiedHeaders: ["Link", "Authorization"])
            login.responseFields = [FieldChange(.set, "X-Host", RuleText([.capture("1")]))]
            frontend.requestRules = [rule, .toHTTPS(port: 443), login]
            frontend.requestRules[1].conditions = [.text(.path, [TextPattern("/up", .segments)])]
        default: break
        }
        return frontend
    }

    private static func backend(_ kind: Int) -> BackendSettings {
        var backend = BackendSettings(name: "\(kind)")
        backend.speaksHTTP2 = kind == 1 || kind == 3
        if kind == 1 || kind == 2 { backend.keptBodies.bufferedBytesMax = 32 << 10 }
        if kind == 2 || kind == 3 {
            var tls = TLSClientSettings(name: "a.example")
            (tls.trust, tls.protocols) = (.anyone, [kind == 3 ? "h2" : "http/1.1"])
            backend.tls = tls
        }
        if kind == 4 {
            (backend.sendProxy, backend.keptBodies.replayBytesMax) = (.v2, 1 << 16)
            backend.stickCookie = StickCookie(
                name: "srv", keys: [StickKey(secret: [UInt8](repeating: 7, count: StickKey.bytes))])
        }
        return backend
    }

    // MARK: turns

    /// A connection to one of the frontends.
    func connect(_ frontend: Int, prefersHTTP2: Bool) throws -> WorkerPeer {
        let descriptor = try System.socket(AF_INET, SOCK_STREAM.rawValue)
        _ = System.connect(descriptor, Self.loopback(plane.ports[frontend]))
        let isSecure = frontend / Self.backends == 1
        let peer = WorkerPeer(descriptor, isSecure ? clientTLS[prefersHTTP2 ? 1 : 0].open(descriptor) : nil)
        clients.append(peer)
        return peer
    }

    func pause(ms: UInt64) { nowUs += 1_000 * ms }

    /// Runs the worker's loop until it is idle, without advancing time.
    func settle() throws {
        for _ in 0..<Self.turnsMax {
            let count = plane.threads[0].worker.reactor.wait(timeoutMs: 0)
            plane.threads[0].worker.turn(count, atUs: nowUs)
            var hasMoved = acceptWorker()
            for peer in clients + answerers where peer.go(&buffer) { hasMoved = true }
            if let witness, witness.go(&buffer) { hasMoved = true }
            if count == 0, !hasMoved, plane.threads[0].worker.waitMs() > 0 { return }
        }
        try require(false, "the worker never becomes idle: \(belongings())")
    }

    private func acceptWorker() -> Bool {
        var (peer, isNew) = (Self.loopback(0), false)
        for (kind, server) in servers.enumerated() {
            while let descriptor = System.accept(server.listener, &peer).descriptor {
                isNew = true
                let accepted = WorkerPeer(descriptor, server.isSecure ? serverTLS.open(descriptor) : nil)
                if kind == Self.backends { witness = accepted } else { answerers.append(accepted) }
            }
        }
        return isNew
    }

    // MARK: what must hold

    /// Requires that a well-behaved client is still served.
    func serveWitness() throws {
        let client = try connect(Self.frontends * Self.backends, prefersHTTP2: false)
        client.say("GET /witness HTTP/1.1\r\nHost: a\r\n\r\n".utf8)
        try settle()
        try require(witness?.heard.starts(with: "GET /witness HTTP/1.1\r\n".utf8) == true, "a request didn't arrive")
        witness?.say("HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok".utf8)
        try settle()
        let text = String(decoding: client.heard, as: UTF8.self)
        try require(
            text.hasPrefix("HTTP/1.1 200 ") && text.hasSuffix("\r\n\r\nok"), "a response didn't arrive: \(text)")
    }

    /// Closes all peers, and advances time past the worker's timeouts.
    func empty() throws {
        for peer in clients + answerers { peer.close() }
        witness?.close()
        (clients, answerers, witness) = ([], [], nil)
        for _ in 0..<4 {
            try settle()
            pause(ms: 30_000)
        }
        try settle()
    }

    func requireQuiet() throws {
        let left = belongings()
        try require(left == quiet, "resource leak: \(left) instead of \(quiet)")
    }

    private func belongings() -> Belongings {
        var found = Belongings()
        let thread = plane.threads[0]
        (found.connections, found.exchanges) = (thread.worker.connections.count, thread.worker.exchanges.count)
        (found.links, found.tunnels) = (thread.worker.links.count, thread.worker.tunnels.count)
        (found.pipes, found.buffers) = (thread.worker.pipes.inUse, thread.worker.buffers.inUse)
        found.waits = thread.worker.dispatcher.requests.count
        found.pending = thread.worker.pending.count
        return found
    }
}
