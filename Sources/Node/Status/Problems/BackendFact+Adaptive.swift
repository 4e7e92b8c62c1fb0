// BackendFact+Adaptive: the faults that adaptive balancing hides from clients, which the operator still has to fix.

import Gossip
import NodeConfiguration
import NodeSupport
import Proxy

extension BackendFact {
    /// The number and the share of a server's responses from which retried errors are a problem.
    private static let retriedMin = (count: UInt64(5), share: 0.02)

    var hiddenFaults: [Problem] {
        let ofServers = servers.compactMap { server -> Problem? in
            guard let text = avoidanceText(server) ?? retriesText(server) else { return nil }
            let kind: Problem.Kind = server.avoidance == nil ? .retriesHideErrors : .serverAvoided
            return Problem(.warning, kind, of: "\(name)/\(server.id)", text)
        }
        return ofServers + (failsOpen ? [Problem(.warning, .failingOpen, of: name, failingOpenText)] : [])
    }

    private func avoidanceText(_ server: Server) -> String? {
        guard let avoidance = server.avoidance else { return nil }
        let remedy =
            switch avoidance {
            case .recovering: "it gets its full share after some more good responses"
            case .errors where hasStickyClients, .slow where hasStickyClients:
                "its sticky clients stay on it until `triad drain \(name)/\(server.id)`"
            case .slow: "it loses turns while its requests pile up; check its load and its log"
            default: "check its log, and it gets its share back when it recovers"
            }
        return "server \(name)/\(server.id) is avoided: \(avoidance.explanation); \(remedy)"
    }

    private func retriesText(_ server: Server) -> String? {
        let retried = server.lately.retried5
        guard !server.isDown, retried >= Self.retriedMin.count,
            Double(retried) >= Self.retriedMin.share * Double(server.lately.requests),
            retried > clients.lately.failed
        else { return nil }
        return "retries hide errors of server \(name)/\(server.id): \(retried) of its responses in the "
            + "\(ServerOutcomes.windowName) had status 500 or above; check its log"
    }

    private var failingOpenText: String {
        let reasons = Set(servers.lazy.filter(\.isDown).map(\.reason)).sorted().listed(atMost: 2)
        return
            "all servers of backend \(name) fail their health check (\(reasons)): those that still serve requests "
            + "stay in use; see whether the check is wrong or the servers are overloaded"
    }

    /// What an outage of servers that only fail their checks means for requests.
    private func lastResortText(isAdaptive: Bool) -> String {
        let down = servers.filter(\.isDown)
        if down.contains(where: { $0.cause == .unavailable }) {
            return
                "; a server that reports itself unavailable, or lacks the checked page, gets no requests: if it can still serve, "
                + "check a liveness path instead, or set `panicThreshold`"
        }
        return isAdaptive && !down.isEmpty ? "; requests are still tried on the last servers" : ""
    }

    /// Adds what the nodes report of adaptive balancing.
    /// - Parameter active: the backend's servers, in the order of `servers`.
    mutating func addAdaptive(
        _ backend: Configuration.Backend, of configuration: Configuration, _ active: [ActiveServer],
        _ metrics: ClusterMetrics, now: Instant
    ) {
        hasStickyClients = backend.stickCookie != nil
        let isAdaptive = configuration.isAdaptive(backend)
        if backend.gainsFromFailingOpen { outage = outage.map { $0 + lastResortText(isAdaptive: isAdaptive) } }
        guard isAdaptive else { return }
        avoidsSlowServers = !backend.pinsRequests
        let rows = active.map { metrics.freshRows(of: $0.name, now: now) }
        failsOpen =
            outage != nil
            && zip(servers, rows).contains { server, rows in
                server.isDown && rows.contains { $0[.servesAsLastResort] > 0 }
            }
        if failsOpen { outage = nil }
        for (number, server) in active.enumerated()
        where server.canServe(isPanicking: failsOpen) && !server.isBeingDeployed {
            let causes = rows[number].compactMap(\.avoidance)
            servers[number].avoidance = causes.filter { $0 == .silent || !backend.pinsRequests }.max()
        }
    }
}
