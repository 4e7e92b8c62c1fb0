// GatewayProbe: whether this node reaches the network's gateway (`leadership.gateway`): one ICMP echo a second.
//
// The result is part of a node's fitness to lead, since a node with a dead uplink may still hear its peers. Control
// thread only; never blocks and starts no process. If the process may not send echoes, the state is unknown, which
// doesn't affect fitness.
//
//   unknown --an answer--> reachable --three echoes unanswered--> unreachable --an answer--> reachable
//      └----------------------three echoes unanswered-----------------▲
//
// `Echo` and `EchoSocket`, shared with ICMP health checks, build and send the packets.

import Gossip
import Proxy

/// Matches replies to echoes, and derives reachability from the losses.
struct GatewayEchoes: Equatable, Sendable {
    static let lossesMax = 3

    private let form: EchoForm
    private var sequence: UInt16 = 0
    private var isWaiting = false
    private var losses = 0
    /// The latest echoes, newest last. A late reply to any of them counts.
    private var recent: [Echo] = []
    /// nil: nothing is known yet.
    private(set) var isReachable: Bool?

    init(_ form: EchoForm) { self.form = form }

    /// Returns the next echo to send, and counts the previous one as lost if it is unanswered.
    mutating func next(token: UInt64) -> Echo {
        if isWaiting { losses += 1 }
        if losses >= Self.lossesMax { isReachable = false }
        isWaiting = true
        sequence &+= 1
        let echo = Echo(form, sequence: sequence, token: token)
        recent = recent.suffix(Self.lossesMax - 1) + [echo]
        return echo
    }

    /// Handles a datagram from the gateway.
    mutating func receive(_ datagram: [UInt8]) {
        guard let echo = recent.first(where: { $0.isAnswered(by: datagram) }) else { return }
        isReachable = true
        losses = 0
        if echo.sequence == sequence { isWaiting = false }
    }
}

struct GatewayProbe {
    static let interval = Duration.seconds(1)
    private static let datagramsPerTurn = 32

    /// When to `tick`.
    private(set) var deadline: Instant
    private let gateway: SocketAddress
    /// The requested source address.
    let source: SocketAddress?
    private let socket: EchoSocket
    private var isConnected = false
    private var echoes: GatewayEchoes

    /// - Parameters:
    ///   - source: this machine's address on the gateway's side; used when it is of the gateway's family, so that no echo
    ///     carries the VIP.
    /// - Throws: when this process may send no echo (`EchoSocket.remedy`).
    init(gateway: SocketAddress, source: SocketAddress?, now: Instant) throws(SystemError) {
        socket = try EchoSocket(isIPv6: gateway.isIPv6, source: source)
        self.gateway = gateway
        self.source = source
        deadline = now
        echoes = GatewayEchoes(socket.form)
    }

    /// Readable when answers have come; for the reactor.
    var descriptor: Int32 { socket.descriptor }

    func close() { socket.close() }

    /// nil: nothing is known yet.
    var isReachable: Bool? { echoes.isReachable }

    /// Sends the next echo when it is due.
    mutating func tick(now: Instant) {
        guard now >= deadline else { return }
        deadline = now.advanced(by: Self.interval)
        // A connected socket receives only from the gateway. Without a route, connecting fails and the echo counts as
        // lost.
        if !isConnected { isConnected = socket.connect(gateway) == 0 }
        let echo = echoes.next(token: .random(in: 0...(.max)))
        if isConnected { _ = socket.send(echo) }
    }

    /// Reads the pending replies.
    mutating func handle() {
        var datagram: [UInt8] = []
        for _ in 0..<Self.datagramsPerTurn {
            switch socket.receive(into: &datagram) {
            case .moved: echoes.receive(datagram)
            // An ICMP error for an earlier echo, which will count as unanswered.
            case .failed: continue
            case .wouldBlock, .ended: return
            }
        }
    }
}
