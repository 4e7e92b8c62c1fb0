// Reason: why the VIP left a node, or why a node went down. The names are a public interface: add, never rename.

package enum Reason: String, Sendable, CaseIterable {
    case requested, stopped, restarted, evacuated, priority, reconfigured
    case quorumRestored = "quorum-restored"
    case linkLost = "link-lost"
    case unfit
    case checkFailed = "check-failed"
    case vipFailed = "vip-failed"
    case fenceDied = "fence-died"
    case stalled
    case noQuorum = "no-quorum"
    case crashed, killed, died, unreachable, forced, started, unknown

    /// An operator or the configuration wanted it.
    package var isPlanned: Bool {
        [.requested, .stopped, .restarted, .evacuated, .priority, .reconfigured, .quorumRestored].contains(self)
    }

    /// The node's process has ended.
    var endsProcess: Bool { [.stopped, .restarted, .crashed, .killed, .died].contains(self) }

    /// What the node did. It is in the past tense, so that it fits one node or several.
    package var predicate: String {
        switch self {
        case .requested: "handed over at an operator's request (`triad handover`)"
        case .stopped: "shut down on request"
        case .restarted: "restarted on request"
        case .evacuated: "got evacuated (`triad evacuate`)"
        case .priority: "handed over to a node of higher priority"
        case .reconfigured: "gave up the VIP, which the configuration no longer had"
        case .quorumRestored: "gave up the forced VIP, because the cluster had a leader again"
        case .linkLost: "lost the link"
        case .unfit: "became less fit than another node"
        case .checkFailed: "failed a leadership check"
        case .vipFailed: "couldn't add the VIP"
        case .fenceDied: "lost the fence process"
        case .stalled: "stalled"
        case .noQuorum: "lost contact with the majority of the nodes"
        case .crashed: "crashed, and restarted automatically"
        case .killed: "lost the main process (killed, or out of memory)"
        case .died: "went down without a shutdown (power loss, reset or kill)"
        case .unreachable: "became unreachable"
        case .forced: "took the VIP without a quorum"
        case .started: "took the VIP, which had no known owner before"
        case .unknown: "gave up the VIP without recording why"
        }
    }
}
