// SimulatedInbox: the operator's inbox, to which all nodes deliver their alerts.

@testable import NodeAlerts
@testable import NodeSupport

final class SimulatedInbox: AlertSender, @unchecked Sendable {
    var messages: [AlertMessage] = []
    /// The nodes whose deliveries fail.
    var unreachableFrom: Set<String> = []
    var hasApprise = true
    private(set) var heartbeats = 0

    var isAllWell: Bool { messages.last { !$0.title.hasSuffix(": failover") }?.kind == .success }

    func has(_ text: String) -> Bool { messages.contains { $0.body.contains(text) } }

    func deliver(_ message: AlertMessage, to destination: AlertDestination) -> String? {
        if unreachableFrom.contains(message.node) { return "connection refused" }
        messages.append(message)
        return nil
    }

    func requestHeartbeat(_ url: WebAddress) -> String? {
        heartbeats += 1
        return nil
    }
}
