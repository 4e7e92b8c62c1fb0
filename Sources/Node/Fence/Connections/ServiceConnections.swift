// ServiceConnections: resets the connections of other programs at the VIPs, for a node that fails a leadership check and
// doesn't own them.
//
// The kernel walks its whole connection table to find them, so a short-lived thread does the work.

import Glibc
package import Gossip
import NodeNetlink
import NodeSupport
package import ProxySystem
import Synchronization

package final class ServiceConnections: Sendable {
    package struct Outcome: Sendable {
        package var closed = 0
        /// Some connections may continue for as long as their packets arrive: NAT passes them on, or the kernel can't close
        /// sockets (CONFIG_INET_DIAG_DESTROY).
        package var mayHaveSurvivors = false
    }

    private let work = Mutex((isRunning: false, startedAt: Instant(nanoseconds: 0), outcome: Outcome()))

    package init() {}

    /// Call it repeatedly.
    /// - Parameter proxied: the VIPs with the ports of Triad's own frontends.
    /// - Returns: what has happened since the last call.
    package func reset(
        at vips: [SocketAddress], except proxied: @autoclosure () -> Set<SocketAddress>, every interval: Duration,
        now: Instant
    ) -> Outcome {
        work.withLock { work in
            if !work.isRunning, work.startedAt.duration(to: now) >= interval {
                let proxied = proxied()
                let thread = try? BackgroundThread(name: "services") { [self] in run(vips, proxied) }
                (work.isRunning, work.startedAt) = (thread != nil, now)
                if thread == nil { work.outcome.mayHaveSurvivors = true }
            }
            return exchange(&work.outcome, with: Outcome())
        }
    }

    private func run(_ vips: [SocketAddress], _ proxied: Set<SocketAddress>) {
        let translated = TranslatedConnections.delete(at: vips)
        var outcome = Outcome(closed: translated, mayHaveSurvivors: translated > 0)
        defer { work.withLock { [outcome] in ($0.isRunning, $0.outcome) = (false, outcome) } }
        guard let socket = try? Netlink.socket(Netlink.socketDiagnosis) else { return outcome.mayHaveSurvivors = true }
        defer { System.close(socket) }
        for vip in vips {
            for end in LocalClients.find(vip, limit: .max)
            where end.flow.local.hasSameHost(as: vip) && !proxied.contains(end.flow.local) {
                switch LocalClients.destroy(end, on: socket) {
                case 0: outcome.closed += 1
                // The connection has ended meanwhile.
                case ENOENT, ESTALE: break
                default: outcome.mayHaveSurvivors = true
                }
            }
        }
    }
}
