// Manual: the manual page triad.json5(5) and the key reference, generated from the parser's key tables.

import NodeSupport
import Proxy

package enum ConfigurationManual {
    /// - Parameter date: the day on which the page last changed.
    package static func page(date: String) -> String {
        var lines = [
            ".TH TRIAD.JSON5 5 \(date) \"triad \(Version.text)\" \"File Formats\"",
            ".SH NAME", "triad.json5 \\- configuration file of the Triad load balancer",
            ".SH DESCRIPTION", description.map(\.roff).joined(separator: "\n.PP\n"),
        ]
        lines += [".SH EXAMPLE", ".nf"] + example.split(separator: "\n").map { String($0).roff } + [".fi"]
        lines += [".SH VALUES"]
        for (form, meaning) in forms { lines += [".TP", ".I \"\(form)\"", meaning.roff] }
        lines += [".SH KEYS"]
        for section in sections { lines += text(section) }
        lines += [".SH SEE ALSO", ".BR triad (1)"]
        return lines.joined(separator: "\n") + "\n"
    }

    /// The lines of cluster/docs/reference/keys.md.
    package static var markdown: [String] {
        var lines = ["# Configuration keys", "", "[Configuration](../configuration.md) explains how to use them.", ""]
        lines += [changeColumn, ""]
        lines += MarkdownTable.lines(["value", "format"], forms.map { [$0, $1] })
        for section in sections {
            let rows = section.listedKeys.map { key in
                let meaning = shortMeaning(of: key, in: section)
                let standard = key.isRequired ? "required" : key.standard.map { "`\($0)`" } ?? ""
                return ["`\(key.name)`", key.form, standard, key.impact.summary, meaning]
            }
            lines += ["", "## \(section.title)", "", section.about, ""]
            lines += MarkdownTable.lines(["key", "value", "default", "change", "meaning"], rows)
        }
        return lines
    }

    /// The timeouts of frontends and backends link to the top-level ones, whose descriptions they repeat.
    private static func shortMeaning(of key: DocumentedKey, in section: DocumentedSection) -> String {
        section.path.hasSuffix("[].timeouts") ? "Overrides [`timeouts.\(key.name)`](#timeouts)." : key.meaning
    }

    private static let changeColumn =
        "A key's *change* says [how `triad apply` judges a new value](../apply.md#changed-keys)."

    private static let description = [
        """
        All nodes use the same file. Its format is JSON5: JSON with comments, trailing commas and unquoted keys. An unknown key is an
        error. `triad check` lists every error with its position and a correction.
        """,
        """
        `triad apply` gives a file to all nodes. A node also reads its file at startup and on SIGHUP. An invalid file changes nothing.
        The log and the status name settings that need a restart, and nodes whose files differ.
        """,
    ]

    private static let example = """
        {
          cluster: "web",
          nodes: [
            { id: "n1", address: "10.0.0.11" },
            { id: "n2", address: "10.0.0.12" },
            { id: "n3", address: "10.0.0.13" },
          ],
          vip: { address: "10.0.0.100/32", interface: "eth0" },
          gossip: { keyFile: "gossip.key" },
          status: { tokenFile: "admin.token" },
          frontends: [ { name: "http", port: 80, backend: "api" } ],
          backends: [ {
            name: "api",
            check: { type: "http", path: "/health" },
            servers: [ { id: "api_1", address: "10.0.0.21:8080" } ],
          } ],
        }
        """

    private static let forms = [
        (
            "DURATION",
            "A number with a unit: `\"500ms\"`, `\"30s\"`, `\"5m\"`, `\"1h\"`, `\"1d\"`. `\"1m30s\"` and `\"5 minutes\"` also work."
        ),
        (
            "SIZE",
            "A number of bytes with a unit: `\"250B\"`, `\"16KiB\"`, `\"10MiB\"`. `\"10MB\"` and `\"10M\"` mean `\"10MiB\"`."
        ),
        ("RATE", "A count per second, minute or hour: `\"50/s\"`, `\"600/m\"`, `\"1000/h\"`."),
        ("PERCENT", "A whole percentage: `\"20%\"`."),
        ("PATH", "A URL path, or a file. Relative file names start at the directory of the configuration file."),
        ("NETWORK", "A CIDR block such as `\"10.0.0.0/8\"` or `\"2001:db8::/32\"`, or one address."),
        ("NAME", "Letters, digits, `_`, `-` and `.`. Names of hosts, cookies and interfaces follow their own rules."),
        (
            "[ NAME… ]",
            "A list. You can write a list of one string without the brackets. A `command` always needs them."
        ),
    ]

    private static func text(_ section: DocumentedSection) -> [String] {
        var lines = [".SS \(section.title.roff)", section.about.roff]
        for key in section.listedKeys {
            let extra = key.isRequired ? "required" : key.standard.map { "default \($0)" }
            lines += [".TP", "\\fB\(key.name)\\fR: \(key.form.roff)", key.meaning.roff]
            if let extra { lines += [".br", "(\(extra.roff))"] }
        }
        return lines
    }

    /// Every key table, except that of `rules[].unless[]`, which repeats the conditions of a rule.
    static let sections: [DocumentedSection] = [
        Configuration.keyTable.documented, Configuration.NodeEntry.keyTable.documented,
        Configuration.VIP.keyTable.documented, Configuration.VIPRoute.keyTable.documented,
        Configuration.GossipSection.keyTable.documented, Configuration.StatusSection.keyTable.documented,
        ScopedToken.keyTable.documented,
        Configuration.LeadershipSection.keyTable.documented, Configuration.LeadershipCheck.keyTable.documented,
        Configuration.CertificateFile.keyTable.documented,
        Configuration.ACMESection.keyTable.documented, Configuration.ExternalAccount.keyTable.documented,
        Configuration.DNSSection.keyTable.documented,
        Configuration.Frontend.keyTable.documented, Configuration.TLSOptions.keyTable.documented,
        CompressionSettings.keyTable.documented,
        Configuration.Route.keyTable.documented, Configuration.RequestRule.keyTable.documented,
        Configuration.RateLimit.keyTable.documented, Configuration.ForwardAuth.keyTable.documented,
        Configuration.ConnectionRule.keyTable.documented,
        Configuration.PerSource.keyTable.documented,
        Configuration.Timeouts.frontendKeyTable.documented, Configuration.Backend.keyTable.documented,
        FileSettings.keyTable.documented,
        Configuration.ServerTLS.keyTable.documented, ProbeSettings.keyTable.documented,
        ServiceCheck.Step.keyTable.documented, Configuration.Server.keyTable.documented,
        Configuration.ServerCheck.keyTable.documented, HostName.keyTable.documented,
        Configuration.StickCookie.keyTable.documented, RetrySettings.keyTable.documented,
        OutlierSettings.keyTable.documented, Configuration.Timeouts.backendKeyTable.documented,
        BackendLimits.keyTable.documented,
        ScalingRules.keyTable.documented, Configuration.DockerSection.keyTable.documented,
        Configuration.ResolversSection.keyTable.documented,
        Configuration.Timeouts.keyTable.documented,
        ProxyLimits.keyTable.documented, Configuration.LogSection.keyTable.documented,
        SyslogOptions.keyTable.documented, AccessLogSettings.keyTable.documented,
        Configuration.NotifySection.keyTable.documented, Configuration.AlertsSection.keyTable.documented,
    ]
}

/// A `KeyTable` as the page shows it.
struct DocumentedSection: Sendable {
    let path: String
    let about: String
    let keys: [DocumentedKey]

    var title: String { path.isEmpty ? "Top level" : path }

    /// The keys in the manual. Files may still set `ownRecords`, but it has no effect.
    var listedKeys: [DocumentedKey] { keys.filter { $0.name != "ownRecords" } }
}

struct DocumentedKey: Sendable {
    let name: String
    let syntax: Syntax
    let meaning: String
    /// The default, in the syntax of the configuration file.
    let standard: String?
    let isRequired: Bool
    let files: NamedFile.Kind?
    let impact: Impact
    let isOffByDefault: Bool

    var form: String { syntax.text }
}

extension KeyTable {
    var documented: DocumentedSection {
        DocumentedSection(
            path: path, about: about,
            keys: keys.map { key in
                DocumentedKey(
                    name: key.name, syntax: key.syntax, meaning: key.meaning,
                    standard: key.example == nil ? key.written(initial) : nil, isRequired: key.example != nil,
                    files: key.files, impact: key.impact, isOffByDefault: key.isOffByDefault)
            })
    }
}

extension String {
    /// This text with roff's special characters escaped and `words in backquotes` in bold.
    package var roff: String {
        var result = ""
        var isBold = false
        for character in self {
            switch character {
            case "\\": result += "\\e"
            case "-": result += "\\-"
            case "\"": result += "\\(dq"
            case "`":
                isBold.toggle()
                result += isBold ? "\\fB" : "\\fR"
            // At the start of a line, these would begin a roff request.
            case ".", "'": result += result.isEmpty || result.hasSuffix("\n") ? "\\&\(character)" : String(character)
            default: result.append(character)
            }
        }
        return result
    }
}
