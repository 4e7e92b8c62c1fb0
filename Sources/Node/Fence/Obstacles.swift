// Obstacles: what keeps clients from a VIP on this machine although `ip` and `nft` do what they are told, in words with the
// remedy. A node that has one is no owner for the VIP until it is gone.
//
//  - IPv6 is switched off on the interface of an IPv6 VIP.
//  - The kernel is told not to answer for an IPv4 VIP (KernelSettings).
//  - A gate of another name (GateTable) stands before the VIP. It is closed, as a fence leaves it that was killed, and nobody
//    tends it any more, since the node or the cluster has been renamed.
//
// It reads a file of /proc and asks the kernel for nftables' tables; it changes nothing. The fence's one thread uses it; no call
// waits.

import Glibc
import Proxy
import NodeBase

struct Obstacles {
    /// Where the kernel has no nftables, each question would have it look for the module.
    private var hasTables = true
    /// WHY it stays open as long as the process lives: to close a socket to nftables takes 5 to 30 ms after somebody changed a
    /// table, since the kernel first clears away what was removed.
    private let socket = try? Netlink.socket(Netlink.netfilter)

    /// - Parameters:
    ///   - table: our own gate's.
    ///   - own: the machine's addresses besides the VIPs.
    mutating func find(_ vips: [FenceAddress], gateTable table: String, own: OwnAddresses) -> Obstacle? {
        let lacking = vips.indices.filter { index in
            let vip = vips[index]
            // An interface that isn't there is another problem.
            return vip.address.isIPv6 && Subprocess.interface(vip.interface) != nil
                && FencePreflight.lacksIPv6(vip.interface)
        }
        if let vip = lacking.first.map({ vips[$0] }) {
            let reason =
                "IPv6 is off on \(vip.interface), so \(vip.text) can't be added: "
                + KernelSettings.command("disable_ipv6", 0, on: vip.interface, isIPv6: true)
            return Obstacle(reason: reason, impossible: lacking)
        }
        for vip in vips {
            guard let index = Subprocess.interface(vip.interface)?.index else { continue }
            let isAlone = !own.leads(to: vip, on: UInt32(index))
            if let reason = KernelSettings.silence(of: vip, isAlone: isAlone) { return Obstacle(reason: reason) }
        }
        guard let other = otherGate(vips, besides: table) else { return nil }
        return Obstacle(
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

    /// Whether a rule compares something with an address: NFTA_DATA_VALUE with its bytes.
    private static func compares(_ rule: [UInt8], with address: SocketAddress) -> Bool {
        rule.firstRange(of: Netlink.attribute(1, address.hostBytes)) != nil
    }

    /// NFNL_SUBSYS_NFTABLES in the upper byte.
    private static let getRules: UInt16 = 10 << 8 | 7
}
