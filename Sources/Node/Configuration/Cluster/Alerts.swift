// Alerts: where the cluster reports its problems, and when (`alerts`).

import Gossip
package import NodeSupport

extension Configuration {
    package struct AlertsSection: Sendable, Equatable {
        package var urls = AlertURLs()
        /// The command's absolute path, then its arguments; empty if there is none.
        package var command: [String] = []
        package var after = Duration.seconds(30)
        package var reminder = Duration.seconds(86_400)
        package var heartbeat: WebAddress?

        package static let example = "alerts: { urlsFile: \"alerts.txt\" }"

        /// Differs from that of a missing section, even if all keys have their defaults.
        static func digested(_ section: AlertsSection?) -> DigestValue {
            section.map { .text(keyTable.digested($0).word) } ?? .bytes([])
        }

        static let keyTable = KeyTable(
            "alerts",
            "One message for the whole cluster when an outage or a warning of the status begins or ends.",
            AlertsSection()
        ) {
            Key(
                "urlsFile", \.urls,
                Form("PATH", files: .secret, digested: { _ in .bytes([]) }, read: { $1.alertURLs($0) }),
                """
                A file on every node with one Apprise URL per line, such as `mailtos://…` or `ntfys://…`. The program
                `apprise` delivers each message to all of them.
                """, onChange: .untested
            ).ownToNode
            Key(
                "command", \.command, .command("the command and its arguments: command: [\"/usr/local/bin/alert\"]"),
                """
                The absolute path of a command, and its arguments. It gets each message on standard input, with the
                title in the first line, and exits with 0 if it has delivered the message.
                """, onChange: .untested)
            Key(
                "after", \.after, .duration(Duration.seconds(1)...Duration.seconds(3_600)),
                "How long a problem must last in total before it is reported. Its end is reported after ten times that.",
                onChange: .harmless)
            Key(
                "repeat", \.reminder, .duration(Duration.seconds(1)...Duration.seconds(30 * 86_400)),
                "The time between reminders while problems last.", onChange: .harmless)
            Key(
                "heartbeat", optional: \.heartbeat,
                Form("SECRET_URL", digested: { .text($0.text) }, read: { $1.heartbeatURL($0) }),
                """
                An HTTP or HTTPS URL that the leader requests every minute, unless it can't deliver alerts. An outside
                service can then alert you when the requests stop.
                """, onChange: .untested)
        }
    }
}

extension ConfigurationReader {
    mutating func alerts(_ setting: Setting) -> Configuration.AlertsSection? {
        guard let (section, fields) = object(setting, Configuration.AlertsSection.keyTable) else { return nil }
        if ["urlsFile", "command", "heartbeat"].allSatisfy({ fields.optional($0) == nil }) {
            fields.reportMissing("urlsFile", "urlsFile: \"alerts.txt\", or your own script as command", &report)
        }
        return section
    }

    fileprivate mutating func heartbeatURL(_ setting: Setting) -> WebAddress? {
        if let url = WebAddress(JSONValue(setting.value).text ?? "", allowsPlain: true) { return url }
        report.add(setting, "expected a URL such as \"https://HOST/PATH\", without a user, a password or spaces")
        return nil
    }

    fileprivate mutating func alertURLs(_ file: Setting) -> AlertURLs? {
        // An error about a file would quote the secret as its name.
        if JSONValue(file.value).text?.contains("://") == true {
            report.add(
                file, "expected the path of a file; the URLs are secrets, so write them into a file of their own")
            return nil
        }
        guard let name = file.string("the path of a file with Apprise URLs", &report) else { return nil }
        let before = report
        let urls = readAlertURLs(file, name)
        let used = inUse.paths.contains(locate(name)) ? inUse.alertURLs : nil
        guard let error = excuseCredentials(at: locate(name), since: before, isInUse: used != nil) else { return urls }
        return used ?? AlertURLs(problem: error)
    }

    private mutating func readAlertURLs(_ file: Setting, _ name: String) -> AlertURLs? {
        let remedy = "create it on every node, with one Apprise URL per line (`triad apply` sends no secrets)"
        guard let text = secretFile(file, name, remedy: remedy) else { return nil }
        let (urls, errors) = AlertURLs.parse(text)
        reportCredentials(file, at: resolve(name), errors: errors)
        return urls
    }
}
