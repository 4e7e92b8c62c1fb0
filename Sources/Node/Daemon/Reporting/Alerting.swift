// Alerting: connects `AlertMachine` with the node. The machine's steps grow with the number of problems, and senders may
// hang, so both run in background tasks. See Alerts/DESIGN.md.

import Gossip
import NodeAlerts
import NodeConfiguration
import NodeStatus
import NodeSupport

final class Alerting: Component {
    private struct Step: Sendable {
        var machine: AlertMachine
        var saved: SavedAlerts
        var lacksApprise: Bool
    }

    /// If the machine can't take steps for this long, the standbys take over.
    private static let stallMax = Duration.seconds(10)

    private let sender: any AlertSender
    private let stepping: BackgroundTask<Step>
    private let deliveries: BackgroundTask<(destination: AlertDestination, error: String?)>
    private let heartbeats: BackgroundTask<String?>
    private var file: AlertsFile
    /// nil without `alerts`.
    private var machine: AlertMachine?
    /// The events for the next step.
    private var inbox: [AlertMachine.Event] = []
    private var startedAtMs: Int64 = 0
    private var steppedAt: Instant
    private var urls = CredentialsDigest()
    private var lacksApprise = false
    private var skipsObservation = false
    private var heartbeatError: String?

    init(_ drivers: Drivers) {
        sender = drivers.alerts
        stepping = BackgroundTask("alerts", on: drivers.tasks)
        // Deliveries to the destinations from before a reload may still run.
        deliveries = BackgroundTask("alert-delivery", limit: 2 * AlertDestination.countMax, on: drivers.tasks)
        heartbeats = BackgroundTask("alert-heartbeat", on: drivers.tasks)
        file = AlertsFile(drivers)
        steppedAt = drivers.clock.now
    }

    override func step(_ event: NodeEvent, _ view: NodeView) {
        switch event {
        case .started:
            configure(view)
            // The machine ignores moves from before its creation.
            startedAtMs = view.wallMs
        case .configurationChanged(.file): configure(view)
        case .problemsFound(let findings): observe(findings.problems, view)
        case .tick: collect(view)
        default: break
        }
    }

    override func addMetrics(to row: inout NodeRow, _ view: NodeView) {
        guard let standing = machine?.standing, steppedAt.duration(to: view.now) < Self.stallMax else { return }
        row[.alertsWorking] = standing.working
        row[.alertsReporting] = standing.reporting
        row[.alertAttempts] = standing.attempts
        row[.alertURLs] = urls.content
        row[.alertURLsKey] = urls.key
    }

    override func addFacts(to situation: inout Situation, _ view: NodeView) {
        guard let machine, let settings = view.configuration.alerts else { return }
        var fact = AlertsFact(node: view.node.id)
        fact.obstacle = settings.urls.problem.map { "\($0); then run `triad reload`" }
        if lacksApprise { fact.obstacle = SystemAlertSender.appriseAdvice }
        fact.failing = machine.failing.map(\.name)
        fact.isHeartbeatFailing = heartbeatError != nil && view.leads
        fact.differing = view.nodes(differingFrom: urls, .alertURLs, key: .alertURLsKey)
        situation.facts.append(fact)
    }

    private func configure(_ view: NodeView) {
        heartbeatError = nil
        guard let settings = view.configuration.alerts else {
            if machine.take() != nil { file.save(.empty) }
            inbox = []
            return stepping.discard()
        }
        urls = CredentialsDigest(of: settings.urls.all.map(\.text), label: "alert urls", in: view.configuration)
        guard machine == nil else { return inbox.append(.configured(settings)) }
        machine = AlertMachine(
            settings, cluster: view.configuration.cluster, node: view.node.id, now: view.now, wallMs: view.wallMs)
        file.load()
    }

    private func observe(_ problems: [Problem], _ view: NodeView) {
        // After a long stall, the others seem unreachable until the node has read their datagrams.
        let wasAway =
            view.hasStalled(within: .seconds(1)) && view.lastStall >= view.core.configuration.timing.silence / 2
        // Never twice in a row, or a node that keeps stalling would report nothing.
        skipsObservation = wasAway && view.members.count > 1 && !skipsObservation
        if skipsObservation { return }
        // A node that has just started has yet to hear the others and to check servers.
        let isSettled = view.uptime > PeerFact.settlingTime
        let loop = ownCrashLoop(view)
        // A short run may end before it has saved that its message arrived, so ever fewer of them try.
        guard machine != nil, isSettled || loop?.count.nonzeroBitCount == 1 else { return }
        var observation = AlertMachine.Observation(isSettled ? problems : loop?.problems ?? [], wallMs: view.wallMs)
        observation.isComplete = isSettled
        observation.isCrashingAlone = loop != nil
        observation.lastMove = lastMove(view)
        observation.leader = view.leader.map(view.name)
        observation.hasQuorum = view.hasQuorum
        for member in view.otherMembers {
            observation.peers[view.name(member)] = view.freshMetrics(of: member).map {
                AlertMachine.Standing(
                    working: $0[.alertsWorking], reporting: $0[.alertsReporting], attempts: $0[.alertAttempts])
            }
        }
        startStep(inbox + [.observed(observation)], view)
    }

    private func startStep(_ events: [AlertMachine.Event], _ view: NodeView) {
        guard let before = machine else { return }
        let needsApprise = view.configuration.alerts?.urls.all.isEmpty == false
        let isStarted = stepping.start { [sender, now = view.now] in
            var machine = before
            for event in events { machine.step(event, now: now) }
            return Step(machine: machine, saved: machine.saved, lacksApprise: needsApprise && !sender.hasApprise)
        }
        if isStarted { inbox = [] }
    }

    /// In a cluster, the other nodes report it.
    private func ownCrashLoop(_ view: NodeView) -> CrashLoop? {
        view.members.count == 1 ? view.crashLoop(of: view.me) : nil
    }

    /// A single node without a VIP has no moves, so its return from an unclean end stands for one.
    private func lastMove(_ view: NodeView) -> Timeline.Row? {
        let timeline = view.events.timeline
        guard view.members.count == 1, view.configuration.vips.isEmpty else { return timeline.lastMove }
        return timeline.recovery(of: view.node.id, atMs: startedAtMs)
    }

    private func collect(_ view: NodeView) {
        if let saved = file.takeLoaded() { inbox.append(.restored(saved, wallMs: view.wallMs)) }
        while let (destination, error) = deliveries.take() { finish(destination, error: error) }
        // The run may end before its next observation, and would then repeat the message.
        if case .finished? = inbox.last, !stepping.isPending { startStep(inbox, view) }
        if let error = heartbeats.take(), assign(error, to: &heartbeatError), let error {
            log(.warning, "alerts: the request for alerts.heartbeat failed: \(error)")
        }
        guard var step = stepping.take() else { return }
        while let effect = step.machine.nextEffect() { perform(effect, view) }
        machine = step.machine
        lacksApprise = step.lacksApprise
        steppedAt = view.now
        // The machine may have yet to learn what the file contains.
        if inbox.isEmpty { file.save(step.saved) }
    }

    private func perform(_ effect: AlertMachine.Effect, _ view: NodeView) {
        switch effect {
        case .deliver(let message, let destination):
            log(.info, "alerts: sending to \(destination.name): \(message.title)")
            let isStarted = deliveries.start { [sender] in (destination, sender.deliver(message, to: destination)) }
            if !isStarted { finish(destination, error: "no thread can be started") }
        case .requestHeartbeat:
            guard let url = view.configuration.alerts?.heartbeat else { return }
            heartbeats.start { [sender] in sender.requestHeartbeat(url) }
        }
    }

    private func finish(_ destination: AlertDestination, error: String?) {
        if let error { log(.warning, "alerts: sending to \(destination.name) failed: \(error)") }
        inbox.append(.finished(destination, isDelivered: error == nil))
    }
}
