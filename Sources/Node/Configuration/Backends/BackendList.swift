// BackendList: one backend's part of a `ServerList`: its entries in the file, combined with its agreed records. Pure.

import Gossip
import Proxy

struct BackendList {
    /// What the list keeps of a backend besides its servers.
    struct Details: Sendable, Equatable {
        var placements: [Placement] = []
        /// The configured servers that have a host name, with or without an address.
        var withHostName: [ServerID] = []
        var hasOverrides = false
    }

    /// The arguments of `MachineMap.place`.
    struct Placement: Sendable, Equatable {
        let address: SocketAddress
        let machine: String?
        let isListed: Bool
    }

    /// The file's servers first, then the added ones by name. Evacuations aren't applied.
    private(set) var servers: [ActiveServer] = []
    private(set) var details = Details()
    /// A change of the file is about to bring back a removed server.
    private(set) var awaitsServers = false

    init(_ backend: Configuration.Backend, _ table: BackendTable, _ baselines: [UInt64: FileBaseline]) {
        // The table may still have servers and a deploy from before the backend got `files`.
        if backend.servesFiles { return }
        let records = table.records(of: backend.name)
        let overrides = BackendOverrides(backend, records, baselines, table)
        for entry in backend.servers { append(entry, of: backend, overrides, table) }
        let named = Set(servers.map { $0.id })
        for record in records where record.origin != .file && !record.isRemoved && !named.contains(record.id) {
            append(added: record, to: backend, overrides)
        }
        let deploy = table.deploys[backend.name]
        servers = deploy?.applied(to: servers) ?? servers
        guard let overrides else { return }
        let isFollowingFile = deploy?.isRunning == true && deploy?.plan.origin == .file
        details.hasOverrides = true
        awaitsServers = isFollowingFile || overrides.unused.contains(where: overrides.isRelisted)
    }

    private mutating func append(
        _ entry: Configuration.Server, of backend: Configuration.Backend, _ overrides: BackendOverrides?,
        _ table: BackendTable
    ) {
        let id = overrides?.aliases[entry.id] ?? ServerID(backend: backend.name, server: entry.id)
        let record = table[id]
        let isListed = entry.hostName == nil
        // The table keeps a host name's address for a moment after the file has dropped the name.
        let isOutdated = record?.origin == .name && isListed
        let address = isOutdated ? entry.address : record?.socketAddress ?? entry.address
        // The file says where an address is, also after a deploy has replaced its server.
        if !backend.isDiscovered, address.unusableKind == nil, isListed || entry.machine != nil {
            details.placements.append(Placement(address: address, machine: entry.machine, isListed: isListed))
        }
        if record?.isRemoved ?? false { return }
        if !isListed { details.withHostName.append(id) }
        // The host name isn't resolved yet.
        if address.unusableKind != nil { return }
        var server = Self.server(
            id, address, entry.names, weight: entry.weight, isBackup: entry.isBackup,
            isSpare: entry.isSpare || backend.autoscale != nil,
            connectionsMax: entry.maxConnections ?? backend.maxConnections, record)
        server.origin = backend.isDiscovered ? .docker : backend.discovers(entry) ? .discovery : .file
        if server.origin == .file { server.listedID = entry.id }
        if let record, record.origin == .operator, entry.target != .address(address) {
            server.origin = Self.origin(of: record, overrides)
        }
        servers.append(server)
    }

    private mutating func append(
        added record: ServerRecord, to backend: Configuration.Backend, _ overrides: BackendOverrides?
    ) {
        guard let address = record.socketAddress else { return }
        let isDiscovered = backend.discovery != nil && record.id.server == address.serverID
        if record.origin == .name, !isDiscovered { return }
        let names = ServerNames(host: record.origin == .name ? backend.discovery?.host : nil)
        var server = Self.server(
            record.id, address, names, weight: 1, isBackup: false, isSpare: backend.autoscale != nil,
            connectionsMax: backend.maxConnections, record)
        server.origin = Self.origin(of: record, overrides)
        servers.append(server)
    }

    private static func origin(of record: ServerRecord, _ overrides: BackendOverrides?) -> ServerOrigin {
        record.origin == .name ? .discovery : overrides?.isDeployed(record) == true ? .deploy : .added
    }

    static func server(
        _ id: ServerID, _ address: SocketAddress, _ names: ServerNames, weight: Int, isBackup: Bool, isSpare: Bool,
        connectionsMax: Int?, _ record: ServerRecord?
    ) -> ActiveServer {
        ActiveServer(
            id: id, name: id.description, address: address, names: names, weight: record?.weight ?? weight,
            ownWeight: weight, isBackup: isBackup, isSpare: isSpare, connectionsMax: connectionsMax ?? 0,
            admin: record?.admin ?? .ready, operatorState: record?.admin ?? .ready, health: record?.health ?? .unknown,
            reason: record?.reason ?? "", sinceMs: record?.sinceMs ?? 0,
            cause: record.flatMap { $0.health == .down ? FailureCause(agreedReason: $0.reason) : nil } ?? .other)
    }
}
