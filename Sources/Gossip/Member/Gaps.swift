// Gaps: for each member, what it can't do for clients although another member can. Pure.
//
// Every member computes this itself, from the gossiped health checks and the members' `Abilities`.

/// A backend that clients are routed to.
public struct UsedBackend: Equatable, Sendable {
    public let name: String
    /// How long members may disagree about its servers only because they check them at different times.
    public let checkSkew: Duration
    /// The same while all members are asked to check those servers at once, again and again.
    public let recheckSkew: Duration

    public init(name: String, checkSkew: Duration, recheckSkew: Duration) {
        self.name = name
        self.checkSkew = checkSkew
        self.recheckSkew = recheckSkew
    }
}

/// Something that clients need from the VIP's owner.
enum Need: Comparable, Sendable {
    case ability(Ability)
    /// A working server of this backend.
    case backend(String)

    /// The fault of a member that doesn't meet this need.
    var fault: NetworkFault {
        switch self {
        case .ability: .missingAbility
        case .backend: .missedBackend
        }
    }
}

struct Gaps: Sendable {
    /// What one member knows about one need. For a backend, it is the best result among its servers.
    enum Result: Comparable, Sendable {
        case missed
        /// The member will soon know. Until then it can't replace a member that meets the need.
        case pending
        /// The member may never know. That counts neither for it nor against it.
        case unknown
        case met

        init(_ health: Health) { self = health.answers ? .met : health == .unknown ? .pending : .missed }

        init(isMet: Bool?) { self = isMet == nil ? .unknown : isMet == true ? .met : .missed }
    }

    /// How much clients suffer if the owner misses a need.
    private enum Severity: Comparable {
        /// Not yet: a member that can't resolve host names keeps using their last addresses.
        case latent
        /// Clients behind a router can't connect over IPv6, but can fall back to IPv4.
        case partial
        case outage
    }

    private struct Gap: Sendable {
        let need: Need
        let result: Result
        /// When the timing of the measurements can no longer explain it; nil unless the need is missed.
        var confirmedAt: Instant?
    }

    /// By member index, each sorted by need.
    private var gaps = [[Gap]](repeating: [], count: Limits.memberSlotsMax)

    /// Some member has a route to clients for an IPv4 VIP.
    var hasIPv4Route = false

    /// Adds a need. Call it in the order of the needs.
    /// - Parameters:
    ///   - results: one for each of `members`.
    ///   - confirmAt: when a gap that `before` doesn't have is confirmed.
    mutating func add(_ need: Need, results: [Result], of members: [MemberID], before: Gaps, confirmAt: Instant) {
        guard results.contains(.met) else { return }
        for (member, result) in zip(members, results) where result != .met {
            let confirmedAt = before.gap(of: member, need)?.confirmedAt ?? confirmAt
            gaps[member.index].append(
                Gap(need: need, result: result, confirmedAt: result == .missed ? confirmedAt : nil))
        }
    }

    /// Delays the gaps that were still unconfirmed when this member stalled.
    mutating func discount(stallFrom start: Instant, for span: Duration) {
        for member in gaps.indices {
            for index in gaps[member].indices {
                guard let due = gaps[member][index].confirmedAt, due > start else { continue }
                gaps[member][index].confirmedAt = due.advanced(by: span)
            }
        }
    }

    /// The member's confirmed gaps.
    func missed(by member: MemberID, now: Instant) -> [Need] {
        gaps[member.index].filter { $0.confirmedAt.map { $0 <= now } ?? false }.map(\.need)
    }

    /// The member's confirmed gaps that `other` is known not to have.
    func missed(by member: MemberID, unlike other: MemberID, now: Instant) -> [Need] {
        missed(by: member, now: now).filter { gap(of: other, $0) == nil }
    }

    /// The gaps that decide whether a member should replace `leader`. Its lesser ones don't, if it would end a more severe one.
    func deciding(for member: MemberID, against leader: MemberID, now: Instant) -> Gaps {
        guard let worst = missed(by: leader, unlike: member, now: now).map(severity).max() else { return self }
        var rest = self
        rest.gaps[member.index].removeAll { severity(of: $0.need) < worst }
        rest.gaps[leader.index].removeAll { severity(of: $0.need) < worst && gap(of: member, $0.need) != nil }
        return rest
    }

    /// How many needs the member misses, however briefly.
    func missCount(of member: MemberID) -> Int { gaps[member.index].count { $0.result == .missed } }

    /// The member misses a need of this kind that `other` meets, however briefly.
    func has(_ member: MemberID, _ fault: NetworkFault, unlike other: MemberID) -> Bool {
        gaps[member.index].contains { $0.result == .missed && $0.need.fault == fault && gap(of: other, $0.need) == nil }
    }

    /// Clients would lose nothing if the member took over from `other`.
    func canReplace(_ other: MemberID, with member: MemberID) -> Bool {
        gaps[member.index].allSatisfy { $0.result == .unknown || gap(of: other, $0.need) != nil }
    }

    private func severity(of need: Need) -> Severity {
        switch need {
        case .ability(.names): .latent
        case .ability(.ipv6Route), .ability(.ipv6NextHop): hasIPv4Route ? .partial : .outage
        default: .outage
        }
    }

    private func gap(of member: MemberID, _ need: Need) -> Gap? {
        let sorted = gaps[member.index]
        let position = sorted.partitioningIndex { $0.need < need }
        return position < sorted.count && sorted[position].need == need ? sorted[position] : nil
    }
}
