// ServiceConnections: resets the connections of other programs at the VIPs, for a former owner that fails a leadership check.
//
// The kernel walks its whole connection table to find them, so a short-lived thread does the work.

import Glibc
package import Gossip
import NodeBase
package import Proxy
import Synchronization

package final class ServiceConnections: Sendable {
    package struct Outcome: Sendable {
        package var closed = 0
        /// The kernel can't close connections (CONFIG_INET_DIAG_DESTROY).
        package var hasFailed = false
    }

    /// A client with an outdated ARP entry can still connect.
    private static let interval = Duration.milliseconds(250)

    private let work = Mutex((isRunning: false, dueAt: Instant(nanoseconds: 0), outcome: Outcome()))

    package init() {}

    /// Call it repeatedly.
    /// - Parameter proxied: the VIPs with the ports of Triad's own frontends.
    /// - Returns: what has happened since the last call.
    package func reset(at vips: [SocketAddress], except proxied: Set<SocketAddress>, now: Instant) -> Outcome {
        work.withLock { work in
            if !work.isRunning, now >= work.dueAt {
                let thread = try? BackgroundThread(name: "services") { [self] in run(vips, proxied) }
                (work.isRunning, work.dueAt) = (thread != nil, now.advanced(by: Self.interval))
                if thread == nil { work.outcome.hasFailed = true }
            }
            return exchange(&work.outcome, with: Outcome())
        }
    }

    private func run(_ vips: [SocketAddress], _ proxied: Set<SocketAddress>) {
        var outcome = Outcome()
        defer { work.withLock { [outcome] in ($0.isRunning, $0.outcome) = (false, outcome) } }
        guard let socket = try? Netlink.socket(Netlink.socketDiagnosis) else { return outcome.hasFailed = true }
        defer { System.close(socket) }
        for vip in vips {
            for end in LocalClients.find(vip, limit: .max)
            where end.flow.local.hasSameHost(as: vip) && !proxied.contains(end.flow.local) {
                switch LocalClients.destroy(end, on: socket) {
                case 0: outcome.closed += 1
                // The connection has ended meanwhile.
                case ENOENT, ESTALE: break
                default: outcome.hasFailed = true
                }
            }
        }
    }
}
