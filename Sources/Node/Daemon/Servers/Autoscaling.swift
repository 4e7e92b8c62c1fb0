// Autoscaling: computes each backend's desired number of servers once a second. Every node does so, which gives a new
// leader the load history, but only the leader proposes changes.

import Gossip
import NodeConfiguration
import NodeStatus

final class Autoscaling: Component {
    private var decisions: [String: ScalingDecision] = [:]

    override func step(_ event: NodeEvent, _ view: NodeView) {
        guard case .loadsMeasured(let loads) = event else { return }
        let before = exchange(&decisions, with: [:])
        for (index, backend) in scaledBackends(view) {
            guard let rules = backend.autoscale else { continue }
            var decision = before[backend.name] ?? ScalingDecision()
            defer { decisions[backend.name] = decision }
            // A new backend has no load until the next sample.
            guard let load = loads[backend.name] else { continue }
            guard pauseReason(index, view) == nil else {
                decision.interrupt()
                continue
            }
            decision.record(load, rules, now: view.now)
            let (current, serving) = (view.table.scaling(of: backend.name)?.desired, serving(index, view))
            guard let (count, reason) = decision.decide(current: current, serving: serving, rules, now: view.now),
                view.leads
            else { continue }
            feed(.scale(backend: backend.name, Scaling(desired: count, reason: reason, atMs: view.wallMs)))
        }
        for record in view.table.scalings where view.leads && decisions[record.backend] == nil {
            feed(.scale(backend: record.backend, nil))
        }
    }

    override func addFacts(to situation: inout Situation, _ view: NodeView) {
        // Without a quorum, scaling problems would only be noise.
        guard view.hasQuorum else { return }
        for (index, backend) in scaledBackends(view) {
            situation.scaling[backend.name] = pauseReason(index, view)
        }
    }

    override func addStatus(to report: inout StatusReport, _ view: NodeView) {
        for (index, backend) in scaledBackends(view) where index < report.backends.count {
            guard let rules = backend.autoscale else { continue }
            let agreed = view.table.scaling(of: backend.name)
            report.backends[index].autoscale = StatusReport.Autoscale(
                min: rules.min, max: rules.max, perServer: rules.share.perServer, unit: rules.share.unit,
                serving: serving(index, view), desired: agreed?.desired, reason: agreed?.reason ?? "",
                sinceSeconds: agreed.map { Double(max(0, view.wallMs - $0.atMs)) / 1000 },
                load: decisions[backend.name]?.load, problem: pauseReason(index, view))
        }
    }

    /// Looks by index, because a backend is expensive to copy.
    private func scaledBackends(_ view: NodeView) -> [(Int, Configuration.Backend)] {
        let all = view.configuration.backends
        return all.indices.filter { all[$0].autoscale != nil }.map { ($0, all[$0]) }
    }

    private func pauseReason(_ backend: Int, _ view: NodeView) -> String? {
        if !view.hasQuorum { return "no quorum" }
        if view.servers.list.panics[backend] != nil { return "so few servers are up that health checks are ignored" }
        // Any live node may be carrying the traffic.
        let stale = view.peers.filter { $0.isAlive && view.freshMetrics(of: $0.member) == nil }.map {
            view.name($0.member)
        }
        return stale.isEmpty ? nil : "no recent metrics from \(stale.joined(separator: ", "))"
    }

    /// Servers of a backend that get requests as usual.
    private func serving(_ backend: Int, _ view: NodeView) -> Int {
        view.servers.list.backends[backend].count { $0.health == .up && $0.admin == .ready && !$0.isBackup }
    }
}
