// PathProbe: sends the rounds of ICMP echoes on one path, and backs off while the host doesn't answer. Control thread.
//
// Every few echoes begin a new flow, so that a node that loses only new connections loses probes too.

import Gossip
import NodeNetlink
import NodeStatus
import Proxy

struct PathProbe {
    /// Each flow takes an entry in connection tracking tables for 30s.
    private static let echoesPerFlow = 4
    /// A silent host is probed in every round this often, and then once in this many. A firewall may log each probe.
    private static let silentRoundsMax = 10
    /// This many rounds in a row show that a host responds, or that it doesn't.
    private static let steadyRounds = 5

    private let host: SocketAddress
    /// Set for a host that has no route of its own, because its address is link-local.
    private let fixedRoute: LinkCheck.Route?
    private var flows: [any EchoDriver] = []
    /// The echoes of this round.
    private var echoes = 0
    private var route: LinkCheck.Route?
    private var losslessRounds = 0
    private var silentRounds = 0
    /// The last rounds, newest last: whether each got a reply.
    private var replies: [Bool] = []

    init(host: SocketAddress, fixedRoute: LinkCheck.Route?) {
        self.host = host
        self.fixedRoute = fixedRoute
    }

    /// Whether the host responds reliably, or not at all; nil if it loses some echoes.
    var responds: Bool? {
        if losslessRounds >= Self.steadyRounds { return true }
        return silentRounds >= Self.steadyRounds ? false : nil
    }

    /// One of the last three rounds got a reply.
    var hasAnsweredLately: Bool { replies.contains(true) }

    /// Ends the round, and returns its result.
    mutating func finishRound() -> PathRound {
        var round = PathRound(sent: 0, received: 0)
        for flow in flows { round.add(flow.collect()) }
        discardRound()
        silentRounds = round.isSilent ? silentRounds + 1 : 0
        replies = replies.suffix(2) + [!round.isSilent]
        losslessRounds = round.isSilent || round.lost > 0 ? 0 : losslessRounds + 1
        return round
    }

    mutating func discardRound() {
        flows = []
        echoes = 0
        route = nil
    }

    mutating func send(_ slot: EchoSchedule.Slot, _ machine: any Machine) {
        let isPaused = silentRounds > Self.silentRoundsMax && !silentRounds.isMultiple(of: Self.silentRoundsMax)
        if isPaused || slot.isExtra && silentRounds >= 2 { return }
        if echoes == 0 { route = fixedRoute ?? machine.route(to: host) }
        defer { echoes += 1 }
        // A probe of this machine would cross no network, and make other nodes look lossy.
        guard let route, !route.isLocal else { return }
        if echoes.isMultiple(of: Self.echoesPerFlow), let flow = machine.openEchoes(to: host, over: route) {
            flows.append(flow)
        }
        flows.last?.send(isLarge: slot.isLarge)
    }
}
