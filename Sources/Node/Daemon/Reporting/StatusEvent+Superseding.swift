// StatusEvent+Superseding: whether an event ends or replaces the state that an earlier one reported. Pure.

import Gossip
import NodeConfiguration
import NodeStatus

extension StatusEvent {
    func supersedes(_ earlier: StatusEvent) -> Bool {
        guard let subject, let kind = EventKind(rawValue: kind), let earlierKind = EventKind(rawValue: earlier.kind),
            kind.superseded.contains(earlierKind)
        else { return false }
        // A selection replaces that of any other server in its backend.
        if kind == .serverSelected { return subject.backendName == earlier.subject?.backendName }
        return subject == earlier.subject
    }
}

extension EventKind {
    /// The kinds of earlier events that no longer apply, if they have the same subject.
    fileprivate var superseded: [EventKind] {
        switch self {
        case .vipAcquired: [.vipAcquired, .vipReleased, .vipMoved, .vipFailed]
        case .vipReleased: [.vipAcquired, .vipReleased, .vipMoved, .vipRestored]
        case .vipFailed, .vipRecovered: [.vipFailed, .vipRecovered]
        case .leaderElected, .leaderLost: [.leaderElected, .leaderLost]
        // On an evacuated machine, `evacuation` stands for `node-down` and `server-down`.
        case .nodeUp, .nodeDown, .serverUp, .serverDown, .evacuation:
            [.nodeUp, .nodeDown, .serverUp, .serverDown, .evacuation]
        case .checkFailed, .checkPassed: [.checkFailed, .checkPassed]
        case .deploy, .deployFailed: [.deploy, .deployFailed]
        case .panic, .panicOver: [.panic, .panicOver]
        case .problem, .problemOver: [.problem, .problemOver]
        case .leaderForced, .serverSelected, .admin, .scaling, .names, .listener, .accept, .accessLog, .storage,
            .network:
            [self]
        // These report an occurrence, or a change to several things at once.
        case .election, .handover, .drain, .vipMoved, .vipContested, .vipRestored, .vipSwept, .fenceDied, .scoutDied,
            .restarted, .members, .serverOutlier, .ban, .containers, .reload, .certificate, .refusal, .denied,
            .shortage, .stopped, .release:
            []
        }
    }
}
