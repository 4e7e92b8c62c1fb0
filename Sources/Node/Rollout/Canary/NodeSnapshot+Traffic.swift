// NodeSnapshot+Traffic: the data plane's counters for a canary. Reading them takes too long for the control thread.

package import NodeConfiguration
import Proxy

extension NodeSnapshot {
    /// - Parameter used: the configuration in the data plane.
    package func trafficStats(_ used: Configuration) -> TrafficStats {
        TrafficStats(inspectors.dataPlane.metrics, used, workers: inspectors.dataPlane.workers)
    }

    /// - Parameter reason: why this node can't divert clients; empty if it can.
    package func canaryOffer(to nodes: [String], unless reason: String, _ rates: TrafficRates.Counts) -> CanaryOffer {
        let reason = reason.isEmpty ? reasonToSkipCanary(rates) : reason
        return CanaryOffer(nodes: nodes, skipReason: reason ?? "", stats: trafficStats(configuration))
    }

    private func reasonToSkipCanary(_ rates: TrafficRates.Counts) -> String? {
        guard configuration.frontends.contains(where: { $0.mode == .http }) else { return "there is no HTTP frontend" }
        return CanaryAnalysis.skipReason(
            requestsPerMinute: rates.requests, connectionsPerMinute: rates.connections,
            busiestClientShare: inspectors.dataPlane.busiestClientShare())
    }
}
