// RunCommand: `triad run`, a node in the foreground.

import Glibc
import NodeConfiguration
package import NodeRollout
import NodeStorage
package import NodeSupport

package enum RunCommand {
    package static let command = Subcommand(
        name: "run", summary: "run a node in the foreground, logging to stderr",
        options: [
            .value("config", "FILE", "the cluster's configuration file", .file, variable: "TRIAD_CONFIG"),
            .value(
                "node", "ID",
                "this node's id in the file (default: its only node, or the one that `triad init` or `triad join` created)",
                variable: "TRIAD_NODE"),
            .value("directory", "DIR", "run the node that `triad init` or `triad join` created in DIR", .file),
        ],
        details: [
            "SIGTERM and SIGINT hand over the VIP, drain connections and exit 0. A second signal skips the drain.",
            "SIGHUP reloads the configuration; an invalid file changes nothing. SIGUSR1 reopens the access log.",
        ]
    ) { (arguments) throws(UsageError) in
        if let directory = arguments["directory"] {
            let folder = NodeFolder(directory)
            if folder.node != nil { return run(folder) }
            throw UsageError("\(folder.path) has no node: create one with `triad init` or `triad join`")
        }
        guard let config = arguments["config"] else {
            throw UsageError("--config FILE is missing (or set TRIAD_CONFIG), or --directory DIR, such as /etc/triad")
        }
        let folder = NodeFolder(of: config)
        if let node = arguments["node"] { return run(config: config, node: node) }
        guard folder.file == Disk.absolute(config), let node = folder.node else {
            let stored = NodeFile(locating: config)
            let loaded = stored.load(for: .start)
            // The usual file doesn't name the node if it is invalid or outdated.
            let isUsual = (try? loaded.get()).map { $0.source.readPath == nil } ?? false
            if !isUsual, let node = stored.recordedNode { return run(config: config, node: node) }
            switch loaded {
            case .success(let file) where file.nodes.count == 1: return run(config: config, node: file.nodes[0].id)
            case .success(let file):
                throw UsageError("--node ID is missing (or set TRIAD_NODE); the file has \(file.memberNames)")
            case .failure(let problems):
                Console.error(problems.description)
                return 1
            }
        }
        WaitingNode.wait(in: folder)
        return run(config: config, node: node)
    }

    /// Runs the node that `triad init` or `triad join` created in `folder`.
    package static func run(_ folder: NodeFolder) -> Int32 {
        if !folder.isStandard { setenv("TRIAD_DATA", folder.data, 0) }
        WaitingNode.wait(in: folder)
        return run(config: folder.file, node: folder.node ?? "")
    }

    private static func run(config: String, node: String) -> Int32 {
        let former = PreviousRun.begin()
        _ = InstalledBinary.path
        let start = NodeFile.start(config, node: node)
        do {
            return try LinuxNode(start.configuration.get(), node: node, after: former, fileError: start.problem).run()
        } catch {
            Console.error("\(error)")
            return 1
        }
    }
}
