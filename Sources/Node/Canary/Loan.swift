// Loan: carries a LoanTable out, on a thread of its own, for as long as somebody renews it.
//
//   begun ──▶ lending ⟲ renewed ──▶ ending: new connections stay here, lent ones go on ──▶ over
//                │                                                                          ▲
//                └── this process dies, or its `nft` does: the kernel removes the table ────┘

import Glibc
import Gossip
import NodeBase
import Proxy
import Synchronization

final class Loan: Sendable {
    private enum Limit {
        static let setUpMs = 2_000
        static let lookUs: UInt32 = 50_000
        /// Of the elements by which the kernel lends, and how often they are renewed.
        static let elementMs = 1_500
        static let renewalNs: UInt64 = 500_000_000
        /// Without a word from whoever wants it.
        static let patienceMs = 4_000
    }

    private enum Stage: Sendable, Equatable {
        case begun, lending, over
        case refused(String)
    }

    private struct State {
        var stage = Stage.begun
        var lendsUntilNs: UInt64
        var isEnded = false
    }

    /// Who gets them.
    let borrower: MemberID
    private let table: LoanTable
    /// How long lent connections go on after the last new one.
    private let drainNs: UInt64
    private let state: Mutex<State>

    /// Waits until the table stands. Any thread but the control thread.
    init(_ table: LoanTable, to borrower: MemberID, drainMs: Int) throws {
        (self.table, self.borrower, drainNs) = (table, borrower, UInt64(clamping: drainMs) *| 1_000_000)
        state = Mutex(State(lendsUntilNs: HTTPCall.deadline(afterMs: Limit.setUpMs + Limit.patienceMs)))
        guard !table.vips.isEmpty else {
            throw NodeProblem(description: "the VIPs and the nodes have no kind of address in common")
        }
        _ = try BackgroundThread(name: "loan") { [self] in
            let problem = run()
            state.withLock { $0.stage = problem.map { .refused($0) } ?? .over }
        }
        let end = HTTPCall.deadline(afterMs: 2 * Limit.setUpMs)
        while System.bootNanoseconds() < end {
            switch state.withLock({ $0.stage }) {
            case .begun: usleep(Limit.lookUs / 5)
            case .lending: return
            case .refused(let reason): throw NodeProblem(description: reason)
            case .over: throw NodeProblem(description: "it was over at once")
            }
        }
        finish()
        throw NodeProblem(description: "nft gives no answer")
    }

    var isLending: Bool { state.withLock { $0.stage == .lending && !$0.isEnded } }

    /// It goes on for some seconds more.
    func renew() { state.withLock { $0.lendsUntilNs = HTTPCall.deadline(afterMs: Limit.patienceMs) } }

    /// From now on new connections stay here.
    func finish() { state.withLock { $0.isEnded = true } }

    // MARK: - The thread

    /// - Returns: why nothing could be lent; nil: it is over.
    private func run() -> String? {
        guard let path = FenceSystem.find("nft"),
            // The kernel ends it with this thread, and so with this process.
            let child = try? FenceSystem.spawnTool(path, ["nft", "-i"], keep: -1)
        else { return "nft can't be started" }
        defer {
            FenceSystem.destroy(child)
            _ = FenceSystem.endSoon(of: child.process)
        }
        if let problem = setUp(child) { return problem }
        state.withLock { $0.stage = .lending }
        var renewalNs: UInt64 = 0
        var endNs: UInt64?
        while true {
            let now = System.bootNanoseconds()
            let lends = state.withLock { state in
                if now >= state.lendsUntilNs { state.isEnded = true }
                return !state.isEnded
            }
            if lends, now >= renewalNs {
                renewalNs = now +| Limit.renewalNs
                tell(child, table.lend(forMs: Limit.elementMs))
            } else if !lends, endNs == nil {
                endNs = now +| drainNs
                tell(child, table.stop)
            }
            if let endNs, now >= endNs { return nil }
            // It ended: so did the loan.
            if case .ended = FenceSystem.read(child.descriptor, max: 4_096) { return nil }
            usleep(Limit.lookUs)
        }
    }

    /// - Returns: why the table doesn't stand.
    private func setUp(_ child: FenceChild) -> String? {
        tell(child, table.setUp)
        let end = HTTPCall.deadline(afterMs: Limit.setUpMs)
        while System.bootNanoseconds() < end {
            // `nft` says nothing where all is well.
            if case .bytes(let said) = FenceSystem.read(child.descriptor, max: 4_096) {
                let text = String(decoding: said, as: UTF8.self)
                if let error = text.firstRange(of: "Error: ") {
                    return "nft: \(text[error.upperBound...].prefix { !$0.isNewline })"
                }
            }
            let listed = FenceSystem.output(of: "nft", ["list", "table", "netdev", table.name], patienceMs: 1_000)
            if listed?.text.contains("jhash") == true { return nil }
            usleep(Limit.lookUs)
        }
        return "nft gives no answer"
    }

    private func tell(_ child: FenceChild, _ line: String) {
        _ = FenceSystem.write(child.descriptor, Array("\(line)\n".utf8))
    }
}
