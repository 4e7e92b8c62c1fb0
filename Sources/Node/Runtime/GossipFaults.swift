// GossipFaults: what stands between this node and each other one, as far as this end can tell: datagrams that the kernel doesn't
// send, ones that are refused here, a node that sends and doesn't hear. Pure, and only for what people read.
//
// What passes by itself (a packet of an earlier life, a node that is just starting) isn't told: a fault has to last a second.

import Gossip
import Proxy

/// Something that happens again and again. Times are of the boot clock, nanoseconds.
struct Episode: Equatable, Sendable {
    static let lasting: UInt64 = 1_000_000_000
    static let pause: UInt64 = 2_000_000_000

    private var since: UInt64 = 0
    private var last: UInt64 = 0

    mutating func note(_ now: UInt64) {
        if last == 0 || now >= last + Self.pause { since = now }
        last = now
    }

    func isOn(_ now: UInt64) -> Bool { last >= since + Self.lasting && now < last + Self.pause }
}

struct GossipFaults: Equatable, Sendable {
    private struct Peer: Equatable {
        var failing = Episode()
        var code: Int32 = 0
        var refused = Episode()
        var reason = DropReason.tooShort
        var deaf = Episode()
    }

    /// See Envelope.
    private static let senderOffset = 5

    private var peers: [Peer]

    init(memberCount: Int) { peers = Array(repeating: Peer(), count: memberCount) }

    /// Another member has its number.
    mutating func forget(_ member: MemberID) { peers[member.index] = Peer() }

    /// A datagram to that member was sent, or wasn't.
    mutating func sent(to member: MemberID, _ outcome: Transfer, now: UInt64) {
        guard case .failed(let code) = outcome else {
            if case .moved = outcome, peers[member.index].code != 0 {
                (peers[member.index].failing, peers[member.index].code) = (Episode(), 0)
            }
            return
        }
        peers[member.index].code = code
        peers[member.index].failing.note(now)
    }

    /// A datagram from a member's address was dropped. Whose it is it says itself, which is good enough for a hint.
    mutating func refused(_ datagram: [UInt8], _ reason: DropReason, now: UInt64) {
        guard reason.charge != nil, datagram.count > Self.senderOffset else { return }
        let sender = Int(datagram[Self.senderOffset])
        guard peers.indices.contains(sender) else { return }
        peers[sender].reason = reason
        peers[sender].refused.note(now)
    }

    /// A member sent something that shows that it hasn't heard this node in its present life.
    mutating func greeted(by member: MemberID, now: UInt64) { peers[member.index].deaf.note(now) }

    /// A member sent something that counts.
    mutating func understood(_ member: MemberID) {
        (peers[member.index].refused, peers[member.index].deaf) = (Episode(), Episode())
    }

    /// Why nothing can be sent to that member (errno).
    func sendError(to member: MemberID, now: UInt64) -> Int32? {
        peers[member.index].failing.isOn(now) ? peers[member.index].code : nil
    }

    /// Why what that member sends is refused.
    func refusal(of member: MemberID, now: UInt64) -> DropReason? {
        peers[member.index].refused.isOn(now) ? peers[member.index].reason : nil
    }

    /// That member sends, and doesn't hear this node.
    func isDeaf(_ member: MemberID, now: UInt64) -> Bool { peers[member.index].deaf.isOn(now) }
}
