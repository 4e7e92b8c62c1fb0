// FencePreflight: checks at startup whether this machine can own the configured VIPs.
//
// The checks change nothing and start no process. The caller prints each problem, and exits with code 1 if one is
// fatal. Safe on any thread; reads a few files in /proc and queries the kernel.

import CLinux
import Glibc
import NodeNetlink
import NodeSupport
import ProxySystem

package enum FencePreflight {
    package struct Finding: Equatable, Sendable {
        /// The problem and its remedy.
        package let text: String
        /// True if the VIP can't be owned. Otherwise failover is only slower, or the problem can be fixed later.
        package let isFatal: Bool
    }

    /// Returns all problems; none when `vips` is empty.
    /// - Parameter searchPath: PATH. Only tests override it.
    package static func check(
        vips: [FenceAddress], gate: GateUse, searchPath: String = Subprocess.searchPath
    ) -> [Finding] {
        if vips.isEmpty { return [] }
        var problems: [Finding] = []
        if Subprocess.find("ip", in: searchPath) == nil {
            problems.append(
                Finding(
                    text:
                        "no ip on PATH, and Triad needs it to move the VIP: install iproute2, or add its directory (often /usr/sbin) "
                        + "to PATH",
                    isFatal: true))
        }
        if gate != .never, Subprocess.find("nft", in: searchPath) == nil {
            let text =
                gate == .required
                ? "no nft on PATH, which fencing \"gate\" needs: install nftables"
                : "no nft on PATH: without it, failover after a node crash takes about 1.3s longer: install nftables"
            problems.append(Finding(text: text, isFatal: gate == .required))
        }
        return problems + permissions() + self.problems(of: vips)
    }

    /// Checks only the VIPs' interfaces, which is fast.
    package static func problems(of vips: [FenceAddress]) -> [Finding] { vips.flatMap { interface(of: $0) } }

    private static func permissions() -> [Finding] {
        var problems: [Finding] = []
        do throws(SystemError) {
            var watch = try AddressWatch()
            if !watch.mayChangeAddresses() {
                problems.append(
                    Finding(
                        text: "the VIP can't be moved without CAP_NET_ADMIN: run as root, or with "
                            + "AmbientCapabilities=CAP_NET_ADMIN CAP_NET_RAW CAP_NET_BIND_SERVICE in a systemd unit, or with "
                            + "cap_add: [NET_ADMIN, NET_RAW] in a container",
                        isFatal: true))
            }
        } catch {
            problems.append(
                Finding(
                    text: "IP address changes can't be monitored: \(error); allow AF_NETLINK sockets", isFatal: true))
        }
        if (try? Announcer()) == nil {
            problems.append(
                Finding(
                    text:
                        "the VIP can't be announced to neighbours without CAP_NET_RAW, so they may take up to a minute "
                        + "to follow a failover: add it to the process's capabilities",
                    isFatal: false))
        }
        return problems
    }

    /// Resolves an interface name, which may be an altname (`ip link property add … altname`), to its primary name.
    /// - Returns: nil if the interface doesn't exist.
    package static func kernelName(of interface: String) -> String? {
        Subprocess.interface(interface).flatMap { Subprocess.interfaceName(UInt32($0.index)) }
    }

    private static func interface(of vip: FenceAddress) -> [Finding] {
        guard let interface = Subprocess.interface(vip.interface) else {
            let names = Subprocess.interfaceNames().joined(separator: ", ")
            return [
                Finding(
                    text: "vip \(vip.text): there is no interface \"\(vip.interface)\"; this machine has \(names). "
                        + "If interface names differ between machines, set nodes[].interface",
                    isFatal: true)
            ]
        }
        var problems: [Finding] = []
        if interface.up == 0 {
            problems.append(
                Finding(
                    text: "vip \(vip.text): interface \(vip.interface) is down: ip link set \(vip.interface) up",
                    isFatal: false))
        }
        if vip.address.isIPv6, lacksIPv6(vip.interface) {
            problems.append(
                Finding(
                    text: "vip \(vip.text): IPv6 is off on \(vip.interface): "
                        + KernelSettings.command("disable_ipv6", 0, on: vip.interface, isIPv6: true),
                    isFatal: true))
        }
        return problems
    }

    static func lacksIPv6(_ interface: String) -> Bool {
        // The file is missing on a kernel without IPv6.
        KernelSettings.value("disable_ipv6", of: interface, isIPv6: true) != 0
    }
}
