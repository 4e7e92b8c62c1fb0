// HelpCommand: `triad help [COMMAND]`, generated from the table of commands.

import NodeSupport

enum HelpCommand {
    static let usage = "triad COMMAND [ARGUMENTS] (`triad help` lists the commands)"

    static let command = Subcommand(
        name: "help", summary: "list the commands, or show the help for one command",
        positionals: [.init(name: "COMMAND", required: false, values: .command)],
        run: { arguments throws(UsageError) in try run(arguments) })

    private static func run(_ arguments: Arguments) throws(UsageError) -> Int32 {
        guard let name = arguments["COMMAND"] else {
            Console.out(overview)
            return 0
        }
        guard let command = Commands.all.first(where: { $0.name == name }) else {
            throw UsageError(
                "unknown command \"\(name)\"; " + ForeignWords.advice(forCommand: name))
        }
        Console.out(text(of: command))
        return 0
    }

    /// All commands with their summaries, by task.
    static var overview: String {
        var lines = [
            "triad \(Version.text): a replicated load balancer with automatic failover", "",
            "usage: triad COMMAND [ARGUMENTS]",
        ]
        let width = (Commands.listed.map(\.name.count).max() ?? 0) + 2
        for group in Commands.groups {
            lines += ["", "\(group.title):"]
            lines += (group.repeated + group.commands).map { "  \(padded($0.name, width))\($0.summary)" }
        }
        lines += ["", "`triad help COMMAND` explains a command. Exit codes: 0 success, 1 failure, 2 usage error."]
        return lines.joined(separator: "\n")
    }

    /// One command in full.
    static func text(of command: Subcommand) -> String {
        let summary = command.summary.prefix(1).uppercased() + command.summary.dropFirst()
        var lines = ["usage: \(command.usage)", "", "\(summary)."]
        if !command.details.isEmpty { lines += [""] + command.details }
        if !command.options.isEmpty {
            lines.append("")
            let width = (command.options.map(\.form.count).max() ?? 0) + 2
            for option in command.options {
                let variable = option.variable.map { " (or \($0))" } ?? ""
                let text = wrapped(option.summary + variable, columns - width - 2)
                for (number, line) in text.enumerated() {
                    lines.append("  \(padded(number == 0 ? option.form : "", width))\(line)")
                }
            }
        }
        return lines.joined(separator: "\n")
    }

    private static let columns = 118

    /// Wraps text at spaces into lines of at most `width` characters. Longer words aren't split.
    static func wrapped(_ text: String, _ width: Int) -> [String] {
        var lines = [""]
        for word in text.split(separator: " ") {
            let last = lines[lines.count - 1]
            if !last.isEmpty, last.count + 1 + word.count > width {
                lines.append(String(word))
            } else {
                lines[lines.count - 1] = last.isEmpty ? String(word) : "\(last) \(word)"
            }
        }
        return lines
    }

    private static func padded(_ text: String, _ width: Int) -> String {
        text + String(repeating: " ", count: max(0, width - text.count))
    }
}
