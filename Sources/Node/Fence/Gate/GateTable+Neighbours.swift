// GateTable+Neighbours: the rules that keep a node from claiming a VIP in ARP and neighbour discovery. Pure.

import ProxySystem

extension GateTable {
    /// A node that serves but doesn't own must resolve its clients without teaching them its MAC address for the VIP.
    /// So its requests get the source 0.0.0.0 (an ARP probe, RFC 5227) or the interface's link-local IPv6 address.
    /// - Parameter condition: matches unless this node owns the VIP.
    static func silencing(_ entry: GuardedVIP, when condition: String) -> [String] {
        let host = entry.vip.address.host
        if entry.vip.address.isIPv6 {
            let path = entry.linkLocal.map { "ip6 saddr set \($0.host) accept" } ?? "drop"
            let target = "0x" + entry.vip.address.hostBytes.hexadecimal()
            return [
                "ip6 saddr \(host) icmpv6 type nd-neighbor-solicit \(condition) \(path)",
                "icmpv6 type nd-neighbor-advert @th,64,128 \(target) \(condition) drop",
            ]
        }
        return [
            "arp saddr ip \(host) \(condition) arp operation request arp daddr ip != \(host) "
                + "arp saddr ip set 0.0.0.0 accept",
            "arp saddr ip \(host) \(condition) drop",
        ]
    }

    /// Marks an owner's packets, so that `mute` lets them pass.
    static func vouching(_ entry: GuardedVIP) -> String {
        let packets =
            entry.vip.address.isIPv6 ? "icmpv6 type 135-136" : "arp saddr ip \(entry.vip.address.host)"
        return "\(packets) meta protocol @owns meta mark set meta mark | \(kernelMark)"
    }

    /// Adds or removes tables that silence this node unless the gate says that it owns the VIPs. They belong to their
    /// `nft` (`flags owner`), so no other program can remove them.
    func mute(_ isMuted: Bool, line: UInt32) -> String {
        let parts = [GateFamily.arp, .ip6].flatMap { family in
            // The name doesn't start with `triad_`: the fence would take such a table for the gate of another node.
            let table = "\(family) mute_\(name)"
            let add = "add table \(table) { flags owner; }"
            let rules = guarded.filter { isMuted && $0.family == family }.flatMap {
                Self.silencing($0, when: "meta mark & \(Self.kernelMark) == 0")
            }
            if rules.isEmpty { return [add, "delete table \(table)"] }
            return [add] + Self.chain("out", in: table, hook: "output priority -9", rules)
        }
        return (parts + [say(line)]).joined(separator: "; ")
    }
}
