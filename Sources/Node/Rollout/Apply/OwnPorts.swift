// OwnPorts: checks whether a node could bind the gossip and status ports of another configuration.

package import Glibc
import NodeAdminAPI
package import NodeConfiguration
package import Proxy

/// Where a node listens for gossip and status.
package struct OwnPorts: Sendable {
    var node = ""
    /// `status.address`, which only a restart changes.
    var statusHost: String?
    package var gossip: [SocketAddress] = []
    package var status: [SocketAddress] = []

    package init(
        node: String = "", statusHost: String? = nil, gossip: [SocketAddress] = [], status: [SocketAddress] = []
    ) {
        (self.node, self.statusHost, self.gossip) = (node, statusHost, gossip)
        self.status = status
    }

    /// Why the node can't bind the ports in `fresh`; nil: it can. An address that the machine lacks is no error: it may
    /// be about to be added, or belong to a replacement machine.
    package func problem(in fresh: Configuration) -> String? {
        guard let own = fresh.nodes.first(where: { $0.id == node }) else { return nil }
        if let address = own.gossipAddress, !gossip.contains(address), let error = Self.refusal(SOCK_DGRAM, at: address)
        {
            return Self.gossipProblem(error, at: address)
        }
        for address in own.statusAddresses(host: statusHost) where !status.contains(address) {
            if let error = Self.refusal(SOCK_STREAM, at: address) { return StatusPortError(error, address).description }
        }
        return nil
    }

    /// Why a socket of this kind can't be bound; nil if it can.
    package static func refusal(_ kind: __socket_type, at address: SocketAddress) -> SystemError? {
        do throws(SystemError) {
            let descriptor = try System.socket(address.family, kind.rawValue)
            defer { System.close(descriptor) }
            if kind == SOCK_STREAM { try System.setOption(descriptor, SOL_SOCKET, SO_REUSEADDR, 1) }
            try System.bind(descriptor, address)
            return nil
        } catch { return error.code == EADDRNOTAVAIL ? nil : error }
    }

    package static func gossipProblem(_ error: SystemError, at address: SocketAddress) -> String {
        let text =
            switch error.code {
            case EADDRINUSE: "another process uses it, perhaps another triad; stop that one or set gossip.port"
            case EADDRNOTAVAIL:
                "this machine doesn't have the address; check --node and the node's address in the file"
            default: "\(error)"
            }
        return "gossip (UDP) \(address): \(text)"
    }
}

extension Configuration.NodeEntry {
    /// Where its status port listens: at `status.address`, or at its own address and 127.0.0.1.
    package func statusAddresses(host: String?) -> [SocketAddress] {
        (host.map { [$0] } ?? [address, "127.0.0.1"]).compactMap { SocketAddress(address: $0, port: statusPort) }
    }
}
