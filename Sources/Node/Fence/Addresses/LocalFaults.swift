// LocalFaults: detects local conditions that keep clients from a VIP although `ip` and `nft` work, and describes the
// remedy. A node with a local fault is unfit to own the VIP until the fault is gone.
//
//  - IPv6 is switched off on the interface of an IPv6 VIP.
//  - A sysctl suppresses ARP replies for an IPv4 VIP (KernelSettings).
//  - A closed gate table with another name (GateTable) blocks the VIP. A killed fence left it, and the node or cluster
//    was renamed afterwards, so no fence manages it.
//
// This type only reads /proc and lists nftables tables. The fence's single thread uses it, and no call blocks.

import Glibc
import NodeNetlink
import NodeSupport
import ProxySystem

struct LocalFaults {
    /// False once the kernel is known to lack nftables. Each further query would make it search for the module.
    private var hasTables = true
    /// WHY the socket is never closed: closing an nftables socket blocks for 5 to 30 ms after a table changed, because
    /// the kernel first frees the removed objects.
    private let socket = try? Netlink.socket(Netlink.netfilter)

    /// - Parameters:
    ///   - table: the name of this node's gate table.
    ///   - own: the machine's addresses besides the VIPs.
    mutating func find(_ vips: [FenceAddress], gateTable table: String, own: OwnAddresses) -> LocalFault? {
        let lacking = vips.indices.filter { index in
            let vip = vips[index]
            // A missing interface is reported elsewhere.
            return vip.address.isIPv6 && Subprocess.interface(vip.interface) != nil
                && FencePreflight.lacksIPv6(vip.interface)
        }
        if let vip = lacking.first.map({ vips[$0] }) {
            let reason =
                "IPv6 is off on \(vip.interface), so \(vip.text) can't be added: "
                + KernelSettings.command("disable_ipv6", 0, on: vip.interface, isIPv6: true)
            return LocalFault(reason: reason, impossible: lacking)
        }
        for vip in vips {
            guard let index = Subprocess.interface(vip.interface)?.index else { continue }
            let isAlone = !own.leads(to: vip, on: UInt32(index))
            if let reason = KernelSettings.silence(of: vip, isAlone: isAlone) { return LocalFault(reason: reason) }
        }
        guard let other = otherGate(vips, besides: table) else { return nil }
        return LocalFault(
            reason:
                "the nftables table \(other.name) blocks \(other.vip.text); it was left by a node or cluster with a different name: "
                + other.remedy)
    }

    private mutating func otherGate(
        _ vips: [FenceAddress], besides own: String
    ) -> (name: String, remedy: String, vip: FenceAddress)? {
        guard hasTables, let socket else { return nil }
        do throws(SystemError) {
            let tables = try GateTable.all(on: socket)
            for (_, name) in tables where name != own && GateTable.isName(name) {
                let table = Netlink.attribute(1, Array(name.utf8) + [0])
                let rules = try NetlinkMessage.dump(
                    Self.getRules, body: [0, 0, 0, 0] + table, sequence: 1, on: socket, limit: .max
                ).map { Array($0.body) }
                if let vip = vips.first(where: { vip in rules.contains { Self.compares($0, with: vip.address) } }) {
                    let remedies = tables.filter { $0.name == name }.map { "nft delete table \($0.family) \(name)" }
                    return (name, remedies.joined(separator: "; "), vip)
                }
            }
        } catch {
            if error.code == EINVAL { hasTables = false }
        }
        return nil
    }

    /// Whether a rule matches on the address, that is, contains its bytes as an NFTA_DATA_VALUE.
    private static func compares(_ rule: [UInt8], with address: SocketAddress) -> Bool {
        rule.firstRange(of: Netlink.attribute(1, address.hostBytes)) != nil
    }

    /// NFNL_SUBSYS_NFTABLES in the upper byte.
    private static let getRules: UInt16 = 10 << 8 | 7
}
