// KeepalivedEmail: converts keepalived's email alerts (`smtp_server`, `notification_email`, `smtp_alert`) to a `notify`
// command that sends them with curl.

import NodeConfiguration

extension KeepalivedReader {
    /// `notify` runs one command at a time, so an unreachable mail server must not hold it up for long.
    private static let secondsMax = 5

    /// Converts all lines about email. Call it after the other `notify` commands are known.
    mutating func email() {
        let settings = statements.filter { $0.keyword == "global_defs" }.flatMap(\.block).filter(\.isAboutEmail)
        func setting(_ keyword: String) -> KeepalivedStatement? { settings.last { $0.keyword == keyword } }
        let recipients = settings.filter { $0.keyword == "notification_email" }
            .flatMap { Array($0.words.dropFirst()) + $0.block.flatMap(\.words) }
        let events = emailEvents(setting)
        let outcome: ImportNote.Outcome
        if statements.contains(where: { $0.keyword.hasPrefix("include") }) {
            outcome = .notConverted(
                "included files can configure email too; paste their contents here and import again")
        } else if events.isEmpty || recipients.isEmpty || setting("smtp_server") == nil {
            outcome = .notNeeded("keepalived sends no email without smtp_alert, smtp_server and notification_email")
        } else if let command = Self.mailCommand(to: recipients, setting),
            draft.notifications.count < ImportDraft.Notification.countMax
        {
            draft.notifications.append(.init(command: command, events: events))
            outcome = .differs(
                "notify sends email on \(events.map(\.rawValue).joined(separator: ", ")), for all VIPs and servers; each node "
                    + "needs curl, and later commands wait for up to \(Self.secondsMax)s")
        } else {
            outcome = .notConverted("write a notify command that sends the email, or use cluster/alerts.yml")
        }
        for line in settings + statements.filter({ $0.keyword != "global_defs" }).flatMap(\.alerts) {
            annotate(line, taking: line.words.count, outcome, entersBlock: false)
        }
    }

    /// keepalived sends email about real servers by default, and about instances on request.
    private func emailEvents(_ setting: (String) -> KeepalivedStatement?) -> [EventKind] {
        func isOn(_ blocks: [KeepalivedStatement], default name: String, otherwise: Bool) -> Bool {
            blocks.contains { ($0.first("smtp_alert") ?? setting(name) ?? setting("smtp_alert"))?.isOn ?? otherwise }
        }
        let instances = statements.filter { ["vrrp_instance", "vrrp_sync_group"].contains($0.keyword) }
        let services = statements.filter { $0.keyword == "virtual_server" }
        let servers =
            services.flatMap(\.block).filter { $0.keyword == "real_server" }
            + services.filter { $0.first("smtp_alert") != nil }
        var events: [EventKind] = []
        if isOn(instances, default: "smtp_alert_vrrp", otherwise: false) {
            events += [.vipAcquired, .vipReleased]
            if setting("no_email_faults") == nil { events += canFault ? [.vipFailed, .checkFailed] : [.vipFailed] }
        }
        if isOn(servers, default: "smtp_alert_checker", otherwise: true) { events += [.serverUp, .serverDown] }
        return events
    }

    /// nil if a value has characters that the shell, printf or a URL would interpret.
    private static func mailCommand(to recipients: [String], _ setting: (String) -> KeepalivedStatement?) -> [String]? {
        let sender = setting("notification_email_from")?.argument ?? "triad@localhost"
        let server = setting("smtp_server")?.words.dropFirst() ?? []
        let greeting = setting("smtp_helo_name")?.argument ?? "$TRIAD_NODE"
        let values = recipients + server + [sender] + (setting("smtp_helo_name") == nil ? [] : [greeting])
        let isPlain = { (character: Character) in
            character.isASCII && (character.isLetter || character.isNumber || "@.-_+:".contains(character))
        }
        guard let host = server.first, let port = UInt16(server.dropFirst().first ?? "25"), recipients.count <= 8,
            values.allSatisfy({ (1...64).contains($0.count) && $0.allSatisfy(isPlain) })
        else { return nil }
        let head = #"Date: %s\nFrom: \#(sender)\nTo: \#(recipients.joined(separator: ", "))\nSubject: [%s] %s\n"#
        let message = #"printf '\#(head)\n%s\n' "$(/bin/date -R)" "$TRIAD_NODE" "$TRIAD_EVENT" "$TRIAD_TEXT""#
        let url = "smtp://\(host.contains(":") ? "[\(host)]" : host):\(port)/\(greeting)"
        let curl = #"/usr/bin/curl -sSg --crlf --max-time \#(secondsMax) -T - "\#(url)" "$@""#
        return ["/bin/sh", "-c", "\(message) | \(curl)", "sh", "--mail-from", sender]
            + recipients.flatMap { ["--mail-rcpt", $0] }
    }
}

extension KeepalivedStatement {
    /// Whether this line of `global_defs` configures email.
    var isAboutEmail: Bool {
        [
            "notification_email", "notification_email_from", "smtp_server", "smtp_helo_name", "smtp_connect_timeout",
            "smtp_alert", "smtp_alert_vrrp", "smtp_alert_checker", "no_email_faults",
        ].contains(keyword)
    }

    /// The `smtp_alert` lines at any depth of the block.
    fileprivate var alerts: [KeepalivedStatement] { block.flatMap { $0.keyword == "smtp_alert" ? [$0] : $0.alerts } }
    fileprivate var isOn: Bool { !["off", "false", "no"].contains(argument) }
}
