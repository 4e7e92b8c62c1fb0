// InventoryBench: a file and the documents of its containers, changed as a leader changes them.

import Gossip
import NodeCertificates
import NodeConfiguration
import Proxy

@testable import ConfigurationTestSupport
@testable import NodeContainers

struct InventoryBench {
    static let hosts = ["10.0.0.11", "10.0.0.40"].compactMap { SocketAddress(address: $0, port: 0) }

    var file: Configuration
    var nowMs: Int64 = 1_800_000_000_000
    /// The ids of the stopped containers; nil for an agent that doesn't report them.
    var stopped: [String]?
    private(set) var documents: [String: Document] = [:]
    private(set) var inventory = Inventory()
    private(set) var writes: UInt64 = 0
    private let vault = Vault(gossipKeys: [[1]])

    /// - Parameter keys: further keys of the `docker` section.
    init(_ keys: String = "") throws {
        let text = """
            { cluster: "web", nodes: [{ id: "n1", address: "10.0.0.11" }], backends: [{ name: "sso", servers: [] }],
              frontends: [{ name: "http", port: 80, routes: [{ host: "*.file.test", backend: "sso" }] }, { name: "https", port: 443, tls: true }],
              docker: { names: ["*.test"], acme: true, policies: { lan: [{ path: "/a", notFrom: ["10.0.0.0/8"], answer: 403 }] }, \(keys) } }
            """
        file = try Examples.read(text, environment: Examples.secrets).get()
    }

    var served: Configuration {
        var configuration = file
        configuration.discover(from: inventory)
        return configuration
    }

    /// Such as `a served, b refused`.
    var states: String { served.discovery.sites.containers.map { "\($0.name) \($0.state)" }.joined(separator: ", ") }

    mutating func leaveRoom(routes: Int) {
        let route = file.frontends[0].routes[0]
        file.frontends[0].routes = Array(repeating: route, count: ConfigurationReader.Bound.routes - routes)
    }

    /// - Parameter writesMax: the leader crashes after so many writes.
    mutating func edit(writesMax: Int = .max, _ body: (inout InventoryEditor) throws -> Void) throws {
        var editor = InventoryEditor(inventory, file, nowMs: nowMs)
        try body(&editor)
        for change in try editor.changes(vault).prefix(writesMax) {
            writes += 1
            documents[change.name] = change.bytes.map { Document(name: change.name, revision: writes, bytes: $0) }
        }
        inventory = Inventory(documents.values.sorted { $0.name < $1.name }, vault, former: inventory)
    }

    /// Repeats the report until it changes nothing, as an agent does.
    mutating func report(_ containers: [Container], on host: Int = 0) throws {
        var (report, before) = (AgentReport(), UInt64.max)
        report.containers = containers
        report.stopped = stopped.map { ids in StoppedContainers(ids.reduce(into: [:]) { $0[$1] = "" }) }
        while exchange(&before, with: writes) != writes {
            try edit { try $0.record(report, from: Self.hosts[host], isScoped: false) }
        }
    }

    /// - Returns: the response or the refusal.
    mutating func forget(_ name: String, hasConsent: Bool = false) -> String {
        var text = ""
        do { try edit { text = try $0.forget(name, hasConsent: hasConsent) } } catch { return "\(error)" }
        return text
    }

    mutating func pass(minutes: Int64) throws {
        nowMs += minutes * 60_000
        try edit { $0.sweep(silent: [:], failed: [:]) }
    }
}

extension Container {
    /// A ready container with the router `web` for PROJECT.test.
    /// - Parameter lines: labels without `traefik.http.`, with semicolons between them.
    init(_ name: String, _ project: String = "shop", _ lines: String = "", created: Int = 1) {
        self.init(id: name, name: name)
        let pairs = "routers.web.rule=Host(`\(project).test`);\(lines)".split(separator: ";").map {
            ("traefik.http.\($0.prefix { $0 != "=" })", String($0.drop { $0 != "=" }.dropFirst()))
        }
        (self.project, service, createdMs, exposedPort) = (project, "web", created, 8_000)
        labels = Labels(Dictionary(pairs) { $1 })
        endpoints = [Endpoint(port: 8_000, relay: RelayPort(text: "20000-1-2"), hostPort: 20_000)]
    }
}
