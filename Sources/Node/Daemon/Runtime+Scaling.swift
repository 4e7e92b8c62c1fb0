// Runtime+Scaling: computes each backend's desired number of servers once a second. Every node does so, which gives a
// new leader the load history, but only the leader proposes changes.

import Gossip
import NodeStatus
import Proxy

extension Runtime {
    /// Why autoscaling of a backend is paused; nil: it isn't.
    func scalingProblem(_ backend: Int, now: Instant) -> String? {
        if !core.hasQuorum(now: now) { return "no quorum" }
        let version = Command.scale(backend: "", nil).wireVersion
        if core.wireVersion < version {
            let former = configuration.members.filter {
                (core.wireVersion(of: $0) ?? 0) < version
            }
            let told = former.map { member in
                let id = configuration.nodes[member.index].id
                return core.wireVersion(of: member).map { "\(id) speaks \($0)" } ?? "\(id) hasn't reported its version"
            }
            return "it needs wire version \(version) on every node: \(told.joined(separator: ", "))"
        }
        if servers.panics[backend] != nil { return "so few servers are up that health checks are ignored" }
        // Any live node may be carrying the traffic.
        let stale = core.peerStatus(now: now).filter(\.isAlive).map(\.member).filter { member in
            overview.metrics.whole(of: member.index).map { $0.age(now: now) > ClusterMetrics.freshFor } ?? true
        }
        guard stale.isEmpty else {
            return "no recent metrics from \(stale.map { configuration.nodes[$0.index].id }.joined(separator: ", "))"
        }
        return nil
    }

    /// Once a second, after the metrics.
    /// - Parameter loads: by backend, as the reporter added them up.
    func decideScaling(_ loads: [String: Double], now: Instant) {
        forgetScaling(now: now)
        if !scaling.isEmpty {
            let names = Set(servers.names)
            scaling = scaling.filter { names.contains($0.key) }
        }
        for (index, backend) in configuration.backends.enumerated() {
            guard let rules = backend.autoscale, servers.backends.indices.contains(index) else {
                scaling[backend.name] = nil
                continue
            }
            // A new backend has no load until the next sample.
            guard let load = loads[backend.name] else { continue }
            var decision = scaling[backend.name] ?? ScalingDecision()
            defer { scaling[backend.name] = decision }
            guard scalingProblem(index, now: now) == nil else {
                decision.interrupt()
                continue
            }
            decision.note(load, rules, now: now)
            let current = core.table.scaling(of: backend.name)?.desired
            guard let (count, reason) = decision.decide(current: current, serving: serving(index), rules, now: now),
                core.role == .leader
            else { continue }
            let wanted = Scaling(desired: count, reason: reason, atMs: System.wallMilliseconds())
            feed(.scale(backend: backend.name, wanted), now: now)
        }
    }

    /// Servers of a backend that get requests as usual.
    private func serving(_ backend: Int) -> Int {
        guard servers.backends.indices.contains(backend) else { return 0 }
        return servers.backends[backend].count { $0.health == .up && $0.admin == .ready && !$0.isBackup }
    }

    /// On the leader, removes the scaling records of backends that no longer have `autoscale`.
    private func forgetScaling(now: Instant) {
        guard core.role == .leader else { return }
        if core.table.scalings.isEmpty { return }
        let scaled = Set(configuration.backends.filter { $0.autoscale != nil }.map(\.name))
        for record in core.table.scalings where !scaled.contains(record.backend) {
            feed(.scale(backend: record.backend, nil), now: now)
        }
    }

    /// A backend's autoscaling state for the status; nil without `autoscale`.
    func autoscale(_ backend: Int, now: Instant) -> StatusReport.Autoscale? {
        let name = configuration.backends[backend].name
        guard let rules = configuration.backends[backend].autoscale else { return nil }
        let agreed = core.table.scaling(of: name)
        return StatusReport.Autoscale(
            min: rules.min, max: rules.max, perServer: rules.share.perServer, unit: rules.share.unit,
            serving: serving(backend), desired: agreed?.desired, reason: agreed?.reason ?? "",
            sinceSeconds: agreed.map { Double(max(0, System.wallMilliseconds() - $0.atMs)) / 1000 },
            load: scaling[name]?.load, problem: scalingProblem(backend, now: now))
    }
}
