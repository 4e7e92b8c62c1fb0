// DockerCommand: `triad docker`, the agent on a Docker host, and its dry run.

import NodeAdminAPI
import NodeCommands
import NodeConfiguration
import NodeContainers
import NodeHTTPClient
package import NodeSupport
import Proxy

package enum DockerCommand {
    package static let command = Subcommand(
        name: "docker",
        summary: "report this machine's labelled containers to the cluster, and relay connections to them",
        options: [
            .flag("check", "only show which containers would be served, and why the others wouldn't"),
            .value("config", "FILE", "with --check: use this configuration file instead of querying a node", .file),
            .flag("json", "with --check: print the list as JSON"),
        ] + AdminCommands.options,
        details: [
            "Reads Traefik's labels from the engine at DOCKER_HOST (\(Engine.standard)). On a node it needs no options.",
            "Elsewhere it needs a token with may: [\"docker\"], and --url, which may list several nodes with commas.",
            "After SIGTERM the relay keeps serving until another agent takes over. Ctrl-C ends both.",
            "--check changes nothing, also works without a cluster, and exits with 1 if a container would be refused.",
        ]
    ) { (arguments) throws(UsageError) in
        if !arguments.has("check"), arguments.has("json") || arguments["config"] != nil {
            throw UsageError("--config and --json need --check")
        }
        let location = Environment.variable("DOCKER_HOST").flatMap { $0.isEmpty ? nil : $0 }
        let (engine, cluster) = (try Engine(location ?? Engine.standard), try ClusterLink(arguments))
        System.raiseDescriptorLimit()
        do {
            try cluster.client.loadToken()
            guard arguments.has("check") else {
                try Agent(engine, cluster).run()
                return 0
            }
            let containers = try check(engine, cluster, arguments)
            ContainersCommand.print(containers, asJSON: arguments.has("json"))
            return containers.contains { $0.state == .refused } ? 1 : 0
        } catch {
            Console.error("triad docker: \(error)")
            return 1
        }
    }

    private static func check(_ engine: Engine, _ cluster: ClusterLink, _ arguments: Arguments) throws
        -> [ContainerStatus]
    {
        if let path = arguments["config"] { return try check(engine, against: try Configuration.load(path).get()) }
        var report = AgentReport()
        report.isCheck = true
        let settings: AgentReply
        do { settings = try cluster.send(report) } catch {
            guard arguments["url"] == nil, arguments["token-file"] == nil else { throw error }
            Console.error(
                "\(error)\nchecking the labels alone, with all names allowed, the usual entry points and no policies")
            return try check(engine, against: nil)
        }
        (report.host, report.containers) = (settings.host, try containers(of: engine, settings))
        return try cluster.send(report).containers
    }

    /// - Parameter file: nil for one that allows all names.
    private static func check(_ engine: Engine, against file: Configuration?) throws -> [ContainerStatus] {
        var configuration = try file ?? usualFile()
        guard let docker = configuration.docker else {
            throw HTTPError(
                description: "\(configuration.file) has no docker section; add docker: { names: [\"*.example.com\"] }")
        }
        let settings = AgentReply(docker, host: SocketAddress("127.0.0.1:0") ?? .nowhere)
        var report = AgentReport()
        let listed = try containers(of: engine, settings)
        report.containers = listed
        if file == nil { configuration.docker?.names = listed.flatMap(\.labels.names) }
        var editor = InventoryEditor(Inventory(), configuration, nowMs: System.wallMilliseconds())
        try editor.record(report, from: settings.host, isScoped: false)
        return editor.statuses(on: settings.host)
    }

    private static func usualFile() throws -> Configuration {
        let text = """
            { cluster: "check", nodes: [{ id: "local", address: "127.0.0.1" }], docker: { names: ["example.com"] },
              frontends: [{ name: "http", port: 80 }, { name: "https", port: 443, clientScheme: "https" }] }
            """
        var reader = ConfigurationReader(file: "check") {
            $0 == "TRIAD_GOSSIP_KEY" ? Base64.encode(RandomKey.bytes()) : nil
        }
        return try reader.read(Array(text.utf8)).get()
    }

    /// The list that an agent would report once its relay has opened all ports.
    private static func containers(of engine: Engine, _ settings: AgentReply) throws -> [Container] {
        var (survey, host) = (Survey(engine), HostState())
        survey.run(subscribes: true, changed: [], settings)
        if let failure = survey.failure { throw HTTPError(description: failure) }
        if survey.surplus > 0 {
            Console.error("\(survey.surplus) containers exceed the limit of \(Container.countMax), and aren't listed")
        }
        host.finishSurvey(survey.containers, now: .now)
        host.adopt(settings)
        for case .open(let route) in host.updateRoutes() { host.apply(.opened(route.port.number)) }
        return host.list
    }
}
