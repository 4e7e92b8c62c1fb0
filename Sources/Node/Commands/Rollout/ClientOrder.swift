// ClientOrder: a command's request to plan, apply or roll back a configuration, and the operator's review of its plan.
// The node parses the request as a `ChangeOrder`.

import NodeAdminAPI
import NodeConfiguration
import NodeHTTPClient
import NodeRollout
import NodeSupport
import Proxy

struct ClientOrder {
    enum Review: Equatable {
        case accepted
        /// The node has rejected the change.
        case refused(String)
        /// The operator didn't consent, or the cluster is unavailable.
        case stopped
    }

    private struct File {
        let text: String
        /// Its name in messages.
        let name: String
        /// The files that it names are looked up beside this path.
        let path: String
        let others: [CarriedFile]
        /// For `--file`: the hash of the content that the operator began with.
        var editedFrom: String?
    }

    let cluster: ClusterClient
    /// The revision that a rollback returns to.
    var revision: Int?
    var ifRevision: Int?
    /// Translates the line numbers in a refusal into those of the operator's file.
    var locate: (String) -> String = { $0 }
    private let command: String
    private let arguments: Arguments
    private var file: File?
    private var confirmSeconds = 0
    private var acceptsPlan: Bool

    init(_ arguments: Arguments, _ command: String) throws(UsageError) {
        self.command = command
        self.arguments = arguments
        acceptsPlan = arguments.has("yes")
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
            try requireSafeTransport()
            try attach(ChangeCommands.read(path), named: ChangeCommands.name(path), at: path)
        } catch {
            ChangeCommands.fail(command, "\(error)", arguments)
            return nil
        }
    }

    /// The files of `--with-files` or `--file` need TLS or loopback: a seal is only as secret as the token, which scripts send in clear text.
    func requireSafeTransport() throws(ChangeError) {
        guard arguments.has("with-files") || isEdit && arguments["file"] != nil, !cluster.isPrivate else { return }
        let remedy = "run this on a node, or set `status: { tls: true }`"
        throw ChangeError(description: "files with keys may cross the network only over TLS; \(remedy)")
    }

    /// Sets the configuration. With `--with-files`, also reads the files that it names beside `path`.
    mutating func attach(_ text: String, named name: String, at path: String) throws {
        let others = arguments.has("with-files") ? try CarriedFiles.collect(namedBy: text, file: path) : []
        file = File(text: text, name: name, path: path, others: others)
    }

    /// Sets the unchanged configuration, and the new content of a file that it names.
    mutating func attach(_ text: String, named name: String, edited: CarriedFile, from former: [UInt8]) {
        file = File(text: text, name: name, path: name, others: [edited], editedFrom: History.hash(former))
    }

    /// The relative paths of the files of `--with-files`.
    var sentPaths: [String] { file?.editedFrom == nil ? file?.others.map(\.path) ?? [] : [] }

    /// - Returns: nil if there is no response, and the reason was printed.
    func send(_ verb: ChangeRequest.Verb) -> AdminResponse? {
        var writer = JSONWriter()
        writer.object { writer in
            if let file {
                writer.field("text", file.text)
                writer.field("name", file.name)
                writer.array("files") { writer in for other in file.others { other.write(to: &writer) } }
                writer.field("editedFrom", file.editedFrom)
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
            writer.field("precedesApply", command == "apply" || isEdit)
            writer.field("cancelOnDisconnect", true)
        }
        do {
            return try AdminResponse(
                to: .configuration(ChangeRequest(verb: verb, body: writer.bytes)), command, cluster)
        } catch {
            let isUnknown = verb != .plan && error.wasSent
            let advice =
                isUnknown ? ". The change may or may not have been made; see `triad history` on another node" : ""
            ChangeCommands.fail(command, "\(error)\(advice)", arguments, isUnknown ? .unknown : .refused)
            return nil
        }
    }

    /// - Returns: the command's exit code.
    @discardableResult func print(_ response: AdminResponse) -> Int32 {
        guard response.isRefusal else { return response.print() }
        Console.error("triad \(command): \(locate(response.text))")
        return 1
    }

    // MARK: - Review

    /// Shows the plan, and prompts if it needs the operator's consent. Prints the reason for any other result than
    /// `accepted`.
    mutating func review() -> Review {
        if arguments.has("at-once") { return .accepted }
        guard let response = send(.plan) else { return .stopped }
        guard response.isOK else {
            print(response)
            var reason = response.text
            if !arguments.has("with-files"), mentionsLocalFile(response) {
                let folder = isEdit ? "the working directory" : "the configuration's directory"
                let advice = "--with-files sends the files in \(folder) to all nodes"
                Console.error(advice)
                reason += "\n\(advice)"
            }
            return response.isRefusal ? .refused(reason) : .stopped
        }
        let plan = response.json["plan"]
        if plan.isMissing { return .accepted }
        Console.out(Printable.lines(response.text))
        // The plan is void once somebody else has changed the configuration.
        ifRevision = response.json["revision"].integer
        // A person is also asked before nodes join, which an outdated file may cause.
        let members = Self.memberLines(of: plan)
        guard plan["needsConsent"].flag || !members.isEmpty && Console.canAsk, !acceptsPlan else { return .accepted }
        acceptsPlan = Console.canAsk && Console.ask(question(changing: members))
        if acceptsPlan { return .accepted }
        Console.error("triad \(command): nothing changed\(Console.canAsk ? "" : ": \(ChangeOrder.consentNeeded)")")
        return .stopped
    }

    /// Sends the change. A rollback and `--at-once` have no review, so the operator is prompted when the node asks for consent.
    /// - Returns: nil if there is no response or no consent, and the reason was printed.
    mutating func submit(_ verb: ChangeRequest.Verb) -> AdminResponse? {
        guard let response = send(verb) else { return nil }
        let plan = response.json["plan"]
        let lacksConsent = response.isRefusal && plan["needsConsent"].flag && !acceptsPlan
        guard lacksConsent, Console.canAsk, !arguments.has("json") else { return response }
        // The first line is the advice for scripts.
        Console.out(Printable.lines(String(response.text.drop { $0 != "\n" }.dropFirst())))
        ifRevision = response.json["revision"].integer
        acceptsPlan = Console.ask(
            verb == .rollback ? "Roll back? [y/N] " : question(changing: Self.memberLines(of: plan)))
        if acceptsPlan { return send(verb) }
        Console.error("triad \(command): nothing changed")
        return nil
    }

    private static func memberLines(of plan: JSONValue) -> [String] {
        plan["changes"].elements.filter { $0["kind"].text == "members" }.compactMap { $0["text"].text }
    }

    private var isEdit: Bool { command == "edit" }

    /// - Parameter members: the plan's lines about nodes that join or leave, which are easy to miss among the others.
    private func question(changing members: [String]) -> String {
        if members.isEmpty { return "Apply this change? [y/N] " }
        let outdated = "If you didn't mean to change `nodes`, your file is outdated: start from `triad show > FILE`.\n"
        return Printable.lines(members.map { "\($0).\n" }.joined()) + (isEdit ? "" : outdated)
            + "Change the nodes of the cluster? [y/N] "
    }

    /// Whether the refusal names, with the system's error for a missing file, one that `--with-files` would send.
    private func mentionsLocalFile(_ response: AdminResponse) -> Bool {
        guard let file, file.editedFrom == nil, WireText.reportsMissingFile(response.text),
            let others = try? CarriedFiles.collect(namedBy: file.text, file: file.path)
        else { return false }
        // The configuration may name only the file's directory.
        return others.contains { other in response.text.contains(other.path.prefix { $0 != "/" }) }
    }
}

extension AdminResponse {
    /// A working cluster has rejected the change before any client used it.
    var isRefusal: Bool {
        json["result"].text == ChangeOutcome.Result.refused.rawValue && status < 500 && json["canary"].isMissing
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
