// BackendFact+Adaptive: the faults that adaptive balancing hides from clients, which the operator still has to fix.

import Gossip
import NodeConfiguration
import NodeSupport
import Proxy

extension BackendFact {
    /// The number and the share of a server's responses from which retried errors are a problem.
    private static let retriedMin = (count: UInt64(5), share: 0.02)

    var adaptiveAdvice: String { lacksAdaptive ? ", and `adaptive: true` avoids such servers automatically" : "" }

    var hiddenFaults: [Problem] {
        (servers.compactMap { avoidanceText($0) ?? retriesText($0) } + (failsOpen ? [failingOpenText] : []))
            .map { Problem(.warning, $0) }
    }

    private func avoidanceText(_ server: Server) -> String? {
        guard let avoidance = server.avoidance else { return nil }
        let remedy =
            hasStickyClients && avoidance != .silent
            ? "its sticky clients stay on it until `triad drain \(name)/\(server.id)`"
            : "check its log, and it gets its share back when it recovers"
        return "server \(name)/\(server.id) is avoided: \(avoidance.explanation); \(remedy)"
    }

    private func retriesText(_ server: Server) -> String? {
        let retried = server.lately.retried5
        guard !server.isDown, retried >= Self.retriedMin.count,
            Double(retried) >= Self.retriedMin.share * Double(server.lately.requests),
            retried > present.asSeenByClients.failed
        else { return nil }
        return "retries hide errors of server \(name)/\(server.id): \(retried) of its responses in the "
            + "\(ServerOutcomes.windowName) had status 500 or above; check its log"
    }

    private var failingOpenText: String {
        let reasons = Set(servers.lazy.filter(\.isDown).map(\.reason)).sorted().listed(atMost: 2)
        return
            "all servers of backend \(name) fail their health check (\(reasons)): they still serve requests, so they "
            + "stay in use; see whether the check is wrong or the servers are overloaded"
    }

    /// Adds what the nodes report of adaptive balancing.
    /// - Parameter active: the backend's servers, in the order of `servers`.
    mutating func addAdaptive(
        _ backend: Configuration.Backend, of configuration: Configuration, _ active: [ActiveServer],
        _ metrics: ClusterMetrics, now: Instant
    ) {
        lacksAdaptive = configuration.lacksAdaptive(backend)
        hasStickyClients = backend.stickCookie != nil
        let isAdaptive = configuration.isAdaptive(backend)
        if let why = outage, backend.gainsFromFailingOpen, servers.contains(where: \.isDown) {
            if isAdaptive { outage = "\(why); requests are still tried on the last servers" }
            if lacksAdaptive { outage = "\(why); if only the checks fail, `adaptive: true` keeps the servers in use" }
        }
        guard isAdaptive else { return }
        for (number, server) in active.enumerated() {
            let rows = metrics.freshRows(of: server.name, now: now)
            if server.canServe(isPanicking: false) {
                let causes = rows.compactMap(\.avoidance).filter { $0 == .silent || !backend.pinsRequests }
                servers[number].avoidance = causes.max { $0.rawValue < $1.rawValue }
            } else if outage != nil, servers[number].isDown, rows.contains(where: { $0[.servesAsLastResort] > 0 }) {
                failsOpen = true
                outage = nil
            }
        }
    }
}
