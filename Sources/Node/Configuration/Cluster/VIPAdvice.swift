// VIPAdvice: warns of a VIP that is a server's address, or a network or broadcast address. These aren't errors, so that
// existing configurations keep working. A new cluster also probes the network for the address (AddressProbe).

package import Proxy

package enum VIPAdvice {
    /// Describes a network or broadcast address; nil for a host address.
    package static func edge(of address: SocketAddress, prefix: Int) -> String? {
        guard !address.isIPv6, 1...30 ~= prefix else { return nil }
        let mask = UInt32.max >> UInt32(truncatingIfNeeded: prefix)
        switch UInt32(truncatingIfNeeded: address.high >> 32) & mask {
        case 0: return "the address of its network"
        case mask: return "the broadcast address of its network"
        default: return nil
        }
    }

    package static let remedy = "the VIP must be a spare address"
}

extension ConfigurationReader {
    /// - Parameter setting: `vip`.
    mutating func checkVIPs(_ setting: Setting?, _ vips: [Configuration.VIP], _ backends: [FileBackend]) {
        guard let setting else { return }
        var elements = [setting]
        if case .array = setting.value.content { elements = setting.elements("a list", &report) ?? [] }
        for element in elements {
            guard let origin = element.member("address"), case .string(let text) = origin.value.content,
                let vip = vips.first(where: { text.prefix { $0 != "/" } == $0.host }),
                let address = SocketAddress(address: vip.host, port: 0)
            else { continue }
            if let edge = VIPAdvice.edge(of: address, prefix: vip.prefix) {
                report.warn(origin, "\(vip.host) is \(edge); \(VIPAdvice.remedy)")
            }
            for backend in backends.lazy.map(\.backend) {
                guard let server = backend.servers.first(where: { $0.address.hasSameHost(as: address) }) else {
                    continue
                }
                report.warn(
                    origin,
                    "\(vip.host) is the address of server \(backend.name)/\(server.id), which the VIP's owner would take; "
                        + VIPAdvice.remedy)
                break
            }
        }
    }
}
