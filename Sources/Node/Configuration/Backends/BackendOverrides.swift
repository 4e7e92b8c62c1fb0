// BackendOverrides: one backend's servers that commands have changed, each matched with its entry in the file. Pure.
//
// An entry describes the server with its id. It also describes an added or deployed server at its address. That server
// keeps its own id, because sticky cookies, the hash and the agreed health depend on it.

package import Gossip
package import Proxy

/// Why a server is in use. The raw values are the `origin` in JSON.
package enum ServerOrigin: String, Sendable {
    case file, added, deploy, discovery, docker
}

package struct BackendOverrides {
    package let records: [ServerRecord]
    /// The server in use that each entry describes under another id, by the entry's id.
    package private(set) var aliases: [String: ServerID] = [:]
    private var entries: [String: Configuration.Server] = [:]
    private let baselines: [UInt64: FileBaseline]
    private let planned: Set<String>

    /// By backend. A backend without overrides and deploys is absent.
    package static func all(in configuration: Configuration, _ table: BackendTable) -> [String: BackendOverrides] {
        let changed = Set(table.overriddenBackends)
        let baselines = table.baselinesByKey
        var all: [String: BackendOverrides] = [:]
        for (index, name) in configuration.backendNames.enumerated() {
            guard changed.contains(name) || table.deploys[name] != nil else { continue }
            all[name] = BackendOverrides(configuration.backends[index], table.records(of: name), baselines, table)
        }
        return all
    }

    /// nil for a backend without overrides and deploys.
    /// - Parameter all: the backend's records.
    init?(
        _ backend: Configuration.Backend, _ all: [ServerRecord], _ baselines: [UInt64: FileBaseline],
        _ table: BackendTable
    ) {
        let records = all.filter { $0.hasOverride }
        let deploy = table.deploys[backend.name]
        if backend.isDiscovered || backend.servesFiles || records.isEmpty && deploy == nil { return nil }
        self.records = records
        self.baselines = baselines
        planned = Set(deploy?.plan.servers.map(\.name) ?? [])
        for server in backend.servers where !backend.discovers(server) { entries[server.id] = server }
        let added = records.filter { $0.origin == .operator }
        let taken = Set(added.map(\.id.server))
        let free = backend.servers.filter { $0.hostName == nil && !taken.contains($0.id) }
        var byAddress = Dictionary(free.map { ($0.address, $0) }) { first, _ in first }
        for record in added where entries[record.id.server] == nil {
            guard let address = record.socketAddress, let entry = byAddress[address] else { continue }
            let isListedLater = baseline(of: record.id)?.isDuplicate == false
            guard isListedLater || record.isNamedAfterAddress && !entry.isBackup else { continue }
            byAddress[address] = nil
            aliases[entry.id] = record.id
            entries[record.id.server] = entry
        }
    }

    package func entry(of id: ServerID) -> Configuration.Server? { entries[id.server] }

    package func baseline(of id: ServerID) -> FileBaseline? { baselines[FileBaseline.key(of: id)] }

    /// The file has added, moved or deleted the server's entry since the command.
    package func isRelisted(_ id: ServerID) -> Bool {
        baseline(of: id).map { $0.target != entry(of: id)?.targetHash } ?? false
    }

    package func isDeployed(_ record: ServerRecord) -> Bool {
        record.origin == .operator && planned.contains(record.id.server) && record.isNamedAfterAddress
    }

    /// The removed servers that the file lists at an address which no other server stands for.
    package var unused: [ServerID] {
        records.filter { $0.isRemoved && entry(of: $0.id) != nil && aliases[$0.id.server] == nil }.map(\.id)
    }
}

extension BackendTable {
    var baselinesByKey: [UInt64: FileBaseline] { Dictionary(baselines.map { ($0.key, $0) }) { first, _ in first } }
}

extension ServerRecord {
    package var socketAddress: SocketAddress? { address.flatMap { SocketAddress($0) } }

    fileprivate var isNamedAfterAddress: Bool { socketAddress.map { id.server.hasPrefix($0.serverID) } ?? false }
}

extension Configuration.Server {
    /// `ADDRESS:PORT` or `NAME:PORT`.
    package var targetText: String { target.description }
    package var targetHash: UInt64 { StableHash.of(targetText.utf8) }
}

extension Configuration.Backend {
    /// The server comes from `discover`, and has no entry in the file.
    func discovers(_ server: Configuration.Server) -> Bool {
        discovery != nil && server.hostName == discovery && server.id == server.address.serverID
    }
}

extension SocketAddress {
    /// The id of a discovered server: `10.0.0.5_8080`.
    package var serverID: String { "\(host.replacing(":", with: "-"))_\(port)" }
}
