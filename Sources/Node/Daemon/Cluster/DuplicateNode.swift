// DuplicateNode: detects a second machine that runs under a node's id, such as a clone started in the same network.
// Pure.
//
// Each start of a node has a number, its boot. A node that sends under two boots at once runs twice:
//   - another node: datagrams of a second boot keep arriving while the accepted boot is also heard;
//   - this node: members address a later boot of it. They also report how long ago they heard that boot, so this node can tell
//     when the duplicate is gone.
// Times are nanoseconds of the boot clock.

import Gossip

struct DuplicateNode: Equatable, Sendable {
    private struct Other: Equatable {
        var lastContactAt: UInt64 = 0
        /// The second boot, and its last sequence number.
        var boot: UInt64 = 0
        var sequence: UInt64 = 0
        var episode = Episode()
    }

    private struct Later: Equatable {
        let boot: UInt64
        /// When a member last heard that boot, and when a member last addressed it.
        var lastContactAt: UInt64
        var addressedAt: UInt64
    }

    /// A duplicate that no member has heard for this long is gone.
    private static let silence: UInt64 = 5_000_000_000
    /// The maximum age of a member's report. Members send ten times a second, but datagrams may go to the other
    /// machine.
    private static let freshness: UInt64 = 1_000_000_000
    private static let memory: UInt64 = 10_000_000_000

    private var others: [Other]
    /// A later boot of this node.
    private var later: Later?

    init(memberCount: Int) { others = Array(repeating: Other(), count: memberCount) }

    // MARK: Other nodes

    /// Resets the state of a member id that was reassigned.
    mutating func forget(_ member: MemberID) { others[member.index] = Other() }

    /// Records an accepted datagram from a member.
    mutating func recordContact(_ member: MemberID, now: UInt64) { others[member.index].lastContactAt = now }

    /// Records a datagram with a boot other than the known one.
    mutating func record(_ datagram: [UInt8], now: UInt64) {
        guard let claim = Envelope.claim(of: datagram), others.indices.contains(claim.sender) else { return }
        let known = others[claim.sender]
        // Replayed datagrams have no new sequence numbers.
        guard claim.boot != known.boot || claim.sequence > known.sequence else { return }
        (others[claim.sender].boot, others[claim.sender].sequence) = (claim.boot, claim.sequence)
        others[claim.sender].episode.record(now)
    }

    /// The boot of a second machine that runs as that member; nil: there is none.
    func second(of member: MemberID, now: UInt64) -> UInt64? {
        let other = others[member.index]
        return other.episode.isOn(now) && now < other.lastContactAt + Episode.pause ? other.boot : nil
    }

    // MARK: This node

    /// Records that a member addresses a later boot of this node.
    /// - Parameter age: how long ago the member heard that boot, if it reported that.
    mutating func record(later boot: UInt64, age: Duration?, now: UInt64) {
        // The first report counts as a sign of life.
        var reported = later ?? Later(boot: boot, lastContactAt: now, addressedAt: now)
        if boot > reported.boot { reported = Later(boot: boot, lastContactAt: now, addressedAt: now) }
        guard boot == reported.boot else { return }
        reported.addressedAt = now
        let age = UInt64(clamping: age?.nanoseconds ?? .max)
        if age < now { reported.lastContactAt = max(reported.lastContactAt, now - age) }
        later = reported
    }

    /// The later boot that the members listen to instead of this node.
    func later(now: UInt64) -> UInt64? {
        later.flatMap { now < $0.addressedAt + Self.memory ? $0.boot : nil }
    }

    /// The later boot, once no member has heard it for `silence`: the duplicate is gone.
    func former(now: UInt64) -> UInt64? {
        guard let later, now < later.addressedAt + Self.freshness, now >= later.lastContactAt + Self.silence else {
            return nil
        }
        return later.boot
    }

    /// Call it when the members accept this node again.
    mutating func endLater() { later = nil }
}
