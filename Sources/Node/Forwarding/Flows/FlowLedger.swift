// FlowLedger: attributes flows to frontends and servers, counts them, and collects their log records.

import Gossip
import Proxy

struct FlowLedger {
    /// The new flows on a path since the server's last answer.
    private struct Attempts {
        let first: Instant
        var last: Instant
        /// nil: the server sees each client's address.
        let source: SocketAddress?
        var count = 0
        /// The count from which the silence is a fault.
        var needed = 1
    }

    private static let interval: Duration = .milliseconds(100)

    private(set) var plan: ForwardingPlan
    private var routes: [KernelFlow.Path: ForwardingPlan.Route] = [:]
    /// Its gauges are 0.
    private var traffic = ForwardedTraffic()
    private var ended: [ForwardedRecord] = []
    private var unanswered: [KernelFlow.Path: Attempts] = [:]
    /// The UDP flows in a row that the server has answered.
    private var answered: [KernelFlow.Path: Int] = [:]
    private var publishAt = Instant(nanoseconds: 0)

    init(_ plan: ForwardingPlan) { self.plan = plan }

    mutating func use(_ fresh: ForwardingPlan) {
        // A drain reads the counts as soon as the plan is acknowledged.
        (plan, routes, publishAt) = (fresh, [:], Instant(nanoseconds: 0))
        let (frontends, servers) = (
            Set(plan.services.map(\.frontend)), Set(plan.pools.values.flatMap(\.servers).map(\.id))
        )
        traffic.frontends = traffic.frontends.filter { frontends.contains($0.key) }
        traffic.servers = traffic.servers.filter { servers.contains($0.key) }
        answered = answered.filter { fresh.route(of: $0.key)?.server != nil }
    }

    func isVIP(_ address: SocketAddress) -> Bool { plan.vips.contains { $0.address.hasSameHost(as: address) } }

    mutating func route(of path: KernelFlow.Path) -> ForwardingPlan.Route? {
        if let known = routes[path] { return known }
        let route = plan.route(of: path)
        routes[path] = route
        return route
    }

    mutating func recordAttempt(_ flow: KernelFlow, now: Instant) {
        let path = flow.path
        var attempts =
            unanswered[path] ?? Attempts(first: now, last: now, source: flow.keepsSource ? nil : flow.sourceAddress)
        if attempts.count == 0, path.isUDP {
            // Many UDP servers never reply, or ignore strangers. A name server ignores only malformed queries.
            attempts.needed = route(of: path)?.isDNS == true ? 3 : answered[path, default: 0] >= 20 ? 10 : .max
        }
        (attempts.last, attempts.count) = (now, attempts.count + 1)
        unanswered[path] = attempts
    }

    mutating func recordReply(_ flow: KernelFlow) {
        unanswered[flow.path] = nil
        if flow.path.isUDP { answered[flow.path, default: 0] += 1 }
    }

    /// A UDP flow has timed out without a reply.
    mutating func recordTimeout(_ flow: KernelFlow) { answered[flow.path] = nil }

    /// Describes a usable server that has answered no flow for three seconds. The kernel reports a failed attempt only after two
    /// minutes.
    mutating func silence(now: Instant) -> String? {
        guard !unanswered.isEmpty else { return nil }
        var texts: [String] = []
        for (path, attempts) in unanswered {
            guard let server = route(of: path)?.server, server.weight > 0,
                attempts.last.duration(to: now) < .seconds(60)
            else {
                unanswered[path] = nil
                continue
            }
            guard attempts.first.duration(to: now) > .seconds(3), attempts.count >= attempts.needed else { continue }
            let fault = path.isUDP ? "replies to no forwarded datagram" : "accepts no forwarded connection"
            let advice = attempts.source.map {
                "they come from \($0.host), so allow that address in its firewall, and check its route back"
            }
            let keeping =
                "they come from the clients' addresses, so allow those in its firewall, and \(ReturnPaths.remedy)"
            texts.append("server \(server.id) is up but \(fault): \(advice ?? keeping)")
        }
        return texts.min()
    }

    /// Describes a server whose source ports are running out.
    /// - Parameter crowded: paths whose young flows end too soon.
    mutating func shortage(
        used: [ForwardingPlan.Port: Int], paths: some Sequence<KernelFlow.Path>, crowded: [KernelFlow.Path]
    ) -> String? {
        let short = paths.filter { used[$0.back, default: 0] * 5 >= YoungFlows.ports * 4 || crowded.contains($0) }
        return short.compactMap { route(of: $0) }.filter { !$0.keepsSource }.compactMap(\.server?.id).min().map {
            "server \($0) is running out of source ports: a server address and port can have \(YoungFlows.ports) flows, and further "
                + "clients fail; add servers, or list further ports of this one as servers"
        }
    }

    mutating func countAccepted(_ flow: KernelFlow) {
        let route = route(of: flow.path)
        traffic.add(1, to: \.accepted, of: route)
    }

    /// Counts and logs a connection that its server refused or didn't answer.
    mutating func countError(_ flow: KernelFlow) {
        let route = route(of: flow.path)
        traffic.add(1, to: \.accepted, of: route)
        traffic.add(1, to: \.errors, of: route)
        log(flow, .refused, bytes: (0, 0))
    }

    mutating func log(_ flow: KernelFlow, _ end: ForwardedRecord.End, bytes: (in: UInt64, out: UInt64)) {
        guard plan.logsFlows else { return }
        let route = route(of: flow.path)
        ended.append(
            ForwardedRecord(
                client: flow.clientAddress, frontend: route?.frontend ?? "-",
                server: route?.server?.id ?? "-/\(flow.path.back.address)", startMs: Int64(clamping: flow.startMs),
                endMs: System.wallMilliseconds(), bytes: bytes, end: end))
    }

    /// - Parameter open: the flows that this node forwards now.
    mutating func publish(open: [KernelFlow.Path: Int], to dataPlane: DataPlane, now: Instant) {
        guard now >= publishAt else { return }
        publishAt = now.advanced(by: Self.interval)
        var current = traffic
        for (path, count) in open { current.add(count, to: \.open, of: route(of: path)) }
        dataPlane.record(current, ended: exchange(&ended, with: []))
    }
}

extension ForwardedTraffic {
    fileprivate mutating func add(
        _ count: Int, to counter: WritableKeyPath<Counts, Int>, of route: ForwardingPlan.Route?
    ) {
        guard let route else { return }
        frontends[route.frontend, default: Counts()][keyPath: counter] += count
        if let server = route.server { servers[server.id, default: Counts()][keyPath: counter] += count }
    }
}
