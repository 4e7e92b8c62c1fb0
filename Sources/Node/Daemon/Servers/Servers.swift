// Servers: gives the data plane its settings and its table of servers, which must change together.
//
// The table is published once per tick. A change to one server updates only its entry: rebuilding a table of a thousand
// servers costs a millisecond, and there may be hundreds of changes a second.
//
// On a canary node only the data plane gets the proposed configuration (the candidate). The node itself keeps the agreed
// one, and can return the data plane to it within one step, before it takes the VIP.

import Gossip
import NodeConfiguration
import NodeRollout
import NodeScout
import NodeStatus
import Proxy

struct ServerState {
    /// The servers of `NodeView.configuration`, with their agreed state.
    var list: ServerList
    /// The table of the agreed configuration, also while the workers use a candidate's.
    var table = ServerTable(version: 0, backends: [])
    /// Previous servers that stay in use after a reload.
    var held = HeldServers()
    /// Replaces the agreed state while this node is forced to own the VIP.
    var forced: ForcedTable?
    /// The workers have been sent every change.
    var isPublished = false
    var candidate: Candidate?
    var canary: (session: CanarySession?, loading: CanaryProgress.Loading) = (nil, .off)

    fileprivate mutating func adopt(_ ownCheck: Observation) { forced?.adopt(ownCheck, in: list) }
}

final class Candidate: Sendable {
    let configuration: Configuration
    let proxy: ProxySettings
    let agreedProxy: ProxySettings

    init(_ configuration: Configuration, agreed: Configuration, workers: Int) {
        self.configuration = configuration
        proxy = configuration.ownProxySettings(workers: workers)
        agreedProxy = agreed.ownProxySettings(workers: workers)
    }
}

final class Servers: Component {
    private let dataPlane: any DataPlaneDriver
    private let scout: any ScoutDriver
    @Output private var state: ServerState
    /// The entries to publish; nil: the whole table.
    private var stale: Set<ServerList.Position>? { didSet { state.isPublished = stale?.isEmpty == true } }
    private var version: UInt64 = 0
    /// The backends whose panic mode was logged.
    private var panicking: Set<String> = []
    private var restoreError: String?

    init(_ dataPlane: any DataPlaneDriver, _ scout: any ScoutDriver, _ output: Output<ServerState>) {
        (self.dataPlane, self.scout, _state) = (dataPlane, scout, output)
    }

    override func step(_ event: NodeEvent, _ view: NodeView) {
        switch event {
        case .tick:
            if view.core.isForced != (state.forced != nil) { rebuild(view) }
            if !state.isPublished { publish(view) }
        case .core(.tableChanged): rebuild(view)
        case .core(.serverChanged(let id)):
            if state.forced == nil { update(id, view.core.table[id]) } else { rebuild(view) }
        case .healthChanged(let changes):
            if state.candidate != nil { stale = nil }
            stale?.formUnion(changes.compactMap { ServerID($0.id).flatMap(state.list.position) })
            guard state.forced != nil else { return }
            for result in changes.compactMap({ ServerID($0.id).flatMap(ownCheck) }) {
                state.adopt(result)
                update(result.server, state.forced?.table[result.server])
            }
        case .namesResolved, .configurationChanged(.members), .fileAdopted:
            rebuild(view)
            reconfigureCore(view)
        case .configurationChanged(.certificates), .configurationChanged(.containers): reconfigureCore(view)
        case .install(let prepared, let source):
            do { try install(prepared, from: source, view) } catch { announce(.installFailed("\(error)")) }
        case .canary(let demand, _) where demand.session != state.canary.session:
            leaveCanary("the canary has ended", view)
            state.canary = (demand.session, demand.split == nil && demand.session?.text != nil ? .loading : .off)
        case .candidatePrepared(let session, let result):
            if state.canary.loading == .loading, state.canary.session?.id == session { enterCanary(result, view) }
        case .acquiringVIP: leaveCanary("it takes the VIP", view)
        default: break
        }
    }

    override func addFacts(to situation: inout Situation, _ view: NodeView) {
        situation.held = state.held.byBackend.mapValues { $0.map(\.id) }
        if let restoreError { situation.facts.append(FileFact(problem: restoreError)) }
    }

    // MARK: The table

    private func list(of configuration: Configuration, _ view: NodeView) -> ServerList {
        ServerList(configuration: configuration.located(by: view.names), table: state.forced?.table ?? view.core.table)
    }

    private func rebuild(_ view: NodeView) {
        state.forced =
            view.core.isForced
            ? ForcedTable(view.core, view.configuration.located(by: view.names), ownCheck: ownCheck) : nil
        replaceList(with: list(of: view.configuration, view))
        stale = nil
    }

    /// Every server leaves here, whether by a command, a deploy or the file, and whichever version the leader has.
    private func replaceList(with list: ServerList) {
        recordEndedStates(of: list.endedStates(since: state.list))
        state.list = list
    }

    private func update(_ id: ServerID, _ record: ServerRecord?) {
        guard let (position, isPanicNew) = state.list.update(id, record) else { return }
        if isPanicNew { stale = nil } else { stale?.insert(position) }
    }

    private func ownCheck(of id: ServerID) -> Observation? {
        scout.views[id.description].map { Observation(server: id, health: $0.verdict.health, reason: $0.reason) }
    }

    private func table(of list: ServerList, _ held: inout HeldServers, _ view: NodeView) -> ServerTable {
        version += 1
        let table = held.complete(list.table(version: version, ownHealth: ownHealth), of: list, answers: view.names)
        return list.restrict(table, to: view.core.table.selections)
    }

    private func ownHealth(_ name: String) -> CheckVerdict { scout.views[name]?.verdict ?? .unknown }

    private func publish(_ view: NodeView) {
        let list = state.list
        if let stale, state.candidate == nil,
            !stale.contains(where: { list.isRestricted($0.backend, by: view.core.table.selections) })
        {
            version += 1
            state.table.version = version
            for position in stale {
                state.table.backends[position.backend].servers[position.number] = list.entry(
                    at: position, ownHealth: ownHealth)
            }
            for index in Set(stale.map(\.backend)) {
                let backend = state.table.backends[index]
                state.table.backends[index] = state.held.complete(backend, list.backends[index], view.names)
            }
            dataPlane.publish(state.table)
        } else {
            state.table = table(of: list, &state.held, view)
            let preview = state.candidate.map { self.preview(of: $0, view) }
            dataPlane.publish(preview.map { table(of: $0, view) } ?? state.table)
            let targets = list.probeTargets(configuration: view.configuration) + (preview?.candidates ?? [])
            announce(.check(targets, MachineChecks(), for: .servers))
            if state.canary.loading == .checking, preview?.isChecked == true,
                state.candidate?.configuration.names.allSatisfy({ view.names[$0] != nil }) == true
            {
                state.canary.loading = .ready
            }
        }
        announce(.serversPublished(isRebuilt: stale == nil))
        stale = []
        recordPanics(list)
    }

    private func recordPanics(_ list: ServerList) {
        for (name, panic) in zip(list.names, list.panics) {
            if let panic, panicking.insert(name).inserted {
                record(.panic, BackendFact.text(of: panic, backend: name), about: .backend(name), level: .warning)
            } else if panic == nil, panicking.remove(name) != nil {
                record(
                    .panicOver, "backend \(name): enough servers are up: health checks apply again",
                    about: .backend(name))
            }
        }
        panicking.formIntersection(list.names)
    }

    // MARK: New settings

    /// The data plane goes first, since only it can find that a port can't be bound. If that fails, nothing changes.
    private func install(_ prepared: PreparedConfiguration, from source: SettingsSource, _ view: NodeView)
        throws(ProxyError)
    {
        if !source.isFile, prepared.configuration.docker == nil {
            try dataPlane.apply(prepared.proxy, nil)
        } else {
            var held = state.held
            if source.isFile {
                leaveCanary("it reloads its file", view)
                held.begin(from: view.configuration, to: prepared.configuration, table: state.table)
            }
            let list = list(of: prepared.configuration, view)
            let table = table(of: list, &held, view)
            if state.candidate != nil, let candidate = prepared.candidate {
                try dataPlane.apply(candidate.proxy, self.table(of: preview(of: candidate, view), view))
                announce(.discard(exchange(&state.candidate, with: candidate)))
            } else {
                try dataPlane.apply(prepared.proxy, table)
            }
            replaceList(with: list)
            state.table = table
            state.held = held
        }
        stale = nil
        emit(.reconfigure(.settings(prepared.configuration, from: source)))
    }

    /// Tells the core what it has to know of the file, and through it the other nodes.
    private func reconfigureCore(_ view: NodeView) {
        feed(
            .reconfigured(
                servers: view.configuration.located(by: view.names).serverIDs,
                digest: UInt64(view.configuration.digest, radix: 16) ?? 0, sections: view.configuration.sectionDigests,
                leadership: view.configuration.leadershipRules))
    }

    // MARK: The candidate

    private func enterCanary(_ result: Result<Candidate, ChangeError>, _ view: NodeView) {
        guard !view.leads, !view.core.isForced else { return state.canary.loading = .left("it became the leader") }
        do {
            let candidate = try result.get()
            try dataPlane.apply(candidate.proxy, table(of: preview(of: candidate, view), view))
            (state.candidate, state.canary.loading, stale) = (candidate, .checking, nil)
            record(.reload, "canary: this node uses a proposed configuration for some clients")
            announce(.resolve(candidate.configuration.names, for: .servers))
        } catch { state.canary.loading = .refused("\(error)") }
    }

    private func leaveCanary(_ reason: String, _ view: NodeView) {
        if state.canary.loading == .loading { state.canary.loading = .left(reason) }
        guard let candidate = state.candidate.take() else { return }
        (state.canary.loading, stale) = (.left(reason), nil)
        state.table = table(of: state.list, &state.held, view)
        do {
            try dataPlane.apply(candidate.agreedProxy, state.table)
            record(.reload, "canary: this node uses the agreed configuration again, because \(reason)")
        } catch {
            // For example, another program has taken a port that the candidate had closed.
            let text = "the agreed configuration can't be restored after a canary: \(error)"
            (state.canary.loading, restoreError) = (.left("\(error)"), text)
            record(.reload, "\(text). The node restarts", level: .error)
            announce(.restart)
        }
        announce(.discard(candidate))
        announce(.resolve([], for: .servers))
    }

    /// The cluster's health doesn't apply to the candidate's new or changed servers, so this node checks them itself.
    private func preview(of candidate: Candidate, _ view: NodeView) -> ServerPreview {
        var preview = ServerPreview(
            from: view.configuration.located(by: view.names), to: candidate.configuration.located(by: view.names),
            view.core.table, label: "canary")
        preview.record(scout.views)
        return preview
    }

    private func table(of preview: ServerPreview, _ view: NodeView) -> ServerTable {
        version += 1
        return preview.table(version: version, selections: view.core.table.selections, ownHealth: ownHealth)
    }
}

extension Component {
    func recordEndedStates(of servers: [ActiveServer]) {
        for server in servers {
            record(
                .admin, server.endOfState(because: "it was replaced or removed"), about: .setting(.state, of: server.id)
            )
        }
    }
}
