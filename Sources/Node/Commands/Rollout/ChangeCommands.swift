// ChangeCommands: the commands for the cluster-wide configuration. They can be sent to any node.

import Glibc
import NodeAdminAPI
import NodeConfiguration
import NodeRollout
package import NodeSupport
import Proxy

package enum ChangeCommands {
    // In the order in which help lists them.
    package static let daily = [EditCommand.command, show, ApplyCommands.apply, ApplyCommands.rollback]
    package static let occasional = [
        diff, ApplyCommands.plan, ExplainCommand.command, HistoryCommand.command, confirm, cancel,
    ]

    static let confirm = Subcommand(
        name: "confirm", summary: "keep a configuration that was applied with --confirm",
        options: AdminCommands.options,
        run: { (arguments) throws(UsageError) in try send(.confirm, arguments) })

    static let cancel = Subcommand(
        name: "cancel", summary: "stop the pending change of the configuration", options: AdminCommands.options,
        details: [
            "Stops a `triad apply` that is running on any node, or undoes a revision that is waiting for confirmation."
        ],
        run: { (arguments) throws(UsageError) in try send(.cancel, arguments) })

    static let show = Subcommand(
        name: "show", summary: "print the configuration that a node uses, or an earlier revision",
        positionals: [.init(name: "N", required: false)],
        options: AdminCommands.options + [
            .flag("effective", "print the file with the servers and weights that are in use"),
            .value("file", "NAME", "print a file that the configuration names, such as a list of users"),
        ],
        details: [
            "Standard error names the servers that `triad deploy`, `add`, `remove` or `weight` override. --effective writes those changes",
            "into the text, for version control or a backup; applying it has no effect on clients. It is refused while a deploy runs.",
        ],
        run: { (arguments) throws(UsageError) in
            let revision = try arguments.integer("N", in: numbers)
            let isEffective = arguments.has("effective")
            if isEffective, revision != nil { throw UsageError("--effective describes the servers in use now; omit N") }
            let cluster = try ClusterClient(arguments)
            if let name = arguments["file"] {
                if isEffective || revision != nil {
                    throw UsageError("--file prints the file in use; omit N and --effective")
                }
                return printFile(name, cluster)
            }
            guard let shown = fetch(revision, isEffective: isEffective, "show", cluster) else { return 1 }
            Console.raw(Terminal.size == nil ? shown.text : Printable.lines(shown.text))
            printNotes(of: shown, "show")
            return 0
        })

    static let diff = Subcommand(
        name: "diff", summary: "show the lines in which a file differs from the configuration in use",
        positionals: [.init(name: "FILE", values: .file)], options: AdminCommands.options,
        details: [
            "Prints a unified diff (`diff -u`), or nothing if there is no difference. The exit code is 0 in both cases.",
            "It compares files. Standard error names the servers that commands override, and `triad plan` shows the effect on them.",
        ],
        run: { (arguments) throws(UsageError) in
            let file = arguments.required("FILE")
            do {
                // The node shows its text without a byte-order mark.
                let fresh = try SavedText.decode(Array(read(file).utf8))
                guard let shown = fetch(nil, "diff", try ClusterClient(arguments)) else { return 1 }
                defer { printNotes(of: shown, "diff") }
                if shown.text == fresh { return 0 }
                return try TextComparison.print(shown.text, named: "in use", with: fresh, named: name(file))
            } catch let problem as UsageError {
                throw problem
            } catch {
                Console.error("triad diff: \(error)")
                return 1
            }
        })

    static let numbers = 1...Int(Int32.max)

    /// Prints an error of the command itself, in the format that was asked for.
    static func fail(
        _ command: String, _ text: String, _ arguments: Arguments, _ result: ChangeOutcome.Result = .refused
    ) {
        guard arguments.has("json") else { return Console.error("triad \(command): \(text)") }
        Console.raw(String(decoding: ChangeOutcome(result: result, status: 503, text: text).json, as: UTF8.self))
    }

    private static func send(_ verb: ChangeRequest.Verb, _ arguments: Arguments) throws(UsageError) -> Int32 {
        var writer = JSONWriter()
        writer.object { $0.field("from", Environment.user) }
        return try AdminCommands.send(
            .configuration(ChangeRequest(verb: verb, body: writer.bytes)), verb.rawValue, arguments)
    }

    /// - Returns: nil if the request failed, and the reason was printed.
    static func fetch(
        _ revision: Int?, isEffective: Bool = false, _ name: String, _ cluster: ClusterClient
    ) -> AdminResponse? {
        var writer = JSONWriter()
        writer.object { writer in
            if let revision { writer.field("revision", revision) }
            if isEffective { writer.field("effective", true) }
        }
        let request = AdminRequest.configuration(ChangeRequest(verb: .show, body: writer.bytes))
        do {
            let response = try AdminResponse(to: request, name, cluster)
            if response.isOK { return response }
            response.print()
        } catch {
            Console.error("triad \(name): \(error)")
        }
        return nil
    }

    /// - Returns: the command's exit code.
    private static func printFile(_ name: String, _ cluster: ClusterClient) -> Int32 {
        do {
            let bytes = try ClusterFile(name, "show", cluster).bytes
            if Terminal.size != nil {
                return Console.raw(Printable.lines(String(decoding: bytes, as: UTF8.self))) ? 0 : 1
            }
            // A body may be an image.
            var rest = bytes
            while !rest.isEmpty {
                let count = write(STDOUT_FILENO, rest, rest.count)
                guard count > 0 else { throw DiskError(call: "write", path: "standard output", code: errno) }
                rest.removeFirst(count)
            }
            return 0
        } catch {
            Console.error("triad show: \(error)")
            return 1
        }
    }

    private static func printNotes(of response: AdminResponse, _ name: String) {
        for note in response.json["notes"].elements.compactMap(\.text) {
            Console.error("triad \(name): \(Printable.lines(note))")
        }
    }

    static func name(_ file: String) -> String { file == "-" ? "standard input" : file }

    /// A file's text, byte for byte where it is UTF-8.
    static func read(_ file: String) throws -> String {
        let bytes = try Disk().read(file == "-" ? "/dev/stdin" : file, limit: JSON5.Limit.bytes)
        return try String(validating: bytes, as: UTF8.self) ?? SavedText.decode(bytes)
    }
}
