// SwitchCheck: `triad docker --check` and `--print`. Both judge the host as it will be without Traefik's container, and
// change nothing.

import Glibc
import NodeAdminAPI
import NodeCertificates
import NodeCommands
import NodeConfiguration
import NodeContainers
import NodeHTTPClient
import NodeRollout
import NodeStatus
import NodeSupport
import Proxy

struct SwitchCheck {
    private var engine: Engine
    private let traefik: (id: String, conversion: TraefikConversion)?

    init(_ engine: Engine) throws {
        self.engine = engine
        let file = try Self.usualFile()
        do { traefik = try self.engine.traefik(file: file) } catch {
            throw HTTPError(description: "the engine at \(engine.location) can't be read: \(error)")
        }
    }

    /// - Returns: whether the switch is safe, and all containers would be served.
    func check(_ cluster: ClusterLink, _ arguments: Arguments) throws -> Bool {
        let (containers, losses) = try judge(cluster, arguments)
        let isSafe = !losses.contains(where: \.isDangerous)
        let closesSites = losses.contains { $0.kind == .outage } || containers.contains { $0.state == .refused }
        if arguments.has("json") {
            Console.out(Self.json(containers, losses))
        } else {
            ContainersCommand.print(containers, asJSON: false)
            if !losses.isEmpty { Console.out("\nWithout Traefik, this would be lost or different:") }
            for loss in losses { Console.out("  \(loss.line)") }
            if traefik == nil {
                Console.error("no container runs Traefik, so its own configuration wasn't checked")
            } else if isSafe {
                Console.out("\nNo guard would be lost\(closesSites ? ", but not every site would be served" : "").")
            } else {
                Console.out("\nDon't switch yet: a guard may be lost.")
            }
        }
        return isSafe && !closesSites
    }

    /// - Returns: whether the printed file is complete and valid. Its certificate files needn't be in place yet.
    func print() throws -> Bool {
        guard let conversion = traefik?.conversion else {
            throw HTTPError(description: "no container runs Traefik; start it, or use `triad init --docker NAMES`")
        }
        // An existing node has the usual status port itself.
        let text = conversion.text(statusPort: NodeFolder(nil).node == nil ? FirstFile.spareStatusPort() : nil)
        guard Console.raw(text) else { throw HTTPError(description: "the output can't be written; check its target") }
        for loss in conversion.losses(with: CheckedFile(text: Array(text.utf8))) { Console.error(loss.line) }
        var reader = Self.reader(of: "triad.json5")
        let loaded = reader.read(Array(text.utf8))
        if case .failure(let problems) = loaded, Self.concernOnlyCertificateFiles(problems) {
            Console.error("note: the certificate files can't be loaded here yet; once they are in place, run --check")
            return conversion.isComplete
        }
        for container in try statuses(with: try loaded.get()) where container.state == .refused {
            Console.error("refused: \(container.name): \(container.reason)")
        }
        return conversion.isComplete
    }

    static func concernOnlyCertificateFiles(_ problems: ConfigurationProblems) -> Bool {
        let keys = ["].file", "].keyFile", ".tls.clientCA", ".tls.defaultCertificate"]
        return problems.all.allSatisfy { keys.contains(where: $0.path.hasSuffix) }
    }

    private func judge(_ cluster: ClusterLink, _ arguments: Arguments) throws -> (
        containers: [ContainerStatus], losses: [SwitchLoss]
    ) {
        if let path = arguments["config"] {
            var reader = Self.reader(of: path)
            let file = try reader.read().get()
            let found = losses(with: CheckedFile(file))
            let ordered = found.filter(\.isDangerous) + obstacles(to: file) + found.filter { !$0.isDangerous }
            return (try statuses(with: file), ordered)
        }
        var report = AgentReport()
        report.isCheck = true
        let settings: AgentReply
        do { settings = try cluster.send(report) } catch {
            guard arguments["url"] == nil, arguments["token-file"] == nil else { throw error }
            Console.error(
                "\(error)\nchecking the labels alone, with all names allowed, the usual entry points and no policies")
            var first = FirstFile(nodes: [], vip: nil, interface: "")
            first.docker = (names: [], email: nil)
            return (try statuses(with: nil), losses(with: CheckedFile(text: Array(first.text.utf8))))
        }
        report.host = settings.host
        report.containers = try containers(settings)
        return (try cluster.send(report).containers, try losses(on: cluster))
    }

    /// What would keep a node on this machine from starting with the file, or from ordering its certificates.
    private func obstacles(to file: Configuration) -> [SwitchLoss] {
        var found: [SwitchLoss] = []
        if let dns = file.acme.dns, let problem = dns.credentials.problem ?? Lexicon.problem(with: dns) {
            found.append(SwitchLoss(.outage, "acme.dns", problem))
        }
        guard let conversion = traefik?.conversion else { return found }
        // `triad init` has yet to create or take over the files beside the configuration.
        var borrowed = file
        borrowed.source.namedFiles.removeAll { !$0.name.hasPrefix("/") }
        let unreadable = NodeCommands.ServiceCheck()?.problems(of: borrowed).errors ?? []
        found += unreadable.map { SwitchLoss(.outage, $0.path, $0.text) }
        // A node that runs already has its ports itself.
        guard NodeFolder(nil).node == nil else { return found }
        for frontend in file.frontends where conversion.newPorts.contains(frontend.port) {
            let address = SocketAddress(address: frontend.address ?? "::", port: frontend.port)
            guard address.flatMap({ OwnPorts.refusal(SOCK_STREAM, at: $0) })?.code == EADDRINUSE else { continue }
            let reason = "another program listens on \(frontend.endpoint); stop it, or change the frontend's port"
            found.append(SwitchLoss(.outage, "frontend \(frontend.settings.name)", reason))
        }
        return found
    }

    private func losses(with file: CheckedFile) -> [SwitchLoss] { traefik?.conversion.losses(with: file) ?? [] }

    private func losses(on cluster: ClusterLink) throws -> [SwitchLoss] {
        if traefik == nil { return [] }
        let request = AdminRequest.configuration(ChangeRequest(verb: .show, body: JSONWriter.object { _ in }))
        let response = try cluster.client.send(request, timeoutMs: Engine.timeoutMs)
        guard response.status == 200, let text = JSONValue(JSON5.parse(response.body).value)["text"].text else {
            let reason = "the node doesn't show it (status \(response.status)); pass a copy with --config"
            return [SwitchLoss(.unread, "Triad's file", reason)]
        }
        var reader = Self.reader(of: NodeFolder(nil).file)
        let loaded = try? reader.read(Array(text.utf8)).get()
        return losses(with: loaded.map(CheckedFile.init) ?? CheckedFile(text: Array(text.utf8)))
    }

    /// - Parameter file: nil for one that allows all names.
    private func statuses(with file: Configuration?) throws -> [ContainerStatus] {
        var configuration = try file ?? Self.usualFile()
        guard let docker = configuration.docker else {
            throw HTTPError(
                description: "\(configuration.file) has no docker section; add docker: { names: [\"*.example.com\"] }")
        }
        let settings = AgentReply(docker, host: SocketAddress("127.0.0.1:0") ?? .nowhere)
        var report = AgentReport()
        let listed = try containers(settings)
        report.containers = listed
        if file == nil { configuration.docker?.names = listed.flatMap(\.labels.names) }
        var editor = InventoryEditor(Inventory(), configuration, nowMs: System.wallMilliseconds())
        try editor.record(report, from: settings.host, isScoped: false)
        return editor.statuses(on: settings.host)
    }

    /// The list that an agent would report once Traefik has stopped, and the relay has opened all ports.
    private func containers(_ settings: AgentReply) throws -> [Container] {
        var survey = Survey(engine)
        survey.run(subscribes: true, changed: [], settings)
        if let failure = survey.failure { throw HTTPError(description: failure) }
        if survey.surplus > 0 {
            Console.error("\(survey.surplus) containers exceed the limit of \(Container.countMax), and aren't listed")
        }
        var host = HostState()
        host.finishSurvey(survey.containers.filter { $0.key != traefik?.id }, now: .now)
        host.adopt(settings)
        for case .open(let route) in host.updateRoutes() { host.apply(.opened(route.port.number)) }
        return host.list
    }

    static func usualFile() throws -> Configuration {
        let text = """
            { cluster: "check", nodes: [{ id: "local", address: "127.0.0.1" }], docker: { names: ["example.com"] },
              frontends: [{ name: "http", port: 80 }, { name: "https", port: 443, clientScheme: "https" }],
            \(FirstFile.containerLimits)
            }
            """
        var reader = reader(of: "check")
        return try reader.read(Array(text.utf8)).get()
    }

    /// Reads a file whose keys and credentials needn't exist yet.
    static func reader(of path: String) -> ConfigurationReader {
        ConfigurationReader(file: path, for: .start) {
            ["TRIAD_GOSSIP_KEY", "TRIAD_TOKEN"].contains($0)
                ? Base64.encode(RandomKey.bytes()) : Environment.variable($0)
        }
    }

    private static func json(_ containers: [ContainerStatus], _ losses: [SwitchLoss]) -> String {
        let bytes = JSONWriter.object { writer in
            ContainerStatus.write(containers, to: &writer)
            writer.array("losses") { writer in
                for loss in losses {
                    writer.object {
                        $0.field("kind", loss.kind.rawValue)
                        $0.field("subject", loss.subject)
                        $0.field("reason", loss.reason)
                    }
                }
            }
        }
        return String(decoding: bytes, as: UTF8.self)
    }
}
