// OverviewReport: converts the metrics of all nodes into the parts of a status report. Pure.

package import Gossip
import Proxy

extension ClusterMetrics {
    package func sample(of node: Int, now: Instant) -> StatusReport.PeerSample? {
        totals(of: node).map { reported in
            StatusReport.PeerSample(
                ageMs: reported.ageMs(now: now), metrics: reported.metrics,
                requestsPerSecond: reported.requestsPerSecond, errorsPerSecond: reported.errorsPerSecond)
        }
    }

    /// - Parameter nodes: the ids, in order.
    func work(with server: String, nodes: [String], now: Instant) -> StatusReport.ServerWork {
        let total = metrics(of: server, now: now)
        var work = StatusReport.ServerWork()
        work.metrics = total.metrics
        work.requestsPerSecond = total.requestsPerSecond
        work.errorsPerSecond = total.errorsPerSecond
        work.trace = traces[server] ?? Trace()
        if let recent = recent(of: server, now: now) {
            let latency = recent.now.latency
            work.p50Seconds = latency.percentile(0.5)
            work.p99Seconds = latency.percentile(0.99)
            (work.lately, work.minute) = (recent.now, recent.minute)
        }
        work.byNode = nodes.enumerated().filter { !$0.element.isEmpty }.compactMap { index, id in
            metrics(of: server, at: index).map { reported in
                StatusReport.ServerSample(
                    node: id, ageMs: reported.ageMs(now: now), metrics: reported.metrics,
                    requestsPerSecond: reported.requestsPerSecond)
            }
        }
        return work
    }

    /// - Parameter alive: whether each node is reachable.
    package func work(alive: [Bool], now: Instant) -> StatusReport.ClusterWork {
        var work = StatusReport.ClusterWork(ageMs: 0, trace: total)
        for (index, isAlive) in alive.enumerated() {
            guard let reported = totals(of: index) else {
                if isAlive { work.ageMs = nil }
                continue
            }
            work.metrics.add(reported.metrics, .traffic, isFresh: reported.isFresh(now: now))
            if isAlive, let oldest = work.ageMs { work.ageMs = max(oldest, reported.ageMs(now: now)) }
        }
        let fresh = alive.indices.compactMap { totals(of: $0) }.filter { $0.isFresh(now: now) }
        work.requestsPerSecond = fresh.map(\.requestsPerSecond).reduce(0, +)
        work.errorsPerSecond = fresh.map(\.errorsPerSecond).reduce(0, +)
        return work
    }

    /// How long a node has been the leader or owned the VIP: its own figure if that is fresh, else as observed here.
    package func span(_ holding: RoleHistory.Holding, _ own: NodeField, now: Instant) -> Duration? {
        guard let member = holding.member else { return nil }
        let seen = max(.zero, holding.since.duration(to: now))
        guard let reported = totals(of: member.index), reported.isFresh(now: now), reported.metrics[own] > 0
        else { return seen }
        return max(seen, .milliseconds(Int(clamping: reported.metrics[own]) +| reported.ageMs(now: now)))
    }
}
