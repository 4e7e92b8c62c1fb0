// DeployCommand: `triad deploy`. The cluster runs the deploy. The command starts it, and follows it through any node.

import Glibc
import Gossip
import NodeAdminAPI
import NodeHTTPClient
import NodeStatus
package import NodeSupport
import Proxy

package struct DeployCommand {
    package static let command = Subcommand(
        name: "deploy",
        summary: "replace a backend's servers without a failed request, and return if the new ones fail",
        positionals: [.init(name: "BACKEND"), .init(name: "ADDRESS:PORT", required: false, isList: true)],
        options: [
            .value("watch", "DURATION", "compare errors for this long after the switch (30s; 0s with --back)"),
            .value("steps", "PERCENTS", "move these shares of the clients first, such as 10%,50%"),
            .value("step-time", "DURATION", "compare errors for this long at each step (1m)"),
            .value("start-timeout", "DURATION", "give up if the new servers aren't all up by then (60s)"),
            .value("drain-timeout", "DURATION", "close the sessions that remain after this time (30s)"),
            .value(
                "on-failure", "ACTION", "return to the old servers (back, the default), or halt (stop)",
                .words(["back", "stop"])),
            .value("note", "TEXT", "record a version or a reason, for the status"),
            .flag("status", "show the running or the last deploy"),
            .flag("abort", "end the running deploy, and return to the old servers"),
            .flag("finish", "accept the new servers of the running or halted deploy now"),
            .flag("back", "deploy the previous servers again"),
            .flag("forget", "delete the record that --status and --back use; the servers stay"),
            .flag("json", "print the result as JSON, and the progress to stderr"),
        ] + AdminCommands.options,
        details: [
            "Exit code 0 means that no node uses the old servers any more, so you can stop them.",
            "The deploy continues if the command or the leader dies. Run the same command again to follow it.",
            ServerCommands.comparison,
        ],
        run: { (arguments) throws(UsageError) in
            var command = try DeployCommand(arguments)
            return command.run()
        })

    /// How long the cluster may be unreachable or without a quorum.
    private static let outageMs = 30_000
    private static let detailIntervalMs = 5_000

    private let arguments: Arguments
    private var request: DeployRequest
    private let cluster: ClusterClient
    private var deploy: DeployStatus?
    private var warning: String?
    private var shownNotes: Set<String> = []
    private var inUse: [String]?
    private var detailAt: UInt64 = 0

    private init(_ arguments: Arguments) throws(UsageError) {
        let actions = DeployRequest.Action.allCases.filter { arguments.has($0.rawValue) }
        guard actions.count <= 1 else {
            throw UsageError("use only one of \(actions.map { "--\($0.rawValue)" }.listed)")
        }
        let names = Dictionary(uniqueKeysWithValues: DeployRequest.optionNames.map { ($0.field, $0.option) })
        let servers = (arguments["ADDRESS:PORT"] ?? "").split { $0.isWhitespace || $0 == "," }.map(String.init)
        for server in servers { try ServerCommands.refuseScheme(ofNew: server) }
        do {
            request = try DeployRequest(
                actions.first ?? .start, of: arguments.required("BACKEND"), servers: servers,
                options: names.compactMapValues { arguments[$0] }, label: { "--\(names[$0] ?? $0)" })
        } catch { throw UsageError(error.text) }
        request.key = String(UInt64.random(in: 0 ... .max), radix: 16)
        self.arguments = arguments
        cluster = try ClusterClient(arguments)
    }

    private mutating func run() -> Int32 {
        var giveUpAt = System.deadline(afterMs: Self.outageMs)
        var mayHaveArrived = false
        var isInOutage = false
        while true {
            var problem: String?
            do {
                let next = deploy == nil ? request : DeployRequest(.status, of: request.backend)
                let response = try AdminResponse(to: .deploy(next), "deploy", cluster)
                if let code = follow(response, &problem) { return code }
            } catch {
                guard mayHaveArrived || error.wasSent else { return end("refused", error.description) }
                problem = error.description
            }
            mayHaveArrived = true
            if let problem {
                if request.action == .status { return end("unknown", problem) }
                guard System.bootNanoseconds() < giveUpAt else { return end(unknown: problem) }
                if assign(true, to: &isInOutage) { Console.error("\(problem); still trying") }
                cluster.moveOn()
            } else {
                giveUpAt = System.deadline(afterMs: Self.outageMs)
                isInOutage = false
            }
            usleep(200_000)
        }
    }

    /// - Parameter problem: set if the response says nothing about the deploy.
    /// - Returns: the exit code, once it is known.
    private mutating func follow(_ response: AdminResponse, _ problem: inout String?) -> Int32? {
        let status = DeployStatus(response.json["deploy"])
        inUse = response.json["inUse"].isMissing ? nil : response.json["inUse"].elements.compactMap(\.text)
        if deploy == nil, response.status < 500, !response.isOK { return end("refused", response.text) }
        if response.isOK, request.action == .status || request.action == .forget {
            deploy = status
            warning = response.json["warning"].text
            return end(status?.phase.rawValue ?? "none", response.text, isOK: true)
        }
        let followedID = deploy?.id ?? 0
        guard let status, status.id >= followedID else {
            problem = response.isOK ? "\(cluster.current.text) doesn't know the deploy" : response.text
            return nil
        }
        if let deploy, deploy.id != status.id { return end(unknown: "a later deploy has replaced this one") }
        if deploy == nil { cluster.learn(response.otherNodes) }
        let isNew = deploy?.text != status.text
        deploy = status
        if assign(response.json["warning"].text, to: &warning), let warning {
            Console.error("warning: \(warning)")
        }
        for note in response.json["notes"].elements.compactMap(\.text) where shownNotes.insert(note).inserted {
            Console.error("warning: \(note)")
        }
        if response.json["alreadyUndone"].flag, status.failure.isEmpty {
            let servers = (inUse ?? []).listed(atMost: 4)
            let text = "nothing changed: the last deploy is already undone, and \(request.backend) uses \(servers)"
            return end(status.phase.rawValue, text, isOK: true)
        }
        if status.phase.isFinal || status.phase == .halted {
            let undoes = request.action == .abort || request.action == .back && status.origin != "back"
            let isOK = undoes ? status.phase == .returned || status.phase == .failed : status.failure.isEmpty
            return end(status.phase.rawValue, status.text, isOK: isOK)
        }
        guard isNew || System.bootNanoseconds() >= detailAt && !status.detail.isEmpty else { return nil }
        detailAt = System.deadline(afterMs: Self.detailIntervalMs)
        let line = isNew ? status.text : "  \(status.detail)"
        if arguments.has("json") { Console.error(line) } else { Console.out(line.printable) }
        return nil
    }

    private func end(unknown reason: String) -> Int32 {
        end(
            "unknown",
            "the result is unknown: \(reason). Keep all servers running, and see `triad deploy \(request.backend) --status`"
        )
    }

    private func end(_ result: String, _ text: String, isOK: Bool = false) -> Int32 {
        if arguments.has("json") {
            var writer = JSONWriter()
            writer.object { writer in
                writer.field("ok", isOK)
                writer.field("result", result)
                writer.field("text", text)
                writer.field("warning", warning)
                if let inUse { writer.array("inUse") { writer in for address in inUse { writer.element(address) } } }
                deploy?.write(to: &writer)
            }
            Console.out(String(decoding: writer.bytes, as: UTF8.self))
        } else if isOK {
            Console.out(text.printable)
        } else {
            Console.error("triad deploy: \(text)")
        }
        return isOK ? 0 : 1
    }
}
