// RunCommand: `triad run`, a node in the foreground.

import Glibc
package import NodeBase
import NodeConfiguration

package enum RunCommand {
    package static let command = Subcommand(
        name: "run", summary: "runs a node in the foreground; logs to stderr",
        options: [
            .value("config", "FILE", "the cluster's configuration file", .file, variable: "TRIAD_CONFIG"),
            .value(
                "node", "ID",
                "which of the file's nodes this is; by default the one that `triad init` or `triad join` made",
                variable: "TRIAD_NODE"),
            .value("directory", "DIR", "runs the node that one of them made there", .file),
        ],
        details: [
            "SIGTERM and SIGINT hand over, drain and exit 0; a second one doesn't wait for the drain.",
            "SIGHUP reads the file again; an invalid file changes nothing. SIGUSR1 opens the access log's file again.",
        ]
    ) { (arguments) throws(UsageProblem) in
        if let directory = arguments["directory"] {
            let folder = NodeFolder(directory)
            if folder.node != nil { return run(folder) }
            throw UsageProblem("\(folder.path) has no node: `triad init` or `triad join` makes one")
        }
        guard let config = arguments["config"] else {
            throw UsageProblem("--config FILE is missing (or set TRIAD_CONFIG), or --directory DIR")
        }
        let folder = NodeFolder(of: config)
        if let node = arguments["node"] { return run(config: config, node: node) }
        guard folder.file == Disk.absolute(config), let node = folder.node else {
            throw UsageProblem("--node ID is missing (or set TRIAD_NODE)")
        }
        WaitingNode.wait(in: folder)
        return run(config: config, node: node)
    }

    /// The node that `triad init` or `triad join` made there.
    static func run(_ folder: NodeFolder) -> Int32 {
        if !folder.isStandard { setenv("TRIAD_DATA", folder.data, 0) }
        WaitingNode.wait(in: folder)
        return run(config: folder.file, node: folder.node ?? "")
    }

    private static func run(config: String, node: String) -> Int32 {
        let former = PreviousRun.begin()
        _ = InstalledBinary.path
        let start = NodeFile.start(config, node: node)
        switch start.configuration {
        case .failure(let problems):
            Console.error(problems.description)
            return 1
        case .success(let configuration):
            do {
                let runtime = try Runtime.start(configuration, node: node, after: former)
                let place = runtime.configuration.nodes[runtime.me.index]
                runtime.log.log(
                    .info,
                    "triad \(Version.text), node \(node) of cluster \(configuration.cluster), status on port \(place.statusPort)"
                )
                if let former {
                    runtime.log.add(
                        .restarted, former.text(frontends: configuration.frontends.map(\.name)), level: .error)
                }
                if let problem = start.problem {
                    runtime.reloading.problem =
                        "it can't be used, and this node goes on with what it ran by last: \(problem)"
                    runtime.log.add(
                        .reload, "the file can't be used; this node runs by its last good one: \(problem)",
                        level: .error)
                }
                for warning in configuration.warnings { runtime.log.log(.warning, warning.description) }
                let code = runtime.run()
                runtime.endDataPlane()
                runtime.finishCommands()
                if runtime.isRestarting { return runtime.beginAnew() }
                guard code == Runtime.startsAgain else { return code }
                PreviousRun.startAgain()
                return 1
            } catch {
                Console.error(error.description)
                return 1
            }
        }
    }
}
