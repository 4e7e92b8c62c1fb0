// GossipAddresses: where gossip goes and where it comes from, while addresses and ports change. Pure.
//
// The log has each node's agreed address, and the file may propose another. Each node listens at both and sends to
// both. The old path stays in use until the agreed address has proved to work: a node also sends to the address that it
// last heard a member from, and sends from its own former address until that member has reached the agreed one. So
// nodes may learn of a change in any order, a node that was down finds the others at their old addresses, and a
// firewall that blocks the new port isolates no node.

import Gossip
import Proxy

struct GossipAddresses: Equatable {
    /// One member's addresses; `.nowhere` when unknown.
    struct Named: Equatable {
        var agreed: SocketAddress
        var file: SocketAddress
    }

    private let me: Int
    private var named: [Named]
    /// By member: the address that it last sent from; nil: nothing was received yet.
    private var lastSources: [SocketAddress?]
    /// By member: where gossip for it goes.
    private(set) var targets: [[SocketAddress]] = []
    /// By member: the local address that this node sends from.
    private(set) var sources: [SocketAddress]
    /// The last agreed address of this node that a member has reached; initially the address in the file.
    private var own: SocketAddress

    /// - Parameter named: by member.
    init(_ named: [Named], me: MemberID) {
        (self.named, self.me, own) = (named, me.index, named[me.index].file)
        lastSources = Array(repeating: nil, count: named.count)
        sources = Array(repeating: own, count: named.count)
        aim()
    }

    /// - Parameter newcomers: the member ids that were reassigned to other nodes.
    mutating func name(_ named: [Named], newcomers: [Int]) {
        self.named = named
        for index in newcomers { (lastSources[index], sources[index]) = (nil, own) }
        aim()
    }

    /// Records an authenticated datagram from a member.
    /// - Parameters:
    ///   - source: the sender's address; nil when it isn't reliable, as for a datagram that may be a replay.
    ///   - target: the local address that received the datagram.
    /// - Returns: whether an address in use changed.
    mutating func recordContact(_ member: MemberID, from source: SocketAddress?, at target: SocketAddress) -> Bool {
        let index = member.index
        let before = (lastSources[index], sources[index])
        if source == named[index].agreed || source == named[index].file { lastSources[index] = source }
        if target == agreed { (sources[index], own) = (target, target) }
        if before == (lastSources[index], sources[index]) { return false }
        aim()
        return true
    }

    /// Adopts the agreed address at once in a cluster of one, where no peer can confirm it.
    mutating func adoptAlone(listensAt addresses: [SocketAddress]) {
        if peers.isEmpty, addresses.contains(agreed) { own = agreed }
        aim()
    }

    private var peers: [Int] { named.indices.filter { $0 != me && named[$0].file != .nowhere } }

    /// This node's address in the log.
    var agreed: SocketAddress { named[me].agreed }

    /// A member's best known address.
    func current(_ index: Int) -> SocketAddress { index == me ? own : lastSources[index] ?? named[index].file }

    private mutating func aim() {
        targets = named.indices.map { Self.distinct([current($0), named[$0].agreed, named[$0].file]) }
    }

    /// Where this node listens.
    var listening: [SocketAddress] { Self.distinct(targets[me] + peers.map { sources[$0] }) }

    /// The source addresses that this node accepts.
    var accepted: [SocketAddress] { targets.flatMap(\.self) }

    private static func distinct(_ addresses: [SocketAddress]) -> [SocketAddress] {
        addresses.reduce(into: []) { if $1 != .nowhere, !$0.contains($1) { $0.append($1) } }
    }
}
