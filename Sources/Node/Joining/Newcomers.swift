// Newcomers: what a node remembers of machines that join: key exchanges under way, and who is there and waits. Any thread.

import Proxy
import Synchronization

final class Newcomers: Sendable {
    private enum Limit {
        static let exchanges = 16
        static let exchangeNs: UInt64 = 30_000_000_000
        static let waiting = 16
        /// Whoever hasn't been heard for so long is gone.
        static let silenceNs: UInt64 = 10_000_000_000
        /// After the cluster didn't take somebody in.
        static let restNs: UInt64 = 30_000_000_000
    }

    /// A machine that has proved to know a code.
    struct Exchange: Sendable {
        let own: KeyExchange
        let peer: [UInt8]
        let code: UInt64
        fileprivate let begunNs = System.bootNanoseconds()
    }

    private struct Guest {
        var newcomer: Newcomer
        var ticket: UInt64
        /// When it last had the right ticket; nil: never.
        var seenNs: UInt64?
    }

    private struct State {
        var exchanges: [Exchange] = []
        var waiting: [Guest] = []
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

    /// Each counts once.
    func take(_ peer: [UInt8]) -> Exchange? {
        state.withLock { state in
            let now = System.bootNanoseconds()
            state.exchanges.removeAll { now -| $0.begunNs > Limit.exchangeNs }
            return state.exchanges.firstIndex { $0.peer == peer }.map { state.exchanges.remove(at: $0) }
        }
    }

    /// A machine says that it is there.
    /// - Returns: what it is to say next time.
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
                Guest(newcomer: presence.newcomer, ticket: ticket, seenNs: isKnown ? now : nil))
            return ticket
        }
    }

    /// The cluster's file names it.
    func forget(_ id: String) { state.withLock { $0.waiting.removeAll { $0.newcomer.id == id } } }

    /// Those that are there and wait, by name.
    var present: [Newcomer] {
        state.withLock { state in
            let now = System.bootNanoseconds()
            return state.waiting.filter { $0.seenNs.map { now -| $0 < Limit.silenceNs } ?? false }.map(\.newcomer)
        }.sorted { ($0.id.utf8.count, $0.id) < ($1.id.utf8.count, $1.id) }
    }

    // MARK: The cluster takes some in

    /// False while that is tried, and for a while after it failed.
    func beginGrowth() -> Bool {
        state.withLock { state in
            if state.isGrowing || System.bootNanoseconds() < state.restsUntilNs { return false }
            state.isGrowing = true
            return true
        }
    }

    /// - Parameter problem: why that failed; empty: it didn't.
    /// - Returns: whether that is news.
    @discardableResult func endGrowth(_ problem: String) -> Bool {
        state.withLock { state in
            defer { (state.isGrowing, state.problem) = (false, problem) }
            if !problem.isEmpty { state.restsUntilNs = System.bootNanoseconds() +| Limit.restNs }
            return state.problem != problem
        }
    }

    /// Why those that are there weren't taken in; empty: nothing hinders it.
    var problem: String { present.count > 1 ? state.withLock { $0.problem } : "" }
}
