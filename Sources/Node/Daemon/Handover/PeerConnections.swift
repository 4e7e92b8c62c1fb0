// PeerConnections: the connections that other nodes serve, and when their clients must be told that they are lost. Pure.
//
//                   the node gets no more packets         the grace period is over
//        served ─────────────────────────────────▶ cut off ───────────────────────▶ lost: the owner tickles 4 times
//           ▲                                         │                               │
//           └──────────── it gets packets again ──────┴───────────────────────────────┘
//
// The connections of a node that has restarted are lost at once. If a lost list grows, the tickles start again.

import Gossip

struct PeerConnections {
    /// Connections whose clients are due for a tickle ACK.
    struct Lost {
        let member: MemberID
        let boot: UInt64
        let flows: FlowReplica
        let since: Instant
        /// The tickles that each client was sent.
        var rounds = 0
        var dueAt: Instant
    }

    private struct Peer {
        let boot: UInt64
        var flows = FlowReplica()
        var cutOffAt: Instant?
        var isLost = false
    }

    private enum Timing {
        /// For the fence to remove the rules that forward packets to the node.
        static let rerouting: Duration = .milliseconds(100)
        /// A node that stalls for less than this keeps its idle connections.
        static let grace: Duration = .seconds(1)
        /// The pauses between tickles. Linux answers at most one in 500 ms.
        static let pauses: [Duration] = [.milliseconds(600), .seconds(2), .seconds(5)]
        /// A standby keeps lost connections for this long, in case the owner fails too.
        static let standby: Duration = .seconds(30)
    }

    private var peers: [MemberID: Peer] = [:]
    private var lost: [Lost] = []

    /// The members that have sent a list.
    var members: [MemberID] { Array(peers.keys) }

    /// Some client may need a tickle soon.
    var isWatching: Bool { !lost.isEmpty || peers.values.contains { $0.flows.count > 0 && !$0.isLost } }

    /// - Returns: the version to acknowledge.
    mutating func receive(_ delta: FlowDelta, from member: MemberID, boot: UInt64, now: Instant) -> UInt64 {
        track(member, boot: boot, now: now)
        let known = peers[member]?.flows.version ?? 0
        peers[member, default: Peer(boot: boot)].flows.receive(delta)
        let version = peers[member]?.flows.version ?? 0
        // A node that resumes reports the connections that its kernel accepted while it was frozen.
        if version > known, delta.changes.contains(where: { $0.record != nil }) { peers[member]?.isLost = false }
        return version
    }

    /// - Parameters:
    ///   - isServing: packets for the VIPs reach the member.
    ///   - lastContactAt: when its last datagram arrived.
    mutating func observe(_ member: MemberID, boot: UInt64, isServing: Bool, lastContactAt: Instant?, now: Instant) {
        track(member, boot: boot, now: now)
        guard var peer = peers[member] else { return }
        defer { peers[member] = peer }
        if isServing { lost.removeAll { $0.member == member && $0.boot == boot } }
        if isServing || peer.flows.count == 0 {
            (peer.cutOffAt, peer.isLost) = (nil, false)
            return
        }
        let cutOffAt = peer.cutOffAt ?? now
        peer.cutOffAt = cutOffAt
        guard !peer.isLost, cutOffAt.duration(to: now) >= Timing.rerouting,
            min(cutOffAt, lastContactAt ?? cutOffAt).duration(to: now) >= Timing.grace
        else { return }
        peer.isLost = true
        lose(peer, of: member, now: now)
    }

    /// As the owner: the connections to tickle now.
    mutating func nextRound(now: Instant) -> Lost? {
        guard let index = lost.firstIndex(where: { now >= $0.dueAt }) else { return nil }
        var round = lost.remove(at: index)
        round.rounds += 1
        if round.rounds <= Timing.pauses.count {
            round.dueAt = now.advanced(by: Timing.pauses[round.rounds - 1])
            lost.append(round)
        }
        return round
    }

    /// While another node owns the VIP: forgets the connections that it has had time to tickle.
    mutating func leaveToOwner(now: Instant) { lost.removeAll { $0.since.duration(to: now) >= Timing.standby } }

    private mutating func track(_ member: MemberID, boot: UInt64, now: Instant) {
        guard let known = peers[member]?.boot, known != boot, let peer = peers.removeValue(forKey: member) else {
            return
        }
        if !peer.isLost, peer.flows.count > 0 { lose(peer, of: member, now: now) }
    }

    private mutating func lose(_ peer: Peer, of member: MemberID, now: Instant) {
        lost.removeAll { $0.member == member && $0.boot == peer.boot }
        if lost.count == Limits.membersMax { lost.removeFirst() }
        lost.append(Lost(member: member, boot: peer.boot, flows: peer.flows, since: now, dueAt: now))
    }
}
