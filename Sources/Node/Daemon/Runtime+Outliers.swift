// Runtime+Outliers: events for passive health checks (outliers that this node ejects) and for backends in panic mode,
// where so few servers are up that health checks are ignored.

import Gossip
import NodeStatus
import Proxy

extension Runtime {
    /// Servers that failed while forwarding: every node checks them at once.
    func takeSuspicions(now: Instant) {
        for (name, isOutlier) in dataPlane.takeSuspicions() {
            guard let id = ServerID(name) else { continue }
            feed(.suspect(id), now: now)
            guard isOutlier else { continue }
            let backend = servers.position(of: id).map { configuration.backends[$0.backend] }
            let errors = backend?.outlier?.errors ?? 0
            log.add(
                .serverOutlier,
                "\(name) had \(errors) errors in a row: this node stops using it, and every node checks it now",
                level: .warning)
        }
    }

    /// Logs an event when a backend enters or leaves panic mode.
    func tellPanics() {
        for (name, panic) in zip(servers.names, servers.panics) {
            let was = published.panicking.contains(name)
            if let panic, !was {
                published.panicking.insert(name)
                log.add(.panic, BackendFact.text(of: panic, backend: name), level: .warning)
            } else if panic == nil, was {
                published.panicking.remove(name)
                log.add(.panicOver, "backend \(name): enough servers are up: health checks apply again")
            }
        }
        published.panicking.formIntersection(servers.names)
    }
}
