// LabClients: runs every kind of client against the lab's VIP at once (new connections, keep-alive connections, an
// empty neighbour cache, slow downloads, a WebSocket), and collects their results for a time window.
//
// Use it only on the lab's thread. Its calls block.

import Proxy

/// The number and rate of each kind of client.
struct LabClientsOptions {
    /// Per second.
    var newConnections = 200
    var keptConnections = 50
    /// Requests per second across all keep-alive connections.
    var keptRate = 200
    var coldConnections = 20
    var downloads = 5
    var downloadSeconds = 10.0
    var downloadBytes = 2 << 20
    var webSockets = 1
    /// A request that takes longer has failed, milliseconds.
    var timeoutMs = 250
}

final class LabClients {
    private let cluster: LabCluster
    private let timeoutMs: Int
    private let fresh: LabLoad
    private let kept: LabLoad
    private let cold: LabLoad
    private let streams: LabLoad

    /// Starts the clients, and waits until each kind has had a successful request.
    init(_ cluster: LabCluster, _ options: LabClientsOptions = LabClientsOptions()) throws {
        self.cluster = cluster
        timeoutMs = options.timeoutMs
        let timeout = ["--timeout", "\(options.timeoutMs)"]
        fresh = try cluster.startLoad("new", rate: options.newConnections, newConnections: true, more: timeout)
        kept = try cluster.startLoad(
            "kept", rate: options.keptRate, newConnections: false, connections: options.keptConnections,
            more: timeout)
        cold = try cluster.startLoad(
            "cold", rate: options.coldConnections, newConnections: true, on: LabNetwork.coldName,
            more: timeout + ["--forget-neighbour", "eth0"])
        streams = try cluster.startStreams(
            ["--downloads", "\(options.downloads)", "--seconds", "\(options.downloadSeconds)"]
                + ["--websockets", "\(options.webSockets)", "--bytes", "\(options.downloadBytes)"])
        let all = self.all
        try cluster.lab.wait("every kind of client receives a response") {
            all.allSatisfy { $0.results().contains { $0.outcome.isSuccess } }
        }
    }

    private var all: [LabLoad] { [fresh, kept, cold, streams] }

    func stop() throws {
        for load in all { _ = try cluster.stop(load) }
    }

    /// Waits until every request of the window has ended, and returns the window's results.
    func window(from: UInt64, to: UInt64) throws -> DemoWindow {
        let loads = [fresh, kept, cold]
        try cluster.lab.wait("every request of the window has ended", seconds: 30) {
            // Once the timeout has passed, a result from after the window proves that the log is complete.
            System.bootNanoseconds() >= to + UInt64(timeoutMs + 50) * 1_000_000
                && loads.allSatisfy { ($0.lastEnd ?? 0) > to }
        }
        return DemoWindow(
            from: from, to: to, ownership: try cluster.lab.ownership(), fresh: fresh.results(), kept: kept.results(),
            cold: cold.results(), streams: streams.results())
    }
}
