// TrialDesk: what the control thread and the threads of a trial tell each other. Neither waits for the other here.

import Gossip
import NodeBase
import Proxy
import Synchronization

final class TrialDesk: Sendable {
    /// How things are for a trial, as the control thread sees them.
    struct Facts: Sendable, Equatable {
        /// The VIPs' owner.
        var owner: String?
        /// Nodes to which this one could lend clients; none unless it owns the VIPs.
        var borrowers: [String] = []
        /// Why there are none.
        var problem = ""
        /// Why this node can't serve; nil: it can.
        var unready: String?
        /// Why it wouldn't be reached after a restart; nil: it would.
        var addressProblem: String?
        /// How far it has the agreed state.
        var index: UInt64 = 0
        /// A minute's requests here, by those of the last one.
        var requestsPerMinute = 0
        var borrowing = Borrowing.no
    }

    /// Whether packets for the VIPs that another node owns are taken here.
    enum Borrowing: Sendable, Equatable {
        case no, begun, yes
        case refused(String)
    }

    private struct State {
        var facts = Facts()
        var borrowsUntilNs: UInt64 = 0
        var restartsAtNs = UInt64.max
        var loan: Loan?
    }

    /// Longer than a node's own requests take.
    private static let patienceMs = 10_000
    /// Whoever asked for it has the answer by then.
    private static let restartMs = 300
    private let state = Mutex(State())

    var facts: Facts { state.withLock { $0.facts } }

    // MARK: Control thread

    func note(_ facts: Facts) { state.withLock { $0.facts = facts } }

    func note(_ borrowing: Borrowing) { state.withLock { $0.facts.borrowing = borrowing } }

    /// This node is to take packets for the VIPs until then.
    var borrowsUntil: Instant { Instant(nanoseconds: state.withLock { $0.borrowsUntilNs }) }

    /// The process is to begin anew at that time.
    var restartsAt: Instant { Instant(nanoseconds: state.withLock { $0.restartsAtNs }) }

    /// To whom this node lends clients now.
    var borrower: MemberID? { state.withLock { state in state.loan.flatMap { $0.isLending ? $0.borrower : nil } } }

    // MARK: Any thread

    func restart() { state.withLock { $0.restartsAtNs = HTTPCall.deadline(afterMs: Self.restartMs) } }

    /// For some seconds from now on.
    func borrow() { state.withLock { $0.borrowsUntilNs = HTTPCall.deadline(afterMs: Self.patienceMs) } }

    /// No client comes any more who isn't there already.
    func finish() {
        state.withLock { state in
            state.borrowsUntilNs = 0
            state.loan?.finish()
            state.loan = nil
        }
    }

    var loan: Loan? { state.withLock { $0.loan } }

    func begin(_ loan: Loan) { state.withLock { $0.loan = loan } }
}
