// KernelSettings+VIPs: detects sysctl settings that keep clients from an IPv4 VIP although it is present (see ip-sysctl).
//
//   arp_ignore 3, 8     no ARP request for a VIP is answered, because its scope is `host`
//   arp_ignore 2        only requests from the same subnet are answered: none, if the interface has no other
//                       address in that subnet
//   arp_announce 1, 2   on an interface without its own address, ARP requests get a source in another subnet,
//                       which some clients ignore
//   rp_filter 1         packets are dropped if their replies would leave through another interface
//
// The effective value is the maximum of the interface's and that of `all`. This type only reads /proc.

import NodeNetlink
import NodeSupport
import ProxySystem

extension KernelSettings {
    /// Explains why ARP requests for this VIP aren't answered; nil if they are.
    /// - Parameter isAlone: no other address on its interface is in its subnet.
    static func silence(of vip: FenceAddress, isAlone: Bool) -> String? {
        let value = effective("arp_ignore", vip.interface)
        guard !vip.address.isIPv6, [3, 8].contains(value) || (value == 2 && isAlone) else { return nil }
        return "with arp_ignore=\(value) this machine doesn't answer ARP requests for \(vip.text) on \(vip.interface): "
            + remedy("arp_ignore", vip.interface, over: 1)
    }

    /// Describes settings that may cut the owner off from some clients.
    /// - Parameters:
    ///   - isNameless: the interface has no address of its own.
    ///   - drops: the reverse path filter has recently dropped packets.
    static func reachabilityWarnings(of vip: FenceAddress, isNameless: Bool, drops: Bool) -> [String] {
        if vip.address.isIPv6 { return [] }
        var found: [String] = []
        let announces = effective("arp_announce", vip.interface)
        if isNameless, announces > 0 {
            found.append(
                "with arp_announce=\(announces) this machine sends ARP requests on \(vip.interface) from an address in another subnet, "
                    + "which some clients ignore: " + remedy("arp_announce", vip.interface, over: 0))
        }
        if drops, isStrict(vip.interface) {
            found.append(
                "with rp_filter=1 this machine drops packets on \(vip.interface) whose replies would leave through another interface: "
                    + command("rp_filter", 2, on: vip.interface) + ", or add a return route to vip.routes")
        }
        return found
    }

    static func isStrict(_ interface: String) -> Bool { effective("rp_filter", interface) == 1 }

    private static func effective(_ name: String, _ interface: String) -> Int {
        max(value(name, of: "all") ?? 0, value(name, of: interface) ?? 0)
    }

    /// The `sysctl` commands that lower the value for the interface, for `all`, or for both, as needed.
    private static func remedy(_ name: String, _ interface: String, over most: Int) -> String {
        ["all", interface].filter { value(name, of: $0) ?? 0 > most }
            .map { command(name, most, on: $0) }.joined(separator: "; ")
    }
}

/// Detects whether the reverse path filter has dropped packets (IPReversePathFilter) since the last check.
struct FilterDrops: Sendable {
    private var count: Int?

    mutating func poll() -> Bool {
        guard let bytes = try? Disk().read("/proc/net/netstat", limit: 1 << 16) else { return false }
        let now = Self.count(in: String(decoding: bytes, as: UTF8.self))
        defer { count = now }
        return count.map { now > $0 } ?? false
    }

    /// Parses /proc/net/netstat, where each line of counter names is followed by a line of values.
    static func count(in text: String) -> Int {
        let lines = text.split(separator: "\n").map { $0.split(separator: " ") }
        for (names, numbers) in zip(lines, lines.dropFirst()) {
            guard let place = names.firstIndex(of: "IPReversePathFilter"), names.first == numbers.first else {
                continue
            }
            return numbers.dropFirst(place).first.flatMap { Int($0) } ?? 0
        }
        return 0
    }
}
