// GossipFaults: gossip failures between this node and each peer, as seen from here: send errors, rejected datagrams,
// and peers that send but don't receive. Pure, and only used for diagnostics.
//
// A failure must last a second to be reported. That hides transient ones, such as a packet from before a restart.

import Gossip
import Proxy

/// Tracks whether something keeps recurring. Times are nanoseconds of the boot clock.
struct Episode: Equatable, Sendable {
    static let lasting: UInt64 = 1_000_000_000
    static let pause: UInt64 = 2_000_000_000

    private var since: UInt64 = 0
    private var last: UInt64 = 0

    mutating func record(_ now: UInt64) {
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
        var notReceiving = Episode()
    }

    /// See Envelope.
    private static let senderOffset = 5

    private var peers: [Peer]

    init(memberCount: Int) { peers = Array(repeating: Peer(), count: memberCount) }

    /// Resets the state of a member id that was reassigned.
    mutating func forget(_ member: MemberID) { peers[member.index] = Peer() }

    /// Records the result of sending a datagram to a member.
    mutating func sent(to member: MemberID, _ outcome: Transfer, now: UInt64) {
        guard case .failed(let code) = outcome else {
            if case .moved = outcome, peers[member.index].code != 0 {
                (peers[member.index].failing, peers[member.index].code) = (Episode(), 0)
            }
            return
        }
        peers[member.index].code = code
        peers[member.index].failing.record(now)
    }

    /// Records a rejected datagram. Its sender field is unauthenticated, which is good enough for a diagnostic.
    mutating func refused(_ datagram: [UInt8], _ reason: DropReason, now: UInt64) {
        guard reason.charge != nil, datagram.count > Self.senderOffset else { return }
        let sender = Int(datagram[Self.senderOffset])
        guard peers.indices.contains(sender) else { return }
        peers[sender].reason = reason
        peers[sender].refused.record(now)
    }

    /// Records a hello, which shows that the member hasn't heard this node since this node started.
    mutating func greeted(by member: MemberID, now: UInt64) { peers[member.index].notReceiving.record(now) }

    /// Records an accepted datagram from a member.
    mutating func understood(_ member: MemberID) {
        (peers[member.index].refused, peers[member.index].notReceiving) = (Episode(), Episode())
    }

    /// Why nothing can be sent to that member (errno).
    func sendError(to member: MemberID, now: UInt64) -> Int32? {
        peers[member.index].failing.isOn(now) ? peers[member.index].code : nil
    }

    /// Why that member's datagrams are rejected.
    func refusal(of member: MemberID, now: UInt64) -> DropReason? {
        peers[member.index].refused.isOn(now) ? peers[member.index].reason : nil
    }

    /// That member sends, and doesn't hear this node.
    func isNotReceiving(_ member: MemberID, now: UInt64) -> Bool { peers[member.index].notReceiving.isOn(now) }
}
