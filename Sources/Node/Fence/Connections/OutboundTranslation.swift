// OutboundTranslation: keeps other programs' NAT rules from treating a former owner's VIP as local. It blocks.
//
// Docker's rules for published ports match every local address, whatever its route. So an earlier NAT chain gives the packets that
// `OutboundRouting` sends to the owner their own destination. IPv6 masquerading would choose the VIP as their source, so another
// chain chooses the machine's own address. A table that a crash leaves matches nothing on an owner.

import NodeNetlink
import NodeSupport
import ProxySystem

struct OutboundTranslation: Sendable {
    private let name: String

    /// The name doesn't start with `triad_`: the fence would take such a table for the gate of another node.
    init(gate: String) { name = "former_\(gate)" }

    /// Installs or removes the table, and returns the error. A machine that tracks no connections has no NAT rules, and gets none.
    /// - Parameter vips: each with the machine's own IPv6 address on its interface.
    func use(_ vips: [(vip: FenceAddress, source: SocketAddress?)], hasChanged: Bool) -> String? {
        let isWanted = !vips.isEmpty && TranslatedConnections.mayExist
        guard isWanted != exists || isWanted && hasChanged, let nft = Subprocess.find("nft") else { return nil }
        let table = "inet \(name)"
        var commands = ["add table \(table)", "delete table \(table)"]
        if isWanted {
            commands.append("add table \(table)")
            commands += [("prerouting", -110), ("output", -110), ("postrouting", 90)].map {
                "add chain \(table) \($0) { type nat hook \($0) priority \($1); }"
            }
            commands += vips.flatMap(Self.rules).map { "add rule \(table) \($0)" }
        }
        return Subprocess.feed(nft, ["nft", "-f", "-"], commands.joined(separator: "\n") + "\n", timeoutMs: 5_000)
    }

    private static func rules(for vip: FenceAddress, source: SocketAddress?) -> [String] {
        let (ip, host, interface) = (vip.address.isIPv6 ? "ip6" : "ip", vip.address.host, "\"\(vip.interface)\"")
        let sources = source.map {
            "postrouting ip6 daddr \(host) oifname \(interface) fib saddr type != local snat ip6 to \($0.host)"
        }
        return [
            "prerouting \(ip) daddr \(host) iifname != \(interface) fib daddr oif exists dnat \(ip) to \(host)",
            "output \(ip) daddr \(host) oif != \"lo\" dnat \(ip) to \(host)",
        ] + [sources].compactMap(\.self)
    }

    private var exists: Bool {
        guard let socket = try? Netlink.socket(Netlink.netfilter) else { return false }
        defer { System.close(socket) }
        // NFT_MSG_GETTABLE for NFPROTO_INET; NFTA_TABLE_NAME.
        let tables = try? NetlinkMessage.dump(10 << 8 | 1, body: [1, 0, 0, 0], sequence: 1, on: socket, limit: .max)
        return (tables ?? []).contains { Netlink.attributes($0.body.dropFirst(4)).first { $0.kind == 1 }?.text == name }
    }
}
