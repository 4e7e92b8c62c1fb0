// SimulatedCluster: a test's cluster of simulated nodes. Time passes only in its functions, which throw when an invariant
// is violated or a condition isn't met in time.

import Foundation
import Testing

@testable import Gossip
@testable import NodeAdminAPI
@testable import NodeAdminServer
@testable import NodeConfiguration
@testable import NodeDaemon
@testable import NodeStatus

struct SimulationError: Error, CustomStringConvertible {
    let violation: String
    let trace: [String]

    var description: String { ([violation] + trace.suffix(40)).joined(separator: "\n") }
}

final class SimulatedCluster {
    static let site = """
        vip: {address: "10.0.0.100/24", interface: "eth0"},
        frontends: [{name: "http", port: 80, backend: "api"}],
        backends: [{name: "api", servers: [{id: "a", address: "10.0.0.21:8080"}, {id: "b", address: "10.0.0.22:8080"}]}],
        """

    let world: SimulatedWorld
    private let wrap: (Component) -> Component
    /// Sets up a node's machine before its first turn.
    private let prepare: (SimulatedNode) -> Void

    /// A configuration for the nodes n1, n2, … at 10.0.0.11, 10.0.0.12, ….
    static func text(nodes count: Int = 3, _ sections: String = site, gossip: String = "") -> String {
        let nodes = (1...count).map { "{id: 'n\($0)', address: '10.0.0.1\($0)'}" }.joined(separator: ", ")
        return """
            {cluster: "test", data: "data", nodes: [\(nodes)],
            gossip: {keyFile: "gossip.key", \(gossip)}, status: {tokenFile: "admin.token"},
            \(sections)
            }
            """
    }

    /// Starts all nodes of a configuration, which must include n1.
    init(
        _ text: String = text(), files: [String: String] = [:], seed: UInt64 = 1,
        wrap: @escaping (Component) -> Component = { $0 }, prepare: @escaping (SimulatedNode) -> Void = { _ in }
    ) throws {
        self.prepare = prepare
        (world, self.wrap) = (SimulatedWorld(seed: seed), wrap)
        world.install(text, files, on: "n1")
        for node in try start("n1").start.file.nodes where node.id != "n1" {
            world.install(text, files, on: node.id)
            try start(node.id)
        }
    }

    deinit { world.close() }

    /// The latest run of a node.
    subscript(id: String) -> SimulatedNode {
        guard let node = world.node(id) else { preconditionFailure("there is no node \(id)") }
        return node
    }

    var nodes: [SimulatedNode] { world.nodes }
    var running: [SimulatedNode] { nodes.filter { $0.isRunning && !$0.process.isFrozen } }
    var owner: SimulatedNode? { nodes.first { $0.ownsVIP } }
    var leader: SimulatedNode? { running.first { $0.view.leads } }
    var followers: [SimulatedNode] { running.filter { !$0.view.leads } }

    @discardableResult
    func start(_ id: String) throws -> SimulatedNode {
        let node = try SimulatedNode(id, world)
        world.nodes = (nodes.filter { $0.id != id } + [node]).sorted { $0.id < $1.id }
        prepare(node)
        node.launch(wrap: wrap) { [unowned self] exit in
            if exit == .stop { return }
            world.schedule(at: world.time(withinMs: 200)) { [unowned self] in
                do { if !self[id].isRunning { try start(id) } } catch { world.fail("restart: \(id): \(error)") }
            }
        }
        return node
    }

    /// Ends all faults, and starts the nodes that are down.
    func heal(except off: [String] = []) {
        world.log("fault: healed")
        (world.cuts, world.lossPercent) = ([], 0)
        for node in nodes where !off.contains(node.id) {
            (node.process.isFrozen, node.scout.failing, node.machine.linkFaults) = (false, [], [:])
            do { if !node.isRunning { try start(node.id) } } catch { world.fail("restart: \(node.id): \(error)") }
        }
    }

    // MARK: Time

    func run(for span: Duration) throws {
        let end = world.now.advanced(by: span)
        while world.violation == nil, world.runNext(until: end) {}
        if let violation = world.violation { throw failure(violation) }
    }

    /// Tests the condition every 10 ms.
    func run(within limit: Duration = .seconds(30), _ what: String = "a condition", until isMet: () throws -> Bool)
        throws
    {
        let end = world.now.advanced(by: limit)
        while try !isMet() {
            if world.now >= end { throw failure("timeout: waited \(limit) for \(what)") }
            try run(for: .milliseconds(10))
        }
    }

    /// Runs until a leader serves clients, and the nodes have exchanged their metrics.
    @discardableResult
    func settle() throws -> SimulatedNode {
        try run(for: .milliseconds(2_100))
        try run("a leader") { leader?.view.servesClients == true }
        return try #require(leader)
    }

    func failure(_ violation: String) -> SimulationError { SimulationError(violation: violation, trace: world.trace) }

    // MARK: The status port

    @discardableResult
    func request(_ request: AdminRequest, on id: String = "n1") throws -> StatusResponse {
        let call = self[id].statusPort.post(request)
        try run(within: .seconds(180), "the response to \(request.path)") { call.response != nil }
        return try #require(call.response)
    }

    func get(_ view: StatusView, on id: String = "n1") throws -> StatusResponse {
        let port = self[id].statusPort
        port.get(view)
        try run("a response of the status port") { port.page != nil }
        return try #require(port.page)
    }

    /// The fields of `/status` that the commands read.
    func status(of id: String = "n1") throws -> StatusReport {
        try #require(StatusReport(json: try get(.json, on: id).body))
    }

    func problems(of id: String = "n1") throws -> [String] {
        // Foundation's parser is optimized in a debug build too.
        let status = try JSONSerialization.jsonObject(with: Data(get(.json, on: id).body)) as? [String: Any]
        return try #require(status?["problems"] as? [String])
    }
}

extension AdminRequest {
    static func deploy(_ backend: String, _ servers: [String], _ options: [String: String] = [:]) throws -> AdminRequest
    {
        .deploy(try DeployRequest(.start, of: backend, servers: servers, options: options))
    }

    /// A request about the cluster's configuration, with the fields of its JSON body.
    static func change(_ verb: ChangeRequest.Verb, _ fields: [String: Any] = [:]) -> AdminRequest {
        let body = try? JSONSerialization.data(withJSONObject: fields, options: .sortedKeys)
        return .configuration(ChangeRequest(verb: verb, body: Array(body ?? Data())))
    }
}
