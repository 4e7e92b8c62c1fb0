// BackendReach: for each member, the backends that it doesn't reach although another member does. Pure.
//
// Every member computes this from the gossiped health checks, so it needs no message and works beside older versions.

/// A backend that clients are routed to.
public struct UsedBackend: Equatable, Sendable {
    public let name: String
    /// How long members may disagree about its servers only because they check them at different times.
    public let checkSkew: Duration

    public init(name: String, checkSkew: Duration) {
        self.name = name
        self.checkSkew = checkSkew
    }
}

struct BackendReach: Sendable {
    /// What one member knows of one backend: the best result among its servers.
    enum Result: Comparable, Sendable {
        case missed, pending, reached

        init(_ health: Health) { self = health.answers ? .reached : health == .unknown ? .pending : .missed }
    }

    private struct Gap: Sendable {
        let backend: String
        /// When the timing of the checks can no longer explain it; nil while the member has unchecked servers.
        let confirmedAt: Instant?
    }

    /// By member index, each sorted by backend.
    private var gaps = [[Gap]](repeating: [], count: Limits.memberSlotsMax)

    /// Adds a backend. Call it in the order of the names.
    /// - Parameter results: one for each of `members`.
    mutating func add(
        _ backend: UsedBackend, results: [Result], of members: [MemberID], before: BackendReach, now: Instant
    ) {
        guard results.contains(.reached) else { return }
        for (member, result) in zip(members, results) where result != .reached {
            let confirmedAt = before.gap(of: member, backend.name)?.confirmedAt ?? now.advanced(by: backend.checkSkew)
            gaps[member.index].append(Gap(backend: backend.name, confirmedAt: result == .missed ? confirmedAt : nil))
        }
    }

    /// The backends that the member has missed for longer than their `checkSkew`.
    func missed(by member: MemberID, now: Instant) -> [String] {
        gaps[member.index].filter { $0.confirmedAt.map { $0 <= now } ?? false }.map(\.backend)
    }

    /// How many backends the member fails to reach, however briefly.
    func missCount(of member: MemberID) -> Int { gaps[member.index].count { $0.confirmedAt != nil } }

    /// The member fails to reach some backend that `other` reaches, however briefly.
    func misses(_ member: MemberID, anyOf other: MemberID) -> Bool {
        gaps[member.index].contains { $0.confirmedAt != nil && gap(of: other, $0.backend) == nil }
    }

    /// The member is known to reach every backend that `other` reaches.
    func reaches(_ member: MemberID, allOf other: MemberID) -> Bool {
        gaps[member.index].allSatisfy { gap(of: other, $0.backend) != nil }
    }

    /// The member reaches every backend that `other` reaches, and one that `other` has missed for long enough.
    func reaches(_ member: MemberID, moreThan other: MemberID, now: Instant) -> Bool {
        reaches(member, allOf: other) && missed(by: other, now: now).contains { gap(of: member, $0) == nil }
    }

    private func gap(of member: MemberID, _ backend: String) -> Gap? {
        let sorted = gaps[member.index]
        let position = sorted.partitioningIndex { $0.backend < backend }
        return position < sorted.count && sorted[position].backend == backend ? sorted[position] : nil
    }
}
