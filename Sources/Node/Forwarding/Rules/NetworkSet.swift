// NetworkSet: the bans or an address list of one address family, as an nftables set. Pure.
//
// The key is a network's first and last address, and a rule for each prefix length looks the client up. So the set is a hash
// table, which can be changed in small steps. An interval set would be slower to change, and would slow down other programs' `nft`.

import Proxy

struct NetworkSet: Equatable {
    let name: String
    let networks: AddressSet
    let isIPv6: Bool

    static func == (left: NetworkSet, right: NetworkSet) -> Bool {
        left.name == right.name && left.networks === right.networks
    }

    var declaration: String { isIPv6 ? "type ipv6_addr . ipv6_addr;" : "type ipv4_addr . ipv4_addr;" }

    /// One of these conditions holds for a client that is in the set.
    var conditions: [String] {
        let (client, ones) = (isIPv6 ? "ip6 saddr" : "ip saddr", isIPv6 ? UInt64.max : .max << 32)
        return networks.prefixes(isIPv6: isIPv6).map { prefix in
            let mask = Network(SocketAddress(high: ones, low: .max, port: 0, isIPv6: isIPv6), prefix: prefix)
            let hosts = Network(SocketAddress(high: 0, low: 0, port: 0, isIPv6: isIPv6), prefix: prefix)
            return "\(client) & \(Self.quoted(mask.address)) . \(client) | \(Self.quoted(hosts.last)) @\(name)"
        }
    }

    func networks(notIn other: NetworkSet?) -> [Network] {
        networks.networks(isIPv6: isIPv6, notIn: other?.networks ?? .empty)
    }

    static func element(_ network: Network) -> String { "\(quoted(network.address)) . \(quoted(network.last))" }

    static func key(_ network: Network) -> [UInt8] { network.address.hostBytes + network.last.hostBytes }

    /// Without quotes, `nft` doesn't accept addresses such as `::0.1.255.255`.
    private static func quoted(_ address: SocketAddress) -> String { "\"\(address.host)\"" }
}
