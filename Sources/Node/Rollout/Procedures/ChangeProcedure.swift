// ChangeProcedure: the shape of the state machines that carry out an operator's request, and their input and output.
// Pure.

package import Gossip
import NodeSupport

/// A procedure emits `finish` exactly once, as its last effect. It gets a `tick` after every other event.
package protocol ChangeProcedure: Sendable {
    mutating func step(_ event: ProcedureEvent, _ view: ChangeView, now: Instant)
    mutating func nextEffect() -> ProcedureEffect?
    /// When it needs a `tick` at the latest.
    var deadline: Instant? { get }
}

extension ChangeProcedure {
    /// Steps a procedure that is part of another one, which takes over all effects but `finish`.
    /// - Returns: the outcome, if this step was the last.
    mutating func step(
        _ event: ProcedureEvent, _ view: ChangeView, now: Instant, forwardingTo effects: inout [ProcedureEffect]
    ) -> ChangeOutcome? {
        step(event, view, now: now)
        while let effect = nextEffect() {
            if case .finish(let outcome) = effect { return outcome }
            effects.append(effect)
        }
        return nil
    }
}

package indirect enum ProcedureEvent: Sendable {
    case tick
    /// The operator pressed Ctrl-C or lost the terminal.
    case cancel(reason: String)
    case response(node: String, to: PeerRequest, Result<PeerResponse, PeerRequestError>)
    case proposed(Result<Proposal, ChangeError>)
    case drafted(Result<ChangeDraft, ChangeError>)
    /// The entries of `reset` were decided, or the cluster didn't acknowledge one for this reason.
    case wasReset(problem: String?)
    /// A write was refused or not acknowledged, and may still take effect. A successful write shows in the view.
    case writeFailed(version: UInt64, reason: String)
}

package indirect enum ProcedureEffect: Sendable {
    /// The result is `response`. The node may be this one.
    case request(node: String, PeerRequest)
    /// Stores the proposed configuration and its files. The result is `proposed`.
    case propose(ChangeOrder, RevisionLog)
    /// Works out the next revision and the plan. The result is `drafted`.
    case draft(ChangeOrder, Proposal, [String: Examination], RevisionLog)
    /// Proposes these entries in order. The result is `wasReset`.
    case reset([Command])
    /// Replaces the agreed log, if it still has this version.
    case write(RevisionLog, version: UInt64)
    /// Like `write`, with one more revision that returns to the last confirmed configuration.
    case writeReversal(RevisionLog, version: UInt64, from: String, note: String)
    /// Has the core continue without the other node of its pair. The result shows in the view.
    case forgetPartner
    case finish(ChangeOutcome)
}

package struct ChangeDraft: Sendable {
    /// nil: all nodes already use the proposed configuration.
    var revision: RevisionDraft?
    /// With `--at-once` and for a rollback, only the critical changes that lack consent; nil if there are none.
    var plan: Plan?

    package init(revision: RevisionDraft? = nil, plan: Plan? = nil) { (self.revision, self.plan) = (revision, plan) }
}

/// The state machines' view of their node and the cluster.
package struct ChangeView: Sendable {
    package var node = ""
    package var boot: UInt64 = 0
    package var peers: [NodeSnapshot.Peer] = []
    /// A peer counts as unreachable after this long without gossip. It grows with `gossip.electionTimeout`.
    package var peerTimeout = Duration.seconds(1)
    /// Milliseconds since 1970.
    package var wallMs: Int64 = 0
    package var hasQuorum = false
    package var leads = false
    package var hasVIP = true
    /// The node that owns the VIPs.
    package var owner: String?
    /// nil: a later version of Triad wrote it.
    package var log: RevisionLog? = RevisionLog()
    /// Grows with every write of the log.
    package var version: UInt64 = 0
    /// Nodes that run an older version of Triad than this one.
    package var older: [String] = []
    /// Nodes that may go down at any moment.
    package var evacuated: [String] = []
    /// How often an operator has reloaded this node.
    package var reloads = 0
    /// The revision that this node has undone alone.
    package var undoneAlone: Int?
    package var canary = CanaryProgress()
    /// This node can serve clients, and has applied the agreed state up to `index`.
    package var canServe = true
    package var index: UInt64 = 0
    package var pair = PairView()
    #if TRIAD_BREAKAGES
        var breakage: ChangeBreakage?
    #endif

    package init(node: String = "", boot: UInt64 = 0, hasQuorum: Bool = false) {
        (self.node, self.boot, self.hasQuorum) = (node, boot, hasQuorum)
    }

    /// This node and its reachable peers.
    var reachable: [String] { (peers.filter(\.isAlive).map(\.id) + [node]).sorted() }

    /// The longest time until `reachable` omits a node that has crashed. The view is refreshed once a second.
    var crashDetection: Duration { peerTimeout + .seconds(2) }

    package func boot(of peer: String) -> UInt64? { peers.first { $0.id == peer }?.boot }

    /// The change in progress: not stopped, and with a coordinator that is still running.
    package var pending: PendingChange? {
        guard let pending = log?.pending, pending.stopReason.isEmpty || breaks(.cancelIgnored) else { return nil }
        let isRunning =
            pending.node == node
            ? pending.boot == boot : peers.contains { $0.id == pending.node && $0.isAlive && $0.boot == pending.boot }
        return isRunning ? pending : nil
    }

    package var unconfirmed: Revision? { log?.last.flatMap { $0.awaitsConfirmation ? $0 : nil } }

    /// Why this node can't write the log now.
    var writeError: ChangeError? {
        if !hasQuorum, let partner = pair.absentPartner {
            return ChangeError(status: 503, description: Member.pairProblem(without: partner))
        }
        if !hasQuorum {
            let remedy =
                "Edit the file on each node and run `triad reload` there; `triad show N` prints an earlier revision"
            return ChangeError(status: 503, description: "\(node) has no quorum. \(remedy)")
        }
        let newer = "a later version of Triad wrote the list of revisions. Upgrade \(node), or use another node"
        return log == nil ? ChangeError(status: 503, description: newer) : nil
    }
}

/// Why a request failed, with the HTTP status of the response.
package struct ChangeError: Error, Sendable, Equatable, CustomStringConvertible {
    package var status = 409
    package var description: String

    package init(status: Int = 409, description: String) { (self.status, self.description) = (status, description) }
}

extension ChangeError {
    /// An error of another type, such as a disk's, is reported with the node's name.
    package init(_ error: any Error, on node: String) {
        self = error as? ChangeError ?? ChangeError(status: 503, description: "\(node): \(error)")
    }
}
