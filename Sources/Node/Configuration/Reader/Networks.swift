// Networks: parses lists of CIDR networks, as in `acceptProxy`, `trustedProxies` and `exemptSources`.

import Proxy

extension ConfigurationReader {
    /// - Parameter what: the expected value with an example, for messages.
    mutating func networks(_ setting: Setting, _ what: String) -> [Network]? {
        guard let elements = setting.elements(what, &report) else { return nil }
        if elements.count > Bound.networks {
            report.add(
                setting,
                "\(elements.count) networks; at most \(Bound.networks): combine them into larger networks "
                    + "(a rule can read a longer list with fromFile)")
        }
        return elements.compactMap { network($0) }
    }

    /// A network, or an address alone.
    mutating func network(_ setting: Setting) -> Network? {
        guard let text = setting.string("a network, such as \"10.0.0.0/8\", or an address", &report) else { return nil }
        let parts = text.split(separator: "/", maxSplits: 1, omittingEmptySubsequences: false)
        guard let address = SocketAddress(address: String(parts[0]), port: 0) else {
            report.add(setting, "\(setting.shown) isn't a network; write it as \"10.0.0.0/8\" or \"2001:db8::/32\"")
            return nil
        }
        let longest = address.isIPv6 ? 128 : 32
        guard parts.count == 2 else {
            if address.isAny {
                report.warn(
                    setting, "matches no client; to match all addresses, write \"\(address.host)/0\"")
            } else if let network = address.likelyNetwork {
                report.warn(
                    setting,
                    "has no prefix length, so it matches only one address; write \"\(network)\" for a network, or "
                        + "\"\(address.host)/\(longest)\" for the address")
            }
            return Network(address, prefix: longest)
        }
        guard let prefix = Int(parts[1]), (0...longest).contains(prefix), String(prefix) == parts[1] else {
            report.add(setting, "the prefix /\(parts[1].printable) is not a number from 0 to \(longest)")
            return nil
        }
        let network = Network(address, prefix: prefix)
        guard network.address == address else {
            report.add(
                setting, "\(address.host) isn't the first address of a /\(prefix) network; did you mean \"\(network)\"?"
            )
            return nil
        }
        return network
    }
}
