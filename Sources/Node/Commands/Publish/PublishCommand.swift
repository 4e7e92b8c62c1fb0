// PublishCommand: `triad publish` puts a folder on all nodes as a backend's next release, and manages the kept releases.

import Gossip
import NodeAdminAPI
import NodeConfiguration
import NodeHTTPClient
import NodeSites
package import NodeSupport
import Proxy

package struct PublishCommand {
    package static let command = Subcommand(
        name: "publish", summary: "put a static site on all nodes, and switch to it at once",
        positionals: [.init(name: "BACKEND"), .init(name: "FOLDER", required: false, values: .file)],
        options: [
            .value("note", "TEXT", "record a version or a reason, for the status"),
            .flag("status", "list the kept releases"),
            .flag("back", "return to the previous release, and delete the current one"),
            .flag("forget", "delete all releases but the current one from every node"),
            .flag("json", "print the result as JSON"),
        ] + AdminCommands.options,
        details: [
            "BACKEND needs `files` in the configuration. Exit code 0 means that the release is live.",
            "Only content that the backend's releases lack is sent. The last \(ReleaseList.keptMax) releases are kept.",
            "Names that begin with a dot are left out, except `.well-known`. Links that leave FOLDER, special files and",
            "secrets are refused. Compressed text waits in $TMPDIR or /var/tmp until it is sent.",
        ],
        run: { (arguments) throws(UsageError) in
            var command = try PublishCommand(arguments)
            return command.run()
        })

    private static let flags = ["status", "back", "forget"]
    private static let leftOutShownMax = 8

    private let arguments: Arguments
    private let backend: String
    private let cluster: ClusterClient
    private var client: PublishClient
    private var report = PublishReport()

    private init(_ arguments: Arguments) throws(UsageError) {
        try Self.check(arguments)
        self.arguments = arguments
        backend = arguments.required("BACKEND")
        cluster = try ClusterClient(arguments)
        client = PublishClient(backend, cluster)
    }

    static func check(_ arguments: Arguments) throws(UsageError) {
        let backend = arguments.required("BACKEND")
        guard Limits.isName(backend) else {
            throw UsageError("\"\(backend.printable)\" isn't a backend's name; name the backend first, then the folder")
        }
        let hasFolder = arguments["FOLDER"] != nil
        let actions = (hasFolder ? ["FOLDER"] : []) + flags.filter(arguments.has).map { "--\($0)" }
        if actions.isEmpty { throw UsageError("name the FOLDER to publish, or use --status, --back or --forget") }
        if actions.count > 1 { throw UsageError("use only one of \(actions.listed)") }
        guard let note = arguments["note"] else { return }
        if !hasFolder { throw UsageError("--note describes a new release, so it needs a FOLDER") }
        if note.utf8.count > Release.noteBytesMax {
            throw UsageError("--note has more than \(Release.noteBytesMax) bytes; shorten it")
        }
    }

    private mutating func run() -> Int32 {
        do throws(PublishFailure) {
            if let folder = arguments["FOLDER"] {
                try publish(folder)
            } else if arguments.has("status") {
                try list()
            } else {
                record(try client.change(arguments.has("back") ? .back : .forget))
            }
        } catch {
            report.result = error.isResultUnknown ? .unknown : .refused
            report.text = error.description
        }
        if arguments.has("json") {
            Console.out(report.json)
        } else if report.result != .done {
            Console.error("triad publish: \(report.text)")
        } else if arguments.has("status"), let releases = report.releases, !releases.isEmpty {
            Console.out(PublishReport.table(of: releases))
        } else {
            Console.out(report.text.printable)
        }
        if let warning = report.warning { Console.error("warning: \(warning.printable)") }
        return report.result == .done ? 0 : 1
    }

    private mutating func list() throws(PublishFailure) {
        client.outageMs = 0
        let (list, lacking) = try client.list()
        report.releases = list.releases
        report.lacking = lacking
        report.text =
            list.current.map { "\(backend) serves release \($0.name)" }
            ?? "\(backend) has no release yet; run `triad publish \(backend) FOLDER`"
        if !lacking.isEmpty { report.warning = "a current release is still missing on \(lacking.listed)" }
    }

    private mutating func publish(_ path: String) throws(PublishFailure) {
        // A wrong token or backend is refused before any work.
        let kept = try client.list().list
        let folder = try SiteFolder(path)
        report.leftOut = folder.leftOut
        if !folder.leftOut.isEmpty {
            let names = folder.leftOut.map(\.printable).listed(atMost: Self.leftOutShownMax)
            Console.error("left out names that begin with a dot: \(names)")
        }
        Console.error("publishing \(StatusText.count(folder.files.count, "file")) (\(StatusText.size(folder.bytes)))")
        var draft = try ReleaseDraft(folder, secrets: SecretSearch(knownSecrets), encodings: FileEncoder.available)
        record(try client.publish(&draft, note: arguments["note"] ?? "", kept: kept))
        report.sentBytes = client.sentBytes
        Console.error("sent \(StatusText.size(client.sentBytes))")
    }

    private mutating func record(_ done: PublishClient.Done) {
        report.text = done.outcome.text
        report.warning = done.outcome.warning.isEmpty ? nil : done.outcome.warning
        report.nodes = done.outcome.nodes
        report.releases = done.list.releases
    }

    /// The command's token, and on a node's machine that node's secrets.
    private var knownSecrets: [String] {
        let file = Environment.variable("TRIAD_CONFIG") ?? LocalNode.file
        let local = Disk.isRegularFile(file) ? try? Configuration.load(file).get().secrets : nil
        return (local ?? []) + [try? cluster.loadToken()].compactMap(\.self)
    }
}
