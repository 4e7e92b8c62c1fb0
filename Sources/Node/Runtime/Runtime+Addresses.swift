// Runtime+Addresses: rebinds the gossip and status sockets when addresses or ports change while the node runs.
//
// This node listens at its address in the log, at the one in its file, and at a former one that peers still use
// (`GossipAddresses`). Operators use the file's address, and other nodes the log's.

import CLinux
import Glibc
import Gossip
import NodeConfiguration
import NodeReport
import Proxy

extension Runtime {
    /// Call it after an address changed, and once a second while a port can't be bound.
    func followAddresses() {
        let roster = core.configuration.roster
        let (agreed, named) = (reloading.nodes.agreed(roster), reloading.nodes.seated(roster))
        network.portProblems = gossip.listen(reactor: reactor).map { Self.gossipProblem($0.error, at: $0.address) }
        configuration.nodes = named.indices.map { index in
            let known = [agreed[index], named[index], configuration.nodes[index]]
            return named[index].placed(
                like: known.first { $0.gossipAddress == gossip.addresses.current(index) } ?? named[index])
        }
        let own = [named, agreed, configuration.nodes].flatMap {
            $0[me.index].statusAddresses(host: configuration.status.address)
        }
        network.portProblems += status.listeners.listen(at: own, reactor: reactor).map(\.description)
        fence?.reconfigure(
            members: configuration.gossipAddresses, naming: configuration.naming(roster),
            keys: configuration.gossip.keys)
        platforms.outdate()
        page.isStale = true
    }

    static func gossipProblem(_ error: SystemError, at address: SocketAddress) -> String {
        let text =
            switch error.code {
            case EADDRINUSE: "another process uses it, perhaps another triad; stop that one or set gossip.port"
            case EADDRNOTAVAIL:
                "this machine doesn't have the address; check --node and the node's address in the file"
            default: "\(error)"
            }
        return "gossip (UDP) \(address): \(text)"
    }

    /// nil: all ports are bound, and all peers reach this node at its agreed address.
    func addressFact(now: Instant) -> AddressFact? {
        let (addresses, roster) = (gossip.addresses, core.configuration.roster)
        let peers = core.peerStatus(now: now).filter { $0.lastHeard.map { $0 < PeerFact.hearingPause } ?? false }
        let strangers = peers.map(\.member).filter { addresses.sources[$0.index] != addresses.agreed }
        if strangers.isEmpty, network.portProblems.isEmpty { return nil }
        return AddressFact(
            node: roster.name(me), address: "\(addresses.agreed)", strangers: strangers.map(roster.name),
            portProblems: network.portProblems)
    }

    var ownPorts: OwnPorts {
        OwnPorts(
            node: configuration.nodes[me.index].id, statusHost: configuration.status.address,
            gossip: gossip.ports.open.map(\.address), status: status.listeners.addresses)
    }
}

/// Where a node listens for gossip and status.
struct OwnPorts: Sendable {
    var node = ""
    /// `status.address`, which only a restart changes.
    var statusHost: String?
    var gossip: [SocketAddress] = []
    var status: [SocketAddress] = []

    /// Why the node can't bind the ports in `fresh`; nil: it can. An address that the machine lacks is no error: it may
    /// be about to be added, or belong to a replacement machine.
    func problem(in fresh: Configuration) -> String? {
        guard let own = fresh.nodes.first(where: { $0.id == node }) else { return nil }
        if let address = own.gossipAddress, !gossip.contains(address), let error = Self.refusal(SOCK_DGRAM, at: address)
        {
            return Runtime.gossipProblem(error, at: address)
        }
        for address in own.statusAddresses(host: statusHost) where !status.contains(address) {
            if let error = Self.refusal(SOCK_STREAM, at: address) { return StatusProblem(error, address).description }
        }
        return nil
    }

    private static func refusal(_ kind: __socket_type, at address: SocketAddress) -> SystemError? {
        do throws(SystemError) {
            let descriptor = try System.socket(address.family, kind.rawValue)
            defer { System.close(descriptor) }
            if kind == SOCK_STREAM { try System.setOption(descriptor, SOL_SOCKET, SO_REUSEADDR, 1) }
            try System.bind(descriptor, address)
            return nil
        } catch { return error.code == EADDRNOTAVAIL ? nil : error }
    }
}

extension Configuration.NodeEntry {
    /// Where its status port listens: at `status.address`, or at its own address and 127.0.0.1.
    func statusAddresses(host: String?) -> [SocketAddress] {
        (host.map { [$0] } ?? [address, "127.0.0.1"]).compactMap { SocketAddress(address: $0, port: statusPort) }
    }
}
