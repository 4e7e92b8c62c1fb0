// Machines: which nodes and servers go down together, and what the backends lose with them (`triad evacuate`). Pure.
//
// A machine is a set of IP addresses: its own, and those of the nodes and servers whose `machine` key names it. So a
// server that is added later, in whatever way, belongs to it too.

package import Gossip
import NodeSupport
package import Proxy

package struct MachineMap: Sendable, Equatable {
    /// By node id. All addresses here have port 0.
    private var nodes: [String: SocketAddress] = [:]
    /// The addresses that `machine` keys put on each machine. A node appears under its address.
    private var guests: [String: Set<SocketAddress>] = [:]
    /// The addresses that stand in the file.
    private var listed: Set<SocketAddress> = []

    init(_ entries: [Configuration.NodeEntry]) {
        for node in entries { nodes[node.id] = node.gossipAddress?.at(0) }
        for node in entries { if let host = nodes[node.id] { place(host, on: node.machine) } }
    }

    /// The normal spelling of a machine's name or address; nil if the text is neither.
    package static func name(_ text: String) -> String? {
        SocketAddress(address: text, port: 0)?.host ?? (Limits.isName(text) ? text : nil)
    }

    mutating func place(_ address: SocketAddress, on machine: String?, isListed: Bool = true) {
        if isListed { listed.insert(address.at(0)) }
        if let machine { guests[nodes[machine]?.host ?? machine, default: []].insert(address.at(0)) }
    }

    package func lists(anyOf hosts: Set<SocketAddress>) -> Bool { hosts.contains(where: listed.contains) }

    /// A new record for the machine. A node's address stands for the node.
    package func evacuation(of machine: String) -> Evacuation {
        let given = SocketAddress(address: machine, port: 0)
        var record = Evacuation(machine: nodes.filter { $0.value == given }.keys.min() ?? machine)
        record.address = (nodes[machine] ?? given)?.host ?? ""
        return record
    }

    package func hosts(of record: Evacuation) -> Set<SocketAddress> {
        let known = ([record.address] + record.pinned).map { SocketAddress(address: $0, port: 0) }
        var open = Array(guests[record.machine] ?? []) + (known + [nodes[record.machine]]).compactMap(\.self)
        var found: Set<SocketAddress> = []
        while let host = open.popLast() { if found.insert(host).inserted { open += guests[host.host] ?? [] } }
        return found
    }
}

extension Form where Value == String {
    static var machine: Form {
        Form("NAME | IP", digested: { .text($0) }) { setting, reader in
            if case .string(let text) = setting.value.content, let name = MachineMap.name(text) { return name }
            return setting.name("a machine", &reader.report)
        }
    }
}

extension ServerList {
    /// The file names one of the addresses, or a server has it.
    package func uses(anyOf hosts: Set<SocketAddress>) -> Bool {
        machines.lists(anyOf: hosts) || !servers(at: hosts).isEmpty
    }

    /// Why a backend can't do without the servers at these addresses; nil if it can.
    /// - Parameter doubt: why a usable server doesn't count.
    package func shortage(
        in index: Int, without hosts: Set<SocketAddress>, doubt: (ActiveServer) -> String?, minimum: Int
    ) -> String? {
        let others = backends[index].filter { !hosts.contains($0.address.at(0)) }
        let missing = others.compactMap { server in
            (server.unusableState ?? doubt(server)).map { "\(server.id.server) at \(server.address.host) is \($0)" }
        }
        let usable = others.count - missing.count
        guard usable < minimum || Panic(ServerTally(others), threshold: thresholds[index]) != nil else { return nil }
        let result =
            usable < minimum
            ? "have \(usable) of \(StatusText.count(minimum, "server")) that minServers requires"
            : "fall below its panicThreshold"
        let cause = missing.isEmpty ? "`--accept \(names[index])` accepts that" : missing.listed(atMost: 3)
        return "\(names[index]) would \(result) (\(cause))"
    }
}

extension ActiveServer {
    /// The server gets requests by the agreed state, even without panic mode.
    package var isUsable: Bool { unusableState == nil }

    fileprivate var unusableState: String? {
        if let evacuatedWith { return evacuatedWith == address.host ? "out" : "out with \(evacuatedWith)" }
        if admin != .ready { return "set to \(admin.rawValue)" }
        return weight == 0 ? "at weight 0" : health == .up ? nil : health.rawValue
    }
}
