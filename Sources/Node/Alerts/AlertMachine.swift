// AlertMachine: turns a node's problems into the messages that it has to send. Pure. It takes one step each second, and
// DESIGN.md has its rules.

package import Gossip
package import NodeConfiguration
package import NodeStatus
import NodeSupport

package struct AlertMachine: Sendable {
    private static let heartbeatInterval = Duration.seconds(60)

    /// What a node tells the others about its destinations. Each has a bit: `AlertDestination.bit`.
    package struct Standing: Sendable, Equatable {
        /// The node has the destination, and its last delivery didn't fail.
        package var working: UInt64
        /// The node's last message listed problems.
        package var reporting: UInt64

        package init(working: UInt64 = 0, reporting: UInt64 = 0) {
            self.working = working
            self.reporting = reporting
        }
    }

    package struct Observation: Sendable {
        package var problems: [Problem]
        package var lastMove: Timeline.Row?
        package var leads = false
        /// Empty if there is no leader, or it has no `alerts`.
        package var leader = Standing()

        package init(_ problems: [Problem]) { self.problems = problems }
    }

    package enum Event: Sendable {
        case configured(Configuration.AlertsSection)
        case restored(SavedAlerts)
        case finished(AlertDestination, isDelivered: Bool)
        case observed(Observation)
    }

    package enum Effect: Sendable {
        /// Answer it with `finished`.
        case deliver(AlertMessage, to: AlertDestination)
        case requestHeartbeat
    }

    private let cluster: String
    private let node: String
    private var settings: Configuration.AlertsSection
    private var problems = OpenProblems()
    private var failovers: RecentFailovers
    private var channels: [AlertChannel]
    private var heartbeatAt: Instant
    private var effects: [Effect] = []

    package init(_ settings: Configuration.AlertsSection, cluster: String, node: String, now: Instant, wallMs: Int64) {
        self.settings = settings
        self.cluster = cluster
        self.node = node
        failovers = RecentFailovers(node: node, sinceMs: wallMs)
        channels = settings.destinations.map(AlertChannel.init)
        // A node that keeps crashing before it can report a problem must not look alive.
        heartbeatAt = now.advanced(by: min(settings.after, Self.heartbeatInterval))
    }

    package var failing: [AlertDestination] { channels.filter(\.isFailing).map(\.destination) }

    package var standing: Standing {
        channels.reduce(into: Standing()) { standing, channel in
            if !channel.isFailing { standing.working |= channel.destination.bit }
            if channel.reportedAt != nil { standing.reporting |= channel.destination.bit }
        }
    }

    /// What the next run needs.
    package var saved: SavedAlerts {
        let owing = channels.filter(\.owesMessage)
        let notes = owing.flatMap(\.notes) + failovers.notes.filter(\.isOwn)
        func texts(_ kind: AlertNote.Kind) -> Set<String> { Set(notes.filter { $0.kind == kind }.map(\.text)) }
        return SavedAlerts(
            open: problems.openKeys, owesMessage: !owing.isEmpty || !notes.isEmpty, resolved: texts(.resolved),
            failovers: texts(.failover))
    }

    package mutating func step(_ event: Event, now: Instant) {
        switch event {
        case .configured(let fresh): configure(fresh, now: now)
        case .restored(let saved):
            problems.restore(saved.open, now: now)
            for index in channels.indices where saved.owesMessage { channels[index].restore(saved.notes(at: now)) }
        case .finished(let destination, let isDelivered):
            guard let index = channels.firstIndex(where: { $0.destination == destination }) else { return }
            channels[index].finish(isDelivered: isDelivered, after: settings.after, now: now)
        case .observed(let observation):
            observe(observation, now: now)
            send(now: now)
            if observation.leads { requestHeartbeat(now: now) }
        }
    }

    package mutating func nextEffect() -> Effect? { effects.isEmpty ? nil : effects.removeFirst() }

    /// The operator may have repaired a destination, so the failing ones are retried.
    private mutating func configure(_ fresh: Configuration.AlertsSection, now: Instant) {
        if fresh.heartbeat != settings.heartbeat { heartbeatAt = now }
        settings = fresh
        channels = fresh.destinations.map { destination in
            var channel = channels.first { $0.destination == destination } ?? AlertChannel(destination)
            channel.retryNow()
            return channel
        }
    }

    private mutating func observe(_ observation: Observation, now: Instant) {
        problems.observe(observation.problems, now: now)
        failovers.observe(observation.lastMove, now: now)
        for index in channels.indices {
            channels[index].follow(
                observation.leader(for: channels[index].destination), after: settings.after, now: now)
        }
        let isDue =
            failovers.isDue(after: settings.after, now: now) || dueChannels(now).contains { !channels[$0].isFailing }
        let changes = problems.advance(after: settings.after, isMessageDue: isDue, now: now)
        guard isDue || !changes.isEmpty else { return }
        let notes = changes.resolved.map { AlertNote(kind: .resolved, text: $0, at: now) } + failovers.take()
        for index in channels.indices { channels[index].record(notes, isNews: !changes.isEmpty) }
    }

    private func dueChannels(_ now: Instant) -> [Int] {
        let hasProblems = problems.isAnyOpen
        return channels.indices.filter { channels[$0].isDue(hasProblems: hasProblems, settings, now: now) }
    }

    private mutating func send(now: Instant) {
        let due = dueChannels(now)
        if due.isEmpty { return }
        let entries = problems.entries
        for index in due {
            let areKnown = channels[index].reportedAt.map { !problems.hasOpened(after: $0) } ?? false
            let message = AlertMessage(entries, areKnown: areKnown, channels[index].notes, cluster: cluster, node: node)
            effects.append(.deliver(message, to: channels[index].destination))
            channels[index].begin(hasProblems: !entries.isEmpty, now: now)
        }
    }

    private mutating func requestHeartbeat(now: Instant) {
        guard settings.heartbeat != nil, now >= heartbeatAt, failing.isEmpty, settings.urls.problem == nil else {
            return
        }
        heartbeatAt = now.advanced(by: Self.heartbeatInterval)
        effects.append(.requestHeartbeat)
    }
}

extension AlertMachine.Observation {
    fileprivate func leader(for destination: AlertDestination) -> AlertChannel.Leader {
        if leads { return .thisNode }
        if leader.working & destination.bit == 0 { return .unable }
        return leader.reporting & destination.bit == 0 ? .silent : .reporting
    }
}
