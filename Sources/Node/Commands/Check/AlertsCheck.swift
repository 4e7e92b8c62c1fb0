// AlertsCheck: `triad check --alerts`, which sends a test message before a real problem needs the destinations.

import NodeAlerts
import NodeConfiguration
import NodeSupport

enum AlertsCheck {
    /// - Parameters:
    ///   - node: the index of the node that has this machine's address, if any.
    ///   - launcher: the `systemd-run` command that imitates the service; nil if the service isn't installed.
    static func passes(_ configuration: Configuration, on node: Int?, launcher: [String]?) -> Bool {
        guard let settings = configuration.alerts else {
            Console.error("\(configuration.file): it has no alerts; add \(Configuration.AlertsSection.example)")
            return false
        }
        let sender = SystemAlertSender(launcher: launcher ?? [])
        let origin = node.map { configuration.nodes[$0].id } ?? "a machine outside the cluster"
        let message = AlertMessage(testOf: configuration.cluster, node: origin)
        var hasFailed = false
        func report(_ name: String, error: String?, success: String) {
            if let error {
                Console.error("\(name): failed: \(error)")
                hasFailed = true
            } else {
                Console.out("\(name): \(success)")
            }
        }
        for destination in settings.destinations {
            report(destination.name, error: sender.deliver(message, to: destination), success: "sent a test message")
        }
        if let url = settings.heartbeat {
            report("alerts.heartbeat", error: sender.requestHeartbeat(url), success: "requested")
        }
        return !hasFailed
    }
}
