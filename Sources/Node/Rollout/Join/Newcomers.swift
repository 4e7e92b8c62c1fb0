// Newcomers: a node's record of joining machines: key exchanges in progress, and machines that wait to be added. Pure.

package import Gossip
import Proxy

package struct Newcomers {
    private enum Limit {
        static let exchanges = 16
        static let exchangeAge = Duration.seconds(30)
        static let waiting = 16
        /// A machine that hasn't polled for this long is gone.
        static let pollAge = Duration.seconds(10)
    }

    /// The key exchange with a machine that has proved that it knows a code.
    package struct Exchange: Sendable {
        let own: KeyExchange
        let peer: [UInt8]
        let code: UInt64
        let makesPair: Bool
    }

    private var exchanges: [(exchange: Exchange, begunAt: Instant)] = []
    /// `seenAt` is when the machine last sent the right ticket.
    private var waiting: [(newcomer: Newcomer, ticket: UInt64, seenAt: Instant?)] = []

    package init() {}

    package mutating func begin(_ exchange: Exchange, now: Instant) {
        exchanges = exchanges.suffix(Limit.exchanges - 1) + [(exchange, now)]
    }

    /// Removes and returns the exchange with this peer key, so each is used once.
    mutating func removeExchange(with peer: [UInt8], now: Instant) -> Exchange? {
        exchanges.removeAll { $0.begunAt.duration(to: now) > Limit.exchangeAge }
        return exchanges.firstIndex { $0.exchange.peer == peer }.map { exchanges.remove(at: $0).exchange }
    }

    /// Records a waiting machine's poll.
    /// - Returns: the ticket for its next poll.
    package mutating func record(_ presence: Presence, nextTicket: UInt64, now: Instant) -> UInt64 {
        let former = waiting.first { $0.newcomer.id == presence.newcomer.id }
        // A replayed request must not invalidate the ticket that the machine holds.
        if let former, former.ticket != presence.ticket { return former.ticket }
        forget(presence.newcomer.id)
        waiting = waiting.suffix(Limit.waiting - 1) + [(presence.newcomer, nextTicket, former == nil ? nil : now)]
        return nextTicket
    }

    /// Call it once the cluster's file lists the machine.
    package mutating func forget(_ id: String) { waiting.removeAll { $0.newcomer.id == id } }

    /// The machines that can be added together to this many nodes: as many as make an odd number, or one for a pair.
    package static func addable(_ missing: [Newcomer], to nodes: Int) -> [Newcomer] {
        let room = max(0, min(missing.count, Limits.membersMax - nodes))
        if nodes == 1, room == 1, missing[0].makesPair { return missing }
        return Array(missing.prefix((nodes + room).isMultiple(of: 2) ? max(0, room - 1) : room))
    }

    /// The machines that are waiting, sorted by name.
    package func present(now: Instant) -> [Newcomer] {
        waiting.filter { $0.seenAt.map { $0.duration(to: now) < Limit.pollAge } ?? false }.map(\.newcomer)
            .sorted { ($0.id.utf8.count, $0.id) < ($1.id.utf8.count, $1.id) }
    }
}
