// KernelSettings: reads the sysctl settings of interfaces and of connection tracking.

import NodeSupport

package enum KernelSettings {
    package static func value(_ name: String, of interface: String, isIPv6: Bool = false) -> Int? {
        number(at: path(name, of: interface, isIPv6: isIPv6))
    }

    package static func path(_ name: String, of interface: String, isIPv6: Bool) -> String {
        "/proc/sys/net/\(isIPv6 ? "ipv6" : "ipv4")/conf/\(interface)/\(name)"
    }

    /// A setting or counter of connection tracking, such as `max`.
    package static func conntrack(_ name: String) -> Int? { number(at: "/proc/sys/net/netfilter/nf_conntrack_\(name)") }

    private static func number(at path: String) -> Int? {
        (try? Disk().read(path, limit: 64)).flatMap { Int(String(decoding: $0, as: UTF8.self).trimmed) }
    }

    /// Builds the `sysctl` command for a setting. In its keys, `eth0.100` is written `eth0/100`.
    package static func command(_ name: String, _ value: Int, on interface: String, isIPv6: Bool = false) -> String {
        let place = interface.split(separator: ".", omittingEmptySubsequences: false).joined(separator: "/")
        return "sysctl -w net.\(isIPv6 ? "ipv6" : "ipv4").conf.\(place).\(name)=\(value)"
    }
}
