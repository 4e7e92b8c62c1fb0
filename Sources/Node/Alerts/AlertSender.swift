// AlertSender: runs Apprise or the operator's command, and requests the heartbeat URL. All calls block, and no error
// contains a URL's secret.

import NodeConfiguration
import NodeHTTPClient
package import NodeSupport
import Proxy

package protocol AlertSender: Sendable {
    var hasApprise: Bool { get }
    /// - Returns: why the delivery failed.
    func deliver(_ message: AlertMessage, to destination: AlertDestination) -> String?
    /// - Returns: why the request failed.
    func requestHeartbeat(_ url: WebAddress) -> String?
}

package struct SystemAlertSender: AlertSender {
    package static let appriseAdvice =
        "apprise is not installed, or not in the service's PATH; `triad manual alerts` shows how to install it"

    private static let timeout = Duration.seconds(60)
    private static let heartbeatTimeoutMs = 10_000
    /// Takes the URL from the first line of input. Other users can read a command line, and a transient unit's environment.
    private static let appriseScript = "read -r APPRISE_URLS && export APPRISE_URLS && exec apprise \"$@\""

    private let launcher: [String]

    /// - Parameter launcher: a `systemd-run` command that imitates the service.
    package init(launcher: [String] = []) { self.launcher = launcher }

    package var hasApprise: Bool { Subprocess.find("apprise") != nil }

    package func deliver(_ message: AlertMessage, to destination: AlertDestination) -> String? {
        switch destination {
        case .command(let command):
            let variables = ["TRIAD_CLUSTER=\(message.cluster)", "TRIAD_NODE=\(message.node)"]
            return Self.error(of: job(command, variables, input: "\(message.title)\n\(message.body)\n").run())
        case .url(let url, _): return runApprise(message, url)
        }
    }

    package func requestHeartbeat(_ url: WebAddress) -> String? {
        let request = clientRequest(url.path, host: url.authority, [("User-Agent", "triad/\(Version.text)")])
        do {
            let tls = url.isPlain ? nil : try TLSClient(TLSClientSettings(name: url.host))
            let call = HTTPCall(timeoutMs: Self.heartbeatTimeoutMs, readsBody: false)
            let status = try call.send(request, to: HostName(name: url.host, port: url.port), over: tls).status
            return 200..<300 ~= status ? nil : "the response has status \(status)"
        } catch {
            return "\(error)"
        }
    }

    private func runApprise(_ message: AlertMessage, _ url: AlertURL) -> String? {
        let options = ["--verbose", "--notification-type=\(message.kind)", "--title=\(message.title)"]
        // Apprise would load plugins from the home directory, and keep a cache there.
        var job = job(
            ["/bin/sh", "-c", Self.appriseScript, "sh"] + options, ["HOME=/dev/null", "PYTHONUTF8=1"],
            input: "\(url.text)\n\(message.body)\n")
        job.isQuestion = true
        let (end, output) = job.runKeepingOutput()
        guard let error = Self.error(of: end) else { return nil }
        if error.contains("apprise: not found") { return Self.appriseAdvice }
        // Its log lines are `TIME - LEVEL - TEXT`, and the first complaint has the cause.
        // Newer versions also complain that they have no cache.
        let lines = output.split(whereSeparator: \.isNewline).filter { !$0.contains("persistent storage") }.map {
            $0.split(separator: " - ", maxSplits: 2)
        }
        let complaint = lines.first { $0.count == 3 && ["WARNING", "ERROR"].contains($0[1]) }?.last
        let isSlack = url.scheme == "slack" || url.text.contains("//hooks.slack.com/")
        let advice = isSlack ? "; for Slack, use Apprise from PyPI: version 1.2 fails although it has delivered" : ""
        return "apprise: \(url.redacting(complaint.map(String.init) ?? error).printable)\(advice)"
    }

    private func job(_ command: [String], _ variables: [String], input: String) -> EventJob {
        // systemd expands variables in arguments.
        let launched = launcher + variables.map { "--setenv=\($0)" } + command.map { $0.replacing("$", with: "$$") }
        return EventJob(
            command: launcher.isEmpty ? command : launched, timeoutMs: Self.timeout.wholeMilliseconds,
            environment: variables + [Subprocess.pathEntry], input: Array(input.utf8))
    }

    private static func error(of end: EventJob.End) -> String? {
        switch end {
        case .done: nil
        case .failed(let reason): reason
        case .killed: "it was killed after \(Quantity.textInSeconds(timeout))"
        }
    }
}
