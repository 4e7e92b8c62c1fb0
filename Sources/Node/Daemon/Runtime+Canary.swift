// Runtime+Canary: carries out a `CanaryDemand`. Control thread.
//
// Only the data plane of the canary node gets the proposed configuration (the candidate). The node itself keeps the
// agreed one, so its admin token, its checks and everything that it tells its peers stay as they are. The data plane's
// agreed settings are kept ready, so that the node can return to them within one turn, before it takes the VIP.

import Gossip
import NodeConfiguration
import NodeRollout
import Proxy

struct CanaryControl {
    struct Candidate: Sendable {
        let configuration: Configuration
        let proxy: ProxySettings
        let agreedProxy: ProxySettings
    }

    var demand = CanaryDemand()
    var loading = CanaryProgress.Loading.off
    /// In use in the data plane.
    var candidate: Candidate?
}

extension Runtime {
    var canaryProgress: CanaryProgress {
        CanaryProgress(
            session: canary.demand.session?.id, loading: canary.loading, accepting: canaryPath.accepting,
            splitting: canaryPath.splitting)
    }

    func follow(_ demand: CanaryDemand, now: Instant) {
        let isNew = demand.session != canary.demand.session
        if isNew {
            leaveCanary("the canary has ended", now: now)
            (canary.loading, canaryPath.wantsToAccept, canaryPath.wantedSplit) = (.off, false, nil)
        }
        canary.demand = demand
        guard let session = demand.session else { return loadNext(now: now) }
        canaryPath.wantsToAccept = demand.accepts
        if let (node, ports) = demand.split {
            guard let index = configuration.index(of: node) else {
                return canaryPath.splitting = .failed("\(node) isn't a member")
            }
            let seed = UInt32(truncatingIfNeeded: session.id)
            canaryPath.wantedSplit = TrafficSplit(target: MemberID(index), ports: ports, seed: seed)
        } else if isNew, session.text != nil {
            canary.loading = .loading
            load(.candidate, now: now)
        }
    }

    /// Has the loader prepare the candidate.
    /// - Returns: false if none is wanted any more.
    func loadCandidate() throws(SystemError) -> Bool {
        guard canary.loading == .loading, let session = canary.demand.session, let hash = session.text else {
            return false
        }
        let (changes, used, workers, places) = (changes, configuration, dataPlane.workers, dataPlane.connectionPlaces)
        try reloading.loader.prepareCandidate(session.id) {
            let fresh = try Configuration.read(changes.content(hash, .text, from: ""), of: used.file).get()
            var candidate = used.after(fresh, connectionsMax: places)
            // Sticky cookies are signed with the keys, and must stay valid on the other nodes.
            candidate.gossip.keys = used.gossip.keys
            return CanaryControl.Candidate(
                configuration: candidate, proxy: candidate.ownProxySettings(workers: workers),
                agreedProxy: used.ownProxySettings(workers: workers))
        }
        return true
    }

    func useCandidate(_ result: Result<CanaryControl.Candidate, ChangeProblem>, of session: UInt64, now: Instant) {
        guard canary.loading == .loading, canary.demand.session?.id == session else { return }
        guard core.role != .leader else { return canary.loading = .left("it became the leader") }
        do {
            let candidate = try result.get()
            let table = self.table(of: preview(of: candidate))
            try dataPlane.apply(candidate.proxy, table)
            (canary.candidate, canary.loading, published.table) = (candidate, .checking, table)
            log.add(.reload, "canary: this node uses a proposed configuration for some clients")
            didSwitchCandidate(now: now)
        } catch { canary.loading = .refused("\(error)") }
    }

    /// Returns the data plane to the agreed configuration at once. Safe to call while the core emits effects.
    func leaveCanary(_ reason: String, now: Instant) {
        if canary.loading == .loading { canary.loading = .left(reason) }
        guard let candidate = canary.candidate.take() else { return }
        canary.loading = .left(reason)
        let table = freshTable(of: servers)
        do throws(ProxyProblem) {
            try dataPlane.apply(candidate.agreedProxy, table)
            published.table = table
            log.add(.reload, "canary: this node uses the agreed configuration again, because \(reason)")
        } catch {
            // For example, another program has taken a port that the candidate had closed.
            canary.loading = .left("\(error)")
            reloading.problem = "the agreed configuration can't be restored after a canary: \(error)"
            log.add(.reload, "\(reloading.problem ?? ""). The node restarts", level: .error)
            changeControl.restartAt = now
        }
        ConfigurationLoader.discard(candidate)
        didSwitchCandidate(now: now)
    }

    private func didSwitchCandidate(now: Instant) {
        published.stale = .all
        watchNames()
        tellChanges(now: now)
    }

    /// The candidate's servers. The cluster's health doesn't apply to new or changed ones, so this node checks them
    /// itself.
    func preview(of candidate: CanaryControl.Candidate) -> ServerPreview {
        var preview = ServerPreview(
            from: configuration.located(by: names.answers), to: candidate.configuration.located(by: names.answers),
            core.table, label: "canary")
        preview.take(scout.views)
        return preview
    }

    private func table(of preview: ServerPreview) -> ServerTable {
        preview.table(version: published.table.version + 1, selections: core.table.selections, isOutHere: isOutHere)
    }

    /// Publishes the candidate's servers in place of the agreed ones.
    /// - Returns: the additional servers to check.
    func publishServers(of candidate: CanaryControl.Candidate) -> [ProbeTarget] {
        let preview = preview(of: candidate)
        published.table = table(of: preview)
        let isResolved = candidate.configuration.names.allSatisfy { names.answers[$0] != nil }
        if canary.loading == .checking, preview.isChecked, isResolved { canary.loading = .ready }
        return preview.candidates
    }
}
