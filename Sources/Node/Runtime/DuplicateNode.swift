// DuplicateNode: a second machine that runs as one of the nodes, such as a copy of its disk that was started in the same network. Pure.
//
// Each start of a node has a number, its boot. Who speaks under two of them runs twice:
//   - another node: datagrams of a second boot keep coming while the one that the cluster listens to is heard;
//   - this node: members that knew it speak to a later boot. They also say how long ago they heard that one, so this node knows
//     when it is alone again.
// Times are of the boot clock, nanoseconds.

import Gossip

struct DuplicateNode: Equatable, Sendable {
    private struct Other: Equatable {
        var heardAt: UInt64 = 0
        /// What comes besides.
        var boot: UInt64 = 0
        var sequence: UInt64 = 0
        var spell = Episode()
    }

    private struct Later: Equatable {
        let boot: UInt64
        /// When a member last heard it, and when one last spoke to it.
        var heardAt: UInt64
        var toldAt: UInt64
    }

    /// Who is silent for so long, by the members' word, is gone.
    private static let silence: UInt64 = 5_000_000_000
    /// The members speak ten times a second, if what they say gets here and not to the other machine.
    private static let freshness: UInt64 = 1_000_000_000
    private static let memory: UInt64 = 10_000_000_000

    private var others: [Other]
    /// Of this node.
    private var later: Later?

    init(memberCount: Int) { others = Array(repeating: Other(), count: memberCount) }

    // MARK: Other nodes

    /// Another member has its number.
    mutating func forget(_ member: MemberID) { others[member.index] = Other() }

    /// A member sent something that counts.
    mutating func heard(_ member: MemberID, now: UInt64) { others[member.index].heardAt = now }

    /// A datagram came under another boot than the known one.
    mutating func note(_ datagram: [UInt8], now: UInt64) {
        guard let claim = Envelope.claim(of: datagram), others.indices.contains(claim.sender) else { return }
        let known = others[claim.sender]
        // A recording that is sent again and again has no new numbers.
        guard claim.boot != known.boot || claim.sequence > known.sequence else { return }
        (others[claim.sender].boot, others[claim.sender].sequence) = (claim.boot, claim.sequence)
        others[claim.sender].spell.note(now)
    }

    /// The boot of a machine that runs as that member besides the one that is listened to; nil: there is none.
    func second(of member: MemberID, now: UInt64) -> UInt64? {
        let other = others[member.index]
        return other.spell.isOn(now) && now < other.heardAt + Episode.pause ? other.boot : nil
    }

    // MARK: This node

    /// A member speaks to a later boot of this node.
    /// - Parameter age: how long ago it was heard, if that was said.
    mutating func note(later boot: UInt64, age: Duration?, now: UInt64) {
        // The first word of it says that it is there.
        var told = later ?? Later(boot: boot, heardAt: now, toldAt: now)
        if boot > told.boot { told = Later(boot: boot, heardAt: now, toldAt: now) }
        guard boot == told.boot else { return }
        told.toldAt = now
        let age = UInt64(clamping: age?.nanoseconds ?? .max)
        if age < now { told.heardAt = max(told.heardAt, now - age) }
        later = told
    }

    /// The later boot that the members listen to instead of this node.
    func later(now: UInt64) -> UInt64? {
        later.flatMap { now < $0.toldAt + Self.memory ? $0.boot : nil }
    }

    /// The same, when nobody has heard it for a while: this node is alone.
    func former(now: UInt64) -> UInt64? {
        guard let later, now < later.toldAt + Self.freshness, now >= later.heardAt + Self.silence else { return nil }
        return later.boot
    }

    /// This node is heard again.
    mutating func endLater() { later = nil }
}
