// FileFollower: the rule that the latest instruction about a server wins. Pure. See DESIGN.md.
//
// A command wins at once, because the table overrides the file. The file wins when it differs from an override's baseline,
// and this type finds the log entries that end the override. The leader proposes them, and a plan applies them to a copy
// of the table. No step needs memory, so any leader can take the next one.

package import Gossip
package import NodeConfiguration
import Proxy

package struct FileFollower {
    /// Independent entries. Others may follow once these are applied.
    package private(set) var commands: [Command] = []
    package private(set) var plans: [Deploy.Plan] = []
    /// To store when there are no commands and no plans.
    package private(set) var baselines: [FileBaseline] = []

    private let configuration: Configuration
    private let table: BackendTable
    private let awaitsHealth: Bool
    private let knownServers: () -> ServerList?
    private lazy var servers = knownServers() ?? ServerList(configuration: configuration, table: table)

    /// - Parameters:
    ///   - configuration: with its host names resolved.
    ///   - awaitsHealth: a working server leaves only when another one works.
    ///   - servers: returns the list for both, if that is quicker than building it.
    package init(
        _ configuration: Configuration, _ table: BackendTable, awaitsHealth: Bool = true,
        servers: @escaping () -> ServerList? = { nil }
    ) {
        knownServers = servers
        self.configuration = configuration
        self.table = table
        self.awaitsHealth = awaitsHealth
        let all = BackendOverrides.all(in: configuration, table)
        for (index, name) in configuration.backendNames.enumerated() {
            guard let overrides = all[name] else { continue }
            let backend = configuration.backends[index]
            if let deploy = table.deploys[backend.name], deploy.isRunning {
                keepBaselines(during: deploy, backend, overrides)
            } else {
                follow(index, overrides)
            }
        }
    }

    /// A change of the file during a deploy counts as made after it.
    private mutating func keepBaselines(
        during deploy: Deploy, _ backend: Configuration.Backend, _ overrides: BackendOverrides
    ) {
        let isLatest = deploy.plan.origin != .file && deploy.plan.fileDigest == backend.serversDigest
        for id in Set(overrides.records.map(\.id) + deploy.plan.ids(.new, .old)).sorted() {
            let current = baseline(of: id, backend, overrides)
            guard var kept = overrides.baseline(of: id) ?? (isLatest ? current : nil) else { continue }
            if isLatest { kept.target = current.target }
            baselines.append(kept)
        }
    }

    /// Servers return first and leave last, so that the backend is never empty in between.
    private mutating func follow(_ index: Int, _ overrides: BackendOverrides) {
        let backend = configuration.backends[index]
        let changed = overrides.records.flatMap { record in
            [outdatedPresence(record, overrides), outdatedWeight(record, overrides)].compactMap {
                $0.map { (record.id, $0) }
            }
        }
        let deleted = overrides.records.filter { record in
            let isDeleted = record.isRemoved ? backend.discovery == nil : overrides.wasListed(record)
            return isDeleted && overrides.entry(of: record.id) == nil
        }
        // Older versions know no aliases, and would use the address twice.
        let hidden = overrides.aliases.keys.sorted().map { ServerID(backend: backend.name, server: $0) }
            .filter { table[$0]?.isRemoved != true }
        if !changed.isEmpty {
            commands += changed.map { .endOverride($0, $1) }
        } else if let plan = planToFile(index, overrides) {
            plans.append(plan)
        } else if !hidden.isEmpty {
            commands += hidden.map(Command.remove)
        } else if !deleted.isEmpty, mayLeave(Set(deleted.map(\.id)), index) {
            commands += deleted.map {
                .endOverride($0.id, $0.address.map(Override.address) ?? .removal(predecessor: nil))
            }
        }
        // An override whose end has to wait keeps its baseline.
        let waiting = Set(changed.map(\.0) + deleted.map(\.id))
        baselines += overrides.records.map {
            (waiting.contains($0.id) ? overrides.baseline(of: $0.id) : nil) ?? baseline(of: $0.id, backend, overrides)
        }
    }

    private func outdatedPresence(_ record: ServerRecord, _ overrides: BackendOverrides) -> Override? {
        guard let entry = overrides.entry(of: record.id), entry.id == record.id.server else { return nil }
        if record.origin == .operator, let address = record.address {
            let isSame = entry.hostName == nil && entry.address == record.socketAddress
            return isSame || overrides.isRelisted(record.id) ? .address(address) : nil
        }
        guard record.isRemoved, overrides.isRelisted(record.id), overrides.aliases[entry.id] == nil else { return nil }
        let predecessor = overrides.predecessor(of: record.id)
        let isUpToDeploy =
            table.deploys[record.id.backend]?.overridesFile == true && !entry.isBackup && predecessor == nil
        return isUpToDeploy ? nil : .removal(predecessor: predecessor?.server)
    }

    private func outdatedWeight(_ record: ServerRecord, _ overrides: BackendOverrides) -> Override? {
        guard let weight = record.weight, let listed = overrides.entry(of: record.id)?.weight else { return nil }
        let isEdited = overrides.baseline(of: record.id).map { $0.weight != listed } ?? false
        return isEdited || weight == listed ? .weight(weight) : nil
    }

    /// A deploy replaces a group of entries, so an edit of one of them is an instruction about all deployed servers.
    private mutating func planToFile(_ index: Int, _ overrides: BackendOverrides) -> Deploy.Plan? {
        let backend = configuration.backends[index]
        guard let last = table.deploys[backend.name], last.plan.fileDigest != backend.serversDigest else { return nil }
        let deployed = unlistedDeployedServers(overrides)
        guard last.overridesFile || !deployed.isEmpty else { return planAcceptingReturn(index, overrides, after: last) }
        let replaced = replacedEntries(overrides)
        let edited = replaced.filter { overrides.baseline(of: $0) == nil || overrides.isRelisted($0) }
        let unused = Set(overrides.unused).intersection(replaced)

        let isRetry = last.plan.origin == .file && last.progress.phase == .failed
        let isFileLater = isRetry || !edited.isEmpty || deployed.contains(where: overrides.wasListed)
        let leaving = isFileLater ? deployed : []
        // Unedited entries return only in place of servers that leave.
        let returning = leaving.isEmpty ? unused.intersection(edited) : unused
        var plan = DeployPlanner(configuration, backend: index, servers, table)
            .planToFile(returning: Set(returning.map(\.server)), leaving: Set(leaving.map(\.id.server)))
        plan.overridesAfter = leaving.count < deployed.count || returning != unused
        return plan
    }

    /// Records that the file has brought replaced servers back, so that later changes may move them without consent.
    private mutating func planAcceptingReturn(_ index: Int, _ overrides: BackendOverrides, after last: Deploy)
        -> Deploy.Plan?
    {
        let replaced = ReplacedServers(after: last)
        let hasReturned = configuration.backends[index].servers.contains { entry in
            replaced.contains(entry.targetText) && !overrides.unused.contains { $0.server == entry.id }
        }
        guard hasReturned else { return nil }
        var plan = DeployPlanner(configuration, backend: index, servers, table).planToFile(returning: [], leaving: [])
        plan.overridesAfter = false
        return plan
    }

    /// The deployed servers without an entry. One that had an entry is left to `endOverride`.
    private func unlistedDeployedServers(_ overrides: BackendOverrides) -> [ServerRecord] {
        let unlisted = overrides.records.filter { overrides.isDeployed($0) && overrides.entry(of: $0.id) == nil }
        return unlisted.filter { !overrides.wasListed($0) }
    }

    /// The entries that are out of use. One that was an alias is left to `endOverride`.
    private func replacedEntries(_ overrides: BackendOverrides) -> [ServerID] {
        let removed = overrides.records.filter { $0.isRemoved && overrides.entry(of: $0.id)?.isBackup != true }.map(
            \.id)
        return removed.filter { overrides.predecessor(of: $0) == nil }
    }

    private mutating func mayLeave(_ ids: Set<ServerID>, _ index: Int) -> Bool {
        guard awaitsHealth, servers.backends[index].contains(where: { ids.contains($0.id) && $0.isUsable }) else {
            return true
        }
        let others = servers.backends[index].filter { !ids.contains($0.id) && $0.admin == .ready }
        return others.contains(where: \.isUsable) && !others.contains { $0.health == .unknown }
    }

    private func baseline(of id: ServerID, _ backend: Configuration.Backend, _ overrides: BackendOverrides)
        -> FileBaseline
    {
        var baseline = FileBaseline(of: id)
        if let entry = overrides.entry(of: id) {
            baseline.target = entry.targetHash
            baseline.weight = entry.weight
        } else if let address = table[id]?.socketAddress {
            baseline.isDuplicate = backend.servers.contains { $0.address == address }
        } else if let former = overrides.baseline(of: id) {
            // A run-time weight waits for a server that the file lists again as before.
            baseline.weight = former.weight
        }
        return baseline
    }
}

extension BackendOverrides {
    /// The file had an entry for this added or deployed server.
    fileprivate func wasListed(_ record: ServerRecord) -> Bool {
        record.origin == .operator && baseline(of: record.id)?.target != nil
    }

    /// The server that this entry described under another id.
    fileprivate func predecessor(of id: ServerID) -> ServerID? {
        guard let target = baseline(of: id)?.target else { return nil }
        return records.first { $0.origin == .operator && baseline(of: $0.id)?.target == target }?.id
    }
}

extension BackendTable {
    /// The table once the leader has followed this file, if its new servers work. Running deploys stay as they are.
    func following(_ configuration: Configuration) -> BackendTable {
        var table = self
        func apply(_ command: Command) { _ = table.apply(Entry(index: 1, term: 0, request: nil, command: command)) }
        var done = Deploy.Progress()
        done.phase = .deployed
        // A backend needs at most five rounds, unless a full table refuses its entries.
        for _ in 0..<8 {
            let next = FileFollower(configuration, table, awaitsHealth: false)
            if next.commands.isEmpty, next.plans.isEmpty { break }
            for command in next.commands { apply(command) }
            for plan in next.plans {
                let begin = DeployChange.begin(plan, after: table.deploys[plan.backend], by: MemberID(0), atMs: 0)
                for command in begin ?? [] { apply(command) }
                if let deploy = table.deploys[plan.backend] { apply(deploy.command(.advance(done))) }
            }
        }
        return table
    }
}

extension RevisionLog {
    package func ends(with configuration: Configuration) -> Bool { last?.text == configuration.source.hash }
}
