// Nodes: the machines of the cluster (`nodes`).

package import Gossip
package import Proxy

extension Configuration {
    /// One machine of the cluster.
    package struct NodeEntry: Sendable, Equatable {
        package var id = ""
        /// IP address that gossip and status bind and peers send to.
        package var address = ""
        /// Preference for leadership; 0 for none.
        package var priority = 0
        package var gossipPort = GossipSection().port
        package var statusPort = StatusSection().port
        /// Maps a `vip.interface` name to this machine's name for that interface. Unlisted interfaces have the same
        /// name.
        package var interfaces: [String: String] = [:]
        /// The node counts toward the quorum, and leads if no other node can, but never owns the VIP.
        package var votesOnly = false
        var machine: String?

        /// The address that peers send gossip to. Never nil in a validated configuration.
        package var gossipAddress: SocketAddress? { SocketAddress(address: address, port: gossipPort) }

        /// The node's address and ports, as stored in the replicated state.
        package var encodedAddress: [UInt8] { Array("\(address) \(gossipPort) \(statusPort)".utf8) }

        init() {}

        /// This node with the address and ports of `other`.
        package func placed(like other: NodeEntry) -> NodeEntry {
            var node = self
            (node.address, node.gossipPort, node.statusPort) = (other.address, other.gossipPort, other.statusPort)
            return node
        }

        /// A member that the configuration file doesn't list.
        /// - Parameter encodedAddress: the format of the `encodedAddress` property. If it is malformed, the address
        ///   stays empty.
        package init(id: String, encodedAddress: [UInt8]) {
            self.id = id
            let parts = String(decoding: encodedAddress, as: UTF8.self).split(separator: " ")
            guard parts.count == 3, let gossip = UInt16(parts[1]), let status = UInt16(parts[2]) else { return }
            (address, gossipPort, statusPort) = (String(parts[0]), gossip, status)
        }

        static let keyTable = KeyTable("nodes[]", "One node of the cluster.", NodeEntry()) {
            Key(
                "id", \.id, .name("a node"), "The name of the node, as in `triad run --node ID`.", onChange: .trial,
                required: "a name for this node: id: \"n1\"")
            Key(
                "address", \.address, .address, "The node's own IP address, used for gossip and the status port.",
                onChange: .trial,
                required: "this machine's address: address: \"10.0.0.11\"")
            Key(
                "priority", \.priority, .number(0...1000, "a priority"),
                "The preference for leadership, from 0 to 1000. A node with a higher priority takes over if it is as healthy as the leader.",
                onChange: .harmless
            )
            Key("gossipPort", \.gossipPort, .port, "Overrides `gossip.port` for this node.", onChange: .trial)
                .defaultInMeaning
            Key("statusPort", \.statusPort, .port, "Overrides `status.port` for this node.", onChange: .trial)
                .defaultInMeaning
            Key(
                "interface", \.interfaces,
                Form(.either(["NAME", .map("NAME", "NAME")]), digested: { .named($0.sorted { $0.key < $1.key }) }),
                """
                Overrides `vip.interface` for this node. If the VIPs use several interfaces, give an object that maps
                each of those names to this node's name for it.
                """, onChange: .trial.consent(if: .changed, "make the VIP unreachable"))
            Key(
                "votesOnly", \.votesOnly, .flag,
                """
                Makes the node a witness: it counts toward the quorum but never owns the VIP. In a cluster with a VIP, a
                node that starts as a witness opens no frontends and needs no capabilities.
                """, onChange: .trial)
            Key(
                "machine", optional: \.machine, .machine,
                "The hypervisor that this node goes down with, for `triad evacuate`.", onChange: .harmless)
        }
    }
}

extension ConfigurationReader {
    struct FileNode {
        var entry: Configuration.NodeEntry
        var setting: Setting
        /// Parsed later, once the VIPs are known.
        var interface: Setting?

        /// nil when the address was missing or wrong.
        var address: SocketAddress? { SocketAddress(address: entry.address, port: 0) }
    }

    mutating func nodes(_ setting: Setting?, _ configuration: Configuration) -> [FileNode] {
        guard let setting, let elements = setting.elements("a list of nodes", &report) else { return [] }
        var usual = Configuration.NodeEntry.keyTable.initial
        (usual.gossipPort, usual.statusPort) = (configuration.gossip.port, configuration.status.port)
        let nodes = elements.compactMap { element in
            object(element, Configuration.NodeEntry.keyTable, from: usual).map {
                FileNode(entry: $0.value, setting: element, interface: $0.fields.optional("interface"))
            }
        }
        checkNodes(nodes, setting)
        return nodes
    }
}

extension Configuration {
    /// The member ids that are in use.
    package var members: [MemberID] { nodes.indices.filter { !nodes[$0].id.isEmpty }.map { MemberID($0) } }
}
