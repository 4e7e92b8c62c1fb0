// ServerTarget: identifies a server across backends. Servers are compared as they are written, so no name is resolved.
// Pure.

package import NodeSupport
package import Proxy

/// A server's address or name, with its port.
package enum ServerTarget: Hashable, Sendable {
    case address(SocketAddress)
    case name(String, port: UInt16?)
    /// The published site of the backend with this name, which guards protect as they do a server.
    case site(String)

    /// `localhost` counts as 127.0.0.1.
    package init(_ host: HostName) {
        let name = host.name.withoutFinalDot
        if name == "localhost", let port = host.port, let address = SocketAddress(address: "127.0.0.1", port: port) {
            self = .address(address)
        } else {
            self = .name(name, port: host.port)
        }
    }

    /// An IPv4-mapped address counts as its IPv4 address.
    package init(_ address: SocketAddress) { self = .address(address.unmapped) }
}

extension Configuration.Server {
    package var location: ServerTarget { hostName.map { ServerTarget($0) } ?? ServerTarget(address) }
}

extension Configuration.Backend {
    /// The servers as they are configured.
    package var targets: Set<ServerTarget> {
        Set(servers.map(\.location) + (discovery.map { [ServerTarget($0)] } ?? []))
    }

    /// Identifies `targets` within this process; nil if there are none.
    var targetsHash: UInt64? {
        let targets = targets
        return targets.isEmpty ? nil : UInt64(truncatingIfNeeded: targets.hashValue)
    }
}
