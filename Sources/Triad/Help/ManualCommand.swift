// ManualCommand: `triad manual`. Prints the manual pages triad(1) and triad.json5(5) in the man macros (groff_man(7)),
// the Markdown reference pages and the JSON Schema. All are generated from the tables that the binary uses. Any other
// page comes from the installed package. A terminal gets all pages as plain text.

import NodeConfiguration
import NodeSupport

enum ManualCommand {
    static let command = Subcommand(
        name: "manual", summary: "print a manual page, a reference page, or the JSON Schema for editors",
        positionals: [.init(name: "PAGE", required: false, values: .suggested(generatedNames))],
        details: [
            "  triad manual                read triad(1); a pipe or file gets the source for `man -l -`",
            "  triad manual triad.json5    read triad.json5(5) in the same way",
            "  triad manual quickstart     read a page of the installed manual; README lists them",
            "  triad manual keys.md        print the key reference; also commands.md, metrics.md, events.md",
            "  triad manual errors.md      print the status, cause and remedy of each error",
            "  triad manual schema.json    print the JSON Schema with which editors complete and check the file",
        ],
        run: { (arguments) throws(UsageError) in
            switch arguments["PAGE"] ?? "triad" {
            case "triad": show(page, format: RoffText.format)
            case "triad.json5": show(ConfigurationManual.page(date: date), format: RoffText.format)
            case "schema.json": Console.raw(ConfigurationSchema.text)
            case let name:
                show(try text(of: name, in: SharedFiles.path("doc/triad/cluster/docs")), format: MarkdownText.format)
            }
            return 0
        })

    private static let generatedNames =
        ["triad", "triad.json5", "schema.json"] + ReferencePage.allCases.map(\.rawValue)
    private static let pageBytesMax = 1 << 20

    /// A pipe or a file gets the source.
    private static func show(_ source: String, format: (String, _ columns: Int) -> String) {
        guard let size = Terminal.size else {
            Console.raw(source)
            return
        }
        Terminal.page(format(source, min(max(size.columns, 40), 120)))
    }

    /// A generated page, or one in the directory of the manual. The name may lack `.md`.
    static func text(of name: String, in directory: String) throws(UsageError) -> String {
        let file = name.hasSuffix(".md") ? name : "\(name).md"
        if let page = ReferencePage(rawValue: file) { return page.text }
        var known = generatedNames
        for folder in [directory, "\(directory)/reference"] {
            let pages = (Disk.names(in: folder) ?? []).filter { $0.hasSuffix(".md") }
            if pages.contains(file), let bytes = try? Disk().read("\(folder)/\(file)", limit: pageBytesMax) {
                return String(decoding: bytes, as: UTF8.self)
            }
            known += pages.sorted().map { String($0.dropLast(".md".count)) }
        }
        let hint = known == generatedNames ? " (other pages come with the package, in \(directory))" : ""
        throw UsageError("PAGE \"\(name)\": \(Nearest.suggestion(name, in: known))\(hint)")
    }

    /// The lines of cluster/docs/reference/commands.md.
    static var markdown: [String] {
        let commands = Commands.listed
        func entry(_ option: Subcommand.Option) -> String { "- `\(option.form)`: \(option.summary)" }
        // An option that many commands share is explained once.
        let entries = commands.flatMap(\.options).map(entry)
        var common: [String] = []
        for line in entries where !common.contains(line) && entries.count(where: { $0 == line }) > 2 {
            common.append(line)
        }
        var lines = ["# Commands", "", "Options that several commands share:", ""] + common
        let access = "[--url URL] [--token-file FILE]"
        lines += ["", "`[ACCESS]` stands for `\(access)`."]
        let notes = sharedNotes(of: commands)
        lines += ["", "Notes that several commands share:", ""]
        lines += notes.map { "- \($0.commands.map { "`\($0)`" }.joined(separator: ", ")): \($0.text)" }
        func describe(_ command: Subcommand) {
            let usage = command.usage.replacing(access, with: "[ACCESS]")
            lines += ["", "### triad \(command.name)", "", "`\(usage)`", "", command.summary.sentence]
            var wasVerbatim = false
            for line in command.details where !notes.contains(where: { $0.text == line }) {
                let isVerbatim = line.hasPrefix("  ")
                if isVerbatim != wasVerbatim { lines.append("") }
                wasVerbatim = isVerbatim
                lines.append(isVerbatim ? "  " + line : line)
            }
            let own = command.options.filter { !common.contains(entry($0)) }.map { option in
                let first = commands.first { $0.options.map(entry).contains(entry(option)) }?.name ?? command.name
                return first == command.name ? entry(option) : "- `\(option.form)`: see [\(first)](#triad-\(first))"
            }
            if !own.isEmpty { lines += [""] + own }
        }
        for group in Commands.groups {
            lines += ["", "## \(group.title)"]
            for command in group.commands { describe(command) }
        }
        for (title, rows) in [("Environment", variables), ("Files", files), ("Exit status", codes)] {
            lines += ["", "## \(title)", ""] + rows.map { "- `\($0)`: \($1)" }
        }
        return lines
    }

    /// The lines of help that more than two commands have, each with the names of those commands.
    private static func sharedNotes(of commands: [Subcommand]) -> [(text: String, commands: [String])] {
        var seen: Set<String> = []
        return commands.flatMap(\.details).filter { !$0.isEmpty && seen.insert($0).inserted }
            .map { line in (text: line, commands: commands.filter { $0.details.contains(line) }.map(\.name)) }
            .filter { $0.commands.count > 2 }
    }

    static var page: String {
        var lines = [
            ".TH TRIAD 1 \(date) \"triad \(Version.text)\" \"User Commands\"",
            ".SH NAME", "triad \\- replicated load balancer with automatic failover",
            ".SH SYNOPSIS", ".B triad", ".I COMMAND", ".RI [ ARGUMENTS ]",
        ]
        lines += [".SH DESCRIPTION", description.map { roff($0) }.joined(separator: "\n.PP\n")]
        for group in Commands.groups {
            lines.append(".SH \"COMMANDS: \(group.title.uppercased())\"")
            for command in group.commands { lines += section(command) }
        }
        lines.append(".SH ENVIRONMENT")
        for (name, meaning) in variables { lines += [".TP", ".B \(name)", roff(meaning)] }
        lines.append(".SH FILES")
        for (name, meaning) in files { lines += [".TP", ".I \(name)", roff(meaning)] }
        lines += [".SH EXIT STATUS"]
        for (code, meaning) in codes { lines += [".TP", ".B \(code)", roff(meaning)] }
        lines += [".SH SEE ALSO", ".BR triad.json5 (5),", ".BR ip (8),", ".BR nft (8),", ".BR systemctl (1)"]
        return lines.joined(separator: "\n") + "\n"
    }

    /// The day on which the manual pages last changed.
    static let date = "2026-12-31"

    private static let description = [
        """
        Three (or 1, 5, 7) nodes run `triad run`. They elect a leader, and only the leader owns the virtual IP address
        (VIP) that clients use. Every node forwards HTTP and TCP to the same servers, and the nodes agree on their health.
        """,
        "All nodes have the same configuration file; see triad.json5(5). Most commands query the status port of a node.",
    ]

    /// The environment variables: first the defaults of options, then the others.
    private static var variables: [(String, String)] {
        var fromOptions: [(String, String)] = []
        for option in Commands.listed.flatMap(\.options) {
            guard let name = option.variable, !fromOptions.contains(where: { $0.0 == name }) else { continue }
            fromOptions.append((name, "The default for `--\(option.name)`."))
        }
        return fromOptions + [
            (
                "TRIAD_TOKEN",
                "The admin token. Overrides `status.tokenFile` for a node. Commands use it without `--token-file`."
            ),
            ("TRIAD_CA", "A file of CA certificates with which commands verify a status port that uses TLS."),
            ("TRIAD_GOSSIP_KEY", "Overrides `gossip.keyFile`."),
            ("TRIAD_DATA", "Overrides `data`, the directory for the node's votes and the agreed state."),
            ("TRIAD_WORKERS", "Overrides `workers`, the number of threads that forward traffic."),
            ("VISUAL", "The editor of `triad edit`. It may have arguments."),
            ("EDITOR", "The same, if VISUAL isn't set. By default the first of `editor`, `nano`, `vim` and `vi`."),
            ("PAGER", "The command with which `triad manual` shows a page. By default `less`."),
        ]
    }

    private static let files = [
        ("/etc/triad/triad.json5", "The configuration of the service, the same on every node."),
        ("/etc/triad/node", "This machine's node id, written by `triad init` or `triad join`."),
        ("/etc/default/triad", "The environment of the service. TRIAD_NODE=ID sets the node id."),
        ("/var/lib/triad", "The node's votes and the agreed state (`data`). Don't edit, copy or share it."),
    ]

    private static let codes = [
        ("0", "Success."), ("1", "Failure. Standard error has the reason."), ("2", "Wrong usage."),
    ]

    private static func roff(_ text: String) -> String { text.roff }

    private static func section(_ command: Subcommand) -> [String] {
        var lines = [".SS \"\(roff(command.usage))\"", roff(command.summary.sentence)]
        var isVerbatim = false
        for line in command.details {
            let isIndented = line.hasPrefix("  ")
            if isIndented != isVerbatim { lines.append(isIndented ? ".PP\n.nf" : ".fi") }
            isVerbatim = isIndented
            lines.append(line.isEmpty ? ".PP" : roff(line))
        }
        if isVerbatim { lines.append(".fi") }
        for option in command.options {
            let value = option.value.map { " \\fI\(roff($0))\\fR" } ?? ""
            let variable = option.variable.map { " (or \($0))" } ?? ""
            lines += [".TP", "\\fB\(roff("--\(option.name)"))\\fR\(value)", roff(option.summary + variable)]
        }
        return lines
    }
}

extension String {

    /// This text as a sentence: `run a node` becomes `Run a node.`
    fileprivate var sentence: String { prefix(1).uppercased() + dropFirst() + "." }
}
