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
    /// The commands for one kind of task.
    struct Group {
        let title: String
        let commands: [Subcommand]
        /// Commands of another group that `triad help` lists first here too.
        let repeated: [Subcommand]

        init(_ title: String, repeating repeated: [Subcommand] = [], _ commands: [Subcommand]) {
            self.title = title
            self.repeated = repeated
            self.commands = commands
        }
    }

    /// In the order in which help and the manual list them.
    static let groups: [Group] = [
        Group(
            "Daily work",
            [StatusCommand.command, EventsCommand.command, RequestsCommand.command] + ChangeCommands.daily + [
                DeployCommand.command, ServerCommands.drain, ServerCommands.ready,
            ]),
        Group(
            "Set up",
            [
                ProxyCommand.command(runNode: RunCommand.run),
                InitCommand.command(advice, runNode: RunCommand.run),
                JoinCommand.command(advice, runNode: RunCommand.run),
                InviteCommand.command, RunCommand.command, ImportCommand.command, KeygenCommand.command,
            ]),
        Group("Change the configuration", [CheckCommand.command] + ChangeCommands.occasional + [AdminCommands.reload]),
        Group(
            "Manage servers, sites and containers",
            [
                ServerCommands.maint, ServerCommands.weight, ServerCommands.add, ServerCommands.remove,
                AutoscaleCommand.command, PublishCommand.command, DockerCommand.command, ContainersCommand.command,
            ]),
        Group("Manage certificates and bans", [CertificatesCommand.command] + BanCommands.all),
        Group(
            "Reboot and upgrade machines",
            EvacuateCommands.all + [
                AdminCommands.handover, RestartCommand.command, DataCheck.command,
            ]),
        Group(
            "Handle an incident", repeating: [EventsCommand.command, RequestsCommand.command],
            [WatchCommand.command, AdminCommands.retry, ForgetCommand.command, AdminCommands.forceLeader]),
        Group("Try Triad out", [Demo.command, Load.command, API.command]),
        Group(
            "Get help",
            [HelpCommand.command, ManualCommand.command, CompletionsCommand.command, VersionCommand.command]),
    ]

    /// The commands that help lists.
    static let listed: [Subcommand] = groups.flatMap(\.commands)

    static let all: [Subcommand] =
        listed + [
            RelayProcess.command, FenceProcess.command, ScoutProcess.command, ServiceCheck.command, AlertsCheck.command,
            Observer.command,
            Streams.command,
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

    static let aliases = ["--help": "help", "-h": "help", "--version": "version", "-V": "version"]
}
