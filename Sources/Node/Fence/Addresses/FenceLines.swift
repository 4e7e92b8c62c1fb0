// FenceLines: builds the commands that the fence writes to `ip`.
//
// The kernel always gets a VIP as a host address (/32, /128), whatever prefix is configured. With the subnet's prefix,
// an IPv4 VIP becomes the primary address when the machine's own address is re-added, and removing the VIP then removes
// both. For IPv6, the route to the whole subnet would get the VIP's lifetime of one second. Separate commands handle
// two side effects:
//
//  - If the interface has no other address in the VIP's subnet, a route to the subnet is added with the VIP.
//  - The kernel removes all routes of an interface with its last IPv4 address. So an interface without an address of
//    its own gets a permanent *placeholder* address that only this machine can reach.
//
// Pure. FenceProcess writes the commands, and OwnAddresses tells it which ones are needed.

import ProxySystem

package enum FenceLines {
    /// In the loopback range, so no host answers ARP requests for it or uses it as a source.
    static let placeholder = SocketAddress(high: 0x7f54_0001 << 32, low: 0, port: 0, isIPv6: false)
    /// A high metric, so that the machine's own routes win and are never replaced.
    static let subnetMetric = 4096
    /// Lifetime of an IPv6 route, which isn't removed with its address. The route is renewed every second.
    static let routeSeconds6 = 3

    static func put(_ vip: FenceAddress) -> String {
        // The kernel must not use a VIP as the source of this node's connections to servers, because replies go to the
        // VIP's current owner. An IPv6 VIP would win as the longest match, so it is added as deprecated (RFC 6724, 5,
        // rules 3 and 8). An IPv4 VIP would win as the interface's first address, deprecated or not, unless it has
        // scope host.
        let options = vip.address.isIPv6 ? "preferred_lft 0 nodad noprefixroute" : "preferred_lft 1 scope host"
        return "addr replace \(vip.kernelText) dev \(vip.interface) valid_lft 1 \(options)"
    }

    static func remove(_ vip: FenceAddress) -> String { "addr del \(vip.kernelText) dev \(vip.interface)" }

    static func clear(_ stray: FenceStray, of vip: FenceAddress) -> String {
        "addr del \(vip.address.host)/\(stray.prefix) dev \(stray.interface)"
    }

    static func addPlaceholder(on interface: String) -> String {
        let label = "\(interface):triad"
        // The label is shown by `ip addr` and must fit IFNAMSIZ.
        let name = label.utf8.count <= 15 ? " label \(label)" : ""
        return "addr replace \(placeholder.host)/32 dev \(interface) scope host\(name)"
    }

    static func removePlaceholder(on interface: String) -> String {
        "addr del \(placeholder.host)/32 dev \(interface)"
    }

    /// Adds the route to the VIP's subnet; nil if the VIP is configured as a host address.
    static func subnet(_ vip: FenceAddress) -> String? {
        guard vip.prefix < vip.kernelPrefix else { return nil }
        let subnetRoute = "route replace \(routeToSubnet(vip))"
        return subnetRoute + (vip.address.isIPv6 ? " expires \(routeSeconds6)" : " scope link src \(vip.address.host)")
    }

    /// Removes the IPv4 subnet route, which would otherwise outlive a change of the VIP's configured prefix.
    static func clearSubnet(_ vip: FenceAddress) -> [String] {
        vip.address.isIPv6 || vip.prefix == vip.kernelPrefix ? [] : ["route del \(routeToSubnet(vip))"]
    }

    private static func routeToSubnet(_ vip: FenceAddress) -> String {
        let network = Network.first(of: vip.address, prefix: vip.prefix).host
        return "\(network)/\(vip.prefix) dev \(vip.interface) metric \(subnetMetric)"
    }

    /// The priorities of the policy rules for `vip.routes`, in their order: for `overrideTable`, for the main table without its
    /// default route, and for `table`.
    // WHY 8400 first: 0.2.2059 removes the rules 8400 and 8401 when it starts. A leftover of the third does no harm behind its own.
    package static let priorities = (override: 8400, main: 8401, routes: 8402)

    /// Adds the routes of `vip.routes`. IPv4 routes apply only to packets from the VIP: they are in a separate table,
    /// which is consulted after all main routes except the default route. Where that order is wrong, `ReplyPolicy` overrides it.
    /// One `ip` process accepts rules for IPv4 only, so IPv6 routes go into the main table with a high metric.
    static func routes(of vip: FenceAddress) -> [String] {
        if vip.routes.isEmpty { return [] }
        if vip.address.isIPv6 {
            return vip.routes.map {
                "\(replace($0, vip)) metric \($0.metric ?? subnetMetric) expires \(routeSeconds6)"
            }
        }
        let rule = "rule add from \(vip.address.host)"
        let rules = [
            "\(rule) lookup main suppress_prefixlength 0 pref \(priorities.main)",
            "\(rule) lookup \(table(vip)) pref \(priorities.routes)",
        ]
        return rules + vip.routes.map { add($0, of: vip, to: table(vip)) }
    }

    static func add(_ route: FenceRoute, of vip: FenceAddress, to table: UInt32) -> String {
        "\(replace(route, vip)) table \(table)" + (route.metric.map { " metric \($0)" } ?? "")
    }

    /// Removes the rules and routes that an earlier run or configuration may have left.
    static func clearRoutes(of vip: FenceAddress) -> [String] {
        if vip.address.isIPv6 { return [] }
        let rules = [priorities.override, priorities.main, priorities.routes].map { removeRule($0, of: vip) }
        return rules + ["route flush table \(table(vip))"]
    }

    static func clearOverride(of vip: FenceAddress) -> [String] {
        vip.address.isIPv6 ? [] : [removeRule(priorities.override, of: vip), "route flush table \(overrideTable(vip))"]
    }

    private static func removeRule(_ priority: Int, of vip: FenceAddress) -> String {
        "rule del from \(vip.address.host) pref \(priority)"
    }

    private static func replace(_ route: FenceRoute, _ vip: FenceAddress) -> String {
        let network = Network.first(of: route.network, prefix: route.prefix).host
        let via = route.via.map { " via \($0.host)" + ($0.isLinkLocal ? "" : " onlink") } ?? ""
        return "route replace \(network)/\(route.prefix)\(via) dev \(vip.interface)"
    }

    /// A routing table number that is unlikely to be in use. The VIP's last three bytes make it unique per VIP.
    package static func table(_ vip: FenceAddress) -> UInt32 {
        0x5400_0000 | UInt32(truncatingIfNeeded: vip.address.high >> 32) & 0xff_ffff
    }

    /// The table of `ReplyPolicy`.
    package static func overrideTable(_ vip: FenceAddress) -> UInt32 { table(vip) | 0x0100_0000 }
}
