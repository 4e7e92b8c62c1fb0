// Log: the node's own log (`log`) and the access log (`log.access`).

import NodeSupport
package import Proxy

extension Configuration {
    package struct LogSection: Sendable, Equatable {
        package var level: Level = .info
        package var format = Format.text
        /// A syslog receiver that gets events in addition to stderr.
        package var receiver: SyslogReceiver?
        package var syslog = SyslogOptions()
        /// nil: requests aren't logged.
        package var access: AccessLogSettings?
        /// Whether the workers keep recent requests in memory.
        package var keepsRequests = true
        /// How long failed requests stay on disk; nil: they aren't written.
        package var keep: Duration?

        /// The format of the event log.
        package enum Format: String, Sendable, Equatable, CaseIterable { case text, json }

        package enum Level: String, Sendable, Equatable, CaseIterable, Comparable {
            case debug, info, warning, error

            package static func < (left: Level, right: Level) -> Bool { left.rank < right.rank }

            private var rank: Int {
                switch self {
                case .debug: 0
                case .info: 1
                case .warning: 2
                case .error: 3
                }
            }
        }

        static let keyTable = KeyTable("log", "The node's event log, which goes to standard error.", LogSection()) {
            Key("level", \.level, .choice("level"), "The minimum severity of logged events.", onChange: .harmless)
            Key(
                "format", \.format, .choice("format"), "Logs each event as a line of text or as a JSON object.",
                onChange: .harmless)
            Key(
                "to", optional: \.receiver, .syslogReceiver,
                "A syslog receiver that gets events in addition to standard error. `\"syslog\"` is the local syslog daemon. Under systemd, standard error already reaches the journal, so `\"syslog\"` logs each event twice.",
                onChange: .harmless
            )
            Key(
                "syslog", object: \.syslog, SyslogOptions.keyTable,
                "The format of syslog messages, for events and for the access log.", onChange: .harmless)
            Key(
                "access", optionalObject: \.access, AccessLogSettings.keyTable, "The access log. Off by default.",
                onChange: .trial)
            Key(
                "requests", \.keepsRequests, .flag,
                "Keeps recent requests in memory, for `triad requests` and the status page. `false` also erases them, with all copies.",
                onChange: .harmless)
            Key(
                "keep", optional: \.keep, .duration(.seconds(1)...(.seconds(365 * 86_400))),
                "Keeps failed requests on disk for this long, such as `\"7d\"`, so that they survive a restart of all nodes. By default no request is written to disk, and removing the key deletes the saved ones.",
                onChange: .harmless)
        }
    }
}

extension SyslogOptions {
    static let keyTable = KeyTable("log.syslog", "The format of syslog messages.", SyslogOptions()) {
        Key(
            "format", \.format, .choice("format"),
            "The syslog protocol. Use `rfc3164` for old receivers. The local syslog daemon always gets `rfc3164`.",
            onChange: .harmless)
        Key("facility", \.facility, .choice("facility"), "The syslog facility.", onChange: .harmless)
    }
}

extension SyslogReceiver {
    /// `syslog://10.0.0.5:514`, or `syslog+tcp://` before the address; nil when it is something else.
    fileprivate init?(_ text: String) {
        let parts = text.split(separator: "://", maxSplits: 1, omittingEmptySubsequences: false)
        guard parts.count == 2,
            let address = SocketAddress(String(parts[1])) ?? SocketAddress(address: String(parts[1]), port: 514),
            address.port > 0
        else { return nil }
        switch parts[0] {
        case "syslog": self = .udp(address)
        case "syslog+tcp": self = .tcp(address)
        default: return nil
        }
    }

    fileprivate var text: String {
        switch self {
        case .local: "syslog"
        case .udp(let address): "syslog://\(address)"
        case .tcp(let address): "syslog+tcp://\(address)"
        }
    }
}

extension Form where Value == SyslogReceiver {
    fileprivate static var syslogReceiver: Form {
        Form(
            .either([.words(["syslog"]), "\"syslog://IP:PORT\"", "\"syslog+tcp://IP:PORT\""]),
            digested: { .text($0.text) }
        ) {
            setting, reader in
            setting.string("a syslog receiver, such as \"syslog://10.0.0.5:514\"", &reader.report).flatMap {
                reader.syslogReceiver($0, setting)
            }
        }
    }
}

extension ConfigurationReader {
    fileprivate mutating func syslogReceiver(_ text: String, _ setting: Setting) -> SyslogReceiver? {
        if text == "syslog" { return .local }
        if let receiver = SyslogReceiver(text) { return receiver }
        report.add(
            setting,
            "\(setting.shown) isn't a syslog receiver; write \"syslog\" for the local daemon, \"syslog://10.0.0.5:514\" "
                + "for UDP or \"syslog+tcp://10.0.0.5:601\" for TCP, with an IP address")
        return nil
    }
}

extension AccessLogSettings {
    private static let targetExample =
        "\"stderr\", \"stdout\", a syslog receiver or a file: to: \"/var/log/triad/access.log\""

    static let keyTable = KeyTable(
        "log.access", "The access log has one line per request, or per connection in mode `tcp`.",
        AccessLogSettings(target: .stderr)
    ) {
        Key(
            "to", \.target,
            Form(
                .either([.words(["stderr", "stdout"]), "PATH", Form<SyslogReceiver>.syslogReceiver.syntax]),
                files: .log, digested: { .text("\($0)") }
            ) {
                setting, reader in
                switch setting.string(targetExample, &reader.report) {
                case "stderr": .stderr
                case "stdout": .stdout
                case let text? where text.hasPrefix("syslog"): reader.syslogReceiver(text, setting).map { .syslog($0) }
                case let path?: .file(Disk.absolute(reader.locate(path)))
                case nil: nil
                }
            },
            "The destination: a standard stream, a file, or a syslog receiver as in `log.to`. SIGUSR1 reopens the file after log rotation.",
            onChange: .trial,
            required: "the destination: \(targetExample)")
        Key(
            "format", \.style, .choice("format"),
            "The line format. `haproxy` matches haproxy's `httplog` and `tcplog`.", onChange: .harmless
        )
        Key("query", \.keepsQuery, .flag, "Includes the query string in logged URLs.", onChange: .harmless)
    }
}
