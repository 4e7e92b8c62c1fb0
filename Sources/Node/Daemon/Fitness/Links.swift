// Links: whether clients and the other nodes can be reached from here, as far as this machine's links and routes show.
//
// A lost link is certain, so the core learns of it in the same turn. A notification only triggers a query by interface
// name, which stays correct when notifications are lost or an interface is replaced. Routes and the node's own address
// are polled once a second.

import Gossip
import NodeStatus
import NodeSupport
import Proxy

struct LinkState {
    /// The `LinkFault` of each VIP, packed into `LinkFault.bits` bits each.
    fileprivate var faults: UInt64 = 0
    /// The kernel's indices of the interfaces that carry VIPs.
    var interfaces: [UInt32] = []
    /// The same by name.
    var index: [String: UInt32] = [:]
    /// Nodes that aren't neighbours on every VIP's interface.
    var offLink: [MemberID] = []
    /// Set while this machine lacks the address that the file gives this node.
    var addressError: String?

    var areUp: Bool { faults == 0 }
}

final class Links: Component {
    private let machine: any Machine
    @Output private var state: LinkState
    private var links: [(name: String, health: LinkHealth)] = []
    /// For each VIP, its index in `links`.
    private var linkIndices: [Int] = []
    private var probationEnd: Instant?

    init(_ machine: any Machine, _ output: Output<LinkState>) { (self.machine, _state) = (machine, output) }

    override func deadline(now: Instant) -> Instant? { probationEnd }

    override func step(_ event: NodeEvent, _ view: NodeView) {
        switch event {
        case .ready(.links): pollLinks(now: view.now)
        case .tick: updateFaults(view)
        case .secondElapsed:
            pollLinks(now: view.now)
            pollRoutes(view)
        case .configurationChanged(.vips):
            let interfaces = view.vips.addresses.map(\.interface)
            let names = Set(interfaces).sorted()
            links = names.map { name in links.first { $0.name == name } ?? (name, LinkHealth()) }
            linkIndices = interfaces.map { names.firstIndex(of: $0) ?? 0 }
            pollLinks(now: view.now)
            pollRoutes(view)
        default: break
        }
    }

    override func addMetrics(to row: inout NodeRow, _ view: NodeView) { row[.linkFaults] = state.faults }

    override func addFacts(to situation: inout Situation, _ view: NodeView) {
        situation.node.addressProblem = state.addressError
    }

    private func pollLinks(now: Instant) {
        let found = links.map { machine.interface($0.name) }
        state.interfaces = found.compactMap { $0?.index }
        for index in links.indices {
            let (name, fault) = (links[index].name, found[index].map(\.fault) ?? .missing)
            state.index[name] = found[index]?.index
            guard links[index].health.record(fault, now: now) else { continue }
            let text = fault.map { "\($0.text(name)): clients can't reach this node there" }
            record(
                .network, text ?? "\(name) has its link again", about: .interface(name),
                level: fault == nil ? .info : .error)
        }
    }

    /// The faults also depend on the time and on the node's role.
    private func updateFaults(_ view: NodeView) {
        probationEnd = links.reduce(nil) { earlier($0, $1.health.deadline(now: view.now)) }
        if probationEnd != nil, !view.peers.contains(where: { $0.isAlive && $0.condition?.answersClients ?? false }) {
            for index in links.indices { links[index].health.spare(now: view.now) }
        }
        let wereUp = state.areUp
        state.faults = linkIndices.indices.reduce(0) { faults, vip in
            let fault = links[linkIndices[vip]].health.fault(leads: view.leads, now: view.now)
            return faults | (fault?.rawValue ?? 0) << (UInt64(vip) * LinkFault.bits)
        }
        if state.areUp != wereUp { feed(.link(isUp: state.areUp)) }
    }

    private func pollRoutes(_ view: NodeView) {
        guard machine.knowsRoutes else { return }
        checkOwnAddress(view)
        let offLink = view.otherMembers.filter { member in
            guard let host = view.host(of: member) else { return false }
            // Cloud networks drop packets that one machine forwards for another.
            return view.configuration.hasPlatform || !state.interfaces.allSatisfy { $0 == link(to: host) }
        }
        if assign(offLink, to: &state.offLink) { feed(.offLink(offLink)) }
        checkVIPSubnets(view)
    }

    /// The interface on which the host is a neighbour.
    private func link(to host: SocketAddress) -> UInt32? {
        machine.route(to: host).flatMap { $0.isDirect ? $0.interface : nil }
    }

    /// Clients look for a VIP on its subnet's link, so an owner behind a router would get no traffic.
    private func checkVIPSubnets(_ view: NodeView) {
        // The route to a local address says nothing, so keep the previous result.
        if view.core.holdsAddress || view.core.keepsFlows { return }
        let loopback: UInt32 = 1
        var isHere = true
        for (vip, host) in zip(view.configuration.vips, view.vips.hosts) where !vip.isRouted {
            let link = link(to: host)
            guard link != loopback,
                let own = machine.interface(view.configuration.interface(of: vip, on: view.me.index))
            else { return }
            if link != own.index { isHere = false }
        }
        feed(.vipLink(isHere: isHere))
    }

    private func checkOwnAddress(_ view: NodeView) {
        func isLocal(_ member: MemberID) -> Bool { view.host(of: member).flatMap(machine.route)?.isLocal ?? false }
        guard let own = view.host(of: view.me) else { return }
        if isLocal(view.me) {
            if state.addressError.take() != nil {
                record(.network, "this machine has \(own.host) again", about: .thisNode)
            }
            return
        }
        var error =
            "this machine has lost \(view.node.address), the address of node \(view.node.id), so the other nodes can't reach it: add "
            + "it again (ip addr add), and find out what removed it"
        // The kernel lets a program use an address that the machine doesn't have where ip_nonlocal_bind is 1.
        if let other = view.members.first(where: isLocal).map({ view.configuration.nodes[$0.index] }) {
            error =
                "this machine has the address of node \(other.id) (\(other.address)) but runs as node \(view.node.id), so no node "
                + "can reach it: set TRIAD_NODE=\(other.id) (in /etc/default/triad, or --node) and restart it"
        }
        if state.addressError == nil { record(.network, error, about: .thisNode, level: .error) }
        state.addressError = error
    }
}

extension NodeView {
    func linkFaults(of member: MemberID) -> UInt64 {
        member == me ? links.faults : isAlive(member) ? metrics(of: member)?[.linkFaults] ?? 0 : 0
    }

    /// Why clients can't reach a node at a VIP; nil: no link of its interfaces is known to fail.
    func linkProblem(of member: MemberID) -> String? {
        let faults = linkFaults(of: member)
        var found: [String] = []
        for (index, vip) in configuration.vips.enumerated() {
            let text = LinkFault.at(index, of: faults)?.text(configuration.interface(of: vip, on: member.index))
            if let text, !found.contains(text) { found.append(text) }
        }
        if found.isEmpty { return nil }
        let text = "clients can't reach node \(name(member)): \(found.joined(separator: ", "))"
        // Gossip may have used that link.
        if member == me, core.servesAlone {
            return text + "; it keeps the VIP while it hears no node that can serve them; if one runs, stop Triad here"
        }
        return text + (owner == member ? "; it keeps the VIP until another node can serve them" : "")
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
