// NodeFact: what is wrong with this very node: its disk, its fence, its sockets, its log.

package import Proxy

package struct NodeFact: Fact {
    /// Why its state can't be written.
    package var storageProblem: String?
    /// How long a write took lately, in milliseconds, if that is too long, and where to.
    package var slowWriteMs: Int?
    package var data = ""
    /// Its disk is empty, or doesn't know of all its lives, while others live.
    package var isRecovering = false
    /// This machine has lost the address that the file gives the node.
    package var addressProblem: String?
    /// What its fence says for as long as it lasts.
    package var fenceProblems: [String] = []
    /// Other machines with the VIP.
    package var contests: [String] = []
    /// Gossip from a node's address that nobody in the file sent, in words.
    package var strangeGossip: String?
    /// Workers accept no connections now.
    package var isPaused = false
    package var deafFrontends: [DeafFrontend] = []
    package var accessLogProblem: String?
    /// Checks that need a right which this process doesn't have.
    package var echoProblem: String?
    /// Names that can't be looked up.
    package var nameProblems: [String] = []
    /// Clients come to this node: what keeps it from them is felt.
    package var isOwner = false

    package let isOwn = true

    package init() {}

    package var problems: [Problem] {
        let felt: Problem.Level = isOwner ? .outage : .warning
        var problems = contests.map { Problem(.outage, $0, hasEvent: true) }
        problems += deafFrontends.map {
            Problem(felt, "\(Self.text($0)); restart this node", hasEvent: true)
        }
        if isPaused {
            problems.append(
                Problem(
                    felt, "no new connections are accepted for now: out of descriptors, or at limits.connections",
                    hasEvent: true))
        }
        if let addressProblem { problems.append(Problem(.warning, addressProblem, hasEvent: true)) }
        if let storageProblem {
            problems.append(
                Problem(
                    .warning,
                    "this node can't write its state (\(storageProblem)): it gives no votes until it can; make room on that "
                        + "disk, or repair it", hasEvent: true))
        }
        if let slowWriteMs {
            problems.append(
                Problem(
                    .warning,
                    "this node's disk is slow: a write to \(data) took \(slowWriteMs) ms (fsync); elections and changes wait "
                        + "for a majority's disks"))
        }
        if isRecovering {
            problems.append(
                Problem(
                    .notice,
                    "this node's disk lacks what was agreed on: it takes no part in elections until a leader has brought it up to date"
                ))
        }
        problems += fenceProblems.map { Problem(.warning, $0) }
        if let strangeGossip {
            problems.append(Problem(.warning, "gossip from a node's address is refused: \(strangeGossip)"))
        }
        if let echoProblem { problems.append(Problem(.warning, echoProblem)) }
        problems += nameProblems.map { Problem(.warning, $0, hasEvent: true) }
        if let accessLogProblem {
            problems.append(
                Problem(.warning, "lines of the access log are lost: \(accessLogProblem)", hasEvent: true))
        }
        return problems
    }

    package static func text(_ frontend: DeafFrontend) -> String {
        switch frontend.cause {
        case .closed:
            "frontend \(frontend.name) accepts no clients: another program closed its listening socket, and it can't be opened again"
        case .ignored: "frontend \(frontend.name) accepts no clients: they wait, and no worker accepts them"
        }
    }
}
