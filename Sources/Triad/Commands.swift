// Commands: the table of all commands, and the dispatcher.

import NodeCommands
import NodeConfiguration
import NodeDaemon
import NodeDemo
import NodeDockerAgent
import NodeFence
import NodeFirewall
import NodeImport
import NodeScout
import NodeSupport

enum Commands {
    /// In the order in which help lists them.
    static let all: [Subcommand] =
        [
            ProxyCommand.command(runNode: RunCommand.run),
            InitCommand.command(advice, runNode: RunCommand.run), JoinCommand.command(advice, runNode: RunCommand.run),
            InviteCommand.command,
            RunCommand.command,
            CheckCommand.command, DataCheck.command,
            ImportCommand.command,
            StatusCommand.command,
            WatchCommand.command,
            RequestsCommand.command,
        ] + AdminCommands.all + EvacuateCommands.all + BanCommands.all + ChangeCommands.all + [
            DeployCommand.command,
            CertificatesCommand.command,
            AutoscaleCommand.command,
            DockerCommand.command, ContainersCommand.command, RelayProcess.command,
            Demo.command, Load.command, API.command,
            FenceProcess.command, ScoutProcess.command, ServiceCheck.command, Observer.command, Streams.command,
            KeygenCommand.command,
            CompletionsCommand.command, ManualCommand.command,
            VersionCommand.command,
            HelpCommand.command,
        ]

    /// The warnings about a configuration that depend on this machine.
    private static let advice: InitCommand.Advice = {
        LocalFirewall.problems(of: $0, at: LocalFirewall.localNode(in: $0)) + VIPAdvice.problems(of: $0)
    }

    /// Runs the command given by the words after `triad`, and returns the exit code.
    static func run(_ words: [String]) -> Int32 {
        guard let first = words.first else {
            Console.error(HelpCommand.overview)
            return 2
        }
        let name = aliases[first] ?? first
        let rest = Array(words.dropFirst())
        // Not in the table, because its arguments are an unfinished command line that the parser would reject.
        if name == Completion.word {
            Console.raw(Completion.lines(Completion.candidates(rest)))
            return 0
        }
        guard let command = all.first(where: { $0.name == name }) else {
            let advice = ForeignWords.advice(forCommand: name)
            let what = first.hasPrefix("-") ? "option" : "command"
            Console.error("triad: unknown \(what) \"\(first)\"; \(advice)\nusage: \(HelpCommand.usage)")
            return 2
        }
        if !command.hidden, rest.contains(where: { $0 == "--help" || $0 == "-h" }) {
            Console.out(HelpCommand.text(of: command))
            return 0
        }
        do {
            return try command.run(command.parse(rest))
        } catch {
            let text = ForeignWords.error(in: rest, of: command) ?? error.text
            Console.error("triad \(name): \(text)\nusage: \(command.usage)")
            return 2
        }
    }

    /// The commands that help lists.
    static var listed: [Subcommand] { all.filter { !$0.hidden } }

    static let aliases = ["--help": "help", "-h": "help", "--version": "version", "-V": "version"]
}
