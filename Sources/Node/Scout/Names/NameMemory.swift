// NameMemory: merges the successive lookup results for one name, and decides when an address is gone. Pure.
//
// An address that the name servers no longer return may soon belong to another service, so it is dropped after two
// lookups. It stays longer if the responses may be subsets of a longer list, and for good while lookups fail.

package import NodeSupport
package import Proxy

/// The addresses that a name resolves to.
package struct NameAnswer: Sendable, Equatable {
    /// The addresses in the last response.
    package var latest: [SocketAddress] = []
    /// The addresses in any recent response.
    package var recent: [SocketAddress] = []
    /// The SRV weights and priorities of `recent`.
    package var shares: [SocketAddress: ServerShare] = [:]
    /// Why the last lookup failed; nil if it succeeded.
    package var problem: String?
    /// Why the last response may be incomplete.
    package var warning: String?
    /// The name servers say that the name has no address.
    package var isGone = false

    package init(
        latest: [SocketAddress] = [], recent: [SocketAddress] = [], shares: [SocketAddress: ServerShare] = [:],
        problem: String? = nil, warning: String? = nil, isGone: Bool = false
    ) {
        (self.latest, self.recent, self.shares) = (latest, recent, shares)
        (self.problem, self.warning, self.isGone) = (problem, warning, isGone)
    }
}

struct NameMemory {
    /// An address is dropped this long after it was last returned, which is at the second lookup without it.
    static let goneAfterMs = LookupPlan.intervalMs * 5 / 3
    /// The same while responses may be subsets.
    static let subsetGoneAfterMs: UInt64 = 30_000
    /// How long former addresses and signs of rotation are remembered.
    private static let historyMs: UInt64 = 300_000

    private(set) var answer: NameAnswer
    /// When each address was last returned.
    private var namedMs: [SocketAddress: UInt64]
    /// The last two times at which a former address displaced a current one. A caching resolver shows rotation only so.
    private var swapsMs: [UInt64] = []
    /// The configured resolver that last returned addresses.
    private var resolver: SocketAddress?
    /// The last response was partial, so it isn't the first of the two that drop an address.
    private var wasPartial = false

    /// - Parameter answer: the initial result.
    init(_ answer: NameAnswer = NameAnswer(), nowMs: UInt64 = 0) {
        self.answer = answer
        namedMs = Dictionary(answer.recent.map { ($0, nowMs) }) { first, _ in first }
    }

    mutating func record(_ found: Result<FoundServers, LookupError>, nowMs: UInt64) {
        namedMs = namedMs.filter { nowMs - $0.value < Self.historyMs || answer.recent.contains($0.key) }
        switch found {
        case .success(let found): record(found, nowMs: nowMs)
        // A fallback resolver may not know the names of the one that failed.
        case .failure(let problem)
        where problem.isNegative && !problem.failedResolvers.contains { resolver == nil || resolver == $0 }:
            guard recent(within: Self.goneAfterMs, nowMs: nowMs).isEmpty else { return }
            (answer, swapsMs) = (NameAnswer(problem: problem.description, isGone: true), [])
        case .failure(let problem): answer.problem = problem.description
        }
    }

    private mutating func record(_ found: FoundServers, nowMs: UInt64) {
        let (before, now) = (Set(answer.latest), Set(found.addresses))
        if now.count < before.count {
            // Subsets have a constant size.
            swapsMs = []
        } else if !before.isSubset(of: now), now.subtracting(before).contains(where: { namedMs[$0] != nil }) {
            swapsMs = swapsMs.suffix(1) + [nowMs]
        }
        let rotates = swapsMs.count == 2 && nowMs - swapsMs[0] < Self.historyMs
        for address in now { namedMs[address] = nowMs }
        let spanMs = rotates || found.isPartial || wasPartial ? Self.subsetGoneAfterMs : Self.goneAfterMs
        // After failed lookups, this is only the first response that can lack the latest addresses.
        let kept = Set(recent(within: spanMs, nowMs: nowMs)).union(answer.problem == nil ? [] : before)
        let late = answer.recent.filter { kept.contains($0) && !now.contains($0) }
        let shares = answer.shares.filter { late.contains($0.key) }.merging(found.shares) { $1 }
        answer = NameAnswer(
            latest: found.addresses, recent: found.addresses + late, shares: shares, warning: found.warning)
        (resolver, wasPartial) = (found.resolver, found.isPartial)
    }

    private func recent(within spanMs: UInt64, nowMs: UInt64) -> [SocketAddress] {
        answer.recent.filter { nowMs - namedMs[$0, default: 0] < spanMs }
    }
}
