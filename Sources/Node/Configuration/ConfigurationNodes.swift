// ConfigurationNodes: the machines of the cluster (`nodes`).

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
        /// What this machine calls the VIPs' interfaces, by what `vip.interface` calls them; those that are missing have the
        /// same name.
        package var interfaces: [String: String] = [:]
        /// It counts for the majority, and never leads.
        package var votesOnly = false

        /// Where its peers send gossip; nil never happens for a checked configuration.
        package var gossipAddress: SocketAddress? { SocketAddress(address: address, port: gossipPort) }

        /// What others have to know to reach it, as the cluster keeps it.
        package var place: [UInt8] { Array("\(address) \(gossipPort) \(statusPort)".utf8) }

        init() {}

        /// The same node where that one is.
        package func placed(like other: NodeEntry) -> NodeEntry {
            var node = self
            (node.address, node.gossipPort, node.statusPort) = (other.address, other.gossipPort, other.statusPort)
            return node
        }

        /// A member that this file doesn't name.
        /// - Parameter place: as above; what can't be read leads nowhere.
        package init(id: String, place: [UInt8]) {
            self.id = id
            let parts = String(decoding: place, as: UTF8.self).split(separator: " ")
            guard parts.count == 3, let gossip = UInt16(parts[1]), let status = UInt16(parts[2]) else { return }
            (address, gossipPort, statusPort) = (String(parts[0]), gossip, status)
        }

        static let keyTable = KeyTable("nodes[]", "One machine of the cluster.", NodeEntry()) {
            Key(
                "id", \.id, .name("a node"), "The node's name, as in `triad run --node ID`.",
                required: "a name for this node: id: \"n1\"")
            Key(
                "address", \.address, .address, "This machine's address, for gossip and status.",
                required: "this machine's address: address: \"10.0.0.11\"")
            Key(
                "priority", \.priority, .number(0...1000, "a priority"),
                "0 to 1000. A node with a higher priority becomes the leader when it is as fit as the present one.")
            Key("gossipPort", \.gossipPort, .port, "This node's gossip port, if it isn't `gossip.port`.")
                .defaultInMeaning
            Key("statusPort", \.statusPort, .port, "This node's status port, if it isn't `status.port`.")
                .defaultInMeaning
            Key(
                "interface", \.interfaces,
                Form("NAME | { NAME: NAME… }", digested: { .named($0.sorted { $0.key < $1.key }) }),
                """
                This machine's name for the VIP's interface, if it isn't `vip.interface`. With VIPs on several interfaces: this machine's
                name for each.
                """)
            Key(
                "votesOnly", \.votesOnly, .flag,
                "The node votes and never owns the VIP, such as a witness in another building.")
        }
    }
}

extension ConfigurationReader {
    struct FileNode {
        var entry: Configuration.NodeEntry
        var setting: Setting
        /// To be read when the VIPs are known.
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
