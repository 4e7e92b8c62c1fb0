// ApplyCommands: `triad plan`, `apply` and `rollback`. Any node can coordinate a change.

import Glibc
import NodeAdminAPI
import NodeConfiguration
import NodeRollout
import NodeSupport
import Proxy

enum ApplyCommands {
    private static let file = [Subcommand.Positional(name: "FILE", values: .file)]
    private static let json = Subcommand.Option.flag("json", "print the result as JSON")
    private static let withFiles = Subcommand.Option.flag(
        "with-files",
        "also send the files that FILE names in its directory, except for tokens and gossip keys")
    private static let overwrite = Subcommand.Option.flag(
        "overwrite", "discard manual edits of the nodes' configuration files")
    private static let options =
        AdminCommands.options + [
            .value("note", "TEXT", "record the reason in `triad history`"),
            .value(
                "confirm", "DURATION", "roll the change back after this time (such as 5m) unless `triad confirm` is run"
            ),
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
            guard let order = try Order(file: arguments, "plan") else { return 1 }
            return order.send(.plan, arguments)?.print(asJSON: arguments.has("json")) ?? 1
        })

    static let apply = Subcommand(
        name: "apply", summary: "check a configuration file and apply it on all nodes", positionals: file,
        options: options + [
            withFiles,
            .flag(
                "yes",
                "consent to the lines of the plan that can do harm, and to replacing some servers with stopped ones"),
            .flag("no-canary", "skip the canary"),
            .flag("at-once", "skip the plan, the checks of new servers and VIPs, and the canary"),
        ],
        details: [
            "Shows the plan, and prompts if the change can do harm, such as locking clients out or weakening a guard; a script needs --yes for that.",
            "Only a terminal is asked before nodes join or leave; --if-revision protects a script from an outdated file.",
            "Then every reachable node checks the file, a standby node serves one client in twenty with it (the canary), and all nodes",
            "reload. Unreachable nodes follow when they are back. Ctrl-C cancels. - reads the file from standard input.",
        ],
        run: { (arguments) throws(UsageError) in
            guard var order = try Order(file: arguments, "apply") else { return 1 }
            if !arguments.has("at-once"), !arguments.has("json"), !review(&order, arguments) { return 1 }
            return order.send(.apply, arguments)?.print(asJSON: arguments.has("json")) ?? 1
        })

    static let rollback = Subcommand(
        name: "rollback", summary: "return all nodes to an earlier revision of the configuration",
        positionals: [.init(name: "N", required: false)],
        options: options + [.flag("at-once", "skip the checks of the servers that the revision brings back")],
        details: [
            "N is a number from `triad history`; by default the revision before the current one. It becomes a new revision at once,",
            "without a plan or a canary. Files are restored only if a later revision replaced them and nothing changed them since.",
            "Backends keep the servers from `triad deploy`, unless you pass --overwrite.",
        ],
        run: { (arguments) throws(UsageError) in
            var order = try Order(arguments, "rollback")
            order.revision = try arguments.integer("N", in: ChangeCommands.numbers)
            return order.send(.rollback, arguments)?.print(asJSON: arguments.has("json")) ?? 1
        })

    /// The warning about a plan from a node whose version doesn't compare keys; nil for other responses.
    static func notice(about response: JSONValue) -> String? {
        guard !response["plan"].isMissing, response["plan"]["keys"].isMissing else { return nil }
        return "this node runs an earlier version of Triad, which doesn't list the changed keys or ask for consent "
            + "to harmful ones. For those checks, ask an upgraded node: run the command there, or use --url"
    }

    /// Shows the plan, and prompts if it needs the operator's consent.
    /// - Returns: false if the command ends here.
    private static func review(_ order: inout Order, _ arguments: Arguments) -> Bool {
        guard let response = order.send(.plan, arguments) else { return false }
        if response.status == 404 || response.status == 413 {
            Console.error("triad apply: no plan, because the node runs an earlier version of Triad")
            return true
        }
        guard response.isOK else {
            response.print()
            if !arguments.has("with-files"), mentionsLocalFile(response, order, arguments) {
                Console.error("--with-files sends the files in the configuration's directory to all nodes")
            }
            return false
        }
        let plan = response.json["plan"]
        if plan.isMissing { return true }
        Console.out(Printable.lines(response.text))
        // The plan is void once somebody else has changed the configuration.
        order.ifRevision = response.json["revision"].integer
        // An outdated copy of the file would remove nodes. Scripts change members without --yes, so only a person is asked.
        let members = plan["changes"].elements.filter { $0["kind"].text == "members" }.compactMap { $0["text"].text }
        guard plan["needsConsent"].flag || !members.isEmpty && Console.canAsk, !order.acceptsPlan else { return true }
        order.acceptsPlan = Console.canAsk && Console.ask(question(changing: members))
        if !order.acceptsPlan {
            Console.error("triad apply: nothing changed\(Console.canAsk ? "" : ": \(ChangeOrder.consentNeeded)")")
        }
        return order.acceptsPlan
    }

    /// - Parameter members: the plan's lines about nodes that join or leave, which are easy to miss among the others.
    private static func question(changing members: [String]) -> String {
        if members.isEmpty { return "Apply this change? [y/N] " }
        return Printable.lines(members.map { "\($0).\n" }.joined())
            + "If you didn't mean to change `nodes`, your file is outdated: start from `triad show > FILE`.\n"
            + "Change the nodes of the cluster? [y/N] "
    }

    /// Whether the refusal names, with the system's error for a missing file, one that `--with-files` would send.
    private static func mentionsLocalFile(_ response: AdminResponse, _ order: Order, _ arguments: Arguments) -> Bool {
        guard let text = order.file?.text, response.text.contains(System.explain(ENOENT)),
            let files = try? CarriedFiles.collect(namedBy: text, file: arguments.required("FILE"))
        else { return false }
        // The configuration may name only the file's directory.
        return files.contains { file in response.text.contains(file.path.prefix { $0 != "/" }) }
    }

    /// The body of a request, which `ChangeOrder` parses.
    private struct Order {
        let command: String
        let cluster: ClusterClient
        var file: (name: String, text: String, others: [CarriedFile])?
        var revision: Int?
        var ifRevision: Int?
        var confirmSeconds = 0
        var acceptsPlan: Bool

        init(_ arguments: Arguments, _ command: String) throws(UsageError) {
            (self.command, acceptsPlan) = (command, arguments.has("yes"))
            cluster = try ClusterClient(arguments)
            ifRevision = try arguments.integer("if-revision", in: 0...ChangeCommands.numbers.upperBound)
            guard let text = arguments["confirm"] else { return }
            guard let span = Quantity.duration(text), (Duration.seconds(1)...Duration.seconds(86_400)).contains(span)
            else { throw UsageError("--confirm \(text): a time from 1s to 1d is needed, such as 5m") }
            confirmSeconds = Int(span.components.seconds)
        }

        /// nil: the files can't be read, and the reason was printed.
        init?(file arguments: Arguments, _ command: String) throws(UsageError) {
            try self.init(arguments, command)
            let path = arguments.required("FILE")
            do {
                if arguments.has("with-files"), !cluster.isPrivate {
                    let remedy = "run this on a node, or set `status: { tls: true }`"
                    throw ChangeError(description: "files with keys would cross the network in clear text; \(remedy)")
                }
                let text = try ChangeCommands.read(path)
                let others = arguments.has("with-files") ? try CarriedFiles.collect(namedBy: text, file: path) : []
                file = (ChangeCommands.name(path), text, others)
            } catch {
                ChangeCommands.fail(command, "\(error)", arguments)
                return nil
            }
        }

        func send(_ verb: ChangeRequest.Verb, _ arguments: Arguments) -> AdminResponse? {
            var writer = JSONWriter()
            writer.object { writer in
                if let file {
                    writer.field("text", file.text)
                    writer.field("name", file.name)
                    writer.array("files") { writer in for other in file.others { other.write(to: &writer) } }
                }
                writer.field("revision", revision)
                writer.field("ifRevision", ifRevision)
                writer.field("note", arguments["note"] ?? "")
                writer.field("from", Environment.user)
                writer.field("confirmSeconds", confirmSeconds)
                writer.field("overwrite", arguments.has("overwrite"))
                writer.field("atOnce", arguments.has("at-once"))
                writer.field("noCanary", arguments.has("no-canary"))
                writer.field("yes", acceptsPlan)
                writer.field("precedesApply", command == "apply")
                writer.field("cancelOnDisconnect", true)
            }
            do {
                let response = try AdminResponse(
                    to: .configuration(ChangeRequest(verb: verb, body: writer.bytes)), command, cluster)
                if verb == .plan || arguments.has("json"), let notice = ApplyCommands.notice(about: response.json) {
                    Console.error("triad \(command): \(notice)")
                }
                return response
            } catch {
                let isUnknown = verb != .plan && error.wasSent
                let advice =
                    isUnknown ? ". The change may or may not have been made; see `triad history` on another node" : ""
                ChangeCommands.fail(command, "\(error)\(advice)", arguments, isUnknown ? .unknown : .refused)
                return nil
            }
        }
    }
}

extension CarriedFile {
    fileprivate func write(to writer: inout JSONWriter) {
        writer.object { writer in
            writer.field("path", path)
            writer.field("mode", mode)
            writer.field("base64", Base64.encode(bytes))
        }
    }
}
