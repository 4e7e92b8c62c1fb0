// SplitTable: the nftables table of a traffic split, as text for `nft`. With it the VIP's owner forwards the connections of some
// clients to a canary node. Pure.
//
// A new connection is diverted only while the set `active` has its element, which expires. Each target has a set of the
// connections that were diverted to it. These have no timeout, because a connection may be idle for any time: the set is deleted
// when the target has no connection left. The table belongs to the `nft` that created it (`flags owner`), so the kernel removes
// it when that process ends, and no other program can change it.

package import Gossip
import ProxySystem

/// The traffic split that the main process wants. Each order replaces the previous one.
package struct SplitOrder: Equatable, Sendable {
    /// Selects the new connections that are diverted.
    package struct Selection: Equatable, Sendable {
        /// Identifies the split in a `SplitReport`.
        var id: UInt64
        var target: MemberID
        var ports: [UInt16]
        /// One client address in this many is selected, by a hash with `seed`.
        var clients: Int
        var seed: UInt32

        package init(id: UInt64, target: MemberID, ports: [UInt16], clients: Int, seed: UInt32) {
            self.id = id
            self.target = target
            self.ports = ports
            self.clients = clients
            self.seed = seed
        }
    }

    /// The nodes that may have diverted connections, including the selection's target. Empty: the table is removed.
    package var targets: [MemberID]
    package var selection: Selection?

    package init(targets: [MemberID] = [], selection: Selection? = nil) {
        (self.targets, self.selection) = (targets, selection)
    }
}

/// The fence's report on a traffic split.
package enum SplitReport: Equatable, Sendable {
    /// The kernel diverts new connections. Sent after each renewal.
    case active(id: UInt64)
    /// The selection could not be installed. Connections that were diverted earlier are not affected.
    case refused(id: UInt64, reason: String)
    /// The table is gone, and with it the list of diverted connections.
    case lost(reason: String)
}

struct SplitTable: Equatable, Sendable {
    private struct Target: Equatable, Sendable {
        let member: MemberID
        let address: SocketAddress

        var ip: String { address.isIPv6 ? "ip6" : "ip" }
        var set: String { "\(ip)_flows\(member.index)" }
        var key: String { "\(ip) saddr . tcp sport . \(ip) daddr . tcp dport" }
    }

    /// For each target. When its set is full, new connections stay on this node.
    private static let flowsMax = 262_144
    /// Before the gate (-10), which would treat a diverted connection as this node's.
    private static let priority = -20

    let name: String
    let selection: SplitOrder.Selection?
    private let vips: [FenceAddress]
    private let targets: [Target]
    /// The targets' MAC addresses, as far as they are known.
    private let recipients: [GateTable.Recipient]

    /// Doesn't start with `triad_`: the fence would take such a table for the gate of another node.
    static func name(gate: String) -> String { "split_\(gate)" }

    /// nil when the order needs no table.
    init?(
        _ order: SplitOrder, gate: String, vips: [FenceAddress], members: [SocketAddress],
        recipients: [GateTable.Recipient]
    ) {
        name = Self.name(gate: gate)
        (selection, self.vips, self.recipients) = (order.selection, vips, recipients)
        targets = order.targets.filter { members.indices.contains($0.index) && members[$0.index] != .nowhere }
            .map { Target(member: $0, address: members[$0.index]) }
        if targets.isEmpty || vips.isEmpty { return nil }
    }

    /// One transaction that turns the installed table into this one, and keeps the connections of the targets that stay.
    /// - Parameter activeMs: how long new connections are diverted; nil: they aren't.
    func update(from installed: SplitTable?, activeMs: Int?, line: UInt32) -> String {
        var parts = self == installed ? [] : rebuild(from: installed)
        parts.append("flush set netdev \(name) active")
        if let activeMs {
            parts.append(addActive("elements = { ip timeout \(activeMs)ms, ip6 timeout \(activeMs)ms }; "))
        }
        return (parts + [confirm(line)]).joined(separator: "; ")
    }

    func remove(line: UInt32) -> String { "\(confirm(line)); delete table netdev \(name)" }

    private func confirm(_ line: UInt32) -> String { GateTable.confirmation(line, in: name) }

    private func addActive(_ content: String = "") -> String {
        "add set netdev \(name) active { type ether_type; flags timeout; \(content)}"
    }

    private var devices: String { Set(vips.map(\.interface)).sorted().map { "\"\($0)\"" }.joined(separator: ", ") }

    private func rebuild(from installed: SplitTable?) -> [String] {
        var parts: [String]
        if let installed {
            parts = ["flush chain netdev \(name) in"]
            // Before Linux 6.4 the interfaces of a hook can't be changed.
            if installed.devices != devices { parts.append("delete chain netdev \(name) in") }
            let unused = installed.targets.map(\.set).filter { !targets.map(\.set).contains($0) }
            parts += unused.map { "delete set netdev \(name) \($0)" }
        } else {
            parts = [
                "add table netdev \(name) { flags owner; }",
                addActive(),
                "add set netdev \(name) \(GateTable.said) { type mark; }",
            ]
        }
        if installed?.devices != devices {
            parts.append(
                "add chain netdev \(name) in { type filter hook ingress devices = { \(devices) } "
                    + "priority \(Self.priority); policy accept; }")
        }
        for target in targets {
            let address = target.address.isIPv6 ? "ipv6_addr" : "ipv4_addr"
            parts.append(
                "add set netdev \(name) \(target.set) { type \(address) . inet_service . \(address) . inet_service; "
                    + "flags dynamic; size \(Self.flowsMax); }")
        }
        return parts + vips.flatMap(rules).map { "add rule netdev \(name) in \($0)" }
    }

    /// `fwd` needs a next hop of the packet's address family, so a VIP of the other family is not split.
    private func rules(_ vip: FenceAddress) -> [String] {
        let targets = targets.filter { $0.address.isIPv6 == vip.address.isIPv6 }
        guard let ip = targets.first?.ip else { return [] }
        let packets = "iifname \"\(vip.interface)\" \(ip) daddr \(vip.address.host)"
        let syn = "\(packets) tcp flags & (syn | ack) == syn"
        let forward = { (target: Target) in "fwd \(ip) to \(target.address.host) device \"\(vip.interface)\"" }
        // A client may reuse the port of a diverted connection for one that goes elsewhere.
        let forget = { (target: Target) in "\(syn) \(target.key) @\(target.set) delete @\(target.set) { \(target.key) }"
        }
        var rules = targets.filter { $0.member != selection?.target }.map(forget)
        let recipients = recipients.filter { $0.interface == vip.interface }
        if let selection, let target = targets.first(where: { $0.member == selection.target }) {
            let ports = selection.ports.map(String.init).joined(separator: ", ")
            // The target's kernel would drop the packets of its own programs.
            let others = recipients.map { "ether saddr != \($0.hardware.hexadecimal(separator: ":")) " }.joined()
            rules += [
                "\(syn) tcp dport { \(ports) } meta protocol @active \(others)\(ip) saddr != \(target.address.host) "
                    + "jhash \(ip) saddr mod \(selection.clients) seed \(selection.seed) 0 "
                    + "add @\(target.set) { \(target.key) } \(forward(target))",
                forget(target),
            ]
        }
        rules += ["\(syn) accept"] + targets.map { "\(packets) \($0.key) @\($0.set) \(forward($0))" }
        // A target may own the VIP by now, and copy such packets to this node. The hop limit ends that loop.
        // The original needs a higher one again, because a kernel frontend may route it to a server.
        let hops = vip.address.isIPv6 ? "ip6 hoplimit" : "ip ttl"
        let copies = recipients.map(\.copy).joined(separator: " ")
        let portless = recipients.isEmpty ? [] : GateTable.portless(isIPv6: vip.address.isIPv6)
        return rules + portless.map { "\(packets) \($0) \(hops) > 1 \(hops) set 1 \(copies) \(hops) set 64" }
    }
}
