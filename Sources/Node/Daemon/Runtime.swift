// Runtime: one running node. The control thread's loop, and the shell around the cluster core.
//
// Runtime owns everything that the control thread uses: the core, the gossip socket, the links to fence and scout,
// storage results, the status port, and the handle of the data plane. Nothing here blocks: the storage thread writes to
// disk, the workers serve requests, and the fence process adds and removes the VIP. Each turn of the loop handles
// events, carries out the core's effects in order, and sleeps until the next deadline. A turn that brings only heartbeats
// skips everything but the core (`TurnSchedule`).
//
//   Runtime+Start.swift    from a configuration to a running node, or the reason why not
//   Runtime+Gossip.swift   datagrams
//   Runtime+Control.swift  operators' requests, signals, hand-over, stop
//   Runtime+Reload.swift   the file has changed
//   Runtime+Changes.swift  apply, rollback, confirm and restart: the shell around ChangeMachine
//   Runtime+Members.swift  who belongs to the cluster, and where they are reached
//   Runtime+VIPs.swift     which VIPs the cluster has
//   Runtime+Status.swift   what the status port shows, as far as it doesn't grow with the servers (the rest: Reporter)
//   Runtime+Listeners.swift whether every frontend accepts clients
//   Runtime+Links.swift    whether clients, the others and the gateway can be reached
//   Runtime+Checks.swift   the leadership checks of this node's machine
//   Runtime+Scaling.swift  how many servers backends should have
//   Probes/                whether clients reach the frontends' ports at the VIPs
//   Flows/                 connections that outlive a move, and those that a crash has cut
//   Platforms/             has cloud platforms route the VIPs to this node
//   Runtime+Overview.swift the metrics and events that nodes exchange

import CLinux
import Glibc
import Gossip
import NodeAdminAPI
import NodeAdminServer
import NodeCertificates
import NodeConfiguration
import NodeFence
import NodeForwarding
import NodeRollout
import NodeScout
import NodeStatus
import NodeStorage
import NodeSupport
import Proxy

/// Token kinds of the control thread's reactor.
enum ControlToken {
    static let signals: UInt8 = 1
    static let gossip: UInt8 = 2
    static let storage: UInt8 = 3
    static let fence: UInt8 = 4
    static let suspicions: UInt8 = 5
    static let statusListener: UInt8 = 6
    static let statusConnection: UInt8 = 7
    static let scout: UInt8 = 8
    static let loader: UInt8 = 9
    static let gateway: UInt8 = 10
    static let reporter: UInt8 = 11
    static let links: UInt8 = 12
    static let certificates: UInt8 = 13
    static let documents: UInt8 = 15
    static let agreed: UInt8 = 16
    static let changes: UInt8 = 17
    static let kernel: UInt8 = 18
}

/// Why a node can't start or continue, with the remedy.
struct RuntimeProblem: Error, CustomStringConvertible {
    var description: String
}

/// This node's election and storage counters, for status and metrics.
struct NodeTally {
    var elections = StatusReport.Elections()
    var storage = StatusReport.Storage()
    /// The durable write that is being timed.
    var timedWrite: (ticket: UInt64, at: Instant)?
    var lastRole = Role.follower
}

final class Runtime {
    let version = Version.text
    var configuration: Configuration
    /// Fixed for the lifetime of the process.
    let me: MemberID
    var boot: UInt64
    /// The latest earlier boot that this node knows of, from its disk or from its peers.
    var knownBoot: UInt64
    let reactor: Reactor
    let startedAt: Instant

    var core: Member
    /// The lease promises that must survive a crash of this process.
    var promises = PromiseMemory()
    var gossip: GossipSocket
    let storage: Storage
    var fence: FenceLink?
    var fenceNews = FenceNews()
    var vips: AgreedVIPs
    /// The configuration file, read again.
    var reloading: Reloading
    /// The machine's links and routes.
    var network: NetworkView
    /// Checks servers, looks names up, and orders certificates.
    var scout: ScoutLink
    /// nil: no gateway is configured, or this process may not send pings.
    var gateway: GatewayProbe?
    var names = Names()
    /// Why this node can't make the checks of type "icmp", if there are any.
    var echoProblem: String?
    var status: StatusServer
    let dataPlane: DataPlane
    let signals: Int32
    let reporter: Reporter
    var log: EventLog
    var page: PageState
    /// The metrics and events of all nodes.
    var overview: Overview

    /// Servers in use, as of the core's table.
    var servers: ServerList
    /// The server state that workers and checks have.
    var published = PublishedServers()
    var selections = SelectionHandoff()
    /// The autoscaling state, by backend.
    var scaling: [String: ScalingDecision] = [:]
    var shortages = Shortages()
    var refusals = RefusalWatch()
    var listeners = ListenerNews()
    var checks = LeadershipChecks()
    /// Runs the operator's `notify` command.
    let command = EventCommand()
    /// The cloud platforms that route the VIPs to this node.
    var platforms = Platforms()
    var service: ServiceNotifier
    /// Whether the workers responded at the last check, once a second.
    var answersClients = true
    var tally = NodeTally()
    var turns = TurnMeter()
    var schedule = TurnSchedule()
    var tickets: TicketSharing
    let certificateWatch: CertificateWatch
    let restartWatch = RestartWatch()
    let listWatch = AddressListWatch()
    /// The probes of the frontends' ports at the VIPs.
    var probing = Probing()
    /// The certificates that the cluster has agreed on.
    let certificates: CertificateStore
    let operations = CertificateOperations<AdminTicket>()
    /// Runs cluster-wide configuration changes.
    let changes: Changes
    let joinServer: JoinServer
    var changeControl = ChangeControl()
    var canary = CanaryControl()
    var canaryPath = CanaryPath()
    /// When the core is next told the time of day.
    var nextWallClock: Instant
    var mayHaveMembersFile = true

    /// Operators' changes that the cluster hasn't agreed yet.
    var proposals = Proposals()
    var banning = Banning()
    var moves = Moves()
    /// The connections that this node and the others serve at the VIPs.
    var flows = FlowSharing()
    var kernel = KernelControl()
    /// The process executes its binary again when it has stopped.
    var isRestarting = false
    var exitCode: Int32?

    init(parts: consuming RuntimeParts) {
        configuration = parts.configuration
        me = parts.me
        boot = parts.boot
        knownBoot = parts.storage.formerBoot
        startedAt = parts.now
        service = ServiceNotifier(now: parts.now)
        core = parts.core
        gossip = parts.gossip
        storage = parts.storage
        vips = AgreedVIPs(file: parts.configuration.vips)
        dataPlane = parts.dataPlane
        signals = parts.signals
        reloading = Reloading(loader: parts.loader, nodes: parts.fileNodes)
        reporter = parts.reporter
        log = parts.log
        page = PageState(shownAt: parts.now)
        overview = Overview(nodeCount: Limits.seatsMax, now: parts.now)
        servers = ServerList(configuration: parts.configuration, table: parts.core.table)
        network = NetworkView(vipLinks: LinkWatch(parts.configuration.fenceAddresses(on: parts.me).map(\.interface)))
        nextWallClock = parts.now
        scout = ScoutLink(
            node: parts.me.index, of: parts.core.configuration.roster.count,
            token: Token(kind: ControlToken.scout, slot: 0))
        reactor = parts.reactor
        tickets = TicketSharing(
            nodeCount: Limits.seatsMax, ring: Configuration.tickets, now: parts.now)
        certificateWatch = parts.certificateWatch
        certificates = parts.certificates
        changes = parts.changes
        joinServer = JoinServer(parts.changes)
        status = parts.status
        followAddresses()
        // Before the first summary, which must not say that unrun checks pass.
        settleChecks(now: parts.now)
        hearLinks()
        recallVIPs(now: parts.now)
        openGateway(now: parts.now)
        tryEchoes()
        watchNames()
        updateDocuments()
        followChanges(now: parts.now)
        restartWatch.follow(configuration, node: configuration.nodes[me.index].id)
        listWatch.follow(configuration, dataPlane)
        kernel.hasLeftovers = KernelForwarder.hasLeftovers(in: configuration.data)
    }

    /// Replaces the gateway probe with one for the configured gateway.
    func openGateway(now: Instant) {
        if let gateway {
            reactor.unregister(gateway.descriptor)
            gateway.close()
        }
        gateway = nil
        guard let address = configuration.leadership.gateway.flatMap({ SocketAddress(address: $0, port: 0) }) else {
            return
        }
        do throws(SystemError) {
            let probe = try GatewayProbe(gateway: address, source: gatewaySource(address), now: now)
            gateway = probe
            try reactor.registerForReading(probe.descriptor, Token(kind: ControlToken.gateway, slot: 0))
        } catch {
            log.log(
                .warning,
                "leadership.gateway: can't send ICMP echoes (\(error)); the gateway is ignored until you \(EchoSocket.remedy)"
            )
        }
    }

    /// Warns at once if checks of type "icmp" are configured and this process may not open their sockets.
    func tryEchoes() {
        let before = echoProblem
        echoProblem = configuration.witness == nil ? configuration.echoProblem() : nil
        if let echoProblem, echoProblem != before { log.log(.warning, echoProblem) }
    }

    /// Runs until the node is told to stop.
    /// - Returns: the process's exit code.
    func run() -> Int32 {
        service.ready()
        while true {
            let now = Instant.now
            turns.begin(at: now)
            if let deadline = peek({ $0.deadline }), now >= deadline { feed(.tick, now: now) }
            watchTenure(now: now)
            if schedule.beginFullTurn(now: now) {
                elapse(now: now)
                settle(now: now)
                schedule.deadline = nextDeadline(from: Instant.now)
            }
            if let exitCode { return exitCode }
            let end = Instant.now
            endTurn(now: end)
            let count = reactor.wait(timeoutMs: timeoutMs(from: end))
            for index in 0..<count {
                let (token, readiness) = reactor.event(at: index)
                // The time must not precede the event, or a lease promise based on it would expire too early.
                let now = Instant.now
                turns.begin(at: now)
                dispatch(token, readiness, now: now)
            }
        }
    }

    private func endTurn(now: Instant) {
        let longest = turns.longest.span
        guard let turn = turns.end(at: now), turn.span > longest,
            Duration.nanoseconds(Int64(clamping: turn.span)) >= configuration.gossip.lease / 2
        else { return }
        let (span, computed) = (turn.span / 1_000_000, turn.computed / 1_000_000)
        log.log(
            .warning,
            "this node's heartbeats were delayed by \(span)ms; its control thread computed for \(computed)ms of that"
                + (computed < span / 2 ? ", and waited for a CPU for the rest" : ""))
    }

    private func dispatch(_ token: Token, _ readiness: Readiness, now: Instant) {
        if token.kind != ControlToken.gossip, token.kind != ControlToken.kernel { schedule.noteChange() }
        switch token.kind {
        case ControlToken.signals: takeSignals(now: now)
        case ControlToken.loader: takeLoaded(now: now)
        case ControlToken.certificates: takeFreshCertificates(now: now)
        case ControlToken.documents: certificates.desk.clear()
        case ControlToken.agreed: takeAgreedCertificates(now: now)
        case ControlToken.changes: takeChangeMessages(now: now)
        case ControlToken.reporter: takeReports(now: now)
        case ControlToken.gossip: receiveDatagrams()
        case ControlToken.kernel: takeKernelNews(now: now)
        case ControlToken.gateway: gateway?.handle()
        case ControlToken.links: takeLinkNews(now: now)
        case ControlToken.storage: takeCompletions(now: now)
        case ControlToken.fence: takeFenceAnswers(now: now)
        case ControlToken.suspicions:
            takeSuspicions(now: now)
            tellRefusals(now: now)
        case ControlToken.statusListener, ControlToken.statusConnection:
            status.handle(token, readiness, now: now.nanoseconds, reactor: reactor)
        case ControlToken.scout: scout.hear(now: now.nanoseconds)
        default: preconditionFailure("a token of unknown kind \(token.kind)")
        }
    }

    /// Runs the timers that are due, except the core's.
    private func elapse(now: Instant) {
        if now >= nextWallClock {
            nextWallClock = now.advanced(by: .seconds(1))
            feed(.wallClock(System.wallMilliseconds()), now: now)
            storage.look(now: now.nanoseconds)
            clinux_reap_strays()
            checkListeners()
            answersClients = dataPlane.isResponsive()
            takeKernelNews(now: now)
            tellFitness(now: now)
            checkWays(now: now)
            tellOverview(now: now)
            shareChecks()
            page.isStale = true
            tellShortages()
            tellOrders(now: now)
            tellChanges(now: now)
            forgetFormerMembers()
            endIdleFence(now: now)
            tellCommandProblems()
            for text in listWatch.takeNews() { log.add(.reload, text) }
            service.tell(serviceStatus(now: now))
        }
        if let deadline = scout.deadline, now.nanoseconds >= deadline {
            scout.tick(now: now.nanoseconds, reactor: reactor)
        }
        if let deadline = status.deadline, now.nanoseconds >= deadline {
            status.tick(now: now.nanoseconds, reactor: reactor)
        }
        gateway?.tick(now: now)
        elapseProbes(now: now)
        service.elapse(now: now, isHealthy: answersClients)
        elapseFence(now: now)
        elapseMove(now: now)
        elapseCanaryPath(now: now)
        elapseFlows(now: now)
    }

    func tellFitness(now: Instant) {
        let isReachable = listeners.deaf.isEmpty && probing.verdict.blocked.isEmpty && kernel.isFit
        feed(
            .fitness(answersClients: answersClients && isReachable, reachesGateway: gateway?.isReachable ?? true),
            now: now)
        feed(.revision(isUsable: changes.follower.problem == nil), now: now)
    }

    /// Does the work that the turn's events caused, once for all of them.
    private func settle(now: Instant) {
        agreeOnVIPs(now: now)
        tellLinks(now: now)
        watchTenure(now: now)
        followPlatforms(now: now)
        takeProbeChanges(now: now)
        settleChecks(now: now)
        takeAdminRequests(now: now)
        publishBans(now: now)
        writeDocuments(now: now)
        settleChanges(now: now)
        reportSelections(now: now)
        tellServers(now: now)
        renewSessionLease()
        settleKernel(now: now)
        // Publish before answering views: a new event stream starts with these events, and must get each only once.
        publishEvents(now: now)
        answerViews(now: now)
    }

    /// Rounded up, so that the loop doesn't wake just before a deadline and spin.
    private func timeoutMs(from now: Instant) -> Int32 {
        let deadline = min(schedule.deadline, peek { $0.deadline } ?? schedule.deadline)
        let left = deadline > now ? deadline.nanoseconds - now.nanoseconds : 0
        return Int32((left + 999_999) / 1_000_000)
    }

    /// When `elapse` or `settle` next has work to do.
    private func nextDeadline(from now: Instant) -> Instant {
        var deadline = nextWallClock.nanoseconds
        if let next = scout.deadline { deadline = min(deadline, next) }
        if let next = status.deadline { deadline = min(deadline, next) }
        if let next = gateway?.deadline { deadline = min(deadline, next.nanoseconds) }
        if let next = network.vipLinks.deadline(now: now) { deadline = min(deadline, next.nanoseconds) }
        if let next = probing.deadline { deadline = min(deadline, next.nanoseconds) }
        if let next = service.deadline { deadline = min(deadline, next.nanoseconds) }
        if let next = fence?.deadline { deadline = min(deadline, next.nanoseconds) }
        if let next = moveDeadline(now: now) { deadline = min(deadline, next.nanoseconds) }
        if let next = flows.deadline { deadline = min(deadline, next.nanoseconds) }
        if let next = changeControl.deadline { deadline = min(deadline, next.nanoseconds) }
        if let next = canaryPath.deadline(now: now) { deadline = min(deadline, next.nanoseconds) }
        return Instant(nanoseconds: deadline)
    }

    // MARK: - The core and its effects

    /// Reads the core in place, for code that runs with every heartbeat.
    func peek<Value>(_ read: (inout Member) -> Value) -> Value {
        // WHY inout: before a plain call such as `core.deadline`, Swift copies the whole Member out of this class.
        read(&core)
    }

    func feed(_ event: Event, now: Instant) {
        schedule.note(event)
        if let left = peek({ $0.leaseRemaining(now: now) }) { overview.tenure.noteLease(left) }
        core.step(event, now: now)
        // Save the promises before anything is sent: they must survive a crash of this process.
        peek { promises.keep(promisesOf: $0) }
        while let effect = core.nextEffect() { carryOut(effect, now: now) }
        noteRole()
    }

    private func carryOut(_ effect: Effect, now: Instant) {
        schedule.note(effect)
        switch effect {
        case .send(let message, let member): gossip.send(message, to: member)
        case .persist(let operations, let ticket):
            if tally.timedWrite == nil { tally.timedWrite = (ticket, now) }
            storage.submit(operations, ticket: ticket)
        case .hold(let until, let term, let order): hold(until: until, term: term, order: order, now: now)
        case .drop(let order): relinquish(order: order, now: now)
        case .yield(let order): yield(order: order, now: now)
        case .forward(let route): fence?.forward(to: route)
        case .tableChanged:
            servers = ServerList(configuration: configuration.located(by: names.answers), table: core.table)
            published.stale = .all
        case .serverChanged(let id): serverChanged(id)
        case .documentsChanged:
            updateDocuments()
            tellChanges(now: now)
        case .membersChanged: takeMembers(now: now)
        case .startAgain: startAgain()
        case .answer(let request, let outcome): answer(request, outcome, now: now)
        case .note(let note): record(note, now: now)
        case .probeNow(let server): scout.probeNow(server.description)
        case .runChecks: scout.recheckMachine()
        case .handoverWanted(let target): beginMove(to: target, thenExit: false, now: now)
        }
    }

    private func record(_ note: Note, now: Instant) {
        switch note.kind {
        case .termStarted: tally.elections.campaigns += 1
        case .leaderElected: tally.elections.leaderChanges += 1
        case .handover: tally.elections.handovers += 1
        case .vipAcquired: tally.elections.vipAcquisitions += 1
        case .vipReleased: tally.elections.vipLosses += 1
        case .vipFailed: tally.elections.fenceFailures += 1
        case .ban: return logBan(note.text, now: now)
        default: break
        }
        log.note(note)
        if note.kind == .vipAcquired { noteMove(now: now) }
    }

    private func noteRole() {
        guard core.role != tally.lastRole else { return }
        tally.lastRole = core.role
        if core.role == .leader { tally.elections.won += 1 }
    }

    private func takeCompletions(now: Instant) {
        for completion in storage.takeCompletions() {
            switch completion {
            case .persisted(let ticket):
                tally.storage.writes += 1
                if let timed = tally.timedWrite, ticket >= timed.ticket {
                    tally.storage.syncSeconds = timed.at.duration(to: now).milliseconds / 1000
                    tally.timedWrite = nil
                }
                feed(.persisted(ticket: ticket), now: now)
            case .failed(let reason):
                tally.storage.failures += 1
                feed(.storageFailed(reason: reason), now: now)
            }
        }
    }

    // MARK: - Fence

    private func hold(until: Instant, term: UInt64, order: UInt64, now: Instant) {
        leaveCanary("it takes the VIP", now: now)
        moves.pendingDrop = nil
        endKeptConnections()
        tellKernelOwner(now: now)
        fence?.peers(boots: gossip.knownBoots)
        fence?.inquire(unownedVIPs)
        fence?.hold(until: until, term: term, order: order, release: Message.released(term: term).encode())
    }

    private func takeFenceAnswers(now: Instant) {
        fence?.ready(on: reactor, now: now)
        readFenceAnswers(now: now)
    }

    private func readFenceAnswers(now: Instant) {
        while let answer = fence?.nextAnswer() { take(answer, now: now) }
    }

    /// The link restarts a fence that ended, after a moment.
    private func elapseFence(now: Instant) {
        guard let deadline = fence?.deadline, now >= deadline else { return }
        fence?.tick(on: reactor, now: now)
        readFenceAnswers(now: now)
    }

    private func take(_ answer: FenceAnswer, now: Instant) {
        if let text = fenceNews.note(answer, now: now) { log.log(.warning, text) }
        switch answer {
        case .ready, .hindered: break
        case .gate(let isUsable, let reason):
            fenceNews.gateProblem = isUsable ? nil : reason
            log.log(
                isUsable ? .info : .warning,
                isUsable ? "the nftables gate protects the VIP" : "no nftables gate for the VIP: \(reason)")
            feed(.fence(.gate(isUsable: isUsable)), now: now)
        case .held: feed(.fence(.held), now: now)
        case .dropped(let order, _, let cause):
            if cause == .expired, core.role == .leader { tally.elections.leaseLapses += 1 }
            feed(.fence(.dropped(order: order)), now: now)
        case .swept(let text): log.add(.vipSwept, "a VIP that this node doesn't own was removed: \(text)")
        case .restored(let text): log.add(.vipRestored, "another program removed the VIP; it is set again: \(text)")
        case .failed(let reason): feed(.fence(.failed(reason)), now: now)
        case .recovered:
            log.add(.vipRecovered, "the VIP can be set again")
            feed(.fence(.recovered), now: now)
        case .warning(let text): log.log(.warning, text)
        case .contested(let text):
            // A cloud platform's network answers ARP for every address, which is no conflict.
            if !configuration.hasPlatform, let text = fenceNews.note(contest: text, now: now) {
                log.add(.vipContested, text, level: .error)
            }
        case .split(let report): handle(report, now: now)
        case .died(let text):
            log.add(.fenceDied, text, level: .error)
            handle(.lost(reason: "the fence was restarted"), now: now)
            // The address is no longer renewed. Order 0 acknowledges no order.
            feed(.fence(.dropped(order: 0)), now: now)
        }
    }

    // MARK: - Servers

    private func takeProbeChanges(now: Instant) {
        takeScoutNews(now: now)
        let verdicts = scout.takeChanges()
        guard !verdicts.isEmpty else { return }
        if changes.wantsChecks { tellChanges(now: now) }
        if canary.candidate != nil { published.stale = .all }
        let observations = verdicts.compactMap { change in
            ServerID(change.id).map {
                Observation(server: $0, health: change.verdict.health, reason: change.reason)
            }
        }
        for position in observations.compactMap({ servers.position(of: $0.server) }) {
            published.stale.insert(position)
        }
        feed(.observed(observations), now: now)
    }

    private func publishEvents(now: Instant) {
        let fresh = log.takeUnpublished()
        guard !fresh.isEmpty else { return }
        status.publish(fresh, now: now.nanoseconds)
        runCommand(for: fresh)
        tellNews()
        page.isStale = true
    }
}

extension CheckVerdict {
    fileprivate var health: Health {
        switch self {
        case .unknown: .unknown
        case .up: .up
        case .down: .down
        case .drain: .drain
        }
    }
}
