// EventKind: the kinds of events. The log, the status, the page, the metrics and `notify` use these names, and
// cluster/docs/reference/events.md is generated from `meaning`. The names are a public interface: add, never rename.
//
// `StatusEvent.kind` is a string, because other nodes may run a version that has more kinds.

package import Gossip

package enum EventKind: String, Sendable, CaseIterable {
    case election
    case leaderElected = "leader-elected"
    case leaderLost = "leader-lost"
    case leaderForced = "leader-forced"
    case handover
    case drain
    case evacuation
    case release
    case vipAcquired = "vip-acquired"
    case vipReleased = "vip-released"
    case vipMoved = "vip-moved"
    case vipFailed = "vip-failed"
    case vipContested = "vip-contested"
    case vipRecovered = "vip-recovered"
    case vipRestored = "vip-restored"
    case vipSwept = "vip-swept"
    case fenceDied = "fence-died"
    case scoutDied = "scout-died"
    case restarted
    case nodeUp = "node-up"
    case nodeDown = "node-down"
    case checkFailed = "check-failed"
    case checkPassed = "check-passed"
    case members
    case serverUp = "server-up"
    case serverDown = "server-down"
    case serverOutlier = "server-outlier"
    case serverSelected = "server-selected"
    case deploy
    case deployFailed = "deploy-failed"
    case panic
    case panicOver = "panic-over"
    case problem
    case problemOver = "problem-over"
    case admin
    case ban
    case containers
    case scaling
    case names
    case reload
    case certificate
    case listener
    case accept
    case accessLog = "access-log"
    case refusal
    case denied
    case shortage
    case storage
    case network
    case stopped

    /// One line for the reference.
    package var meaning: String {
        switch self {
        case .election: "This node stopped hearing from a leader and asked for votes."
        case .leaderElected: "A node became the leader."
        case .leaderLost: "The leader is no longer reachable."
        case .leaderForced:
            "This node has taken the VIP without a quorum (`leadership.withoutQuorum`, `triad force-leader`), or that has ended."
        case .handover: "A planned transfer of leadership began, or can't begin."
        case .drain:
            "This node is stopping or handing over, and finishes the requests in flight. Draining a server is an admin event."
        case .evacuation:
            "A machine was evacuated or restored. On such a machine, this also replaces `node-down` and `server-down`."
        case .release: "A site was published, went back or forgot its releases, or its files on this node were damaged."
        case .vipAcquired: "This node added the VIP."
        case .vipReleased: "This node removed the VIP."
        case .vipMoved: "The new owner reports the time from the old owner's last message until it had the VIP."
        case .vipFailed: "This node can't add the VIP."
        case .vipContested: "Another machine answers for the VIP's address."
        case .vipRecovered: "This node can add the VIP again."
        case .vipRestored:
            "Another process removed the VIP, and the fence added it again. Repeats are reported as a problem."
        case .vipSwept: "This node found a VIP on its interface that it doesn't own, and removed it."
        case .fenceDied: "The fence process exited and is restarted. The text has its exit status and last output."
        case .scoutDied:
            "The scout process exited and is restarted; known health and addresses stay. After a crash, the text names the check, lookup or order."
        case .restarted:
            "The node crashed and restarted itself. A backtrace follows in the log within seconds. Please report both."
        case .nodeUp: "Another node became reachable."
        case .nodeDown: "Another node became unreachable."
        case .checkFailed: "This node began to fail a leadership check. The text has the cause and the last output."
        case .checkPassed: "This node passes a leadership check again."
        case .members: "Nodes joined or left the cluster."
        case .serverUp: "The nodes agreed that a server is up."
        case .serverDown: "The nodes agreed that a server is down, or the server asked to be drained."
        case .serverOutlier: "This node ejected a server that failed several requests in a row."
        case .serverSelected: "A backend with `balance: \"single\"` began or finished a switch to another server."
        case .deploy: "A deploy began, took a step or succeeded. The text names its token."
        case .deployFailed: "A deploy failed, halted or was aborted, or took a step after that. The text has the cause."
        case .panic: "A backend fell below its `panicThreshold`, so health checks are ignored."
        case .panicOver: "Enough servers of the backend are up again."
        case .problem: "A problem began that has no event of its own. The text has the cause and the remedy."
        case .problemOver: "A problem ended. The text has its duration."
        case .admin: "An operator changed a server: drain, ready, maint, weight, add or remove."
        case .containers: "Labelled containers are served, or are no longer served."
        case .ban: "Clients were banned or unbanned. Beyond 10 changes a minute, the others are only log lines."
        case .scaling: "The cluster wants a different number of servers."
        case .names: "A server's host name resolves to another address, or can't be resolved."
        case .reload: "The node reloaded its configuration. The text says what changed, or why nothing did."
        case .certificate: "A certificate order succeeded or failed, or the shared certificates changed."
        case .listener: "A frontend stopped accepting clients, or accepts them again."
        case .accept: "A worker paused accepting connections, or resumed."
        case .accessLog: "Access log lines are being dropped, or are written again."
        case .refusal:
            "A request or response violated HTTP and was not forwarded, a TLS handshake failed, or a request timed out. Logged once a minute per cause."
        case .denied:
            "The status port received a wrong admin token or password. The text names the most frequent source."
        case .shortage:
            "This machine lacks a resource for connecting to a server, such as local ports. Logged once a minute per cause."
        case .storage:
            "Writing the state failed or works again, or a node that started with an empty disk has caught up."
        case .network:
            "A cloud rerouted a VIP; a VIP's link or this node's address was lost or is back; or gossip can't be sent."
        case .stopped: "The node finished draining and exits."
        }
    }

    /// The severity, which selects the colour on the status page.
    package enum Tone { case good, odd, bad, plain }

    package var tone: Tone {
        switch self {
        case .serverDown, .nodeDown, .vipFailed, .vipContested, .leaderLost, .leaderForced, .fenceDied, .scoutDied,
            .restarted, .panic, .problem, .checkFailed, .deployFailed:
            .bad
        case .serverUp, .nodeUp, .leaderElected, .vipAcquired, .vipRecovered, .problemOver, .checkPassed: .good
        case .admin, .members, .scaling, .names, .handover, .vipMoved, .vipReleased, .serverOutlier, .storage, .refusal,
            .denied, .serverSelected, .deploy,
            .shortage, .network, .evacuation:
            .odd
        case .election, .drain, .vipRestored, .vipSwept, .panicOver, .reload, .certificate, .listener, .accept,
            .accessLog, .stopped, .ban, .containers, .release:
            .plain
        }
    }

    /// The kind for a note of the Gossip module.
    package init(_ kind: LogEvent.Kind) {
        self =
            switch kind {
            case .leaderElected: .leaderElected
            case .leaderLost: .leaderLost
            case .termStarted: .election
            case .vipAcquired: .vipAcquired
            case .vipReleased: .vipReleased
            case .vipFailed: .vipFailed
            case .serverUp: .serverUp
            case .serverDown: .serverDown
            case .adminChange: .admin
            case .ban: .ban
            case .peerUp: .nodeUp
            case .peerDown: .nodeDown
            case .handover: .handover
            case .evacuation: .evacuation
            case .forced: .leaderForced
            case .scaling: .scaling
            case .names: .names
            case .storage: .storage
            case .members: .members
            case .selection: .serverSelected
            case .deploy: .deploy
            case .deployFailed: .deployFailed
            }
    }
}

/// The number of events of one kind since the node started.
package struct EventCount: Sendable, Equatable {
    package var kind: EventKind
    package var count: UInt64

    package init(kind: EventKind, count: UInt64) { (self.kind, self.count) = (kind, count) }
}
