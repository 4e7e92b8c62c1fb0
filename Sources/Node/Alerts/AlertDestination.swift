// AlertDestination: one recipient of alerts: the command, or a URL for Apprise.

package import NodeConfiguration

package enum AlertDestination: Sendable, Equatable {
    package static let countMax = AlertURLs.countMax + 1

    case command([String])
    /// - Parameter number: its position in the file, from 1.
    case url(AlertURL, number: Int)

    /// Has no secret.
    package var name: String {
        switch self {
        case .command: "alerts.command"
        case .url(let url, let number): "URL \(number) (\(url.scheme))"
        }
    }

    /// A URL stays the same recipient when its position changes.
    func isSameRecipient(as other: AlertDestination) -> Bool {
        if case .url(let url, _) = self, case .url(url, _) = other { return true }
        return self == other
    }

    /// A wire format: see `AlertMachine.Standing`.
    var index: Int {
        switch self {
        case .command: 0
        case .url(_, let number): number
        }
    }

    var bit: UInt64 { 1 << index }
}

extension Configuration.AlertsSection {
    package var destinations: [AlertDestination] {
        let urls = zip(urls.all, 1...).map { AlertDestination.url($0, number: $1) }
        return command.isEmpty ? urls : urls + [.command(command)]
    }
}
