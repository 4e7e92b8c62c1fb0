// ServerTally: counts a backend's servers by state, so that a change of one server needs no look at the others. Pure.

import Gossip

struct ServerTally: Sendable, Equatable {
    /// The servers that can serve without panic mode, and with it.
    private(set) var serving = 0
    private(set) var servingInPanic = 0
    /// The servers that are meant to get requests, and those of them that are down.
    private(set) var ready = 0
    private(set) var down = 0

    init(_ servers: [ActiveServer] = []) { for server in servers { add(server) } }

    mutating func add(_ server: ActiveServer) { count(server, by: 1) }
    mutating func remove(_ server: ActiveServer) { count(server, by: -1) }

    private mutating func count(_ server: ActiveServer, by step: Int) {
        if server.canServe(isPanicking: false) { serving += step }
        if server.canServe(isPanicking: true) { servingInPanic += step }
        guard server.admin == .ready, server.health != .drain, server.weight > 0 else { return }
        ready += step
        if server.health == .down { down += step }
    }
}
