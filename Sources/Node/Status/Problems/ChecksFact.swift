// ChecksFact: nodes that fail their leadership checks, or have failed them too often.

import NodeSupport

package struct ChecksFact: Fact {
    /// The reachable nodes that may own the VIP.
    var nodes: [(id: String, checks: [CheckReport])]
    var owner: String?

    package init(nodes: [(id: String, checks: [CheckReport])], owner: String?) {
        (self.nodes, self.owner) = (nodes, owner)
    }

    package var problems: [Problem] {
        let failing = nodes.filter { $0.checks.contains { $0.state == .failing } }
        var problems: [Problem] = []
        if let owner, failing.contains(where: { $0.id == owner }) {
            let text =
                failing.count == nodes.count
                ? "all nodes fail a leadership check: the VIP stays on \(owner) until a node passes; fix the service or the check"
                : "the VIP's owner fails a leadership check: \(owner) keeps the VIP until another node can take over"
            problems.append(Problem(.outage, .ownerFailsCheck, text))
        }
        for node in failing {
            for check in node.checks where check.state == .failing {
                problems.append(
                    Problem(
                        .warning, .checkFails, node: node.id, of: check.name,
                        marked: "node \(node.id) fails the check \(check.name)\(scriptOutput: ": \(check.output)")",
                        hasEvent: true))
            }
        }
        return problems
    }
}

/// This node passes its checks, but is held back because they flap.
package struct CheckProbationFact: Fact {
    var failures: Int
    var waitSeconds: Int

    package let isOwn = true

    package init(failures: Int, waitSeconds: Int) { (self.failures, self.waitSeconds) = (failures, waitSeconds) }

    package var problems: [Problem] {
        let text =
            "the checks of this node are flapping: they failed \(StatusText.count(failures, "time")) within an hour, so it takes "
            + "over from a failing owner only after \(StatusText.span(Double(waitSeconds))); `triad handover` moves the VIP at once"
        return [Problem(.notice, .checksFlapping, node: Problem.thisNode, text)]
    }
}
