// Markers: tells a routing daemon such as BIRD which routed VIPs this node owns. Pure: returns commands for `ip`.
//
// The VIP itself can't be the signal, because a draining node and a canary node have it too. So the owner adds an address
// to `lo` that has the VIP as its point-to-point peer, which daemons import as a directly connected route. A marker
// doesn't make the VIP local, so it has no part in fencing. It has the VIP's lifetime, and is renewed with it.

import Gossip
import ProxySystem

struct Markers {
    /// A new owner waits this long, so that the former owner's withdrawal reaches the router first.
    private static let delay = Duration.milliseconds(10)

    private var marked: [SocketAddress] = []
    /// When `update` must be called again.
    private(set) var deadline: Instant?

    /// Adds and removes markers, so that exactly these VIPs have one.
    mutating func update(to vips: [SocketAddress], now: Instant) -> (removals: [String], additions: [String]) {
        if marked.isEmpty, !vips.isEmpty {
            let due = deadline ?? now.advanced(by: Self.delay)
            deadline = due
            if now < due { return ([], []) }
        }
        let (gone, added) = (marked.filter { !vips.contains($0) }, vips.filter { !marked.contains($0) })
        (marked, deadline) = (vips, nil)
        return (gone.map(Self.remove), added.map(Self.put))
    }

    /// nil: the VIP has no marker.
    func renewal(of vip: SocketAddress) -> String? { marked.contains(vip) ? Self.put(vip) : nil }

    /// For a new `ip`: removes the markers that its predecessor or an earlier fence may have left.
    func leftovers(of vips: [FenceAddress]) -> [String] {
        vips.filter { $0.isRouted && !marked.contains($0.address) }.map { Self.remove($0.address) }
    }

    private static func put(_ vip: SocketAddress) -> String {
        // Like the VIP, a marker must not become the source of this node's connections.
        let options = vip.isIPv6 ? "preferred_lft 0 nodad" : "preferred_lft 1 scope host"
        return "addr replace \(address(for: vip)) valid_lft 1 \(options) noprefixroute"
    }

    private static func remove(_ vip: SocketAddress) -> String { "addr del \(address(for: vip))" }

    /// The local part can't be a loopback address, which BIRD ignores. IPv6 also needs a different one for each peer, and
    /// takes it from the discard prefix 100::/64 (RFC 6666).
    private static func address(for vip: SocketAddress) -> String {
        guard vip.isIPv6 else { return "169.254.84.1 peer \(vip.host)/32 dev lo" }
        let hash = vip.high &* 0x9e37_79b9_7f4a_7c15 &+ vip.low
        return "\(SocketAddress(high: 0x100 << 48, low: hash, port: 0, isIPv6: true).host) peer \(vip.host)/128 dev lo"
    }
}
