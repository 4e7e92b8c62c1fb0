// NodeFact: problems of this node itself: its disk, fence, sockets and access log.

import NodeSupport
package import Proxy

package struct NodeFact: Fact {
    /// Why the node's state can't be written.
    package var storageProblem: String?
    /// The duration of a recent write to the directory `data`, if it was too slow.
    package var slowWriteMs: Int?
    package var data = ""
    /// The node's stored state is empty or older than its last run, and the cluster is already running.
    package var isRecovering = false
    /// The node's committed state isn't the cluster's.
    package var hasDiverged = false
    /// Set when this machine has lost the node's configured address.
    package var addressProblem: String?
    /// Why the fence can't add the VIP.
    package var fenceFailure: String?
    /// Why clients may not reach the VIP, in the fence's words.
    package var fenceWarnings: [String] = []
    /// One message for each other machine that uses the VIP.
    package var contests: [String] = []
    /// Why gossip from a member's address is rejected, if no other problem reports it.
    package var strangeGossip: String?
    /// Workers accept no connections now.
    package var isPaused = false
    package var stalledFrontends: [StalledFrontend] = []
    package var accessLogProblem: String?
    /// Set when ICMP checks need a permission that this process lacks.
    package var echoProblem: String?
    /// One message for each host name that can't be resolved.
    package var nameProblems: [(name: String, text: String)] = []
    /// The event kinds for which the `notify` command failed.
    package var notifyFailures: [String] = []
    /// This node serves the clients, so a problem with accepting connections is an outage.
    package var isOwner = false

    package let isOwn = true

    package init() {}

    package var problems: [Problem] {
        let level: Problem.Level = isOwner ? .outage : .warning
        var problems = contests.map { Problem(.outage, .vipContested, quoting: $0, hasEvent: true) }
        problems += stalledFrontends.map {
            Problem(level, .frontendStalled, of: $0.name, "\(Self.text($0)); restart this node", hasEvent: true)
        }
        if isPaused {
            problems.append(
                Problem(
                    level, .notAccepting,
                    "new connections aren't being accepted: the node is out of file descriptors, or at limits.connections",
                    hasEvent: true))
        }
        if let addressProblem {
            problems.append(Problem(.warning, .addressLost, node: Problem.thisNode, addressProblem, hasEvent: true))
        }
        if let storageProblem {
            problems.append(
                Problem(
                    .warning, .stateUnwritable, node: Problem.thisNode,
                    "this node can't write its state (\(storageProblem)): it can't vote until it can write again; free space on "
                        + "that disk, or repair it", hasEvent: true))
        }
        if let slowWriteMs {
            problems.append(
                Problem(
                    .warning, .diskSlow, node: Problem.thisNode,
                    "this node's disk is slow: a write to \(data) took \(StatusText.age(slowWriteMs)) (fsync); elections and changes "
                        + "wait until a majority has written them"))
        }
        if let stateProblem { problems.append(stateProblem) }
        if let fenceFailure {
            problems.append(
                Problem(.warning, .cannotOwnVIP, node: Problem.thisNode, "this node can't own the VIP: \(fenceFailure)")
            )
        }
        problems += fenceWarnings.map { Problem(.warning, .vipImpaired, quoting: $0) }
        if let strangeGossip {
            problems.append(
                Problem(.warning, .strangeGossip, "gossip from a node's address is rejected: \(strangeGossip)"))
        }
        if let echoProblem { problems.append(Problem(.warning, .cannotSendEchoes, echoProblem)) }
        problems += nameProblems.map { Problem(.warning, .lookupFails, of: $0.name, $0.text, hasEvent: true) }
        if let accessLogProblem {
            problems.append(
                Problem(
                    .warning, .accessLogLossy, "access log lines are being lost: \(accessLogProblem)", hasEvent: true))
        }
        if !notifyFailures.isEmpty {
            // The command's output may contain secrets, so only the log has it.
            problems.append(
                Problem(
                    .warning, .notifyFails, node: Problem.thisNode,
                    "this node's notify command failed: it ran for \(notifyFailures.listed(atMost: 3)); look for `notify:` "
                        + "in its log, fix the command, and run `triad reload` there"))
        }
        return problems
    }

    private var stateProblem: Problem? {
        if hasDiverged {
            return Problem(
                .warning, .stateDiffers, node: Problem.thisNode,
                "this node's state differs from the cluster's: it may have other servers, bans and certificates, as after a restore "
                    + "from backups of different ages; stop it, move the contents of \(data) away, and start it again")
        }
        guard isRecovering else { return nil }
        return Problem(
            .notice, .stateMissing, node: Problem.thisNode,
            "this node has no copy of the cluster state yet: it takes no part in elections until a leader has brought it up to date"
        )
    }

    package static func text(_ frontend: StalledFrontend) -> String {
        switch frontend.cause {
        case .closed:
            "frontend \(frontend.name) accepts no clients: another program closed its listening socket, and it can't be reopened"
        case .ignored:
            "frontend \(frontend.name) accepts no clients: connections are waiting, and no worker accepts them"
        }
    }
}
