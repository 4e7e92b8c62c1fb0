// NetworkFact: a node whose network is worse than that of the others, in its backends, its abilities or packet loss.

package import Gossip
import NodeSupport
import Proxy

/// What a node's network fault means for the VIP.
package enum VIPOutlook: Equatable, Sendable {
    /// The node doesn't own the VIP, or is about to hand over.
    case unaffected
    case noBetterNode
    /// The file turns `adaptive` off, so the VIP doesn't move by itself.
    case manual
    /// Moves for such a fault pause for this long.
    case paused(Duration)

    var text: String {
        switch self {
        case .unaffected: ""
        case .noBetterNode: "; it keeps the VIP, because no other node would serve clients better"
        case .paused(let length):
            "; the VIP has moved repeatedly for such a fault, so it stays until \(Quantity.text(length)) after the last move. "
                + "`triad handover` moves it now"
        case .manual: "; it keeps the VIP, because `adaptive` is off. `triad handover` moves it away"
        }
    }
}

package struct MissedBackendsFact: Fact {
    private static let namesMax = 5

    let node: String
    let backends: [String]
    /// All their servers have loopback addresses, so no network is involved.
    let areLocal: Bool
    let outlook: VIPOutlook

    package init(node: String, backends: [String], areLocal: Bool, outlook: VIPOutlook) {
        self.node = node
        self.backends = backends
        self.areLocal = areLocal
        self.outlook = outlook
    }

    package var problems: [Problem] {
        guard !backends.isEmpty else { return [] }
        let names = backends.count > Self.namesMax ? backends.prefix(Self.namesMax) + ["others"] : backends
        let what = "node \(node) reaches no server of backend\(backends.count > 1 ? "s" : "") \(names.listed)"
        let why =
            areLocal
            ? "each node has its own on loopback, so check those on \(node)"
            : "another node does, so check the routes, VLANs and firewalls between \(node) and those servers"
        return [
            Problem(.warning, .backendsUnreachable, node: node, "\(what): \(why)\(outlook.text)").about(backends)
                .affecting(backends)
        ]
    }
}

package struct MissingAbilityFact: Fact {
    let node: String
    let ability: Ability
    let outlook: VIPOutlook

    package init(node: String, ability: Ability, outlook: VIPOutlook) {
        self.node = node
        self.ability = ability
        self.outlook = outlook
    }

    package var problems: [Problem] {
        [
            Problem(
                .warning, .abilityMissing, node: node, of: "\(ability)",
                "node \(node) \(ability.lack), unlike another node: \(remedy)\(outlook.text)")
        ]
    }

    private var remedy: String {
        switch ability {
        case .ipv4Route: "restore the route (ip route), or it can't respond to clients behind a router"
        case .ipv6Route: "restore the route (ip -6 route), or it can't respond to clients behind a router"
        case .ipv4NextHop, .ipv6NextHop: "check its VLAN and its neighbour table (ip neigh)"
        case .vipRoutes: "its kernel rejects them; \(RejectedRepliesFact.remedy)"
        case .ports: "find the program that holds the ports (ss -tanp), or widen net.ipv4.ip_local_port_range"
        case .sockets: "check LimitNOFILE (ulimit -n), fs.file-max and the free memory"
        case .releases: "it fetches the release from the other nodes, unless its disk is full"
        case .names: "check its /etc/resolv.conf, and its routes to the name servers"
        }
    }
}

/// This node's kernel rejects replies for an entry of `vip.routes`, and no other node is known to do better.
package struct RejectedRepliesFact: Fact {
    fileprivate static let remedy =
        "remove the unreachable, blackhole or prohibit entry that applies first (ip rule, ip route show table all)"

    let node: String
    let vip: String
    let destination: String
    let ownsVIP: Bool

    package init(node: String, vip: String, destination: String, ownsVIP: Bool) {
        self.node = node
        self.vip = vip
        self.destination = destination
        self.ownsVIP = ownsVIP
    }

    package var isOwn: Bool { true }

    package var problems: [Problem] {
        let text =
            "node \(node) \(Ability.vipRoutes.lack): its kernel rejects packets from \(vip) to \(destination); \(Self.remedy)"
        return [Problem(ownsVIP ? .outage : .warning, .abilityMissing, node: node, of: "\(Ability.vipRoutes)", text)]
    }
}

/// A way in which this node loses packets that other nodes don't lose.
package struct PathFault: Equatable, Sendable {
    package enum Symptom: Sendable, CaseIterable { case randomLoss, largePackets }

    package let symptom: Symptom
    package let paths: [NetworkPath: PathReading]

    package init(_ symptom: Symptom, paths: [NetworkPath: PathReading]) {
        self.symptom = symptom
        self.paths = paths
    }
}

package struct LossyNodeFact: Fact {
    let node: String
    let fault: PathFault
    let outlook: VIPOutlook

    package init(node: String, fault: PathFault, outlook: VIPOutlook) {
        self.node = node
        self.fault = fault
        self.outlook = outlook
    }

    package var isOwn: Bool { true }

    package var problems: [Problem] {
        let readings = fault.paths.values
        let text: String
        switch fault.symptom {
        case .randomLoss where readings.allSatisfy({ $0.lostNew * 10 >= $0.lost * 9 }):
            text =
                "node \(node) loses new connections: its probes of \(destinations) get lost only if they begin a flow, unlike "
                + "those of other nodes; check its firewall, and whether its connection tracking table is full (dmesg)"
        case .randomLoss:
            let percent = Int((readings.map(\.loss).max() ?? 0) * 100)
            text =
                "node \(node) loses packets: up to \(percent)% of its probes of \(destinations) are lost, unlike those of "
                + "other nodes; check its cable, switch port and bandwidth (ip -s link)"
        case .largePackets:
            let bytes = readings.map(\.largeBytes).min() ?? 0
            text =
                "node \(node) loses large packets: its probes of \(destinations) get through only if they are small, not with "
                + "\(bytes) bytes, unlike those of other nodes; check the MTU of its switch port"
        }
        return [Problem(.warning, .packetLoss, node: node, of: "\(fault.symptom)", text + outlook.text)]
    }

    private var destinations: String {
        var names: [String] = []
        for path in fault.paths.keys.sorted() {
            let name =
                switch path.kind {
                case .node, .gossip: "the cluster's network"
                case .clientSide: "the clients' network"
                case .gateway: "the gateway"
                case .server: "server \(path.host.host)"
                }
            if !names.contains(name) { names.append(name) }
        }
        return names.listed
    }
}
