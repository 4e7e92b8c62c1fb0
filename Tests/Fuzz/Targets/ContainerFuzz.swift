// ContainerFuzz: labels, and the messages that carry them. The input is read as lines of KEY=VALUE, and as each kind of JSON.

import NodeConfiguration
import NodeSupport
import Proxy

@testable import NodeContainers
@testable import NodeDockerAgent

enum ContainerFuzz {
    private static let file: Result<Configuration, ConfigurationProblems> = {
        var reader = ConfigurationReader(file: "fuzz") { $0 == "TRIAD_GOSSIP_KEY" ? Base64.encode(Array(1...32)) : nil }
        let text = """
            { cluster: "c", nodes: [{ id: "n1", address: "10.0.0.1" }], docker: { names: ["*.test"] },
              frontends: [{ name: "http", port: 80 }, { name: "https", port: 443, clientScheme: "https" }] }
            """
        return reader.read(Array(text.utf8))
    }()

    static func run(_ input: [UInt8]) throws {
        var events = EventStream(descriptor: -1)
        _ = (events.read(Array("HTTP/1.1 200 OK\r\n\r\n".utf8) + input), AgentReply(input), Inventory.page(input))
        let json = JSONValue(JSON5.parse(input).value)
        _ = Inspection(listed: json, image: .rebuilt, LabelDefaults())
        var report = AgentReport(input) ?? AgentReport()
        report.containers =
            report.containers ?? [Inspection(json, network: json, image: .labels([:]))?.container ?? labelled(input)]
        var configuration = try file.get()
        var editor = InventoryEditor(Inventory(), configuration, nowMs: 0)
        try editor.record(report, from: SocketAddress("10.0.0.1:0") ?? .nowhere, isScoped: false)
        configuration.discover(from: editor.inventory)
        _ = DryRun(configuration.proxySettings(workers: 1))
        let routes = configuration.frontends.flatMap(\.routes)
        try require(
            routes.allSatisfy { $0.host?.hasSuffix(".test") == true }, "a route has a name that isn't delegated")
        let servers = configuration.backends.flatMap(\.servers)
        try require(servers.allSatisfy { $0.address.host == "10.0.0.1" }, "a server is on another host")
        let all = editor.inventory.containers.map(\.labels)
        let isRefused = configuration.discovery.sites.containers.allSatisfy { $0.state == .refused }
        let routers = all.filter { $0.error == nil && $0.violation == nil }.flatMap(\.routers)
        let usable = min(routers.count { $0.refusal == nil }, routers.count - (isRefused ? 1 : 0))
        let served = Set(routes.map(\.backend)).count { !configuration.backends[$0].servers.isEmpty }
        try require(served <= max(0, usable), "a refused router is served")
    }

    private static func labelled(_ input: [UInt8]) -> Container {
        let pairs = String(decoding: input, as: UTF8.self).split(separator: "\n").map {
            ("traefik.http.\($0.prefix { $0 != "=" })", String($0.drop { $0 != "=" }.dropFirst()))
        }
        var container = Container(id: "a", name: "a")
        (container.labels, container.exposedPort) = (Labels(Dictionary(pairs) { $1 }), 80)
        container.endpoints = [Container.Endpoint(port: 80, relay: RelayPort(text: "20000-1-2"), hostPort: 20_000)]
        return container
    }
}
