// Runtime+Links: whether clients, the other nodes and the gateway can be reached from here, as far as this machine
// knows.
//
// A node whose VIP interface has no link isn't fit to lead. The core learns that in the same turn of the loop, since a
// lost link is certain. Routes and the node's own address change without notification, so they are polled once a
// second.

import Gossip
import NodeConfiguration
import NodeNetlink
import Proxy

/// This machine's links, routes and available CPU time.
struct NetworkView: ~Copyable {
    /// The interfaces that carry the VIPs.
    var vipLinks: LinkWatch
    /// The link state that was last reported to the core.
    var hasLink = true
    /// nil: the kernel can't be asked for routes.
    var routes = try? LinkCheck()
    /// Nodes that aren't neighbours on every VIP's interface.
    var offLink: [MemberID] = []
    /// This machine has the address that the file gives this node.
    var hasOwnAddress = true
    /// The node whose address this machine has instead of its own.
    var namesake: MemberID?
    /// nil: not read yet.
    var ownedVIPs: OwnedVIPs?
    var processor = ProcessorLimit()
    /// The gossip send errors that were already logged.
    var sendProblems: [String] = []
    /// The ports that this node can't bind.
    var portProblems: [String] = []
}

extension Runtime {
    /// Registers the link notifications with the reactor. Call it before the first turn.
    func hearLinks() {
        guard let descriptor = network.vipLinks.descriptor else { return }
        try? reactor.registerForReading(descriptor, Token(kind: ControlToken.links, slot: 0))
    }

    /// An interface changed, perhaps one that gets a VIP.
    func takeLinkNews(now: Instant) {
        network.vipLinks.drain()
        lookAtLinks(now: now)
    }

    func lookAtLinks(now: Instant) {
        for (name, fault) in network.vipLinks.look(now: now) {
            log.add(
                .network,
                fault.map { "\($0.text(name)): clients can't reach this node there" } ?? "\(name) has its link again",
                level: fault == nil ? .info : .error)
        }
    }

    /// Reports the link state to the core. Called in every turn, since it also depends on time and on the node's role.
    func tellLinks(now: Instant) {
        learnVIPs(now: now)
        // Whether other nodes can serve matters only while a link is on probation.
        if network.vipLinks.deadline(now: now) != nil,
            !core.peerStatus(now: now).contains(where: { $0.isAlive && $0.condition?.answersClients ?? false })
        {
            network.vipLinks.spare(now: now)
        }
        let isUp = linkFaults(now: now) == 0
        guard isUp != network.hasLink else { return }
        network.hasLink = isUp
        feed(.link(isUp: isUp), now: now)
    }

    /// This node's link faults, packed as the other nodes receive them.
    func linkFaults(now: Instant) -> UInt64 { network.vipLinks.faults(leads: core.role == .leader, now: now) }

    /// Once a second.
    func checkWays(now: Instant) {
        network.processor.look()
        lookAtLinks(now: now)
        if !network.portProblems.isEmpty { followAddresses() }
        checkOwnAddress()
        tellSendProblems(now: now)
        checkNeighbours(now: now)
        checkVIPLink(now: now)
        guard let address = configuration.leadership.gateway.flatMap({ SocketAddress(address: $0, port: 0) }) else {
            return
        }
        if let gateway, gateway.source != gatewaySource(address) { openGateway(now: now) }
    }

    private func checkOwnAddress() {
        guard network.routes != nil, let own = host(of: me) else { return }
        let isHere = isLocal(own)
        guard isHere != network.hasOwnAddress else { return }
        network.hasOwnAddress = isHere
        network.namesake = configuration.nodes.indices.map { MemberID($0) }.first { host(of: $0).map(isLocal) ?? false }
        log.add(
            .network, isHere ? "this machine has \(own.host) again" : ownAddressProblem, level: isHere ? .info : .error)
    }

    private func isLocal(_ host: SocketAddress) -> Bool { network.routes?.route(to: host)?.isLocal ?? false }

    var ownAddressProblem: String {
        let node = configuration.nodes[me.index]
        // The kernel lets a program use an address that the machine doesn't have where ip_nonlocal_bind is 1.
        if let namesake = network.namesake.map({ configuration.nodes[$0.index] }) {
            return
                "this machine has the address of node \(namesake.id) (\(namesake.address)) but runs as node \(node.id), so no node "
                + "can reach it: set TRIAD_NODE=\(namesake.id) (in /etc/default/triad, or --node) and restart it"
        }
        return
            "this machine has lost \(node.address), the address of node \(node.id), so the other nodes can't reach it: add "
            + "it again (ip addr add), and find out what removed it"
    }

    func checkNeighbours(now: Instant) {
        let interfaces = network.vipLinks.indices
        let found = configuration.nodes.indices.map { MemberID($0) }.filter { member in
            guard member != me, network.routes != nil, let host = host(of: member) else { return false }
            // Cloud networks drop packets that one machine forwards for another.
            if configuration.hasPlatform { return true }
            return !interfaces.allSatisfy { network.routes?.isOnLink(host, interface: $0) ?? true }
        }
        guard found != network.offLink else { return }
        network.offLink = found
        feed(.offLink(found), now: now)
    }

    private func host(of member: MemberID) -> SocketAddress? {
        SocketAddress(address: configuration.nodes[member.index].address, port: 0)
    }

    /// The source address for pings to the gateway: this machine's address on the VIP's interface if the route uses
    /// that interface, since a reply on another network proves nothing. Otherwise the node's own address.
    func gatewaySource(_ gateway: SocketAddress) -> SocketAddress? {
        guard let route = network.routes?.route(to: gateway), network.vipLinks.indices.contains(route.interface),
            let source = route.source,
            !configuration.vips.contains(where: { $0.host == source.host })
        else { return host(of: me) }
        return source
    }
}

extension LinkFault {
    /// The bits per VIP in the packed faults.
    static let bits: UInt64 = 3

    /// Unpacks the fault of one VIP; nil also for a code from a later version.
    static func at(_ index: Int, of faults: UInt64) -> LinkFault? {
        LinkFault(rawValue: faults >> (UInt64(index) * bits) & 7)
    }

    func text(_ interface: String) -> String {
        switch self {
        case .missing: "there is no interface \(interface) any more"
        case .off: "\(interface) is down (ip link set \(interface) up)"
        case .noCarrier: "\(interface) has no carrier (check the cable and the switch port)"
        case .unproven: "\(interface) lost its link a moment ago and must stay up for a while first"
        }
    }
}
