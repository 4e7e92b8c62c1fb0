// ServerPreview: predicts the servers' health under a proposed configuration. The agreed health applies only to the
// current addresses and checks, so each node checks the servers that are new, moved or checked differently. Pure.

package import Gossip
package import NodeConfiguration
package import NodeSupport
package import Proxy

package struct ServerPreview: Sendable {
    /// The backends to judge.
    package enum Scope {
        case all
        /// Those that lose a working server: a rollback must not wait for other checks.
        case moved
        /// Those of `moved` whose file doesn't tell the servers in use. A reload has no option to force it.
        case overridden
    }

    /// How a change would harm one backend.
    package struct Harm: Sendable {
        /// Clients would get errors, so consent isn't enough.
        let isOutage: Bool
        let reasons: [String]
        /// A next step that keeps the backend working.
        let remedy: String
    }

    private static let candidatesMax = 300

    private let before: ServerList
    package let after: ServerList
    /// Backends that need no working server: they have `files`, or their names have yet to be looked up.
    private var open: Set<String>
    /// By backend: new host names that don't resolve, each with the reason.
    private var unresolved: [String: [String]] = [:]
    /// The new configuration's backends that serve clients today, possibly under another name.
    private let served: Set<String>
    private let targets: [String: ProbeTarget]
    /// The servers at new addresses whose health check doesn't connect to their own port, and a check that does.
    private let portTargets: [String: ProbeTarget]
    private let changes: [ServerChange]
    /// By backend: `Deploy.rejected`.
    private let rejected: [String: [String]]
    /// The backends that would return to servers that a deploy has replaced.
    private let returning: Set<String>
    /// The backends that are judged.
    private let judged: Set<String>
    private let label: String
    private var views: Prober.Views = [:]

    /// - Parameter label: keeps the checks of two previews apart.
    package init(
        from old: Configuration, to new: Configuration, _ table: BackendTable, label: String = "new",
        scope: Scope = .all
    ) {
        self.label = label
        before = ServerList(configuration: old, table: table)
        let kept = scope == .all ? table.withoutStaleState(from: old, to: new) : table
        after = ServerList(configuration: new, table: kept.relocated(from: old, to: new).following(new))
        changes = ServerChange.all(from: old, before, to: new, after)
        rejected = Dictionary(table.deploys.all.map { ($0.plan.backend, $0.rejected) }) { first, _ in first }
        returning = Set(changes.filter { !$0.before.isEmpty && !$0.relisted(table).isEmpty }.map(\.backend))
        let moved = changes.filter { $0.lost.contains(where: \.isUp) }.filter { change in
            scope != .overridden
                || change.before.contains {
                    $0.origin == .added || $0.evacuatedWith != nil || table.deploys[$0.id.backend] != nil
                }
        }
        let judged = Set(scope == .all ? after.names : moved.map(\.backend))
        self.judged = judged
        let checked = Set(after.backends.joined().filter { judged.contains($0.id.backend) }.map(\.name))
        let known = Dictionary(before.probeTargets(configuration: old).map { ($0.id, $0) }) { first, _ in first }
        targets = Dictionary(
            after.probeTargets(configuration: new).filter { known[$0.id] != $0 && checked.contains($0.id) }.map {
                ($0.id, $0)
            }
        ) { first, _ in first }
        let datagrams = Set(new.frontends.filter(\.isUDP).flatMap(\.connectionBackends))
        var portTargets: [String: ProbeTarget] = [:]
        for server in after.backends.enumerated().filter({ !datagrams.contains($0.offset) }).flatMap(\.element)
        where known[server.name]?.address != server.address && !server.isSpare {
            portTargets[server.name] = targets[server.name]?.portCheck(
                id: "port of \(label) \(server.id.backend) \(server.id.server)")
        }
        self.portTargets = portTargets
        open = Set(
            zip(new.backends, after.backends).filter { backend, servers in
                let listed = Set(servers.map(\.listedID))
                let isUnresolved = backend.servers.contains {
                    $0.address.unusableKind != nil && !listed.contains($0.id)
                }
                return backend.discovery != nil || isUnresolved || backend.servesFiles
            }
            .map(\.0.name))
        let former = new.formerBackends(in: old)
        let working = Set(
            before.backends.indices.filter { [before] in
                before.backends[$0].contains(where: \.isUp) || old.backends[$0].servesFiles
            })
        let indices = Dictionary(grouping: before.names.indices) { [before] in before.names[$0] }
        served = Set(
            new.backends.enumerated().filter { index, backend in
                // A labelled site that is down must not block the file that adds `docker`.
                let sources = backend.isDiscovered ? [] : former[index, default: []]
                return !working.isDisjoint(with: indices[backend.name, default: []] + sources)
            }.map(\.element.name))
    }

    /// The servers to check, under ids that no server in use has. On a large site only the first servers of each
    /// backend are included, so that the regular checks aren't delayed.
    package var candidates: [ProbeTarget] {
        first(of: targets)
            .map { ProbeTarget(id: name(of: $0.id), address: $0.address, settings: $0.settings, names: $0.names) }
    }

    /// One connection to each new server's own port, unless its health check makes one.
    var portChecks: [ProbeTarget] { first(of: portTargets) }

    private func first(of targets: [String: ProbeTarget]) -> [ProbeTarget] {
        after.backends.flatMap { $0.enumerated().filter { targets[$0.element.name] != nil } }
            .sorted { ($0.offset, $0.element.id) < ($1.offset, $1.element.id) }.prefix(Self.candidatesMax)
            .compactMap { targets[$0.element.name] }
    }

    private func name(of id: String) -> String { "\(label) server \(id.replacing("/", with: " "))" }

    package mutating func record(_ views: Prober.Views) { self.views = views }

    /// A host name that the new configuration adds doesn't resolve, so its servers won't appear later.
    package mutating func record(unresolved name: HostName, _ reason: String, in new: Configuration) {
        for backend in new.backends
        where backend.discovery == name || backend.servers.contains(where: { $0.hostName == name }) {
            open.remove(backend.name)
            unresolved[backend.name, default: []].append("\(name.name) can't be resolved: \(reason)")
        }
    }

    /// nil for an unchanged server.
    private func view(of server: ActiveServer) -> ProbeView? {
        targets[server.name] == nil ? nil : views[name(of: server.name)] ?? ProbeView(id: "", address: server.address)
    }

    private func isUp(_ id: ServerID) -> Bool {
        before.position(of: id).map { before.backends[$0.backend][$0.number].isUp } ?? false
    }

    /// The candidates that have no result.
    package var untested: [String] {
        first(of: targets).filter { !views.hasVerdict(name(of: $0.id)) }.map { "server \($0.id)" }
    }

    /// The new and changed servers beyond the limit on candidates.
    var omitted: [String] {
        Set(targets.keys).subtracting(first(of: targets).map(\.id)).sorted().map { "server \($0)" }
    }

    /// All candidates have a result.
    package var isChecked: Bool { candidates.allSatisfy { views.hasVerdict($0.id) } }

    /// The servers for the data plane of a canary node, without selections. New and changed ones are usable if this
    /// node's own check passes.
    package func table(version: UInt64, ownHealth: (String) -> CheckVerdict, isUnavailable: (String) -> Bool)
        -> ServerTable
    {
        var table = after.table(version: version, ownHealth: ownHealth, isUnavailable: isUnavailable)
        for (backend, servers) in after.backends.enumerated() {
            for (number, server) in servers.enumerated() {
                guard let view = view(of: server) else { continue }
                table.backends[backend].servers[number].usable = view.verdict == .up && server.admin == .ready
                table.backends[backend].servers[number].failsCheck = view.verdict == .down
                table.backends[backend].servers[number].lastResortSinceMs = nil
                table.backends[backend].servers[number].isCanary = true
            }
        }
        return table
    }

    /// The `maint` and `drain` states that end.
    package var endedStates: [String] { changes.flatMap(\.endedStates) }

    /// Empty if the change would harm no server in use. Outages come first.
    package var harms: [Harm] {
        let changes = Dictionary(changes.map { ($0.backend, $0) }) { first, _ in first }
        let all = zip(after.names, after.backends).filter { judged.contains($0.0) }.compactMap { name, servers in
            harm(to: name, servers, changes[name])
        }
        return all.filter(\.isOutage) + all.filter { !$0.isOutage }
    }

    private func harm(to name: String, _ servers: [ActiveServer], _ change: ServerChange?) -> Harm? {
        let rejected = change.map(rejectedServers) ?? []
        let usable = servers.filter { server in mayWork(server) && !rejected.contains { $0.id == server.id } }
        let isEmpty = served.contains(name) && !open.contains(name) && usable.isEmpty
        // A backup server is usually a maintenance page.
        let isOutage = usable.allSatisfy(\.isBackup)
        let keeping = change.flatMap { $0.lost.isEmpty ? nil : "; \($0.remedy)" } ?? ""
        if let change, !rejected.isEmpty {
            let reason =
                "\(change.replacement) with \(rejected.map(\.label).listed(atMost: 3)), which the last deploy rejected"
            return Harm(
                isOutage: isOutage, reasons: [reason], remedy: "Use `triad deploy` for a corrected version\(keeping)")
        }
        var reasons = failures(of: servers, in: name, isEmpty: isEmpty)
        if reasons.isEmpty { reasons = change.flatMap(stoppedReplacement).map { [$0] } ?? [] }
        if reasons.isEmpty { return isOutage ? change.flatMap(futileReturn) : nil }
        let isEvacuated = servers.contains { $0.evacuatedWith != nil }
        let step = isEvacuated && isOutage ? "Run `triad restore` first" : "Start or fix these servers first"
        return Harm(isOutage: isOutage, reasons: reasons, remedy: "\(step), or correct the file\(keeping)")
    }

    /// The deployed servers may only be restarting. After a return to stopped ones, their outage would last.
    private func futileReturn(_ change: ServerChange) -> Harm? {
        let stopped = change.gained.filter { view(of: $0)?.verdict == .down }.prefix(3).map(describe)
        guard returning.contains(change.backend), !stopped.isEmpty else { return nil }
        let reason =
            "backend \(change.backend) would return to stopped servers, which a deploy has replaced: "
            + stopped.joined(separator: "; ")
        return Harm(
            isOutage: false, reasons: [reason],
            remedy: "Start or fix these servers first, or correct the file; \(change.remedy)")
    }

    /// A server that the change removes from a judged backend passes this node's own check.
    package var removesWorkingServer: Bool {
        changes.filter { judged.contains($0.backend) }.flatMap(\.lost).contains {
            $0.isUp && views[$0.name]?.verdict == .up
        }
    }

    /// In each judged backend, the servers that the change removes have stopped working since, and one of the others works.
    package func restoresService(in current: ServerList) -> Bool {
        let working = Set(current.backends.joined().filter(\.isUp).map(\.id))
        return changes.filter { judged.contains($0.backend) }.allSatisfy { change in
            working.isDisjoint(with: change.lost.map(\.id)) && change.after.contains(where: mayWork)
                && rejectedServers(of: change).isEmpty
        }
    }

    private func rejectedServers(of change: ServerChange) -> [ActiveServer] {
        let addresses = Set(change.lost.filter(\.isUp).flatMap { rejected[$0.id.backend] ?? [] })
        return change.gained.filter { addresses.contains($0.address.description) }
    }

    /// The servers that work today and would fail, or that the backend would have no working server.
    private func failures(of servers: [ActiveServer], in name: String, isEmpty: Bool) -> [String] {
        let failing = servers.filter { view(of: $0)?.verdict == .down && $0.admin == .ready }
        let lost = failing.filter { isUp($0.id) }
        guard isEmpty, lost.isEmpty else { return lost.prefix(3).map(describe) }
        let evacuated = servers.compactMap { server in
            server.evacuatedWith.map { "\(server.name) is evacuated with \($0)" }
        }
        let down = servers.filter { view(of: $0) == nil && $0.health == .down && $0.isEligible }
            .map { "\($0.name) (\($0.address)) is down" }
        let reasons = (failing.map(describe) + unresolved[name, default: []] + evacuated + down).prefix(3)
        let why = reasons.isEmpty ? "" : ": \(reasons.joined(separator: "; "))"
        return ["backend \(name) would have no server that works\(why)"]
    }

    private func mayWork(_ server: ActiveServer) -> Bool {
        server.isEligible && (view(of: server).map { $0.verdict != .down } ?? (server.health == .up))
    }

    private func stoppedReplacement(_ change: ServerChange) -> String? {
        let lost = change.lost.filter(\.isUp)
        let stopped = change.gained.filter { view(of: $0)?.verdict == .down && !$0.isSpare }
        let working = change.gained.count(where: mayWork)
        guard ServerChange.replacesWithStopped(lost: lost.count, working: working, stopped: stopped.count) else {
            return nil
        }
        return "\(change.replacement) with stopped servers: \(stopped.prefix(3).map(describe).joined(separator: "; "))"
    }

    /// The new servers that pass their health check, and would get requests that they can't accept.
    var closedPorts: [(text: String, isServed: Bool)] {
        after.backends.joined().compactMap { server in
            guard let port = portTargets[server.name].flatMap({ views[$0.id] }), port.verdict == .down,
                view(of: server)?.verdict == .up, server.admin == .ready, server.weight > 0
            else { return nil }
            let text = "\(server.name) (\(server.address)) counts as up, but accepts no connection: \(port.reason)"
            return (text, served.contains(server.id.backend))
        }
    }

    /// The servers that fail their check but that no client depends on yet.
    var waiting: [String] {
        after.backends.joined().filter { view(of: $0)?.verdict == .down && !isUp($0.id) }
            .map { "\($0.name) (\($0.address): \(reason($0)))" }
            + unresolved.sorted { $0.key < $1.key }.map { "a server of \($0) (\($1.joined(separator: "; ")))" }
    }

    /// `api/api_1 (10.0.0.21:9091) fails its check: connection refused`
    private func describe(_ server: ActiveServer) -> String {
        "\(server.name) (\(server.address)) fails its check: \(reason(server))"
    }

    private func reason(_ server: ActiveServer) -> String { view(of: server)?.reason ?? "" }
}

extension [ServerPreview.Harm] {
    func unaccepted(hasConsent: Bool) -> Self { filter { $0.isOutage || !hasConsent } }

    /// Why the change is refused, and what to do; nil if there is no harm.
    /// - Parameter consent: how the operator accepts a harm that is no outage.
    package func refusal(consent: String) -> String? {
        guard let first else { return nil }
        let acceptance = contains(where: \.isOutage) ? "" : ". If the change is intended, \(consent)"
        return "\(flatMap(\.reasons).prefix(5).joined(separator: "; ")). \(first.remedy)\(acceptance)"
    }
}

extension ServerChange {
    fileprivate var replacement: String {
        "backend \(backend) would replace \(lost.filter(\.isUp).map(\.label).listed(atMost: 3))"
    }
}

extension BackendTable {
    /// The table once the leader has replaced the addresses of the host names that change. An agreed address overrides
    /// the file's, so it would otherwise stand in for the server that needs the check.
    fileprivate func relocated(from old: Configuration, to new: Configuration) -> BackendTable {
        var table = self
        let formerBackends = Dictionary(old.backends.map { ($0.name, $0) }) { first, _ in first }
        let located = Dictionary(grouping: records.filter { $0.origin == .name }.map(\.id), by: \.backend)
        for backend in new.backends {
            guard let ids = located[backend.name] else { continue }
            let former = formerBackends[backend.name]
            for id in ids where former?.hostName(of: id) != backend.hostName(of: id) {
                let entry = backend.servers.first { $0.id == id.server && $0.address.unusableKind == nil }
                let command = Command.locate(id, address: entry?.address.description)
                _ = table.apply(Entry(index: 1, term: 0, request: nil, command: command))
            }
        }
        return table
    }
}

extension Configuration.Backend {
    /// The name that gives a resolved server its address: that of its entry, or else that of `discover`.
    func hostName(of id: ServerID) -> HostName? {
        guard let entry = servers.first(where: { $0.id == id.server }) else { return discovery }
        return entry.hostName
    }
}

extension Prober.Views {
    /// The check with this id has a result.
    package func hasVerdict(_ id: String) -> Bool { self[id].map { $0.verdict != .unknown } ?? false }
}

extension ProbeTarget {
    /// A check that connects to the server's own port; nil if the health check connects to it.
    package func portCheck(id: String, interval: Duration = .seconds(3_600)) -> ProbeTarget? {
        if connectsToOwnPort { return nil }
        let check = ProbeSettings(
            interval: interval, timeout: .seconds(3), rise: 1, fall: 1, greeting: settings.greeting)
        return ProbeTarget(id: id, address: address, settings: check)
    }
}

extension ActiveServer {
    fileprivate var isUp: Bool { health == .up && admin == .ready && weight > 0 }
}
