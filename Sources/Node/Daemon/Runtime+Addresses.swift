// Runtime+Addresses: rebinds the gossip and status sockets when addresses or ports change while the node runs.
//
// This node listens at its address in the log, at the one in its file, and at a former one that peers still use
// (`GossipAddresses`). Operators use the file's address, and other nodes the log's.

import CLinux
import Glibc
import Gossip
import NodeConfiguration
import NodeRollout
import NodeStatus
import Proxy

extension Runtime {
    /// Call it after an address changed, and once a second while a port can't be bound.
    func followAddresses() {
        let roster = core.configuration.roster
        let (agreed, named) = (reloading.nodes.agreed(roster), reloading.nodes.seated(roster))
        network.portProblems = gossip.listen(reactor: reactor).map { OwnPorts.gossipProblem($0.error, at: $0.address) }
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
