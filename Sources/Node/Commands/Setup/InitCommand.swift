// InitCommand: `triad init` sets up the first machine of a cluster. It creates keys and a short configuration, starts
// the node, and prints the command with which two more machines join. Without a VIP, the node's address is 127.0.0.1: its
// status port stays private on a public server, and the machine's address may change.

import Glibc
import Gossip
import NodeAdminAPI
package import NodeConfiguration
import NodeFence
package import NodeRollout
import NodeStatus
package import NodeSupport
import Proxy

package enum InitCommand {
    /// Returns the warnings of `triad check` for a configuration on this machine, such as ports that the firewall
    /// blocks.
    package typealias Advice = @Sendable (Configuration) -> [ConfigurationError]
    /// Runs the node in a folder until it stops, and returns the exit code.
    package typealias RunNode = @Sendable (NodeFolder) -> Int32

    static let runOption = Subcommand.Option.flag(
        "run", "then run the node in the foreground, even if it already exists (for containers)")

    package static func command(_ advice: @escaping Advice, runNode: @escaping RunNode) -> Subcommand {
        Subcommand(
            name: "init", summary: "set up Triad on this machine, alone or as the first node of a cluster",
            options: [
                .value(
                    "vip", "ADDRESS[/N]",
                    "the virtual IP for clients: an unused address in this machine's network (default: none)"),
                .value("servers", "A:P,B:P", "the backend servers; you can also add them to the file later"),
                .value(
                    "docker", "NAME,NAME", "serve labelled containers under these host names, such as '*.example.com'"),
                .value("email", "ADDRESS", "with --docker: the contact address for the CA"),
                .flag("vip-only", "create no frontend: only float the VIP for a service on these machines"),
                .value("interface", "NAME", "the interface that gets the VIP (default: the one in the VIP's network)"),
                .value("address", "OWN", "the address at which other nodes reach this machine, if it has several"),
                NodeFolder.option, runOption,
                .flag("example", "only print an example configuration for a manual setup"),
            ],
            details: [
                "  triad init --servers 127.0.0.1:3000",
                "  triad init --vip 10.0.0.100/24 --servers 10.0.0.21:8080,10.0.0.22:8080",
                "  triad init --vip 10.0.0.53/24 --vip-only",
                "  triad init --vip 10.0.0.100/24 --docker '*.apps.example.com'",
                "Writes keys and a short configuration, and starts the systemd service if the package installed one. An existing",
                "configuration is never overwritten. With --vip or --address, it prints the command that joins other machines.",
                "Without them, the node runs alone, and its status port listens only on 127.0.0.1. You can add machines later.",
                "Without any option, it uses a triad.json5 from `triad docker --print` if the directory has one.",
            ],
            run: { (arguments) throws(UsageError) in
                if arguments.has("example") {
                    Console.raw(FirstFile.packaged)
                    return 0
                }
                let folder = NodeFolder(arguments["directory"])
                if arguments.has("run"), folder.node != nil {
                    warnOfUnusedNames(arguments, folder)
                    return runNode(folder)
                }
                let prepared = describesFile(arguments) ? nil : folder.preparedText
                let vip = prepared == nil ? try validate(arguments) : nil
                do {
                    try folder.requireFree(keepsFile: prepared != nil)
                    let configuration: Configuration
                    if let prepared {
                        configuration = try make(folder, advice) { try $0.read(prepared).get() }
                        Console.error("this machine is node \(configuration.nodes[0].id) of \(folder.file)")
                    } else {
                        configuration = try make(folder, advice, arguments, vip: vip)
                    }
                    if configuration.docker != nil {
                        let agent = arguments.has("run") ? "triad docker" : "systemctl enable --now triad-docker"
                        Console.error("each machine with containers needs the agent: \(agent)")
                    } else if list("servers", arguments).isEmpty, !staysAlone(configuration) {
                        let missing = arguments.has("vip-only") ? "a check of your service" : "your servers"
                        Console.error("after the joins, add \(missing) with `triad edit`")
                    }
                    return try begin(folder, configuration, isRun: arguments.has("run"), runNode)
                } catch {
                    Console.error("triad init: \(error)")
                    return 1
                }
            })
    }

    /// The compose file passes an empty `--docker` if it has no names.
    private static func describesFile(_ arguments: Arguments) -> Bool {
        let options = ["vip", "servers", "docker", "email", "interface", "address"]
        return arguments.has("vip-only") || options.contains { arguments[$0]?.isEmpty == false }
    }

    /// - Returns: the VIP, if there is one.
    private static func validate(_ arguments: Arguments) throws(UsageError) -> SocketAddress? {
        let (hasServers, hasDocker) = (arguments["servers"] != nil, arguments["docker"] != nil)
        if arguments.has("vip-only"), hasServers || hasDocker {
            throw UsageError(
                "--vip-only creates no frontend for --\(hasServers ? "servers" : "docker"); remove one of the two options"
            )
        }
        if hasServers, hasDocker {
            throw UsageError("--docker can't be combined with --servers; add them to the file later")
        }
        if arguments["email"] != nil, !hasDocker { throw UsageError("--email needs --docker") }
        guard let vip = arguments["vip"] else {
            let needsVIP = arguments.has("vip-only") || arguments["interface"] != nil
            if needsVIP { throw UsageError("--vip ADDRESS[/N] is missing, as in --vip 10.0.0.100/24") }
            return nil
        }
        guard let host = vip.split(separator: "/").first, let address = SocketAddress(address: String(host), port: 0)
        else { throw UsageError("--vip \(vip): expected an address, as in 10.0.0.100/24") }
        return address
    }

    private static func list(_ option: String, _ arguments: Arguments) -> [String] {
        (arguments[option] ?? "").split(separator: ",").map { String($0.trimmed) }
    }

    private static func file(_ arguments: Arguments, vip: SocketAddress?) throws -> FirstFile {
        let placement = try vip.map {
            try MachineAddresses.found().placement(
                for: $0, interface: arguments["interface"], own: arguments["address"])
        }
        var file = FirstFile(
            nodes: [Newcomer(id: "n1", address: placement?.address ?? arguments["address"] ?? "127.0.0.1")],
            vip: arguments["vip"], interface: placement?.interface ?? "",
            servers: arguments.has("vip-only") ? nil : list("servers", arguments))
        if arguments["docker"] != nil { file.docker = (list("docker", arguments), arguments["email"]) }
        file.schema = SharedFiles.path("triad/schema.json")
        let staysAlone = vip == nil && arguments["address"] == nil
        if staysAlone { file.statusPort = FirstFile.spareStatusPort() }
        return file
    }

    /// A compose file repeats the command at each start, and its owner may expect an edit to take effect.
    private static func warnOfUnusedNames(_ arguments: Arguments, _ folder: NodeFolder) {
        guard arguments["docker"] != nil, let file = try? Configuration.load(folder.file).get() else { return }
        for name in list("docker", arguments) where file.docker?.names.contains(name.lowercased()) != true {
            Console.error(
                "warning: --docker doesn't change an existing node; add \(name) to docker.names with `triad apply`")
        }
    }

    /// Creates the node that the options describe.
    private static func make(_ folder: NodeFolder, _ advice: Advice, _ arguments: Arguments, vip: SocketAddress?) throws
        -> Configuration
    {
        let file = try file(arguments, vip: vip)
        if file.docker?.names.isEmpty == true {
            let remedy = "give it some (NAMES in the compose file), or save `triad docker --print` as \(folder.file)"
            throw ChangeError(description: "--docker has no names; \(remedy)")
        }
        let origins = [
            "backends": "--servers", "vip.address": "--vip", "docker.names": "--docker", "docker.acme": "--email",
        ]
        let configuration = try make(folder, advice) { try $0.read(file.text, madeFrom: origins) }
        let role = arguments["vip"].map { "\(file.interface) gets the VIP \($0)" } ?? "it has no VIP"
        Console.error("this machine is node n1 (\(configuration.nodes[0].address)); \(role)")
        if let port = file.statusPort { Console.error("the usual status port is in use, so status.port is \(port)") }
        return configuration
    }

    /// Validates the configuration on this machine, then writes it and the keys.
    private static func make(
        _ folder: NodeFolder, _ advice: Advice, read: (inout ConfigurationReader) throws -> Configuration
    ) throws -> Configuration {
        let secrets = ["gossip.key": folder.secret("gossip.key"), "admin.token": folder.secret("admin.token")]
        let variables = ["TRIAD_GOSSIP_KEY": secrets["gossip.key"], "TRIAD_TOKEN": secrets["admin.token"]]
        var reader = ConfigurationReader(file: folder.file) { variables[$0] ?? nil }
        let configuration = try read(&reader)
        let problems = FencePreflight.check(
            vips: configuration.fenceAddresses(on: MemberID(0)), gate: configuration.gateUse)
        let fatal = problems.filter(\.isFatal).map(\.text)
        if !fatal.isEmpty { throw ChangeError(description: fatal.joined(separator: "\n")) }
        warnOfConflict(configuration, folder)
        var grown = configuration
        // Get the advice for a cluster of several nodes, since others will join.
        grown.nodes += configuration.nodes
        for warning in advice(grown) { Console.error(warning.asWarning) }
        let files = secrets.sorted { $0.key < $1.key }.map {
            CarriedFile(path: $0.key, mode: 0o600, bytes: Array($0.value.utf8))
        }
        try folder.keep(CarriedFiles(files))
        try folder.write(configuration.source.text, node: configuration.nodes[0].id, newcomer: nil)
        return configuration
    }

    /// WHY no error: the old load balancer has the VIP during a migration, and a cloud responds for every address.
    private static func warnOfConflict(_ configuration: Configuration, _ folder: NodeFolder) {
        let vips = configuration.fenceAddresses(on: MemberID(0))
        guard let conflict = try? ProposedVIPCheck.conflict(of: vips, members: []) else { return }
        Console.error(
            "warning: \(conflict). Triad serves no clients at this VIP while that machine has it. "
                + "To change it, edit `vip` in \(folder.file) and run `triad reload` before other machines join")
    }

    private static func staysAlone(_ configuration: Configuration) -> Bool {
        configuration.vips.isEmpty && configuration.nodes[0].gossipAddress?.isLoopback == true
    }

    private static func printStepsForOneMachine(_ configuration: Configuration, _ folder: NodeFolder) {
        let url = "\(configuration.status.usesTLS ? "https" : "http")://127.0.0.1:\(configuration.nodes[0].statusPort)"
        let audience = configuration.status.address == nil ? ", for this machine only" : ""
        Console.error("the status page is at \(url)\(audience); `triad status` shows the same")
        if !folder.isStandard { Console.error("commands need --url \(url) --token-file \(folder.path)/admin.token") }
        let lacksServers = configuration.docker == nil && configuration.backends.allSatisfy(\.servers.isEmpty)
        let task = lacksServers ? "add your servers" : "change the configuration"
        Console.error("to \(task), run `triad edit`")
        Console.error("to add machines later, run `triad invite`, which lists the steps")
    }

    private static func begin(_ folder: NodeFolder, _ configuration: Configuration, isRun: Bool, _ runNode: RunNode)
        throws -> Int32
    {
        if !isRun, folder.hasService {
            if let missing = try folder.startService(isAwaited: true) {
                Console.error("the node is running; \(missing)")
            }
        } else if !isRun {
            Console.error("to start the node: \(folder.command)")
        }
        let own = configuration.nodes[0]
        if staysAlone(configuration) {
            printStepsForOneMachine(configuration, folder)
        } else if let problem = TLSLibrary.problem {
            Console.error("no other machine can join yet: \(problem); then: triad invite")
        } else if let address = SocketAddress(address: own.address, port: own.statusPort),
            let key = configuration.gossip.keys.first
        {
            let code = JoinCode(to: address, usesTLS: false, key: key).text
            InviteCommand.print(code)
            if isRun { Console.error("without systemd, add --run to it") }
            Console.error(JoinCommand.twoMachinesAdvice(code: code))
        }
        return isRun ? runNode(folder) : 0
    }
}

/// `triad invite`: prints a new join command.
package enum InviteCommand {
    package static let command = Subcommand(
        name: "invite", summary: "print a new `triad join` command that adds machines to the cluster",
        options: AdminCommands.options + [.flag("pair", "admit one machine, which makes a cluster of two")],
        details: [
            "The code admits two machines for an hour, and a machine may reuse it. Keep it secret: it gives access to the cluster's keys."
        ],
        run: { (arguments) throws(UsageError) in
            let body = arguments.has("pair") ? Array(#"{"pair":true}"#.utf8) : []
            let request = AdminRequest.configuration(ChangeRequest(verb: .invite, body: body))
            let cluster = try ClusterClient(arguments)
            guard let code = AdminCommands.answer(to: request, "invite", cluster) else { return 1 }
            let report = try? StatusCommand.fetch(cluster, token: .always).0
            if let report { warnOfLoopbackServers(report) }
            if arguments.has("pair") {
                Console.error(Configuration.pairCosts.joined(separator: "\n"))
                print(code, "Run this on the second machine within an hour:")
            } else if report?.nodes.count == 2 {
                print(code, "Run this on a third machine within an hour, with --witness if it is only to vote:")
            } else {
                print(code)
            }
            return 0
        })

    /// WHY no error: every node may run a server of its own at that address.
    private static func warnOfLoopbackServers(_ report: StatusReport) {
        let local = report.backends.filter { $0.servers.contains { SocketAddress($0.address)?.isLoopback == true } }
        guard report.nodes.count == 1, !local.isEmpty else { return }
        let names = Printable.text(local.map(\.name).listed(atMost: 5))
        let remedy = report.containers == nil ? "" : ". For containers, run `systemctl restart triad-docker`"
        Console.error(
            "warning: new nodes can't reach the servers of \(names) at a loopback address, and would mark them as down. "
                + "First give those servers the machine's address with `triad apply`\(remedy)")
    }

    /// Only the command goes to standard output, for scripts.
    static func print(
        _ code: String,
        _ instruction: String =
            "a cluster of three machines survives the loss of one. Run this on two others within an hour:"
    ) {
        Console.error(instruction)
        Console.out("triad join \(Printable.text(code))")
    }
}
