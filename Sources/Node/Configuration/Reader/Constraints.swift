// Constraints: constraints between values of a configuration.

import Gossip
import NodeSupport
import Proxy

extension ConfigurationReader {
    /// Count, ids, addresses and families of the nodes.
    mutating func checkNodes(_ nodes: [FileNode], _ setting: Setting) {
        if nodes.isEmpty {
            report.add(
                setting, "is empty; list one node, or several to survive the failure of one")
        } else if nodes.count > Limits.membersMax {
            report.add(setting, "\(nodes.count) nodes; at most \(Limits.membersMax) (use 3, 5 or 7)")
            return
        } else if !Limits.isClusterSize(nodes.count) {
            let fewer = nodes.count - 1
            report.add(
                setting,
                "\(nodes.count) nodes is an even number: a majority of \(nodes.count) is \(nodes.count / 2 + 1), "
                    + "so it survives no more failures than \(fewer) would, and a split in half leaves no majority; "
                    + "use \(fewer) or \(nodes.count + 1)")
        }
        if !nodes.isEmpty, nodes.allSatisfy(\.entry.votesOnly) {
            let others =
                nodes.count == 1 ? "a single node must be the leader" : "at least one node must be able to lead"
            report.add(nodes[0].setting, "votesOnly: no node could own the VIP; \(others): remove votesOnly")
        }
        for (index, node) in nodes.enumerated() {
            for other in nodes[..<index] {
                if !node.entry.id.isEmpty, node.entry.id == other.entry.id {
                    report.add(node.setting, "another node has the id \"\(node.entry.id)\"; ids must be unique")
                }
                guard let address = node.address, address == other.address else { continue }
                if node.entry.gossipPort == other.entry.gossipPort || node.entry.statusPort == other.entry.statusPort {
                    report.add(
                        node.setting,
                        "node \(other.entry.id) has the address \(address.host) too; "
                            + "nodes that share an address each need their own gossipPort and statusPort")
                }
            }
        }
        let addressed = nodes.filter { $0.address != nil }
        if let first = addressed.first?.address {
            for node in addressed.dropFirst() where node.address?.isIPv6 != first.isIPv6 {
                report.add(
                    node.setting,
                    "\(node.entry.address) is \(first.isIPv6 ? "IPv4" : "IPv6") and \(first.host) is not; "
                        + "all nodes must use the same address family")
            }
            for node in addressed.dropFirst() where node.address?.isLoopback != first.isLoopback {
                report.add(
                    node.setting,
                    "\(node.entry.address) and \(first.host) can't reach each other: one is a loopback address")
            }
        }
    }

    /// The relations that make the lease safe (DESIGN.md, "Timing").
    mutating func checkTiming(_ section: Configuration.GossipSection, _ fields: Fields) {
        let setting = fields.setting
        let (heartbeat, lease) = (fields.optional("heartbeat"), fields.optional("lease"))
        let timeout = fields.optional("electionTimeout")
        let shortest = section.electionTimeoutMin
        if section.lease * 4 > shortest * 3 {
            report.add(
                lease ?? timeout ?? setting,
                "lease (\(Quantity.text(section.lease))) must be at most three quarters of the shortest electionTimeout "
                    + "(\(Quantity.text(shortest))): a new leader may be elected after that timeout, and the old one must "
                    + "have released the VIP by then, allowing for clock drift and the time to remove the address; "
                    + "lower lease to \"\(Quantity.text(shortest * 3 / 4))\" or raise electionTimeout")
        }
        if section.heartbeat * 2 > section.lease {
            report.add(
                heartbeat ?? lease ?? setting,
                "heartbeat (\(Quantity.text(section.heartbeat))) must be at most half of lease "
                    + "(\(Quantity.text(section.lease))): one lost datagram must not end the lease; "
                    + "lower heartbeat to \"\(Quantity.text(section.lease / 5))\" or raise lease")
        }
        if section.electionTimeoutMax < section.electionTimeoutMin + section.heartbeat {
            report.add(
                timeout ?? setting,
                "the minimum and maximum of electionTimeout must be at least one heartbeat (\(Quantity.text(section.heartbeat))) "
                    + "apart, or candidates will collide repeatedly")
        }
    }

    /// No two listeners on one port of one address. Gossip doesn't use the VIPs, so UDP frontends can't clash with it.
    mutating func checkPorts(
        _ frontends: [FileFrontend], nodes: [FileNode], status: Configuration.StatusSection
    ) {
        for (index, frontend) in frontends.enumerated() {
            let own = frontend.frontend
            for other in frontends[..<index].map(\.frontend)
            where own.port == other.port && own.isUDP == other.isUDP && overlap(own.address, other.address) {
                report.add(
                    frontend.setting,
                    "frontend \"\(other.name)\" listens on port \(own.port) too; "
                        + "use another port, or give each frontend its own address")
            }
            let clash = nodes.first { node in
                let listens = status.address.map { [$0] } ?? [node.entry.address, "127.0.0.1"]
                return node.entry.statusPort == own.port && listens.contains { overlap(own.address, $0) }
            }
            if clash != nil, !own.isUDP {
                report.add(
                    frontend.setting, "\(own.port) is the status port; use another port here, or set status.port")
            }
        }
    }

    /// Whether two listen addresses overlap. nil and the unspecified address overlap with every address.
    private func overlap(_ left: String?, _ right: String?) -> Bool {
        let all: [String?] = [nil, "0.0.0.0", "::"]
        return left == right || all.contains(left) || all.contains(right)
    }

    /// Rejects a server that is one of the cluster's own frontends, which would forward requests in a loop.
    mutating func checkLoops(
        _ backends: [FileBackend], frontends: [FileFrontend], nodes: [FileNode], vips: [Configuration.VIP]
    ) {
        let own = Set(vips.map(\.host) + nodes.map(\.entry.address))
        let ports = Set(frontends.map(\.frontend.port))
        for backend in backends {
            for (server, setting) in zip(backend.backend.servers, backend.addresses)
            where ports.contains(server.address.port) {
                let host = server.address.host
                let loop = frontends.first { other in
                    other.frontend.port == server.address.port && own.contains(host)
                        && (!other.frontend.isForwardedByKernel || vips.contains { $0.host == host })
                        && overlap(other.frontend.address, host)
                }
                if let loop {
                    report.add(
                        setting,
                        "\(server.address) is this cluster's own frontend \"\(loop.frontend.name)\": "
                            + "requests would loop; use the server's own address")
                }
            }
        }
    }

    /// Warns of loopback servers: each node connects to itself, so a service on one node is down for all others.
    mutating func checkLoopback(_ backends: [FileBackend], nodes: [FileNode]) {
        guard nodes.count > 1, let node = nodes.first?.address, !node.isLoopback else { return }
        for backend in backends {
            for (server, setting) in zip(backend.backend.servers, backend.addresses) where server.address.isLoopback {
                let own = node.at(server.address.port)
                report.warn(
                    setting,
                    "\(server.address.host) refers to each node itself, so this server gets requests only if most nodes run it; "
                        + "if only one node does, use that node's address, such as \"\(own)\"")
            }
        }
    }
}
