// AlertMachine: turns a node's problems into the messages that it has to send. Pure. It takes one step each second, and
// DESIGN.md has its rules.

package import Gossip
package import NodeConfiguration
package import NodeStatus
import NodeSupport

package struct AlertMachine: Sendable {
    private static let heartbeatInterval = Duration.seconds(60)

    /// What a node tells the others about its destinations.
    package struct Standing: Sendable, Equatable {
        /// By `AlertDestination.bit`: the node has the destination, and its last delivery didn't fail.
        package var working: UInt64
        /// By `AlertDestination.bit`: the node's last message listed problems.
        package var reporting: UInt64
        /// Three bits for each destination, which count its deliveries from 1 to 7 and again. 0: there was none.
        package var attempts: UInt64

        package init(working: UInt64 = 0, reporting: UInt64 = 0, attempts: UInt64 = 0) {
            self.working = working
            self.reporting = reporting
            self.attempts = attempts
        }

        fileprivate func attempts(to destination: AlertDestination) -> UInt64 {
            attempts >> (3 * destination.index) & 7
        }
    }

    package struct Observation: Sendable {
        package var problems: [Problem]
        package var wallMs: Int64
        package var lastMove: Timeline.Row?
        package var leader: String?
        package var hasQuorum = true
        /// False if the node has yet to find some of its problems.
        package var isComplete = true
        /// This node is the only one, and is in a crash loop.
        package var isCrashingAlone = false
        /// By node: the other nodes that are reachable.
        package var peers: [String: Standing] = [:]

        package init(_ problems: [Problem], wallMs: Int64) {
            self.problems = problems
            self.wallMs = wallMs
        }
    }

    package enum Event: Sendable {
        case configured(Configuration.AlertsSection)
        case restored(SavedAlerts, wallMs: Int64)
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
    private var problems = RecentProblems()
    private var failovers: RecentFailovers
    private var channels: [AlertChannel]
    /// The latest standing of each other node.
    private var peers: [String: Standing] = [:]
    private var lackedQuorumAt: Instant?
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
            if channel.isReporting { standing.reporting |= channel.destination.bit }
            if channel.attempts > 0 {
                standing.attempts |= (channel.attempts % 7 + 1) << (3 * channel.destination.index)
            }
        }
    }

    /// What the next run needs.
    package var saved: SavedAlerts {
        let told = Dictionary(channels.flatMap(\.told)) { first, _ in first }.filter { !$0.value.isDoubtful }
        let open = told.map {
            SavedAlerts.Open(
                key: $0, headline: $1.headline, sinceMs: problems.episodes[$0]?.sinceMs)
        }
        var saved = SavedAlerts(open: Set(open), failovers: Set(channels.flatMap(\.failovers) + failovers.texts))
        if !open.isEmpty { saved.sentAtMs = channels.filter { !$0.told.isEmpty }.compactMap(\.sent?.wallMs).min() }
        if saved != .empty, failovers.texts.isEmpty {
            saved.upToDate = channels.filter(\.isUpToDate).reduce(0) { $0 | $1.destination.bit }
        }
        return saved
    }

    package mutating func step(_ event: Event, now: Instant) {
        switch event {
        case .configured(let fresh): configure(fresh, now: now)
        case .restored(let saved, let wallMs):
            for open in saved.open { problems.restore(open.key, sinceMs: open.sinceMs ?? wallMs, now: now) }
            for index in channels.indices { channels[index].restore(saved, now: now, wallMs: wallMs) }
        case .finished(let destination, let isDelivered):
            guard let index = index(of: destination) else { return }
            channels[index].finish(isDelivered: isDelivered, settings, now: now)
        case .observed(let observation):
            observe(observation, now: now)
            if observation.leader == node, observation.isComplete { requestHeartbeat(now: now) }
        }
    }

    package mutating func nextEffect() -> Effect? { effects.isEmpty ? nil : effects.removeFirst() }

    private func index(of destination: AlertDestination) -> Int? {
        channels.firstIndex { $0.destination.isSameRecipient(as: destination) }
    }

    /// The operator may have repaired a destination, so the failing ones are retried.
    private mutating func configure(_ fresh: Configuration.AlertsSection, now: Instant) {
        if fresh.heartbeat != settings.heartbeat { heartbeatAt = now }
        settings = fresh
        channels = fresh.destinations.map { destination in
            var channel = index(of: destination).map { channels[$0] } ?? AlertChannel(destination)
            channel.destination = destination
            channel.retryNow()
            return channel
        }
    }

    private mutating func observe(_ observation: Observation, now: Instant) {
        let hasQuorum = observation.hasQuorum
        problems.observe(observation, after: settings.after, now: now)
        failovers.observe(observation.lastMove, now: now)
        // The loop stands for each return from a crash.
        if observation.isCrashingAlone { _ = failovers.take() }
        let present = AlertChannel.Present(
            problems: problems, hasQuorum: hasQuorum, isComplete: observation.isComplete,
            isCrashingAlone: observation.isCrashingAlone, settings: settings, now: now, wallMs: observation.wallMs)
        for (index, destination) in channels.map(\.destination).enumerated() {
            if hasPeerSent(to: destination, observation) { channels[index].isSuperseded = true }
            channels[index].follow(leader(for: destination, observation), present)
        }
        peers.merge(observation.peers) { _, latest in latest }
        if !hasQuorum { lackedQuorumAt = now }
        // Like a node that has just started, one that regains its quorum has yet to hear the others.
        if hasQuorum, let lackedQuorumAt, lackedQuorumAt.duration(to: now) < min(settings.after, PeerFact.settlingTime)
        {
            return
        }
        send(present)
    }

    private mutating func send(_ present: AlertChannel.Present) {
        // A failover waits for the problems that explain it, unless they cause a message earlier.
        let isAnyDue =
            failovers.isDue(after: settings.after, now: present.now) || channels.contains { $0.isDue(present) }
        let moves = isAnyDue ? failovers.take() : []
        for index in channels.indices {
            channels[index].record(failovers: moves)
            guard channels[index].isDue(present) else { continue }
            let message = AlertMessage(channels[index].begin(present), cluster: cluster, node: node)
            effects.append(.deliver(message, to: channels[index].destination))
        }
    }

    private func hasPeerSent(to destination: AlertDestination, _ observation: Observation) -> Bool {
        observation.peers.contains { name, standing in
            let count = standing.attempts(to: destination)
            return count != 0 && count != peers[name]?.attempts(to: destination)
        }
    }

    private func leader(for destination: AlertDestination, _ observation: Observation) -> AlertChannel.Leader {
        guard let leader = observation.leader else { return .absent }
        if leader == node { return .thisNode }
        guard let standing = observation.peers[leader], standing.working & destination.bit != 0 else { return .unable }
        return standing.reporting & destination.bit == 0 ? .silent : .reporting
    }

    private mutating func requestHeartbeat(now: Instant) {
        guard settings.heartbeat != nil, now >= heartbeatAt, failing.isEmpty, settings.urls.problem == nil else {
            return
        }
        heartbeatAt = now.advanced(by: Self.heartbeatInterval)
        effects.append(.requestHeartbeat)
    }
}
