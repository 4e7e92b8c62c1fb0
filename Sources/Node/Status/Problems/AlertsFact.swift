// AlertsFact: reasons why an alert of this node may reach nobody.

import NodeSupport

package struct AlertsFact: Fact {
    var node: String
    /// Why no URL can be used, with the remedy.
    package var obstacle: String?
    /// The destinations whose last delivery failed.
    package var failing: [String] = []
    package var isHeartbeatFailing = false
    /// The nodes with other URLs.
    package var differing: [String] = []

    package init(node: String) { self.node = node }

    package var shared: [Problem] {
        // A sender's output may contain secrets, so only the log has it.
        let remedy = "look for `alerts:` in its log, test with `triad check FILE --alerts`"
        let failure = "sending to \(failing.listed) failed; \(remedy), and run `triad reload` there to retry at once"
        var problems: [Problem] = []
        if let cause = obstacle ?? (failing.isEmpty ? nil : failure) {
            problems.append(Problem(.warning, "this node can't deliver alerts: \(cause)"))
        }
        // The outside service raises this alarm itself.
        if isHeartbeatFailing {
            problems.append(Problem(.notice, "this node can't request alerts.heartbeat: \(remedy)"))
        }
        return problems
    }

    package var problems: [Problem] {
        let text =
            "the nodes have different alert URLs: those of \(differing.listed) differ from those of \(node); give every "
            + "node the same alerts.urlsFile, and run `triad reload` there"
        return shared + (differing.isEmpty ? [] : [Problem(.warning, text)])
    }
}
