// GossipAddresses: where gossip goes and where it comes from, while addresses and ports change. Pure.
//
// The log says where a node is, and a file proposes. Each node listens at both, and sends to both. What has worked stays until the
// agreed address has proved to work: a member is also sent to where it was last heard from, and is spoken to from this node's former
// address until it has reached the agreed one. So nodes may learn of a change in any order, one that was away finds the others where it
// left them, and a port that a firewall closes cuts nobody off.

import Gossip
import Proxy

struct GossipAddresses: Equatable {
    /// One member's; `.nowhere` for what isn't known.
    struct Named: Equatable {
        var agreed: SocketAddress
        var file: SocketAddress
    }

    private let me: Int
    private var named: [Named]
    /// By member: from which of its addresses it spoke last; nil: it hasn't yet.
    private var heard: [SocketAddress?]
    /// By member: where gossip for it goes.
    private(set) var targets: [[SocketAddress]] = []
    /// By member: from which of its own addresses this node speaks to it.
    private(set) var sources: [SocketAddress]
    /// The last agreed address of this node that somebody has reached; before that, its file's.
    private var own: SocketAddress

    /// - Parameter named: by member.
    init(_ named: [Named], me: MemberID) {
        (self.named, self.me, own) = (named, me.index, named[me.index].file)
        heard = Array(repeating: nil, count: named.count)
        sources = Array(repeating: own, count: named.count)
        aim()
    }

    /// - Parameter newcomers: seats that are somebody else's now.
    mutating func name(_ named: [Named], newcomers: [Int]) {
        self.named = named
        for index in newcomers { (heard[index], sources[index]) = (nil, own) }
        aim()
    }

    /// Something authentic of a member has come.
    /// - Parameters:
    ///   - source: where from; nil when that says nothing, as of a datagram that may be old.
    ///   - target: at which of this node's addresses.
    /// - Returns: whether that changes anything.
    mutating func hear(_ member: MemberID, from source: SocketAddress?, at target: SocketAddress) -> Bool {
        let index = member.index
        let before = (heard[index], sources[index])
        if source == named[index].agreed || source == named[index].file { heard[index] = source }
        if target == agreed { (sources[index], own) = (target, target) }
        if before == (heard[index], sources[index]) { return false }
        aim()
        return true
    }

    /// Nobody has to reach a node that is alone.
    mutating func settleAlone(listensAt addresses: [SocketAddress]) {
        if peers.isEmpty, addresses.contains(agreed) { own = agreed }
        aim()
    }

    private var peers: [Int] { named.indices.filter { $0 != me && named[$0].file != .nowhere } }

    /// Where the cluster wants this node.
    var agreed: SocketAddress { named[me].agreed }

    /// Where a member is, as far as is known here.
    func current(_ index: Int) -> SocketAddress { index == me ? own : heard[index] ?? named[index].file }

    private mutating func aim() {
        targets = named.indices.map { Self.distinct([current($0), named[$0].agreed, named[$0].file]) }
    }

    /// Where this node listens.
    var listening: [SocketAddress] { Self.distinct(targets[me] + peers.map { sources[$0] }) }

    /// Whom it listens to.
    var accepted: [SocketAddress] { targets.flatMap(\.self) }

    private static func distinct(_ addresses: [SocketAddress]) -> [SocketAddress] {
        addresses.reduce(into: []) { if $1 != .nowhere, !$0.contains($1) { $0.append($1) } }
    }
}
