// ForwardingRoutes: the routing policy for forwarded packets. It blocks.
//
// nftables marks the packets of Triad's flows just before routing, and clears the mark after it (`Ruleset`). Two kinds of rules use it:
//
//  - On an interface where Triad has enabled forwarding, packets without the mark have no route. So a machine whose node is dead and
//    whose nftables rules are flushed still routes nothing.
//  - A server's reply is routed before its source becomes the VIP, so the fence's rules for `vip.routes` don't match it. It has a
//    mark of its VIP instead, which selects the same routes.

import NodeFence
import Proxy

struct ForwardingRoutes {
    /// Before the rules for `vip.routes`, and after those that other programs add without a priority.
    private static let guardPriority = 8_390
    /// systemd-networkd removes all other rules that it doesn't know.
    private static let owned = "proto kernel"

    private let gate: String
    /// The interfaces and marks whose rules are Triad's.
    private var interfaces: Set<ForwardingSwitch.Interface>
    private var marks: Set<String> = []

    /// - Parameter opened: the interfaces that an earlier run may have guarded.
    init(gate: String, opened: Set<ForwardingSwitch.Interface>) { (self.gate, interfaces) = (gate, opened) }

    /// The VIPs that have routes of their own, each with the mark of its replies. IPv6 routes apply to all packets.
    static func marks(of vips: [FenceAddress], gate: String) -> [(vip: FenceAddress, mark: String)] {
        // Two clusters on one machine are likely to get different marks.
        let first = 1 + UInt32(StableHash.of(gate.utf8) % UInt64(255 - FenceLimits.vipsMax))
        return vips.filter { !$0.address.isIPv6 && !$0.routes.isEmpty }.enumerated().map { index, vip in
            (vip, "0x" + String((first + UInt32(index)) << 24 | GateTable.kernelMark, radix: 16))
        }
    }

    /// Adds missing rules, removes obsolete ones, and returns the error.
    /// - Parameter routes: false removes the rules for `vip.routes`.
    mutating func keep(guarding opened: Set<ForwardingSwitch.Interface>, vips: [FenceAddress], routes: Bool) -> String?
    {
        let marked = Self.marks(of: vips, gate: gate)
        interfaces.formUnion(opened)
        marks.formUnion(marked.map(\.mark))
        for isIPv6 in Set(interfaces.map(\.isIPv6) + (marks.isEmpty ? [] : [false])) {
            guard let installed = PolicyRule.all(isIPv6: isIPv6) else { return "`ip rule` fails" }
            let guards = interfaces.filter { $0.isIPv6 == isIPv6 }.map(Self.guardText)
            let ours = installed.filter { rule in
                guards.contains(rule.text) || marks.contains { rule.text.hasPrefix("from all fwmark \($0) lookup") }
            }
            let priority = Self.priority(among: installed.filter { !ours.contains($0) })
            var wanted = opened.filter { $0.isIPv6 == isIPv6 }.map { PolicyRule(priority, Self.guardText($0)) }
            for (vip, mark) in marked where routes && !isIPv6 {
                let lookups = [
                    (FenceLines.priorities.override, "\(FenceLines.overrideTable(vip))"),
                    (FenceLines.priorities.main, "main suppress_prefixlength 0"),
                    (FenceLines.priorities.routes, "\(FenceLines.table(vip))"),
                ]
                wanted += lookups.map { PolicyRule($0, "from all fwmark \(mark) lookup \($1) \(Self.owned)") }
            }
            let commands =
                wanted.filter { !ours.contains($0) }.map(\.addition)
                + ours.filter { !wanted.contains($0) }.map(\.deletion)
            if let problem = PolicyRule.run(commands, isIPv6: isIPv6) { return problem }
        }
        (interfaces, marks) = (opened, Set(marked.map(\.mark)))
        return nil
    }

    private static func guardText(_ interface: ForwardingSwitch.Interface) -> String {
        "from all fwmark 0/0x\(String(GateTable.kernelMark, radix: 16)) iif \(interface.name) blackhole \(owned)"
    }

    /// The guard must follow the rules that may deliver a packet to this machine: those for local addresses, for a VRF, and for a
    /// transparent proxy, which selects its packets by a mark.
    static func priority(among rules: [PolicyRule]) -> Int {
        let delivering = rules.filter { rule in
            rule.priority < 32_766 && !rule.text.hasSuffix("blackhole \(owned)")
                && ["lookup local", "l3mdev", "fwmark"].contains { rule.text.contains($0) }
                && !rule.text.hasPrefix("not ")
        }
        return max(guardPriority, delivering.map(\.priority).max() ?? 0)
    }
}
