// DockerCommand: `triad docker`, the agent on a Docker host, and its dry run.

import NodeAdminAPI
import NodeCommands
package import NodeSupport
import Proxy

package enum DockerCommand {
    package static let command = Subcommand(
        name: "docker",
        summary: "report this machine's labelled containers to the cluster, and relay connections to them",
        options: [
            .flag("check", "only show which containers would be served, and what a switch from Traefik would lose"),
            .flag("print", "only print a configuration that does what the running Traefik does"),
            .value("config", "FILE", "with --check: use this configuration file instead of querying a node", .file),
            .flag("json", "with --check: print the list as JSON"),
        ] + AdminCommands.options,
        details: [
            "Reads Traefik's labels from the engine at DOCKER_HOST (\(Engine.standard)). On a node it needs no options.",
            "Elsewhere it needs a token with may: [\"docker\"], and --url, which may list several nodes with commas.",
            "After SIGTERM the relay keeps serving until another agent takes over. Ctrl-C ends both.",
            "--check changes nothing, and also works without a cluster. It exits with 1 if a site would be refused or closed, a guard",
            "would be lost, or Traefik's configuration can't be read. --print exits with 1 if its file is incomplete or invalid.",
        ]
    ) { (arguments) throws(UsageError) in
        if !arguments.has("check"), arguments.has("json") || arguments["config"] != nil {
            throw UsageError("--config and --json need --check")
        }
        if arguments.has("check"), arguments.has("print") {
            throw UsageError("--print can't be combined with --check; save its output, and pass that to --config")
        }
        let engine = try localEngine()
        let cluster = try ClusterLink(arguments)
        System.raiseDescriptorLimit()
        do {
            if arguments.has("print") { return try SwitchCheck(engine).print() ? 0 : 1 }
            try cluster.client.loadToken()
            if arguments.has("check") { return try SwitchCheck(engine).check(cluster, arguments) ? 0 : 1 }
            if let problem = TLSLibrary.problem {
                Console.error("triad docker: reports to a leader on another machine need OpenSSL here: \(problem)")
            }
            try Agent(engine, cluster).run()
            return 0
        } catch {
            Console.error("triad docker: \(error)")
            return 1
        }
    }

    private static func localEngine() throws(UsageError) -> Engine {
        let location = Environment.variable("DOCKER_HOST").flatMap { $0.isEmpty ? nil : $0 }
        return try Engine(location ?? Engine.standard)
    }
}
