// GateTable: builds the `nft` commands for the gate, the nftables tables that guard the VIPs. One line per operation.
//
// There are three tables with the same name, because no single nftables family sees all traffic before Linux 5.16.
//  - netdev, ingress: a node *serves* the VIPs (accepts their packets) while the set `serves` contains their protocol.
//  - arp and ip6, output: a node *owns* the VIPs (answers ARP and NDP) while the set `owns` contains the family's
//    element.
//  - netdev, ingress: packets that the kernel would forward to or from a server (`kernelMark`) pass only while it owns them.
//
// The elements have timeouts, so the kernel closes the gate even when no process is alive. GateRenewal has the rules that
// extend them. The chain `move` forwards packets to the node where their connection started. It passes packets without
// ports to `copy`, and those that no node is left to try to `unclaimed`. The chain `over` tracks the connections that this
// node closes, if the kernel has an egress hook.
//
// Each line is one transaction over all tables, and stores its number in the set `said` so that GateWatch can confirm
// it. Pure; Gate writes the lines.

import NodeNetlink
import ProxySystem

/// The families of nftables that the gate has a table in, by the kernel's numbers.
enum GateFamily: UInt8, CaseIterable, Sendable {
    /// Packets that arrive on the VIPs' interfaces.
    case netdev = 5
    /// Outgoing ARP for IPv4 VIPs.
    case arp = 3
    /// Outgoing neighbour discovery for IPv6 VIPs.
    case ip6 = 10
}

package struct GateTable: Sendable {
    /// A VIP, with the interface details that its rules need.
    struct GuardedVIP: Equatable, Sendable {
        var vip: FenceAddress
        /// The interface's own IPv6 address on the link (fe80::…), if it has one.
        var linkLocal: SocketAddress?
        /// Interfaces of other VIPs that packets pass before they come to this one's, such as a VLAN's parent.
        var below: [String] = []

        var family: GateFamily { vip.address.isIPv6 ? .ip6 : .arp }
    }

    /// Where packets of connections begun elsewhere go, for one VIP.
    enum Target: Equatable, Sendable {
        /// The next hop, in the VIP's address family.
        case address(SocketAddress)
        /// Ethernet addresses of the next hop and of our interface.
        case hardware([UInt8], own: [UInt8])
    }

    /// The forwarding settings for one VIP.
    struct ForwardingPath: Equatable, Sendable {
        /// nil if there is no target, or it isn't resolved yet.
        var target: Target?
        /// The target's MAC address is being resolved. Until then, packets are dropped to await retransmission.
        var isSought = false
        /// Packets from these MAC addresses go to a different target, or are accepted here if it is nil.
        var overrides: [(from: [UInt8], to: Target?)] = []

        static func == (left: ForwardingPath, right: ForwardingPath) -> Bool {
            left.target == right.target && left.isSought == right.isSought
                && left.overrides.elementsEqual(right.overrides) { $0.from == $1.from && $0.to == $1.to }
        }
    }

    /// A former owner's Ethernet address, and that of the interface that leads to it.
    struct Recipient: Equatable, Sendable {
        let interface: String
        let hardware: [UInt8]
        let own: [UInt8]

        /// The statements that send it a copy of the packet.
        var copy: String {
            "ether daddr set \(hardware.hexadecimal(separator: ":")) "
                + "ether saddr set \(own.hexadecimal(separator: ":")) dup to \"\(interface)\""
        }
    }

    /// Matches the packets that belong to a connection but have no ports: ICMP errors and later fragments.
    static func portless(isIPv6: Bool) -> [String] {
        [
            isIPv6 ? "icmpv6 type < 128" : "icmp type destination-unreachable",
            "meta l4proto tcp \(isIPv6 ? "frag frag-off" : "ip frag-off & 0x1fff") != 0",
        ]
    }

    static let said = "said"
    /// While this set has an element, the routes of the nodes may disagree.
    static let settling = "settling"
    /// The bit of the packet mark that an earlier ingress chain sets on packets of kernel frontends. The gate clears it.
    package static let kernelMark: UInt32 = 0x0000_0080
    /// The minimum element timeout. Before Linux 6.12, an element with a timeout below one kernel tick (10 ms with
    /// CONFIG_HZ=100) never expires.
    static let timeoutMsMin = 10
    /// The maximum number of recorded flows per address family, and their lifetime from the SYN or the last refresh.
    static let flowsMax = 262_144
    static let flowsHours = 1
    /// How long a flow is kept after the client closed it. Each further packet restarts this time.
    static let closingSeconds = 5
    /// How long this node's FIN is recorded: as long as the kernel waits for the client's FIN (`tcp_fin_timeout`).
    static let endedSeconds = 60
    /// How long a flow is kept after both sides closed it or this node reset it. The client may reuse the port at once
    /// for a connection to another owner, so this only covers a retransmitted final segment.
    static let overMilliseconds = 300
    /// The hop limit of forwarded packets: enough to pass each member once.
    static let hopsMax = 7
    /// Flows per line. Such a line takes about 1.5 ms, and may delay a line that opens the gate.
    static let flowsPerLine = 32

    let name: String
    var guarded: [GuardedVIP]
    var renewal = GateRenewal(lease: .zero)
    var ports: [FencePorts] = []

    // MARK: the name

    /// `triad_`, the sanitized cluster and node names, and a hash of the original names to keep the result unique.
    package static func name(cluster: String, node: String) -> String {
        var hash: UInt32 = 0x811c_9dc5
        // FNV-1a.
        for byte in Array("\(cluster)/\(node)".utf8) { hash = (hash ^ UInt32(byte)) &* 0x0100_0193 }
        let readable = "\(cluster)_\(node)".utf8.prefix(40).map { isPlain($0) ? $0 : UInt8(ascii: "_") }
        return "triad_" + String(decoding: readable, as: UTF8.self) + "_" + String(hash, radix: 16)
    }

    /// Whether the text is a gate's table name that is safe to use unquoted in an `nft` command.
    static func isName(_ text: String) -> Bool {
        text.hasPrefix("triad_") && text.utf8.count <= FenceLimits.gateTableBytesMax && text.utf8.allSatisfy(isPlain)
    }

    private static func isPlain(_ byte: UInt8) -> Bool {
        switch byte {
        case UInt8(ascii: "a")...UInt8(ascii: "z"), UInt8(ascii: "A")...UInt8(ascii: "Z"): true
        case UInt8(ascii: "0")...UInt8(ascii: "9"), UInt8(ascii: "_"): true
        default: false
        }
    }

    // MARK: lines

    /// Replaces all tables with closed ones. The forwarding rules are added and flushed again, so that a kernel that
    /// doesn't support them fails now.
    /// - Parameter found: the families that have a table of this name.
    func install(line: UInt32, over found: [GateFamily]) -> String {
        let parts =
            clear(families + found.filter { !families.contains($0) }) + build()
            + moveRules(guarded.map { ForwardingPath(target: .address($0.vip.address)) })
        return (parts + [flushChain("move"), say(line)]).joined(separator: "; ")
    }

    /// Rebuilds the rules for a new list of VIPs. An open gate stays open, and recorded flows are kept. Before Linux
    /// 6.4 a hook's interfaces can't be changed, so its chain is recreated.
    /// - Parameters:
    ///   - found: the families that have a table of this name.
    ///   - tracksCloses: `trackCloses` is in effect. Its chain is deleted, so the caller must repeat it.
    func renew(line: UInt32, over found: [GateFamily], tracksCloses: Bool) -> String {
        var parts = clear(found.filter { !families.contains($0) })
        for family in found where family != .netdev && families.contains(family) {
            parts.append("flush chain \(family) \(name) out")
        }
        for chain in tracksCloses ? ["in", "out"] : ["in"] {
            parts += [flushChain(chain), "delete chain netdev \(name) \(chain)"]
        }
        return (parts + [flushChain("over")] + build() + [say(line)]).joined(separator: "; ")
    }

    /// Adds any missing tables, sets and chains, and all rules except those for forwarding.
    private func build() -> [String] {
        var parts = families.map { "add table \($0) \(name)" }
        parts += [
            "add set netdev \(name) serves { type ether_type; flags dynamic,timeout; }",
            "add set netdev \(name) owns { type ether_type; flags dynamic,timeout; }",
            "add set netdev \(name) \(Self.settling) { type ether_type; flags timeout; }",
            "add set netdev \(name) \(Self.said) { type mark; }",
            "add chain netdev \(name) move", "add chain netdev \(name) over", "add chain netdev \(name) copy",
            addHook("in", "ingress"),
        ]
        // The kernel would reset such a packet, although another node may have its connection. The client retransmits it.
        parts += Self.chain(
            "unclaimed", in: "netdev \(name)",
            ["tcp flags & (syn | rst) == 0 meta protocol @\(Self.settling) drop", "accept"])
        parts += versions.flatMap(addFlows)
        for family in families where family != .netdev {
            parts.append("add set \(family) \(name) owns { type ether_type; flags dynamic,timeout; }")
            parts.append("add chain \(family) \(name) out { type filter hook output priority -10; policy accept; }")
        }
        for entry in guarded {
            let ip = entry.vip.address.isIPv6 ? "ip6" : "ip"
            let packets = "add rule netdev \(name) in \(ip) daddr \(entry.vip.address.host)"
            // VLAN packets pass the parent interface with their tag. Forwarding them there would add a second tag.
            let past = entry.below.map { "iifname != \"\($0)\" " }.joined()
            // Every node has a copy of such a flow, so it is never forwarded to a former owner.
            let marked = "\(packets) meta mark & \(Self.kernelMark) != 0"
            parts += [
                "\(marked) meta protocol != @owns drop",
                "\(marked) meta mark set meta mark & \(~Self.kernelMark) accept",
                "\(packets) meta protocol != @serves drop", "\(packets) \(past)jump move",
            ]
            let rules = [Self.vouching(entry)] + Self.silencing(entry, when: "meta protocol != @owns")
            parts += rules.map { "add rule \(entry.family) \(name) out \($0)" }
        }
        return parts + overRules + renewal.commands(table: name, families: families.filter { $0 != .netdev })
    }

    /// Sends outgoing FIN and RST packets to the chain `over`. A separate line, because kernels before 5.16 reject it.
    func trackCloses(line: UInt32) -> String {
        let rules = guarded.map { entry in
            let ip = entry.vip.address.isIPv6 ? "ip6" : "ip"
            return "add rule netdev \(name) out \(ip) saddr \(entry.vip.address.host) "
                + "tcp flags & (fin | rst) != 0 jump over"
        }
        return ([addHook("out", "egress")] + rules + [say(line)]).joined(separator: "; ")
    }

    /// Starts recording the connections that start here.
    /// - Parameter dropsUnknown: drop packets of unknown flows. They are retransmitted, by when their owner is known.
    func learn(dropsUnknown: Bool, line: UInt32) -> String {
        var parts = [flushChain("move")] + moveRules([])
        if dropsUnknown { parts += guarded.map { "add rule netdev \(name) move \(packets($0)) drop" } }
        return (parts + [say(line)]).joined(separator: "; ")
    }

    /// Records existing connections of this node.
    func remember(_ flows: ArraySlice<Flow>, line: UInt32) -> String {
        let parts = versions.compactMap { isIPv6 -> String? in
            let elements = flows.filter { $0.local.isIPv6 == isIPv6 }.map {
                "\($0.remote.host) . \($0.remote.port) . \($0.local.host) . \($0.local.port)"
            }
            let content = "elements = { \(elements.joined(separator: ", ")) }; "
            return elements.isEmpty ? nil : addSet(Self.flowSet(isIPv6), isIPv6, "\(Self.flowsHours)h", content)
        }
        return (parts + [say(line)]).joined(separator: "; ")
    }

    /// - Parameters:
    ///   - paths: one per VIP. If empty, unknown flows are accepted here, and new connections are still recorded.
    ///   - recipients: while this node owns the VIPs, they get a copy of each packet that has no ports to look up.
    func forward(_ paths: [ForwardingPath], copyingTo recipients: [Recipient], line: UInt32) -> String {
        let copies = recipients.map { "meta protocol @owns iifname \"\($0.interface)\" \($0.copy)" }
        let rest = "add rule netdev \(name) move meta l4proto tcp goto unclaimed"
        let parts =
            Self.chain("copy", in: "netdev \(name)", copies + ["accept"]) + [flushChain("move")] + moveRules(paths)
        return (parts + [rest, say(line)]).joined(separator: "; ")
    }

    /// Stops forwarding and forgets the flows. The sets are recreated, because a flush causes one notification per
    /// element.
    func keep(line: UInt32) -> String {
        var parts = ["move", "over", "copy"].map(flushChain)
        for isIPv6 in versions {
            parts += [Self.flowSet(isIPv6), closingSet(isIPv6), endedSet(isIPv6)].map {
                "delete set netdev \(name) \($0)"
            }
            parts += addFlows(isIPv6)
        }
        parts += overRules
        return (parts + [say(line)]).joined(separator: "; ")
    }

    /// Removes all of the gate's tables.
    /// - Parameter found: the families that have a table of this name.
    func remove(line: UInt32, over found: [GateFamily]) -> String {
        let said = ["add table netdev \(name)", "add set netdev \(name) \(Self.said) { type mark; }", say(line)]
        return (said + clear([.netdev] + found.filter { $0 != .netdev })).joined(separator: "; ")
    }

    // MARK: parts

    /// Deletes tables. Each is added first, so that deleting a missing table doesn't fail.
    private func clear(_ families: [GateFamily]) -> [String] {
        families.flatMap { ["add table \($0) \(name)", "delete table \($0) \(name)"] }
    }

    /// The IP versions that have VIPs: false for IPv4, true for IPv6.
    private var versions: [Bool] {
        [false, true].filter { isIPv6 in guarded.contains { $0.vip.address.isIPv6 == isIPv6 } }
    }

    private var families: [GateFamily] { [.netdev] + versions.map { $0 ? .ip6 : .arp } }

    private func addHook(_ chain: String, _ hook: String) -> String {
        let interfaces = Array(Set(guarded.map(\.vip.interface))).sorted().map { "\"\($0)\"" }.joined(separator: ", ")
        return "add chain netdev \(name) \(chain) { type filter hook \(hook) devices = { \(interfaces) } "
            + "priority -10; policy accept; }"
    }

    static func flowSet(_ isIPv6: Bool) -> String { isIPv6 ? "flows6" : "flows4" }

    private func closingSet(_ isIPv6: Bool) -> String { isIPv6 ? "closing6" : "closing4" }

    private func endedSet(_ isIPv6: Bool) -> String { isIPv6 ? "ended6" : "ended4" }

    private func flushChain(_ chain: String) -> String { "flush chain netdev \(name) \(chain)" }

    /// Adds a chain if it is missing, and replaces its rules.
    static func chain(_ chain: String, in table: String, hook: String? = nil, _ rules: [String]) -> [String] {
        let declaration = hook.map { " { type filter hook \($0); policy accept; }" } ?? ""
        return ["add chain \(table) \(chain)\(declaration)", "flush chain \(table) \(chain)"]
            + rules.map { "add rule \(table) \(chain) \($0)" }
    }

    private func addFlows(_ isIPv6: Bool) -> [String] {
        let sets = [
            (Self.flowSet(isIPv6), "\(Self.flowsHours)h"), (closingSet(isIPv6), "\(Self.closingSeconds)s"),
            (endedSet(isIPv6), "\(Self.endedSeconds)s"),
        ]
        return sets.map { addSet($0, isIPv6, $1) }
    }

    private func addSet(_ set: String, _ isIPv6: Bool, _ timeout: String, _ content: String = "") -> String {
        let address = isIPv6 ? "ipv6_addr" : "ipv4_addr"
        return "add set netdev \(name) \(set) { type \(address) . inet_service . \(address) . inet_service; "
            + "flags dynamic,timeout; timeout \(timeout); size \(Self.flowsMax); \(content)}"
    }

    /// The rules of the chain `move`. When the flow set is full, a new connection is forwarded from its SYN on, so
    /// another node serves it and nothing breaks.
    ///
    /// A flow that the client closed expires soon, because the client may reuse the port for a connection to another
    /// node. The flow is kept while packets still arrive, such as ACKs for the rest of a response. If this node closed
    /// first, no packets follow, and the client has no TIME_WAIT, so it may reuse the port within a second.
    ///
    /// Only the owner makes new connections from a VIP. So it keeps every SYN-ACK, and every refusal of a SYN.
    private func moveRules(_ paths: [ForwardingPath]) -> [String] {
        var rules: [String] = []
        for isIPv6 in versions {
            let ip = isIPv6 ? "ip6" : "ip"
            let key = "\(ip) saddr . tcp sport . \(ip) daddr . tcp dport"
            let (flows, closing) = ("@\(Self.flowSet(isIPv6))", "@\(closingSet(isIPv6))")
            let ended = "@\(endedSet(isIPv6))"
            let over = "timeout \(Self.overMilliseconds)ms"
            rules += Self.portless(isIPv6: isIPv6).map { "\($0) goto copy" }
            rules += [
                "tcp flags & syn != 0 \(key) \(ended) update \(ended) { \(key) timeout \(Self.timeoutMsMin)ms }",
                "tcp flags & syn != 0 update \(flows) { \(key) } accept",
                "tcp flags & fin != 0 \(key) \(ended) \(key) \(flows) update \(flows) { \(key) \(over) } accept",
                "tcp flags & (fin | rst) != 0 \(key) \(flows) update \(closing) { \(key) } "
                    + "update \(flows) { \(key) timeout 1s } accept",
                "\(key) \(flows) accept",
                "\(key) \(closing) update \(closing) { \(key) } accept",
            ]
        }
        rules.append("tcp flags & (rst | ack) == rst | ack tcp sequence 0 meta protocol @owns accept")
        for (entry, path) in zip(guarded, paths) {
            guard let target = path.target else {
                if path.isSought { rules.append("\(packets(entry)) drop") }
                continue
            }
            for hop in path.overrides {
                let sent = "ether saddr \(text(hop.from)) \(packets(entry))"
                rules += hop.to.map { forwardRules(sent, entry, $0) } ?? ["\(sent) goto unclaimed"]
            }
            rules += forwardRules(packets(entry), entry, target)
        }
        return rules.map { "add rule netdev \(name) move \($0)" }
    }

    /// The rules for FIN and RST packets that this node sends on recorded flows. They are installed permanently,
    /// because each rule that is added during a move lengthens the time without an owner. They shorten timeouts with
    /// `update`, because deleting an element from a rule leaks memory before Linux 6.6.
    ///
    /// A reset without ACK means that this kernel has no such connection. The record is then outdated, and the ports may
    /// belong to a connection on another node. So the reset is dropped, and the client's retransmission is forwarded.
    private var overRules: [String] {
        let rules = versions.flatMap { isIPv6 in
            let ip = isIPv6 ? "ip6" : "ip"
            let key = "\(ip) daddr . tcp dport . \(ip) saddr . tcp sport"
            let flows = "@\(Self.flowSet(isIPv6))"
            return [
                "tcp flags & (rst | ack) == rst \(key) \(flows) "
                    + "update \(flows) { \(key) timeout \(Self.timeoutMsMin)ms } drop",
                "tcp flags & rst != 0 \(key) \(flows) update \(flows) { \(key) timeout \(Self.overMilliseconds)ms } accept",
                "tcp flags & fin != 0 \(key) \(flows) update @\(endedSet(isIPv6)) { \(key) }",
            ]
        }
        return (refusalRules + rules).map { "add rule netdev \(name) over \($0)" }
    }

    /// When a node's processes are killed, its kernel would refuse new connections until the gate closes. A client that
    /// gets no reply repeats its SYN, and reaches the next owner. Only a reset that refuses a SYN has sequence number 0.
    private var refusalRules: [String] {
        ports.map { group in
            let ip = group.host.isIPv6 ? "ip6" : "ip"
            let source = group.host.isAny ? "meta protocol \(ip)" : "\(ip) saddr \(group.host.host)"
            let numbers = group.ports.map { String($0) }.joined(separator: ", ")
            return "\(source) tcp flags & (rst | ack) == rst | ack tcp sequence 0 tcp sport { \(numbers) } drop"
        }
    }

    private func packets(_ entry: GuardedVIP) -> String {
        "\(entry.vip.address.isIPv6 ? "ip6" : "ip") daddr \(entry.vip.address.host) meta l4proto tcp"
    }

    private func forwardRules(_ packets: String, _ entry: GuardedVIP, _ target: Target) -> [String] {
        switch target {
        case .address(let hop):
            let ip = entry.vip.address.isIPv6 ? "ip6" : "ip"
            return ["\(packets) fwd \(ip) to \(hop.host) device \"\(entry.vip.interface)\""]
        case .hardware(let hop, let own):
            // The kernel decrements the TTL only when it resolves the next hop itself. These rules do it instead, or
            // two nodes could forward an unknown flow to each other forever.
            let hops = entry.vip.address.isIPv6 ? "ip6 hoplimit" : "ip ttl"
            let counts = [("> \(Self.hopsMax)", Self.hopsMax)] + (2...Self.hopsMax).reversed().map { ("\($0)", $0 - 1) }
            return counts.map { found, left in
                // Rewrite the source MAC address, or switches would learn the client's on this port.
                "\(packets) \(hops) \(found) \(hops) set \(left) ether daddr set \(text(hop)) "
                    + "ether saddr set \(text(own)) fwd to \"\(entry.vip.interface)\""
            }
        }
    }

    func say(_ line: UInt32) -> String { Self.confirmation(line, in: name) }

    /// `GateWatch` recognizes a transaction by this number. `ElementBatch` says why this isn't `add element`.
    static func confirmation(_ line: UInt32, in table: String) -> String {
        "flush set netdev \(table) \(said); add set netdev \(table) \(said) { type mark; elements = { \(line) }; }"
    }

    private func text(_ hardware: [UInt8]) -> String {
        hardware.hexadecimal(separator: ":")
    }
}
