// SiteServers: all that a node derives for each server: its place in the list, its entry for the workers and its health
// check. Pure.
//
// Building it takes longer than a lease on a large site, so a new configuration gets its own in the background. The
// control thread only updates the servers and backends that have changed.

import Gossip
import NodeConfiguration
import NodeScout
import NodeSupport
import Proxy

/// What the servers depend on, apart from the configuration.
struct ServerInputs: Sendable {
    var table: BackendTable
    var names: [HostName: NameAnswer] = [:]
    var checks: Prober.Views = [:]
    /// The `ServerState.revision` that they belong to.
    var revision: UInt64 = 0

    func ownHealth(_ name: String) -> CheckVerdict { checks[name]?.verdict ?? .unknown }
    func isUnavailable(_ name: String) -> Bool { checks[name]?.isUnavailable ?? false }
}

struct SiteServers: Sendable {
    private(set) var list: ServerList
    /// By backend, without held servers and selections.
    private(set) var entries: [BackendServers]
    /// By backend.
    private(set) var targets: [[ProbeTarget]]
    /// The configured and discovered servers, sorted.
    private(set) var ids: [ServerID]
    /// The backends that clients are routed to.
    let usedBackends: [UsedBackend]
    /// The indices of those that come from the file.
    let routed: Set<Int>
    let sectionsWithCertificates: [Configuration.Section]
    private let indices: [String: Int]
    /// The indices of the backends that have each host name.
    private var named: [HostName: [Int]] = [:]
    private var answers: [HostName: NameAnswer]

    init(_ configuration: Configuration, _ inputs: ServerInputs) {
        let located = configuration.located(by: inputs.names)
        let list = ServerList(configuration: located, table: inputs.table)
        self.list = list
        entries = list.table(version: 0, ownHealth: inputs.ownHealth, isUnavailable: inputs.isUnavailable).backends
        targets = zip(configuration.backends, list.backends).map { $0.probeTargets(for: $1) }
        ids = located.serverIDs.sorted()
        usedBackends = configuration.usedBackends.sorted { $0.name < $1.name }
        routed = configuration.backendsInUse.filter {
            configuration.backends.indices.contains($0) && !configuration.backends[$0].isDiscovered
        }
        sectionsWithCertificates = configuration.sectionsWithCertificates
        indices = Dictionary(zip(list.names, list.names.indices)) { first, _ in first }
        answers = inputs.names
        for (index, backend) in configuration.backends.enumerated() {
            for name in backend.hostNames { named[name, default: []].append(index) }
        }
    }

    /// Shares the storage of unchanged entries and checks, which makes comparing them free.
    mutating func shareStorage(with former: SiteServers) {
        for (index, name) in list.names.enumerated() {
            guard let old = former.indices[name] else { continue }
            if former.entries[old] == entries[index] { entries[index] = former.entries[old] }
            if former.targets[old] == targets[index] { targets[index] = former.targets[old] }
        }
    }

    var hostNames: Set<HostName> { Set(named.keys) }

    func servers(of backend: String) -> [ActiveServer] { indices[backend].map { list.backends[$0] } ?? [] }

    func isUsable(_ id: ServerID) -> Bool {
        list.position(of: id).map { entries[$0.backend].servers[$0.number].usable } ?? false
    }

    /// Follows a change of one server's record or of this node's check of it.
    /// - Returns: whether that has changed the entries of the whole backend.
    @discardableResult
    mutating func update(_ id: ServerID, _ inputs: ServerInputs) -> Bool {
        guard let (position, isPanicNew) = list.update(id, inputs.table[id]) else { return false }
        if isPanicNew {
            entries[position.backend] = list.entries(
                of: position.backend, ownHealth: inputs.ownHealth, isUnavailable: inputs.isUnavailable)
        } else {
            entries[position.backend].servers[position.number] = list.entry(
                at: position, ownHealth: inputs.ownHealth, isUnavailable: inputs.isUnavailable)
        }
        return isPanicNew
    }

    /// Rebuilds these backends, and those whose host names or evacuations have changed.
    /// - Returns: the names of all rebuilt backends.
    @discardableResult
    mutating func refresh(_ backends: [String], of configuration: Configuration, _ inputs: ServerInputs) -> [String] {
        let relocated = named.filter { answers[$0.key] != inputs.names[$0.key] }.flatMap(\.value)
        answers = inputs.names
        let changed = Set(backends.compactMap { indices[$0] } + relocated)
        let rebuilt = list.refresh(changed, inputs.table, nodes: configuration.nodes) {
            configuration.backends[$0].located(by: inputs.names)
        }
        for index in rebuilt {
            entries[index] = list.entries(of: index, ownHealth: inputs.ownHealth, isUnavailable: inputs.isUnavailable)
            targets[index] = configuration.backends[index].probeTargets(for: list.backends[index])
        }
        if relocated.contains(where: { configuration.backends[$0].discovery != nil }) {
            ids = configuration.located(by: inputs.names).serverIDs.sorted()
        }
        return rebuilt.map { list.names[$0] }
    }
}
