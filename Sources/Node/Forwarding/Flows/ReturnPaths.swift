// ReturnPaths: the owner's knowledge of whether the TCP servers of `keepSource` reply through a VIP. Pure.
//
// Health checks pass without such a route, so `ReturnProbe` tests it. A firewall that admits only some clients drops
// the probe too. So a server that has never answered one counts as working once it has replied to a real client.

import Gossip
import NodeSupport
import Proxy

struct ReturnPaths {
    private struct Path {
        let id: String
        var probeAt: Instant
        /// Probes in a row without an answer.
        var misses = 0
        var answersProbes = false
        /// The server has replied to a client since it last answered a probe.
        var hasServed = false

        var isBroken: Bool { misses >= ReturnPaths.missesMax && !hasServed }
    }

    private static let missesMax = 3
    /// The intervals between probes while a path works, and while that is in doubt.
    private static let pause: Duration = .seconds(30)
    private static let retry: Duration = .seconds(1)

    private var paths: [SocketAddress: Path] = [:]

    /// - Parameter servers: those that get new flows from this node.
    mutating func watch(_ servers: [ForwardingPlan.Server], now: Instant) {
        let entries = servers.map { ($0.address, paths[$0.address] ?? Path(id: $0.id, probeAt: now)) }
        paths = Dictionary(entries) { first, _ in first }
    }

    /// The servers to probe now.
    mutating func takeDue(now: Instant) -> Set<SocketAddress> {
        let due = paths.filter { now >= $0.value.probeAt }.keys
        for server in due { paths[server]?.probeAt = now.advanced(by: Self.pause) }
        return Set(due)
    }

    mutating func recordProbe(of server: SocketAddress, isAnswered: Bool, now: Instant) {
        guard var path = paths[server] else { return }
        path.misses = isAnswered ? 0 : path.misses + 1
        if isAnswered { path.answersProbes = true }
        if path.answersProbes { path.hasServed = false }
        if !isAnswered, !path.hasServed { path.probeAt = now.advanced(by: Self.retry) }
        paths[server] = path
    }

    mutating func recordReply(of server: SocketAddress) { paths[server]?.hasServed = true }

    var warning: String? {
        let broken = paths.values.filter(\.isBroken).map(\.id).sorted()
        if broken.isEmpty { return nil }
        return
            "replies of \(broken.listed(atMost: 3)) don't return through the VIP: with keepSource, clients hang although "
            + "the health checks pass; \(Self.remedy)"
    }

    static let remedy = "route the server's replies through the VIP, as in cluster/docs/kernel.md"
}
