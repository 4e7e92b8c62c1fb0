// ApplyCommands: `triad plan`, `apply` and `rollback`. Any node can coordinate a change.

import NodeAdminAPI
import NodeSupport

enum ApplyCommands {
    private static let file = [Subcommand.Positional(name: "FILE", values: .file)]
    private static let json = Subcommand.Option.flag("json", "print the result as JSON")
    private static let withFiles = Subcommand.Option.flag(
        "with-files",
        "also send the files that FILE names in its directory, except for tokens and gossip keys")
    static let overwrite = Subcommand.Option.flag(
        "overwrite", "discard manual edits of the nodes' configuration files")
    static let revisionOptions: [Subcommand.Option] = [
        .value("note", "TEXT", "record the reason in `triad history`"),
        .value(
            "confirm", "DURATION", "roll the change back after this time (such as 5m) unless `triad confirm` is run"),
    ]
    static let safeguardOptions: [Subcommand.Option] = [
        .flag(
            "yes", "consent to the lines of the plan that can do harm, and to replacing some servers with stopped ones"),
        .flag("no-canary", "skip the canary"),
        .flag("at-once", "skip the traffic sample, the checks of new servers and VIPs, and the canary"),
    ]
    private static let options =
        AdminCommands.options + revisionOptions + [
            .value("if-revision", "N", "refuse the change unless N is the last revision (0: there is none)"),
            overwrite, json,
        ]

    static let plan = Subcommand(
        name: "plan", summary: "show what a configuration file would change for recent traffic", positionals: file,
        options: AdminCommands.options + [withFiles, overwrite, json],
        details: [
            "Runs the nodes' samples of recent requests and connections through both configurations. Changes nothing, and sends",
            "nothing to any server. - reads the file from standard input.",
        ],
        run: { (arguments) throws(UsageError) in
            guard let order = try ClientOrder(file: arguments, "plan") else { return 1 }
            return order.send(.plan)?.print(asJSON: arguments.has("json")) ?? 1
        })

    static let apply = Subcommand(
        name: "apply", summary: "check a configuration file and apply it on all nodes", positionals: file,
        options: options + [withFiles] + safeguardOptions,
        details: [
            "Shows the plan, and prompts if the change can do harm, such as locking clients out, weakening a guard or removing nodes;",
            "a script needs --yes for that. --if-revision protects a script from an outdated file.",
            "Then every reachable node checks the file, a standby node serves one client in twenty with it (the canary), and all nodes",
            "reload. Unreachable nodes follow when they are back. Ctrl-C cancels. - reads the file from standard input.",
        ],
        run: { (arguments) throws(UsageError) in
            guard var order = try ClientOrder(file: arguments, "apply") else { return 1 }
            guard arguments.has("json") || order.review() == .accepted else { return 1 }
            return order.submit(.apply)?.print(asJSON: arguments.has("json")) ?? 1
        })

    static let rollback = Subcommand(
        name: "rollback", summary: "return all nodes to an earlier revision of the configuration",
        positionals: [.init(name: "N", required: false)],
        options: options + [
            .flag("yes", "consent to removing nodes and to weakening access control"),
            .flag("at-once", "skip the checks of the servers that the revision brings back"),
        ],
        details: [
            "N is a number from `triad history`; by default the revision before the current one. It becomes a new revision at once,",
            "without a canary. Files are restored only if a later revision replaced them and nothing changed them since.",
            "Backends keep the servers from `triad deploy`, unless you pass --overwrite.",
        ],
        run: { (arguments) throws(UsageError) in
            var order = try ClientOrder(arguments, "rollback")
            order.revision = try arguments.integer("N", in: ChangeCommands.numbers)
            return order.submit(.rollback)?.print(asJSON: arguments.has("json")) ?? 1
        })
}
