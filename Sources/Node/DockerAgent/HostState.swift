// HostState: the agent's picture of its host. It combines surveys, events and the relay's messages into the relay's routes
// and the list for the cluster. Pure, apart from the random keys.
//
// Bad news counts at once. Good news counts only if it comes from a survey that began after the last bad news.

import Gossip
import NodeContainers
import Proxy

struct HostState {
    /// A stop signal. It concerns one run of the container, because the event of the next start may be lost.
    private struct Stop {
        let startedAt: String
        let expiry: Instant
    }

    /// Beyond its stop timeout, a container has evidently ignored the signal.
    private static let stopMargin = Duration.seconds(20)
    private static let sigkill = 9

    private(set) var containers: [String: Inspection] = [:]
    /// The containers that have changed since the latest survey began.
    private(set) var changed: Set<String> = []
    private var stopping: [String: Stop] = [:]
    private var range: ClosedRange<UInt16>?
    /// By `AgentReply.key`. It includes former containers, for as long as the cluster does.
    private var ports: [String: RelayPort] = [:]
    /// The ports of other programs.
    private var busy: Set<UInt16> = []
    private var routes: [UInt16: (container: String, port: UInt16, route: RelayRoute)] = [:]
    /// The routes that the relay hasn't confirmed yet.
    private(set) var opening: Set<UInt16> = []
    /// Only the leader knows all ports that nodes may still use. Until it has replied, no port is assigned.
    private(set) var hasLeadersPorts = false

    var awaitsPorts: Bool { containers.values.contains { !$0.awaitedPorts.isEmpty } }

    // MARK: Input

    /// - Returns: the containers that the survey must inspect.
    mutating func beginSurvey() -> Set<String> { exchange(&changed, with: []) }

    mutating func finishSurvey(_ found: [String: Inspection], now: Instant) {
        let before = exchange(&containers, with: found)
        for id in changed { containers[id] = before[id] }
        stopping = stopping.filter { id, stop in stop.expiry > now && stop.startedAt == containers[id]?.run.startedAt }
    }

    mutating func apply(_ event: EngineEvent, now: Instant) {
        let id = event.container
        changed.insert(id)
        switch event.kind {
        case .change: break
        case .signal(let number):
            guard let known = containers[id], number == known.stopSignal || number == Self.sigkill else { return }
            let expiry = now.advanced(by: known.stopTimeout + Self.stopMargin)
            stopping[id] = Stop(startedAt: known.run.startedAt, expiry: expiry)
        case .start: stopping[id] = nil
        case .exit, .disconnect: containers[id]?.accepted = [:]
        }
    }

    mutating func apply(_ message: RelayMessage) {
        switch message {
        case .opened(let port): opening.remove(port)
        case .busy(let port):
            busy.insert(port)
            routes[port] = nil
        case .closed(let port):
            guard let known = routes.removeValue(forKey: port) else { return }
            containers[known.container]?.accepted[known.port] = nil
            changed.insert(known.container)
        default: break
        }
    }

    mutating func adopt(_ reply: AgentReply) {
        let own = Set(containers.flatMap { id, known in known.ports.map { AgentReply.key(id, port: $0) } })
        range = reply.relayPorts
        ports = ports.filter { hasLeadersPorts && own.contains($0.key) }.merging(reply.reserved) { own, _ in own }
        hasLeadersPorts = reply.progress != .elsewhere
    }

    /// Has the next survey find all targets again, because the settings have changed.
    mutating func distrustTargets() {
        changed.formUnion(containers.keys)
        for id in containers.keys { containers[id]?.accepted = [:] }
    }

    mutating func forgetRelay() { (routes, opening, busy) = ([:], [], []) }

    // MARK: Output

    /// Assigns ports, and returns the messages that bring the relay up to date.
    mutating func updateRoutes() -> [RelayMessage] {
        guard let range else { return [] }
        let (before, taken) = (exchange(&routes, with: [:]), busy.union(ports.values.map(\.number)))
        var free = range.lazy.filter { !taken.contains($0) }.makeIterator()
        for (id, known) in containers where known.container.state == .running && stopping[id] == nil {
            for (port, target) in known.accepted where target.needsRelay {
                let key = AgentReply.key(id, port: port)
                if ports[key].map({ busy.contains($0.number) || !range.contains($0.number) }) ?? true {
                    ports[key] = hasLeadersPorts ? free.next().map(RelayPort.init) : nil
                }
                if let own = ports[key] {
                    routes[own.number] = (id, port, RelayRoute(port: own, target: target, process: known.run.process))
                }
            }
        }
        let added = routes.filter { before[$0]?.route != $1.route }
        opening = opening.filter { routes[$0] != nil }.union(added.keys)
        return before.keys.filter { routes[$0] == nil }.map { .close($0) } + added.map { .open($1.route) }
    }

    /// The oldest first.
    var list: [Container] {
        containers.map { id, known in
            var container = known.container
            if stopping[id] != nil { container.state = .stopping }
            if container.remark.isEmpty, let caution = known.caution { container.remark = caution }
            let hasLabelError = ![.usable, .unverified].contains(container.finding)
            if let obstacle = known.obstacle, !hasLabelError { container.remark = obstacle }
            for port in known.ports {
                let (relay, target) = (ports[AgentReply.key(id, port: port)], known.accepted[port])
                let open = (relay?.number).flatMap { routes[$0] != nil && !opening.contains($0) ? $0 : nil }
                let outer = target.flatMap { $0.needsRelay ? open : $0.address.port }
                container.endpoints.append(Container.Endpoint(port: port, relay: relay, hostPort: outer ?? 0))
                if target?.needsRelay == true, relay == nil, container.finding == .usable {
                    container.remark = "no relay port is free, and a used one rests for 10m; widen docker.relayPorts"
                }
            }
            return container
        }.sorted(on: { ($0.createdMs, $0.id) }, by: <)
    }
}
