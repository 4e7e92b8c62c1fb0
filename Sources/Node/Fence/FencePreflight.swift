// FencePreflight: what would keep the fence from owning the configured VIPs on this machine, found before a node starts.
//
// It changes nothing and starts nothing. Whoever starts a node prints each problem and ends with exit code 1 if one of
// them is fatal. Any thread; it reads a few files of /proc and asks the kernel a few questions.

import CLinux
import Glibc
import Proxy
import NodeBase

package enum FencePreflight {
    package struct Problem: Equatable, Sendable {
        /// What is wrong, and what would put it right.
        package let text: String
        /// Without it the VIP can't be owned; otherwise it is only slower or will have to be put right later.
        package let isFatal: Bool
    }

    /// Everything that is wrong; none when `vips` is empty.
    /// - Parameter searchPath: PATH, unless a test says otherwise.
    package static func check(
        vips: [FenceAddress], gate: GateUse, searchPath: String = Subprocess.searchPath
    ) -> [Problem] {
        if vips.isEmpty { return [] }
        var problems: [Problem] = []
        if Subprocess.find("ip", in: searchPath) == nil {
            problems.append(
                Problem(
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
            problems.append(Problem(text: text, isFatal: gate == .required))
        }
        return problems + permissions() + self.problems(of: vips)
    }

    /// What is wrong with their interfaces alone: that takes no time.
    package static func problems(of vips: [FenceAddress]) -> [Problem] { vips.flatMap { interface(of: $0) } }

    private static func permissions() -> [Problem] {
        var problems: [Problem] = []
        do throws(SystemError) {
            var watch = try AddressWatch()
            if !watch.mayChangeAddresses() {
                problems.append(
                    Problem(
                        text: "the VIP can't be moved without CAP_NET_ADMIN: run as root, or with "
                            + "AmbientCapabilities=CAP_NET_ADMIN CAP_NET_RAW CAP_NET_BIND_SERVICE in a systemd unit, or with "
                            + "cap_add: [NET_ADMIN, NET_RAW] in a container",
                        isFatal: true))
            }
        } catch {
            problems.append(
                Problem(
                    text: "IP address changes can't be monitored: \(error); allow AF_NETLINK sockets", isFatal: true))
        }
        if (try? Announcer()) == nil {
            problems.append(
                Problem(
                    text:
                        "the VIP can't be announced to neighbours without CAP_NET_RAW, so they may take up to a minute "
                        + "to follow a failover: add it to the process's capabilities",
                    isFatal: false))
        }
        return problems
    }

    /// What the kernel calls the interface of that name, which may be an alternative one (`ip link property add … altname`).
    /// - Returns: nil when there is none.
    package static func kernelName(of interface: String) -> String? {
        Subprocess.interface(interface).flatMap { Subprocess.interfaceName(UInt32($0.index)) }
    }

    private static func interface(of vip: FenceAddress) -> [Problem] {
        guard let interface = Subprocess.interface(vip.interface) else {
            let names = Subprocess.interfaceNames().joined(separator: ", ")
            return [
                Problem(
                    text: "vip \(vip.text): there is no interface \"\(vip.interface)\"; this machine has \(names). "
                        + "If interface names differ between machines, set nodes[].interface",
                    isFatal: true)
            ]
        }
        var problems: [Problem] = []
        if interface.up == 0 {
            problems.append(
                Problem(
                    text: "vip \(vip.text): interface \(vip.interface) is down: ip link set \(vip.interface) up",
                    isFatal: false))
        }
        if vip.address.isIPv6, lacksIPv6(vip.interface) {
            problems.append(
                Problem(
                    text: "vip \(vip.text): IPv6 is off on \(vip.interface): "
                        + KernelSettings.command("disable_ipv6", 0, on: vip.interface, isIPv6: true),
                    isFatal: true))
        }
        return problems
    }

    static func lacksIPv6(_ interface: String) -> Bool {
        // No such file: a kernel without IPv6.
        KernelSettings.value("disable_ipv6", of: interface, isIPv6: true) != 0
    }
}
