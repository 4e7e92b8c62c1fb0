// Servers: gives the data plane its settings and its table of servers, which must change together.
//
// `SiteServers` follows each change at once, and the table is published at most once per tick.
//
// On a canary node only the data plane gets the proposed configuration (the candidate). The node itself keeps the agreed
// one, and can return the data plane to it within one step, before it takes the VIP.

import Gossip
import NodeConfiguration
import NodeRollout
import NodeScout
import NodeStatus
import NodeSupport
import Proxy

struct ServerState {
    var site: SiteServers
    /// Counts the changes of `site`, so that a copy from the background can catch up.
    var revision: UInt64 = 0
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

    /// The servers of `NodeView.configuration`, with their agreed state.
    var list: ServerList { site.list }

    fileprivate mutating func adopt(_ ownCheck: Observation) { forced?.adopt(ownCheck, in: site.list) }
}

final class Servers: Component {
    /// What the next tick has to publish.
    private enum Change: Comparable {
        case none, entries
        /// Servers may have been added or removed.
        case list
    }

    /// The pause between two tables grows with the site, and a small one has none.
    private static let serversPerMillisecond = 40
    /// The longest pause with selected servers, whose session lease is renewed only when the table is current.
    private static let leasedPauseMax = Duration.milliseconds(100)

    private let dataPlane: any DataPlaneDriver
    private let scout: any ScoutDriver
    private let canaryTask: BackgroundTask<Candidate.Servers>
    @Output private var state: ServerState
    private var unpublished = Change.list
    /// Changed entries wait until then.
    private var publishAt = Instant(nanoseconds: 0)
    /// The latest servers of `ServerState.candidate`.
    private var proposed: Candidate.Servers?
    /// The `revision` at which each backend last changed, and at which all did.
    private var changedAt: [String: UInt64] = [:]
    private var rebuiltAt: UInt64 = 0
    /// What the scout has been told, by backend.
    private var checked: [String: [ProbeTarget]] = [:]
    private var version: UInt64 = 0
    /// The backends whose panic mode was logged.
    private var panicking: Set<String> = []
    private var restoreError: String?

    init(_ drivers: Drivers, _ output: Output<ServerState>) {
        dataPlane = drivers.dataPlane
        scout = drivers.scout
        _state = output
        canaryTask = BackgroundTask("canary", on: drivers.tasks)
    }

    override func deadline(now: Instant) -> Instant? { unpublished == .entries ? publishAt : nil }

    override func step(_ event: NodeEvent, _ view: NodeView) {
        switch event {
        case .tick:
            if view.decidesAlone != (state.forced != nil) { rebuild(view) }
            if state.candidate != nil, let servers = canaryTask.take() { adopt(servers) }
            if unpublished == .list || unpublished == .entries && view.now >= publishAt { publish(view) }
            if let candidate = state.candidate, proposed?.revision != state.revision { review(candidate, view) }
        case .core(.tableChanged(let backends)): refresh(backends, view)
        case .core(.serverChanged(let id)): if state.forced == nil { update(id, view) } else { rebuild(view) }
        case .healthChanged(let changes):
            // The changes include the candidate's own checks.
            if state.candidate != nil { noteChange(.entries) }
            for id in changes.compactMap({ ServerID($0.id) }) {
                if state.forced != nil, let result = ownCheck(of: id) { state.adopt(result) }
                update(id, view)
            }
        case .relocated(let servers):
            for located in servers { state.forced?.addresses[located.server] = located }
            rebuild(view)
        case .namesResolved:
            refresh([], view)
            reconfigureCore(view)
        case .configurationChanged(.members), .fileAdopted, .configurationChanged(.certificates),
            .configurationChanged(.containers):
            if state.forced != nil || state.list.nodes != view.configuration.nodes { refresh([], view) }
            reconfigureCore(view)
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

    // MARK: The list

    private func inputs(_ view: NodeView) -> ServerInputs { view.serverInputs(checks: scout.views) }

    private func noteChange(_ change: Change, of backends: [String] = []) {
        unpublished = max(unpublished, change)
        state.isPublished = false
        state.revision += 1
        for backend in backends { changedAt[backend] = state.revision }
    }

    private func update(_ id: ServerID, _ view: NodeView) {
        let inputs = inputs(view)
        let isPanicNew = state.site.update(id, inputs)
        noteChange(isPanicNew ? .list : .entries, of: [id.backend])
    }

    private func refresh(_ backends: [String], _ view: NodeView) {
        guard state.forced == nil else { return rebuild(view) }
        let former = state.list.serversOutOfService
        let inputs = inputs(view)
        let rebuilt = state.site.refresh(backends, of: view.configuration, inputs)
        recordEndedStates(of: state.list.endedStates(among: former))
        noteChange(.list, of: backends + rebuilt)
    }

    /// Covers the whole site. That is needed only on a forced node.
    private func rebuild(_ view: NodeView) {
        state.forced =
            view.decidesAlone
            ? ForcedTable(
                view.core, view.configuration.located(by: view.names), addresses: state.forced?.addresses ?? [:],
                ownCheck: ownCheck) : nil
        replaceSite(with: SiteServers(view.configuration, inputs(view)))
    }

    private func replaceSite(with site: SiteServers) {
        recordEndedStates(of: site.list.endedStates(since: state.list))
        announce(.discard(exchange(&state.site, with: site)))
        noteChange(.list)
        rebuiltAt = state.revision
        changedAt = [:]
    }

    private func ownCheck(of id: ServerID) -> Observation? {
        scout.views[id.description].map { Observation(server: id, health: $0.verdict.health, reason: $0.reason) }
    }

    // MARK: The table

    private func numbered(_ backends: [BackendServers]) -> ServerTable {
        version += 1
        return ServerTable(version: version, backends: backends)
    }

    private func table(of site: SiteServers, _ held: inout HeldServers, _ view: NodeView) -> ServerTable {
        let table = held.complete(numbered(site.entries), of: site.list, answers: view.names)
        return site.list.restrict(table, to: view.table.selections)
    }

    private func publish(_ view: NodeView) {
        let isRebuilt = exchange(&unpublished, with: .none) == .list
        if isRebuilt {
            updateChecks(view)
            recordPanics(state.list)
        }
        let site = state.site
        state.table = table(of: site, &state.held, view)
        Startup.markUnknownAddresses(in: &state.table, view)
        dataPlane.publish(proposed.map { table(of: $0, view) } ?? state.table)
        state.isPublished = true
        // Publishing may visit every server, so a large site collects the changes that follow for a moment.
        let pause = Duration.milliseconds(site.ids.count / Self.serversPerMillisecond)
        publishAt = view.now.advanced(by: view.table.selections.isEmpty ? pause : min(pause, Self.leasedPauseMax))
        announce(.serversPublished(isRebuilt: isRebuilt))
    }

    private func updateChecks(_ view: NodeView) {
        let names = state.list.names
        let wanted = state.site.targets
        var changed: [ProbeTarget] = []
        var removed: [String] = []
        var former = exchange(&checked, with: Dictionary(zip(names, wanted)) { first, _ in first })
        for (name, targets) in zip(names, wanted) {
            let before = former.removeValue(forKey: name) ?? []
            if before == targets { continue }
            let kept = Set(targets.map(\.id))
            changed += targets
            removed += before.map(\.id).filter { !kept.contains($0) }
        }
        removed += former.values.joined().map(\.id)
        if changed.isEmpty, removed.isEmpty { return }
        let moved = changed.filter { scout.views[$0.id]?.address ?? $0.address != $0.address }
        scout.changeTargets(changed, removing: removed)
        // The scout has dropped the results for their former addresses.
        let inputs = inputs(view)
        for id in moved.compactMap({ ServerID($0.id) }) { state.site.update(id, inputs) }
    }

    private func recordPanics(_ list: ServerList) {
        guard !panicking.isEmpty || list.panics.contains(where: { $0 != nil }) else { return }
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
        if source.isFile { leaveCanary("it reloads its file", view) }
        let site = currentSite(of: prepared, view)
        var held = state.held
        if let plan = prepared.holding {
            held.begin(plan, table: state.table, for: plan.undecidedBackends(in: site.list, view.names))
        }
        let table = table(of: site, &held, view)
        if state.candidate != nil, let candidate = prepared.candidate {
            try use(candidate, view)
        } else {
            try dataPlane.apply(prepared.proxy, table)
        }
        replaceSite(with: site)
        state.table = table
        state.held = held
        emit(.reconfigure(.settings(prepared.configuration, from: source)))
    }

    /// The prepared servers, with all that has changed since their preparation began.
    private func currentSite(of prepared: PreparedConfiguration, _ view: NodeView) -> SiteServers {
        var seated = prepared.configuration
        seated.keepAgreed(of: view.configuration)
        guard prepared.revision >= rebuiltAt else { return SiteServers(seated, inputs(view)) }
        var site = prepared.servers
        let changed = changedAt.filter { $0.value > prepared.revision }.map(\.key)
        site.refresh(changed, of: seated, inputs(view))
        return site
    }

    /// Tells the core what it has to know of the file, and through it the other nodes.
    private func reconfigureCore(_ view: NodeView) {
        feed(
            .reconfigured(
                servers: state.site.ids, digest: UInt64(view.configuration.digest, radix: 16) ?? 0,
                sections: view.configuration.sectionDigests,
                leadership: view.configuration.leadershipRules(for: state.site.usedBackends)))
    }

    // MARK: The candidate

    private func enterCanary(_ result: Result<Candidate, ChangeError>, _ view: NodeView) {
        guard !view.leads, !view.core.isForced else { return state.canary.loading = .left("it became the leader") }
        do {
            let candidate = try result.get()
            try use(candidate, view)
            state.canary.loading = .checking
            noteChange(.entries)
            record(.reload, "canary: this node uses a proposed configuration for some clients")
            announce(.resolve(candidate.configuration.names, for: .servers))
        } catch { state.canary.loading = .refused("\(error)") }
    }

    private func use(_ candidate: Candidate, _ view: NodeView) throws(ProxyError) {
        try dataPlane.apply(candidate.proxy, table(of: candidate.firstServers, view))
        announce(.discard(exchange(&state.candidate, with: candidate)))
        proposed = candidate.firstServers
        canaryTask.discard()
    }

    private func table(of servers: Candidate.Servers, _ view: NodeView) -> ServerTable {
        let entries = servers.current(beside: state.site, view.table) { backend in
            max(rebuiltAt, changedAt[backend] ?? 0) > servers.revision
        }
        return numbered(entries)
    }

    /// Computes the candidate's servers again, unless that is under way.
    private func review(_ candidate: Candidate, _ view: NodeView) {
        if canaryTask.isPending { return }
        canaryTask.start { [agreed = view.configuration, inputs = inputs(view)] in
            Candidate.Servers(candidate.configuration, agreed: agreed, inputs)
        }
    }

    private func adopt(_ servers: Candidate.Servers) {
        announce(.discard(exchange(&proposed, with: servers)))
        announce(.check(servers.checks, MachineChecks(), for: .servers))
        unpublished = max(unpublished, .entries)
        if state.canary.loading == .checking, servers.areKnown { state.canary.loading = .ready }
    }

    private func leaveCanary(_ reason: String, _ view: NodeView) {
        if state.canary.loading == .loading { state.canary.loading = .left(reason) }
        guard let candidate = state.candidate.take() else { return }
        state.canary.loading = .left(reason)
        noteChange(.entries)
        let site = state.site
        state.table = table(of: site, &state.held, view)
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
        announce(.discard((candidate, proposed.take())))
        announce(.check([], MachineChecks(), for: .servers))
        announce(.resolve([], for: .servers))
    }
}

extension NodeView {
    /// `table`, or what replaces it while this node owns the VIP without a quorum.
    var servedTable: BackendTable { servers.forced?.table ?? table }

    func serverInputs(checks: Prober.Views) -> ServerInputs {
        ServerInputs(table: servedTable, names: names, checks: checks, revision: servers.revision)
    }
}

extension Component {
    /// Every server leaves here, whether by a command, a deploy or the file, and whichever version the leader has.
    func recordEndedStates(of servers: [ActiveServer]) {
        for server in servers {
            record(
                .admin, server.endOfState(because: "it was replaced or removed"), about: .setting(.state, of: server.id)
            )
        }
    }
}
