// SocketAddress+Kinds: classifies addresses as multicast, reserved or a likely network.

package import ProxySystem

extension SocketAddress {
    package static let unspecified = SocketAddress(high: 0, low: 0, port: 0, isIPv6: true)
    /// A placeholder address that is never sent to or received from.
    package static let nowhere = SocketAddress(high: 0, low: 0, port: 0, isIPv6: false)

    /// `a multicast`, … when no single machine can have this address.
    package var unusableKind: String? {
        if isAny { return "the unspecified" }
        if isIPv6 { return high >> 56 == 0xff ? "a multicast" : nil }
        let first = high >> 56
        if first == 0 { return "a \"this network\"" }
        if (224...239).contains(first) { return "a multicast" }
        return first >= 240 ? "a reserved" : nil
    }

    /// The network that was probably meant if the prefix length was forgotten: `10.0.0.0/8` for `10.0.0.0`. nil for an
    /// address that looks like a host's.
    package var likelyNetwork: String? {
        if isIPv6 {
            return low == 0 && high != 0
                ? "\(host)/\(high & 0xffff_ffff == 0 ? 32 : high & 0xffff == 0 ? 48 : 64)" : nil
        }
        let bits = high >> 32
        guard bits != 0, bits & 0xff == 0 else { return nil }
        return "\(host)/\(bits & 0xff_ffff == 0 ? 8 : bits & 0xffff == 0 ? 16 : 24)"
    }
}
