// LoadEngine: sends requests at a constant rate and records each outcome. It is open-loop: start times depend only on
// the rate, never on earlier responses. `LoadClock` deals with stalls of this client.
//
// One thread, one reactor; nothing blocks. Every request ends with a response, a failure or a timeout.
//
// A connection: free ──start──▶ connecting ──connected──▶ waiting ─response─▶ idle (keep-alive) ──start──▶ waiting
//                                                                   └──────▶ lingering (until the peer closes too)
// If the peer closes a reused connection before the first response byte, the request is retried once on a new
// connection. The close probably crossed the request, and a GET may be repeated (RFC 9112, 9.3.1).

import CLinux
import Glibc
import NodeSupport
import Proxy

/// The requests to send, their target and their rate.
struct LoadOptions: Equatable {
    var target = SocketAddress(high: 0, low: 0, port: 80, isIPv6: false)
    /// Use TLS, without verifying the server's certificate.
    var isSecure = false
    /// For the Host field.
    var host = ""
    /// The SNI; nil sends none, as for an IP address.
    var serverName: String?
    var path = "/"
    /// Requests a second.
    var rate = 100.0
    /// nil: until interrupted.
    var seconds: Double?
    var usesNewConnections = false
    /// Persistent connections, used in turn.
    var connections = 16
    var timeoutMs = 250
    /// The path of a log file with one line per request.
    var log: String?
    /// The interface on which to clear the target's neighbour cache entry before each connection.
    var forgetsOn: String?
    /// Each connection sends its next request as soon as the last one is answered, whatever the rate.
    var isClosedLoop = false

    var intervalNs: Double { 1e9 / rate }

    enum Limit {
        static let connections = 20_000
    }
}

struct LoadEngine: ~Copyable {
    private enum Kind {
        static let signal: UInt8 = 1
        static let connection: UInt8 = 2
    }

    private enum State {
        case free, connecting, waiting, idle, lingering
    }

    private struct Connection {
        var channel = Channel.none
        var generation: UInt32 = 0
        var state = State.free
        /// The current request's number and start time.
        var request = -1
        var start: UInt64 = 0
        var served = 0
        var isSecondTry = false
        var input: [UInt8] = []
        var response = LoadResponse()
    }

    private struct Deadline {
        /// In `LoadClock.runningTime`.
        var at: UInt64
        var slot: Int
        var request: Int
    }

    private let options: LoadOptions
    private let requestBytes: [UInt8]
    private let reactor: Reactor
    private let signals: Int32
    private let logDescriptor: Int32
    private var connections: [Connection] = []
    private var free: [Int] = []
    /// In the order of last use; entries whose generation moved on are stale.
    private var idle: [(slot: Int, generation: UInt32)] = []
    private var open = 0
    private var active = 0
    private var clock = LoadClock(begin: 0, intervalNs: 0)
    private var deadlines: [Deadline] = []
    private var deadlinesFirst = 0
    private let connector: LoadConnector
    private let neighbours: NeighbourTable?
    private var logText = ""
    private var second: [(name: String, count: Int)] = []
    private var secondFailures: [(name: String, count: Int)] = []
    private(set) var metrics = LoadMetrics()

    init(_ options: LoadOptions) throws {
        self.options = options
        let fields = [("User-Agent", "triad-load"), ("Accept", "*/*")]
        requestBytes = clientRequest(options.path, host: options.host, fields, closes: options.usesNewConnections)
        let connector = try LoadConnector(isSecure: options.isSecure, serverName: options.serverName)
        // One wait returns all events, so that no request expires while its response is unread.
        let reactor = try Reactor(eventsMax: LoadOptions.Limit.connections + 1)
        let signals = (try? SignalDescriptor.open([SIGINT, SIGTERM])) ?? -1
        try reactor.registerForReading(signals, Token(kind: Kind.signal, slot: 0))
        var log: Int32 = -1
        if let path = options.log {
            log = Glibc.open(path, O_WRONLY | O_CREAT | O_TRUNC | O_APPEND | O_CLOEXEC, 0o644)
            if log < 0 { throw LabError(call: "cannot write \(path)") }
        }
        let neighbours = try options.forgetsOn.map { try NeighbourTable(interface: $0) }
        self.neighbours = neighbours
        self.connector = connector
        logDescriptor = log
        self.reactor = reactor
        self.signals = signals
    }

    /// Runs until the time is over or SIGINT or SIGTERM arrives, then until every request has ended.
    /// - Parameter report: gets a line for each second.
    mutating func run(_ report: (String) -> Void) {
        let begin = System.bootNanoseconds()
        let end = options.seconds.map { begin + UInt64($0 * 1e9) } ?? .max
        let total =
            options.isClosedLoop ? Int.max : options.seconds.map { Int(($0 * options.rate).rounded()) } ?? Int.max
        clock = LoadClock(begin: begin, intervalNs: options.intervalNs)
        var reports = 1
        var isStopping = false
        while true {
            let now = System.bootNanoseconds()
            while options.isClosedLoop, !isStopping, active < options.connections { startRequest() }
            while !isStopping, !options.isClosedLoop, clock.started < total, clock.nextStart <= now {
                metrics.lagMax = max(metrics.lagMax, now - clock.scheduledStart)
                startRequest()
            }
            if now >= begin + UInt64(reports) * 1_000_000_000 {
                report(line(second: reports))
                reports += 1
            }
            flushLog()
            let isEnding = isStopping || clock.started == total || (options.isClosedLoop && now >= end)
            if isEnding { isStopping = true }
            if isEnding, active == 0 {
                if !second.isEmpty || !secondFailures.isEmpty { report(line(second: reports)) }
                return
            }
            var wake = begin + UInt64(reports) * 1_000_000_000
            if !isEnding, !options.isClosedLoop { wake = min(wake, clock.nextStart) }
            let polledAt = clock.runningTime(now: System.bootNanoseconds())
            if deadlinesFirst < deadlines.count {
                wake = min(wake, now + min(deadlines[deadlinesFirst].at -| polledAt, LoadClock.pollNs))
            }
            let count = reactor.wait(timeoutMs: wake > now ? Int32((wake - now + 999_999) / 1_000_000) : 0)
            for index in 0..<count {
                let (token, readiness) = reactor.event(at: index)
                if token.kind == Kind.signal {
                    isStopping = true
                    consumeSignal()
                } else if connections[token.slot].generation == token.generation {
                    handle(token.slot, readiness)
                }
            }
            expire(polledAt)
        }
    }

    /// Consumes the signal and unblocks it, so that a second Ctrl-C ends the process immediately.
    private func consumeSignal() {
        reactor.unregister(signals)
        var set = LabSystem.signalSet([SIGINT, SIGTERM])
        var number: Int32 = 0
        sigwait(&set, &number)
        pthread_sigmask(SIG_UNBLOCK, &set, nil)
    }

    // MARK: request lifecycle

    private mutating func startRequest() {
        let now = System.bootNanoseconds()
        let request = clock.started
        clock.countStart(now: now)
        active += 1
        let slot: Int
        if !options.usesNewConnections, open >= options.connections, let used = acquireIdle() {
            slot = used
        } else if let fresh = free.popLast() ?? grow() {
            slot = fresh
            connections[slot].served = 0
        } else {
            active -= 1
            record(LoadResult(start: now, end: now, outcome: .local, who: nil), request)
            return
        }
        connections[slot].request = request
        connections[slot].start = now
        connections[slot].isSecondTry = false
        connections[slot].response = LoadResponse()
        let deadline = clock.runningTime(now: now) + UInt64(options.timeoutMs) * 1_000_000
        deadlines.append(Deadline(at: deadline, slot: slot, request: request))
        if connections[slot].state == .idle {
            connections[slot].state = .waiting
            send(slot)
        } else {
            connect(slot)
        }
    }

    private mutating func acquireIdle() -> Int? {
        while let first = idle.first {
            idle.removeFirst()
            let connection = connections[first.slot]
            if connection.generation == first.generation, connection.state == .idle { return first.slot }
        }
        return nil
    }

    private mutating func grow() -> Int? {
        guard connections.count < LoadOptions.Limit.connections else { return nil }
        connections.append(Connection())
        return connections.count - 1
    }

    private mutating func connect(_ slot: Int) {
        connections[slot].generation &+= 1
        connections[slot].state = .connecting
        connections[slot].input = []
        neighbours?.forget(options.target)
        do throws(SystemError) {
            let descriptor = try System.socket(options.target.family, SOCK_STREAM.rawValue)
            connections[slot].channel = Channel(descriptor)
            open += 1
            try System.setOption(descriptor, Int32(IPPROTO_TCP), TCP_NODELAY, 1)
            try reactor.register(
                descriptor, Token(kind: Kind.connection, slot: slot, generation: connections[slot].generation))
            let code = System.connect(descriptor, options.target)
            if code != 0 { end(slot, Self.outcome(errno: code)) }
        } catch {
            end(slot, .local)
        }
    }

    private mutating func send(_ slot: Int) {
        switch connections[slot].channel.send(requestBytes, from: 0) {
        // A request is much smaller than an empty send buffer, so there are no partial writes.
        case .moved: break
        case .wouldBlock, .ended: lost(slot, .closed)
        case .failed(let code): lost(slot, Self.outcome(errno: code))
        }
    }

    private mutating func handle(_ slot: Int, _ readiness: Readiness) {
        if connections[slot].state == .connecting {
            switch connector.advance(&connections[slot].channel, readiness, client: slot % options.connections) {
            case .pending: return
            case .failed(let outcome): return end(slot, outcome)
            case .ready:
                if let session = connections[slot].channel.session { metrics.addHandshake(session.isResumed) }
                connections[slot].state = .waiting
                return send(slot)
            }
        }
        guard readiness != .writable else { return }
        let generation = connections[slot].generation
        while connections[slot].generation == generation {
            var channel = connections[slot].channel
            let moved = channel.receive(onto: &connections[slot].input, atMost: 1 << 16)
            connections[slot].channel = channel
            switch moved {
            case .moved: received(slot)
            case .wouldBlock: return
            case .ended: return lost(slot, .closed)
            case .failed(let code): return lost(slot, Self.outcome(errno: code))
            }
        }
    }

    private mutating func received(_ slot: Int) {
        guard connections[slot].state == .waiting else { return close(slot) }
        // Move the buffer out of the table, because two fields of one element can't be mutated at once.
        var input: [UInt8] = []
        swap(&input, &connections[slot].input)
        let step = connections[slot].response.read(&input)
        swap(&input, &connections[slot].input)
        switch step {
        case .needMore: break
        case .refused: end(slot, .malformed)
        case .done: answered(slot)
        }
    }

    /// The connection ended or failed.
    private mutating func lost(_ slot: Int, _ outcome: LoadOutcome) {
        let connection = connections[slot]
        if connection.state == .idle { recordDropped() }
        guard connection.state == .waiting else { return close(slot) }
        if outcome == .closed, connections[slot].response.end() == .done { return answered(slot) }
        if connection.served > 0, !connection.isSecondTry, !connection.response.hasBegun {
            connection.channel.close()
            connections[slot].channel = .none
            open -= 1
            connections[slot].isSecondTry = true
            connections[slot].served = 0
            return connect(slot)
        }
        end(slot, outcome)
    }

    private mutating func answered(_ slot: Int) {
        let connection = connections[slot]
        let code = connection.response.status
        let success: LoadOutcome = connection.isSecondTry ? .reconnected : .answered
        let outcome = (200..<400).contains(code) ? success : .status(code)
        active -= 1
        record(
            LoadResult(
                start: connection.start, end: System.bootNanoseconds(), outcome: outcome, who: connection.response.who),
            connection.request)
        if options.usesNewConnections {
            connections[slot].state = .lingering
        } else if connection.response.keepsAlive {
            connections[slot].state = .idle
            connections[slot].served += 1
            idle.append((slot, connection.generation))
        } else {
            close(slot)
        }
    }

    /// Records a failed request and closes its connection.
    private mutating func end(_ slot: Int, _ outcome: LoadOutcome) {
        let connection = connections[slot]
        active -= 1
        record(
            LoadResult(start: connection.start, end: System.bootNanoseconds(), outcome: outcome, who: nil),
            connection.request)
        close(slot)
    }

    private mutating func close(_ slot: Int) {
        if connections[slot].channel.isThere {
            connections[slot].channel.close()
            open -= 1
        }
        connections[slot].channel = .none
        connections[slot].generation &+= 1
        connections[slot].state = .free
        connections[slot].request = -1
        connections[slot].input = []
        free.append(slot)
    }

    private mutating func expire(_ now: UInt64) {
        while deadlinesFirst < deadlines.count, deadlines[deadlinesFirst].at <= now {
            let deadline = deadlines[deadlinesFirst]
            deadlinesFirst += 1
            guard connections[deadline.slot].request == deadline.request else { continue }
            switch connections[deadline.slot].state {
            case .connecting: end(deadline.slot, .connectTimeout)
            case .waiting: end(deadline.slot, .answerTimeout)
            case .lingering: close(deadline.slot)
            case .idle, .free: break
            }
        }
        if deadlinesFirst > 1024 {
            deadlines.removeFirst(deadlinesFirst)
            deadlinesFirst = 0
        }
    }

    static func outcome(errno code: Int32) -> LoadOutcome {
        switch code {
        case ECONNREFUSED: .refused
        case ECONNRESET, EPIPE: .reset
        case EHOSTUNREACH, ENETUNREACH, EHOSTDOWN, ENETDOWN: .unreachable
        case ETIMEDOUT: .connectTimeout
        default: .local
        }
    }

    // MARK: reports

    private mutating func record(_ result: LoadResult, _ request: Int) {
        metrics.add(result, number: request)
        if logDescriptor >= 0 { logText += result.line }
        if result.outcome.isSuccess {
            LoadMetrics.count(result.who ?? "?", in: &second)
        } else {
            LoadMetrics.count(result.outcome.name, in: &secondFailures)
        }
    }

    /// Records that the peer closed an idle keep-alive connection. No request was lost, so this isn't a failure.
    private mutating func recordDropped() {
        let now = System.bootNanoseconds()
        metrics.dropped += 1
        if logDescriptor >= 0 { logText += LoadResult(start: now, end: now, outcome: .dropped, who: nil).line }
    }

    private mutating func flushLog() {
        guard !logText.isEmpty else { return }
        LabSystem.say(logText, to: logDescriptor)
        logText = ""
    }

    private mutating func line(second number: Int) -> String {
        var text = "\(number) s  " + (second.isEmpty ? "no answers" : LoadMetrics.list(second))
        if !secondFailures.isEmpty {
            text += "  FAILED " + secondFailures.map { "\($0.name) \($0.count)" }.joined(separator: ", ")
        }
        second = []
        secondFailures = []
        return text + "\n"
    }
}
