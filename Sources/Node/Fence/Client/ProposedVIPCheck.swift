// ProposedVIPCheck: checks once whether another machine has the address of a proposed VIP, as the fence does before it adds a new one.
// The check blocks for half a second, so it runs neither in the fence nor on the control thread.

import Glibc
import Gossip
import NodeNetlink
import NodeSupport
package import ProxySystem

package enum ProposedVIPCheck {
    /// Describes the first conflict; nil if there is none. Throws if this process may not send probes.
    /// - Parameter members: the nodes' addresses. A VIP that one of these machines has is no conflict.
    package static func conflict(of vips: [FenceAddress], members: [SocketAddress]) throws -> String? {
        if vips.isEmpty { return nil }
        let announcer = try Announcer()
        var watch = try AddressWatch()
        var conflicts = ConflictWatch(vips)
        var probe = AddressProbe()
        var now: Instant { Instant(nanoseconds: System.bootNanoseconds()) }
        probe.begin(now: now)
        while let deadline = probe.deadline {
            usleep(UInt32(clamping: (deadline.nanoseconds -| now.nanoseconds) / 1_000))
            if probe.next(now: now) == .ask { for vip in vips { announcer.probeConflicts(vip) } }
        }
        for (index, vip) in vips.enumerated() {
            guard let station = conflicts.pollClaim(index), let link = Subprocess.interface(vip.interface)?.index,
                !members.contains(where: { watch.hardware(of: $0, on: UInt32(clamping: link)) == station })
            else { continue }
            return
                "VIP \(vip.address.host) is the address of another machine (\(station.stationText)); choose a spare address"
        }
        return nil
    }
}
