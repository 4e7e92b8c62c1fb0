// SingleBackend: a backend that uses one server at a time, and the rule for which server that is. Pure.
//
// The selected server stays while it is eligible, so there is no failback. It also stays while no other server is
// eligible, because closing its sessions would help no client.

public struct SingleBackend: Equatable, Sendable {
    public struct Server: Equatable, Sendable {
        public let name: String
        /// `ADDRESS:PORT`.
        public let address: String
        /// The configured weight.
        public let weight: Int
        let isEvacuated: Bool

        public init(name: String, address: String, weight: Int = 1, isEvacuated: Bool = false) {
            self.name = name
            self.address = address
            self.weight = weight
            self.isEvacuated = isEvacuated
        }
    }

    enum Choice: Equatable {
        case keep
        /// - Parameter isTentative: a preferred server has no agreed health yet, and may turn out to be up.
        case select(Server, reason: String, isTentative: Bool)
    }

    public let name: String
    /// In order of preference.
    public let servers: [Server]

    public init(name: String, servers: [Server]) { (self.name, self.servers) = (name, servers) }

    /// - Parameter inherited: the addresses selected for backends that the configuration no longer has. They are
    ///   preferred, so that renaming a backend doesn't move its clients to another database.
    func choice(in table: BackendTable, inherited: [String]) -> Choice {
        let current = table.selections[name]
        let configured = servers.first { $0.name == current?.name && $0.address == current?.address }
        if let configured, ineligibility(of: configured, in: table) == nil { return .keep }
        let addresses = current.map { [$0.address] } ?? inherited
        let ordered =
            servers.filter { addresses.contains($0.address) } + servers.filter { $0.name == current?.name } + servers
        guard let position = ordered.firstIndex(where: { ineligibility(of: $0, in: table) == nil }) else {
            return .keep
        }
        let why = configured.flatMap { ineligibility(of: $0, in: table) } ?? "was removed or has a new address"
        return .select(
            ordered[position], reason: current.map { "\($0.name) \(why)" } ?? "",
            isTentative: configured == nil && ordered[..<position].contains { record($0, table).health == .unknown })
    }

    /// Why the server isn't eligible; nil if it is.
    private func ineligibility(of server: Server, in table: BackendTable) -> String? {
        let record = record(server, table)
        if record.isRemoved { return "was removed" }
        if server.isEvacuated { return "is evacuated" }
        if record.admin != .ready { return record.admin == .drain ? "is drained" : "is in maintenance" }
        if record.weight ?? server.weight == 0 { return "has weight 0" }
        return switch record.health {
        case .up: nil
        case .down: "is down"
        case .drain: "asks to be drained"
        case .unknown: "has no agreed health"
        }
    }

    private func record(_ server: Server, _ table: BackendTable) -> ServerRecord {
        let id = ServerID(backend: name, server: server.name)
        return table[id] ?? ServerRecord(id: id)
    }
}
