// RequestOrigin: what the status port knows of where a request came from. `AdminClient` decides from it what the request may do.

package import Proxy

package struct RequestOrigin: Sendable, Equatable {
    /// The two ends of the connection, with their ports.
    package let client: SocketAddress
    package let server: SocketAddress?
    package let isTLS: Bool
    /// A header shows that the request came through a proxy.
    package var isForwarded = false
    /// The name that the client gives itself; may be empty.
    package var user = ""

    package init(client: SocketAddress, server: SocketAddress?, isTLS: Bool) {
        (self.client, self.server, self.isTLS) = (client, server, isTLS)
    }

    /// The source address is this machine's. That proves little, since a frontend or a NAT rule may have passed the request on.
    package var hasMachineAddress: Bool { client.isLoopback || server?.hasSameHost(as: client) == true }

    package var author: String { Self.author(user, at: hasMachineAddress ? "" : client.host) }

    /// For example `anna (10.0.0.9)`. The address of a local request is empty.
    package static func author(_ user: String, at address: String) -> String {
        address.isEmpty ? user : "\(user.isEmpty ? "an operator" : user) (\(address))"
    }
}
