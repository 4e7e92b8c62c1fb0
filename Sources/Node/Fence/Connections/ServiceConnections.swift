// ServiceConnections: resets the connections of other programs at the VIPs, for a node that fails a leadership check and
// doesn't own them.
//
// The kernel walks its whole connection table to find them, so the call blocks.

import Glibc
package import NodeNetlink
import NodeSupport
package import ProxySystem

package enum ServiceConnections {
    package struct Outcome: Sendable {
        package var closed = 0
        /// Some connections may continue for as long as their packets arrive: NAT passes them on, or the kernel can't close
        /// sockets (CONFIG_INET_DIAG_DESTROY).
        package var mayHaveSurvivors = false
    }

    /// - Parameter proxied: the VIPs with the ports of Triad's own frontends.
    package static func reset(in scope: ConnectionScope, except proxied: Set<SocketAddress>) -> Outcome {
        let translated = TranslatedConnections.delete(in: scope)
        var outcome = Outcome(closed: translated, mayHaveSurvivors: translated > 0)
        guard let socket = try? Netlink.socket(Netlink.socketDiagnosis) else {
            return Outcome(closed: translated, mayHaveSurvivors: true)
        }
        defer { System.close(socket) }
        for vip in scope.vips {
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
        return outcome
    }
}
