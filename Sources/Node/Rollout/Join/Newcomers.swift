// Newcomers: a node's record of joining machines: key exchanges in progress, and machines that wait to be added.
// Thread-safe.

import Proxy
import Synchronization

package final class Newcomers: Sendable {
    private enum Limit {
        static let exchanges = 16
        static let exchangeNs: UInt64 = 30_000_000_000
        static let waiting = 16
        /// A machine that hasn't polled for this long is gone.
        static let silenceNs: UInt64 = 10_000_000_000
        /// The backoff after adding machines failed.
        static let restNs: UInt64 = 30_000_000_000
    }

    /// The key exchange with a machine that has proved that it knows a code.
    struct Exchange: Sendable {
        let own: KeyExchange
        let peer: [UInt8]
        let code: UInt64
        fileprivate let begunNs = System.bootNanoseconds()
    }

    private struct WaitingMachine {
        var newcomer: Newcomer
        var ticket: UInt64
        /// When the machine last sent the right ticket; nil: never.
        var seenNs: UInt64?
    }

    private struct State {
        var exchanges: [Exchange] = []
        var waiting: [WaitingMachine] = []
        var isGrowing = false
        var problem = ""
        var restsUntilNs: UInt64 = 0
    }

    private let state = Mutex(State())

    func begin(_ exchange: Exchange) {
        state.withLock { state in
            if state.exchanges.count >= Limit.exchanges { state.exchanges.removeFirst() }
            state.exchanges.append(exchange)
        }
    }

    /// Removes and returns the exchange with this peer key, so each is used once.
    func take(_ peer: [UInt8]) -> Exchange? {
        state.withLock { state in
            let now = System.bootNanoseconds()
            state.exchanges.removeAll { now -| $0.begunNs > Limit.exchangeNs }
            return state.exchanges.firstIndex { $0.peer == peer }.map { state.exchanges.remove(at: $0) }
        }
    }

    /// Records a waiting machine's poll.
    /// - Returns: the ticket for its next poll.
    func note(_ presence: Presence) -> UInt64 {
        state.withLock { state in
            let (now, id) = (System.bootNanoseconds(), presence.newcomer.id)
            let former = state.waiting.first { $0.newcomer.id == id }
            let isKnown = former.map { $0.ticket == presence.ticket } ?? false
            // A replayed request must not invalidate the ticket that the machine holds.
            if let former, !isKnown { return former.ticket }
            state.waiting.removeAll { $0.newcomer.id == id }
            if state.waiting.count >= Limit.waiting { state.waiting.removeFirst() }
            let ticket = UInt64.random(in: 1...UInt64.max)
            state.waiting.append(
                WaitingMachine(newcomer: presence.newcomer, ticket: ticket, seenNs: isKnown ? now : nil))
            return ticket
        }
    }

    /// Call it once the cluster's file lists the machine.
    func forget(_ id: String) { state.withLock { $0.waiting.removeAll { $0.newcomer.id == id } } }

    /// The machines that are waiting, sorted by name.
    package var present: [Newcomer] {
        state.withLock { state in
            let now = System.bootNanoseconds()
            return state.waiting.filter { $0.seenNs.map { now -| $0 < Limit.silenceNs } ?? false }.map(\.newcomer)
        }.sorted { ($0.id.utf8.count, $0.id) < ($1.id.utf8.count, $1.id) }
    }

    // MARK: Adding machines

    /// Starts an attempt to add machines. Returns false while one runs, and for a while after one failed.
    func beginGrowth() -> Bool {
        state.withLock { state in
            if state.isGrowing || System.bootNanoseconds() < state.restsUntilNs { return false }
            state.isGrowing = true
            return true
        }
    }

    /// - Parameter problem: why the attempt failed; empty: it succeeded.
    /// - Returns: whether the problem differs from the previous attempt's.
    @discardableResult func endGrowth(_ problem: String) -> Bool {
        state.withLock { state in
            defer { (state.isGrowing, state.problem) = (false, problem) }
            if !problem.isEmpty { state.restsUntilNs = System.bootNanoseconds() +| Limit.restNs }
            return state.problem != problem
        }
    }

    /// Why the waiting machines weren't added; empty: there is no problem.
    package var problem: String { present.count > 1 ? state.withLock { $0.problem } : "" }
}
