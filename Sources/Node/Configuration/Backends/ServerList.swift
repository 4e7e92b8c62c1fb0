// ServerList: the servers in use on this node: those in the configuration, with the cluster's run-time changes applied.
// A change of one server or one backend updates the list in place.

package import Gossip
import NodeSupport
package import Proxy

/// One server in use.
package struct ActiveServer: Sendable, Equatable {
    package let id: ServerID
    /// `id` as text, as the prober and the data plane name it.
    package let name: String
    package let address: SocketAddress
    let names: ServerNames
    package let weight: Int
    /// The configured weight, which applies unless an operator overrides it.
    let ownWeight: Int
    package let isBackup: Bool
    /// The server may be off: it is marked `spare`, or its backend has `autoscale`.
    package let isSpare: Bool
    /// The limit for this node; 0 is unlimited.
    package let connectionsMax: Int
    /// A ready server that is evacuated, or that a deploy withholds, counts as drained.
    package internal(set) var admin: AdminState
    package let operatorState: AdminState
    /// The agreed health, its reason, and when it was set (ms since 1970; 0 for never).
    package let health: Health
    package let reason: String
    package let sinceMs: Int64
    /// Why the agreed health is down.
    package let cause: FailureCause
    package internal(set) var origin = ServerOrigin.file
    /// The id of the file's entry for the server, which may differ from the server's; nil without an entry.
    package internal(set) var listedID: String?
    var deploy = DeployPart()
    /// The evacuated machine that the server is on.
    package fileprivate(set) var evacuatedWith: String?

    fileprivate mutating func evacuate(with machine: String?) {
        evacuatedWith = machine
        if machine != nil, admin == .ready { admin = .drain }
    }
}

extension ActiveServer {
    /// The server gets requests according to the agreed state; see `ServerList.table`.
    package func canServe(isPanicking: Bool) -> Bool {
        weight > 0 && (isPanicking ? servesInPanic : health == .up && admin == .ready)
    }

    /// A running deploy is moving clients to the server.
    package var isBeingDeployed: Bool { deploy.cohort == .new }

    /// Whether the server gets requests in panic mode: it is ready, and its health is up or down. Servers that were
    /// never checked or that ask to be drained get none.
    package var servesInPanic: Bool { admin == .ready && (health == .up || health == .down) }
}

/// Panic mode: fewer servers are up than `panicThreshold`, so all get requests. Either the checks are wrong, or the
/// remaining servers would be overloaded.
package struct Panic: Sendable, Equatable {
    let up: Int
    let ready: Int
    let threshold: Int

    /// nil if enough servers are up.
    /// - Parameter threshold: percent; nil: never.
    init?(_ tally: ServerTally, threshold: Int?) {
        // Unchecked servers count as up, so that startup doesn't trigger panic mode.
        guard let threshold, (tally.ready - tally.down) * 100 < threshold * tally.ready else { return nil }
        up = tally.serving
        ready = tally.ready
        self.threshold = threshold
    }

    /// `1 of 5 ready servers is up, less than 50%`
    package var text: String { "\(up) of \(ready) ready servers \(up == 1 ? "is" : "are") up, less than \(threshold)%" }
}

package struct ServerList: Sendable, Equatable {
    /// Where a server is: its backend, and its number within it.
    package struct Position: Sendable, Hashable {
        package let backend: Int
        package let number: Int
    }

    /// By backend, in the file's order; within one the file's servers first, then the added ones by name.
    package private(set) var backends: [[ActiveServer]] = []
    /// The backends' names.
    package let names: [String]
    /// The panic state of each backend; nil if it isn't in panic mode.
    package private(set) var panics: [Panic?] = []
    /// The indices of the backends that have servers, of which none can serve.
    package private(set) var unserved: Set<Int> = []
    /// By backend: it has `balance: "single"`.
    let isSingle: [Bool]
    /// By backend: it has `discover`.
    let discovers: [Bool]
    /// The configured servers that have a host name, with or without an address.
    private(set) var withHostName: Set<ServerID> = []
    /// The backends with a removed server that a change of the file is about to bring back.
    package private(set) var awaitingServers: Set<String> = []
    /// The `panicThreshold` of each backend.
    let thresholds: [Int?]
    /// By backend: its last servers still get requests when they fail their checks.
    private let failsOpen: [Bool]
    private let awaitsRestarts: [Bool]
    private var positions: [ServerID: Position] = [:]
    /// The nodes whose machines are in `machines`.
    package private(set) var nodes: [Configuration.NodeEntry] = []
    package private(set) var machines = MachineMap([])
    /// The evacuated machine of each address. Both tables have addresses with port 0.
    package private(set) var evacuatedHosts: [SocketAddress: String] = [:]
    private var byHost: [SocketAddress: Set<Position>] = [:]
    private var details: [BackendList.Details] = []
    private var tallies: [ServerTally] = []
    private var baselines: [UInt64: FileBaseline]

    package init(configuration: Configuration, table: BackendTable) {
        names = configuration.backends.map(\.name)
        isSingle = configuration.backends.map { $0.balance == .single }
        discovers = configuration.backends.map { $0.discovery != nil }
        thresholds = configuration.backends.map(\.panicThreshold)
        failsOpen = configuration.backends.map { configuration.isAdaptive($0) && $0.mayFailOpen }
        awaitsRestarts = configuration.backends.map(\.awaitsRestarts)
        baselines = table.baselinesByKey
        backends = names.map { _ in [] }
        details = names.map { _ in BackendList.Details() }
        panics = names.map { _ in nil }
        tallies = names.map { _ in ServerTally() }
        for (index, backend) in configuration.backends.enumerated() {
            replace(index, with: BackendList(backend, table, baselines))
        }
        placeServers(among: configuration.nodes)
        _ = adoptEvacuations(of: table)
        for index in names.indices { finish(index) }
    }

    /// Rebuilds backends whose records, deploys or addresses have changed, and follows the nodes and the table's evacuations.
    /// - Parameter backend: returns the configuration of the backend with this index.
    /// - Returns: the indices of all rebuilt backends.
    package mutating func refresh(
        _ changed: Set<Int>, _ table: BackendTable, nodes: [Configuration.NodeEntry],
        backend: (Int) -> Configuration.Backend
    ) -> Set<Int> {
        var rebuilt = changed
        if assign(table.baselinesByKey, to: &baselines) {
            rebuilt.formUnion(details.indices.filter { details[$0].hasOverrides })
        }
        var hasMoved = nodes != self.nodes
        for index in rebuilt {
            let fresh = BackendList(backend(index), table, baselines)
            hasMoved = hasMoved || fresh.details.placements != details[index].placements
            replace(index, with: fresh)
        }
        if hasMoved { placeServers(among: nodes) }
        // An evacuation has overwritten the state of the servers that now return.
        for index in adoptEvacuations(of: table) where rebuilt.insert(index).inserted {
            replace(index, with: BackendList(backend(index), table, baselines))
        }
        for index in rebuilt { finish(index) }
        return rebuilt
    }

    private mutating func replace(_ index: Int, with fresh: BackendList) {
        for (number, server) in backends[index].enumerated() {
            let host = server.address.at(0)
            positions[server.id] = nil
            byHost[host]?.remove(Position(backend: index, number: number))
            if byHost[host]?.isEmpty == true { byHost[host] = nil }
        }
        for (number, server) in fresh.servers.enumerated() {
            let position = Position(backend: index, number: number)
            positions[server.id] = position
            byHost[server.address.at(0), default: []].insert(position)
        }
        withHostName.subtract(details[index].withHostName)
        withHostName.formUnion(fresh.details.withHostName)
        if fresh.awaitsServers { awaitingServers.insert(names[index]) } else { awaitingServers.remove(names[index]) }
        backends[index] = fresh.servers
        details[index] = fresh.details
    }

    private mutating func placeServers(among nodes: [Configuration.NodeEntry]) {
        self.nodes = nodes
        machines = MachineMap(nodes)
        for backend in details {
            for server in backend.placements {
                machines.place(server.address, on: server.machine, isListed: server.isListed)
            }
        }
    }

    /// - Returns: the backends with servers whose evacuation begins or ends.
    private mutating func adoptEvacuations(of table: BackendTable) -> Set<Int> {
        let before = exchange(&evacuatedHosts, with: [:])
        for record in table.evacuations.records {
            for host in machines.hosts(of: record) { evacuatedHosts[host] = record.machine }
        }
        let hosts = Set(before.keys).union(evacuatedHosts.keys).filter { before[$0] != evacuatedHosts[$0] }
        return Set(hosts.flatMap { byHost[$0] ?? [] }.map { $0.backend })
    }

    /// Applies the evacuations and the panic threshold to a backend that has just been replaced.
    private mutating func finish(_ index: Int) {
        for number in backends[index].indices {
            guard let machine = evacuatedHosts[backends[index][number].address.at(0)] else { continue }
            backends[index][number].evacuate(with: machine)
        }
        tallies[index] = ServerTally(backends[index])
        review(index)
    }

    private mutating func review(_ index: Int) {
        let tally = tallies[index]
        let panic = Panic(tally, threshold: thresholds[index])
        let isUnserved = !backends[index].isEmpty && (panic == nil ? tally.serving : tally.servingInPanic) == 0
        panics[index] = panic
        if isUnserved { unserved.insert(index) } else { unserved.remove(index) }
    }

    package func position(of id: ServerID) -> Position? { positions[id] }

    /// The id in use of the server that an operator means, who may know it by its id in the file.
    package func resolve(_ id: ServerID) -> ServerID {
        guard positions[id] == nil, let backend = names.firstIndex(of: id.backend) else { return id }
        return backends[backend].first { $0.listedID == id.server }?.id ?? id
    }

    /// The servers in `maint` or `drain` that this list no longer has. Those that DNS or Docker withdrew don't count, because
    /// they return with their state.
    package func endedStates(since before: ServerList) -> [ActiveServer] {
        endedStates(among: before.serversOutOfService)
    }

    /// The servers that an operator has set to `maint` or `drain`.
    package var serversOutOfService: [ActiveServer] {
        var found: [ActiveServer] = []
        // By index, because a server is expensive to copy.
        for servers in backends {
            for number in servers.indices where servers[number].operatorState != .ready {
                found.append(servers[number])
            }
        }
        return found
    }

    /// The same for the `serversOutOfService` of an earlier list.
    package func endedStates(among former: [ActiveServer]) -> [ActiveServer] {
        former.filter { server in
            guard positions[server.id] == nil else { return false }
            let isDiscovered = server.origin == .discovery && names.contains(server.id.backend)
            return !isDiscovered && server.origin != .docker && !withHostName.contains(server.id)
        }
    }

    /// The servers at these IP addresses, sorted by id.
    package func servers(at hosts: Set<SocketAddress>) -> [ActiveServer] {
        hosts.flatMap { byHost[$0] ?? [] }.map { backends[$0.backend][$0.number] }.sorted { $0.id < $1.id }
    }

    /// The first server of another backend at one of these addresses.
    package func firstServer(at addresses: Set<SocketAddress>, outside backend: String) -> ActiveServer? {
        let found = addresses.flatMap { byHost[$0.at(0)] ?? [] }.filter {
            names[$0.backend] != backend && addresses.contains(backends[$0.backend][$0.number].address)
        }
        return found.min { ($0.backend, $0.number) < ($1.backend, $1.number) }.map { backends[$0.backend][$0.number] }
    }

    /// Applies a changed record to one existing server.
    /// - Returns: the server's position, and whether its backend's panic state changed; nil if the server isn't in use.
    package mutating func update(_ id: ServerID, _ record: ServerRecord?) -> (position: Position, isPanicNew: Bool)? {
        guard let position = position(of: id) else { return nil }
        let old = backends[position.backend][position.number]
        var server = BackendList.server(
            id, old.address, old.names, weight: old.ownWeight, isBackup: old.isBackup, isSpare: old.isSpare,
            connectionsMax: old.connectionsMax, record
        ).with(old.deploy)
        server.origin = old.origin
        server.listedID = old.listedID
        server.evacuate(with: old.evacuatedWith)
        backends[position.backend][position.number] = server
        tallies[position.backend].remove(old)
        tallies[position.backend].add(server)
        let wasPanicking = panics[position.backend] != nil
        review(position.backend)
        return (position, wasPanicking != (panics[position.backend] != nil))
    }

    /// The server table for the data plane. A server is usable if it is ready, its agreed health is up, and this node's
    /// own check agrees. In panic mode, all servers that are `servesInPanic` are usable.
    /// - Parameter ownHealth: the result of this node's own check of the named server.
    /// - Parameter isUnavailable: the `ProbeView.isUnavailable` of that check.
    package func table(
        version: UInt64, ownHealth: (String) -> CheckVerdict, isUnavailable: (String) -> Bool = { _ in false }
    ) -> ServerTable {
        let all = names.indices.map { entries(of: $0, ownHealth: ownHealth, isUnavailable: isUnavailable) }
        return ServerTable(version: version, backends: all)
    }

    /// The entries of one backend in `table`.
    package func entries(of index: Int, ownHealth: (String) -> CheckVerdict, isUnavailable: (String) -> Bool)
        -> BackendServers
    {
        let servers = backends[index].map {
            entry($0, of: index, ownHealth: ownHealth($0.name), isUnavailable: isUnavailable)
        }
        return BackendServers(name: names[index], servers: servers)
    }

    /// The entry of one server in `table`.
    package func entry(at position: Position, ownHealth: (String) -> CheckVerdict, isUnavailable: (String) -> Bool)
        -> ServerEntry
    {
        let server = backends[position.backend][position.number]
        return entry(server, of: position.backend, ownHealth: ownHealth(server.name), isUnavailable: isUnavailable)
    }

    private func entry(
        _ server: ActiveServer, of backend: Int, ownHealth: CheckVerdict, isUnavailable: (String) -> Bool
    )
        -> ServerEntry
    {
        let isPanicking = panics[backend] != nil
        let isOutHere = ownHealth == .down || ownHealth == .drain
        var entry = ServerEntry(
            id: server.name, address: server.address, weight: server.weight,
            usable: isPanicking
                ? server.servesInPanic : server.health == .up && server.admin == .ready && !isOutHere,
            isBackup: server.isBackup, upSinceMs: server.health == .up ? server.sinceMs : 0,
            connectionsMax: server.connectionsMax, isDown: !isPanicking && server.health == .down,
            names: server.names)
        (entry.cohort, entry.newPercent) = (server.deploy.cohort, server.deploy.newPercent)
        entry.failsCheck = !isPanicking && (server.health == .down || ownHealth == .down)
        entry.mayBeBusy = entry.failsCheck && (server.health != .down || server.cause == .unanswered)
        let onlyFailsCheck = entry.failsCheck && server.servesInPanic && ownHealth != .drain
        entry.mayBeRestarting = awaitsRestarts[backend] && onlyFailsCheck
        if failsOpen[backend], onlyFailsCheck {
            // A failure that the cluster hasn't agreed on yet is the latest.
            entry.lastResortSinceMs = server.health == .down ? server.sinceMs : .max
            entry.isUnavailable =
                ownHealth == .down ? isUnavailable(server.name) : server.cause == .unavailable
        }
        return entry
    }

    /// The targets of this node's health checks.
    package func probeTargets(configuration: Configuration) -> [ProbeTarget] {
        zip(configuration.backends, backends).flatMap { $0.probeTargets(for: $1) }
    }
}

extension Configuration.Backend {
    package func probeTargets(for inUse: [ActiveServer]) -> [ProbeTarget] {
        let settings = probe
        var own: [String: ProbeSettings] = [:]
        for server in servers where server.check != Configuration.ServerCheck() {
            own[server.id] = probe(with: server.check)
        }
        return inUse.map {
            ProbeTarget(
                id: $0.name, address: $0.address, settings: own[$0.listedID ?? $0.id.server] ?? settings,
                names: $0.names)
        }
    }
}

extension Configuration {
    /// Ids of the servers that the file names.
    package var serverIDs: [ServerID] {
        backends.flatMap { backend in backend.servers.map { ServerID(backend: backend.name, server: $0.id) } }
    }

    /// Why this process can't send pings for "icmp" checks; nil if it can, or if there are no such checks.
    package func echoProblem() -> String? {
        for isIPv6 in [false, true] {
            // One test per address family covers all backends.
            let index = backends.indices.first { index in
                guard case .icmp = backends[index].check.kind else { return false }
                return backends[index].servers.contains { $0.address.isIPv6 == isIPv6 && $0.hostName == nil }
            }
            if let backend = index.map({ backends[$0] }) {
                do throws(SystemError) {
                    try EchoSocket(isIPv6: isIPv6).close()
                } catch {
                    return
                        "backend \(backend.name), check.type \"icmp\": no echo can be sent (\(error)), so this node checks "
                        + "none of its servers: \(EchoSocket.remedy)"
                }
            }
        }
        return nil
    }

    /// The settings for the data plane.
    package func proxySettings(workers: Int) -> ProxySettings {
        let keys = stickKeys
        var access = log.access
        access?.syslog = log.syslog
        access?.sparedFolder = data
        var settings = ProxySettings(
            workers: workers,
            frontends: frontends.compactMap { $0.proxySettings(timeouts, agreed: agreedCertificates) },
            backends: backends.isEmpty && !frontends.isEmpty
                ? [.placeholder]
                : backends.map { $0.proxySettings(timeouts, stickKeys: keys, isAdaptive: isAdaptive($0)) },
            timeouts: timeouts.proxy, limits: limits, accessLog: access)
        settings.keepsRequests = log.keepsRequests
        SharedServers.mark(&settings.backends, servers: backends.map(\.targets))
        spareDeliberateRedirects(in: &settings)
        return settings
    }

    /// The part of `proxySettings` that this node's workers put into effect: a witness serves no clients.
    package func ownProxySettings(workers: Int) -> ProxySettings {
        var settings = proxySettings(workers: workers)
        settings.frontends.removeAll { $0.forwarding != .proxy }
        if witness != nil { (settings.frontends, settings.accessLog) = ([], nil) }
        return settings
    }
}

extension Duration {
    package var wholeSeconds: Int { Int(components.seconds) }

    /// At least 1, so that a timeout never becomes "none".
    package var wholeMilliseconds: Int { max(1, Int(nanoseconds / 1_000_000)) }
}
