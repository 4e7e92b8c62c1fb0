// PathProbe: sends the rounds of ICMP echoes on one path, and backs off while the host doesn't answer. Control thread.

import Gossip
import NodeNetlink
import NodeStatus
import Proxy

struct PathProbe {
    /// The small and the large echoes of a round in a close measurement. Other rounds have one of each.
    private static let closeRound = (small: 20, large: 4)
    /// A silent host is probed in every round this often, and then once in this many. A firewall may log each probe.
    private static let silentRoundsMax = 10

    private let host: SocketAddress
    private var driver: (any EchoDriver)?
    private var silentRounds = 0
    /// When this round's echoes are due.
    private(set) var sendAt: Instant?
    private var isClose = false

    init(host: SocketAddress) { self.host = host }

    /// Ends the round, and returns its result.
    mutating func finishRound() -> (round: PathRound, isClose: Bool) {
        let round = driver?.collect() ?? PathRound(sent: 0, received: 0)
        silentRounds = round.isSilent ? silentRounds + 1 : 0
        // The next socket follows a changed route or address.
        if round.isSilent { driver = nil }
        return (round, isClose)
    }

    mutating func planRound(at time: Instant, isClose: Bool) {
        self.isClose = isClose
        let isPaused = silentRounds > Self.silentRoundsMax && !silentRounds.isMultiple(of: Self.silentRoundsMax)
        sendAt = isPaused ? nil : time
    }

    mutating func sendIfDue(_ machine: any Machine, now: Instant) {
        guard let due = sendAt, now >= due else { return }
        sendAt = nil
        // A probe of this machine would cross no network, and make other nodes look lossy.
        if driver == nil, let route = machine.route(to: host), !route.isLocal {
            driver = machine.openEchoes(to: host, from: route.source)
        }
        let (small, large) = isClose && silentRounds < 2 ? Self.closeRound : (1, 1)
        driver?.send(small: small, large: large)
    }
}
