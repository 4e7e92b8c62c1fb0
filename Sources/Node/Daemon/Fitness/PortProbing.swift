// PortProbing: as a standby, probes the frontends' ports at the VIPs and reports failures. As the owner, evaluates those
// reports, and becomes unfit if clients can't reach it.

import Gossip
import NodeConfiguration
import NodeFirewall
import NodeNetlink
import NodeStatus
import Proxy

struct PortState {
    var areReachable = true
    /// A port at a VIP answers, so another node owns that VIP.
    var isVIPAnswering = false
    /// When each node, including this one, was last known to have blocked ports.
    fileprivate var blockedAt: [MemberID: Instant] = [:]
}

final class PortProbing: Component {
    /// How long the owner ignores probes after it acquired the VIP, and after a cloud platform reported the move.
    private static let graceSeconds = (owner: 0.5, platform: 10.0)
    /// A stall or a lapse of the lease closes the gate. The probes that failed meanwhile are reported for this long.
    private static let lapseShadow = Duration.seconds(3)

    private let machine: any Machine
    @Output private var state: PortState
    private var probes = PortProbes()
    private var verdict = PortVerdict()
    private var firewall: FirewallWatch
    private var targets: [PortVerdict.Target] = []
    /// The kernel's route to each probed host; missing if there is none.
    private var routes: [SocketAddress: LinkCheck.Route] = [:]
    /// By `isIPv6`. The owner has none, because the kernel copies every incoming TCP packet for a raw socket.
    private var sockets: [Bool: any SynDriver] = [:]
    private var socketError: String?
    /// The owner and the term that the results refer to.
    private var subject: (owner: MemberID?, term: UInt64) = (nil, 0)
    private var sent = ProbeReport()
    private var received: [MemberID: (report: ProbeReport, at: Instant)] = [:]
    /// Reports are ignored until then, because they may predate a reset.
    private var resetUntil = Instant(nanoseconds: 0)
    /// The last term in which this node held the VIP, and when it last lacked the VIP in that term.
    private var tenure: (term: UInt64, lapsedAt: Instant?)?
    private var nextRound = Instant(nanoseconds: 0)
    /// When the targets are next chosen and the report is repeated.
    private var nextSecond = Instant(nanoseconds: 0)

    init(_ drivers: Drivers, _ output: Output<PortState>) {
        (machine, firewall, _state) = (drivers.machine, FirewallWatch(drivers), output)
    }

    override func deadline(now: Instant) -> Instant? {
        sockets.isEmpty && received.isEmpty && verdict.facts.isEmpty ? nil : nextRound
    }

    override func step(_ event: NodeEvent, _ view: NodeView) {
        switch event {
        case .tick:
            firewall.collect(now: view.now)
            watchTenure(view)
            if view.now >= nextRound { probe(view) }
        case .fence(.restored):
            tenure?.lapsedAt = view.now
            verdict.excuseMissingAddress()
        case .problemsFound(let findings): verdict.record(busy: findings.busy, now: view.now)
        case .bulletin(.probes(let report), _, _) where report.isReset: reset(now: view.now)
        case .bulletin(.probes(let report), let sender, _) where view.now >= resetUntil:
            let before = received[sender]?.report.wanted ?? []
            if report.wanted != before { nextSecond = view.now }
            received[sender] = report.isEmpty ? nil : (report, view.now)
        case .stopping(isRestart: true, _) where !received.isEmpty || !sent.isEmpty:
            // In a rolling restart, the nodes that remember a port in doubt would report it to the restarted ones.
            var report = ProbeReport(term: view.core.term)
            report.isReset = true
            send(.probes(report), to: view.otherMembers)
            reset(now: view.now)
        default: break
        }
    }

    override func addFacts(to situation: inout Situation, _ view: NodeView) {
        // A witness probes if it may, but needs no capabilities.
        situation.facts += verdict.facts + [ProberFact(problem: view.isWitness(view.me) ? nil : socketError)]
    }

    private func reset(now: Instant) {
        probes = PortProbes()
        verdict = PortVerdict()
        received = [:]
        state.areReachable = true
        (nextSecond, resetUntil) = (now, now.advanced(by: .seconds(1)))
        firewall.forget()
    }

    // MARK: Probing

    private func probe(_ view: NodeView) {
        let now = view.now
        nextRound = now.advanced(by: PortProbes.tick)
        received = received.filter { view.isAlive($0.key) && view.isFresh($0.value.at) }
        for socket in sockets.values {
            for (target, isOpen) in socket.answers() { probes.record(target, isOpen: isOpen) }
        }
        let hasMoved = subject != (view.owner, view.core.term)
        subject = (view.owner, view.core.term)
        let isSecond = now >= nextSecond
        if isSecond { nextSecond = now.advanced(by: .seconds(1)) }
        if hasMoved { probes.restart(targets.map(\.address)) }
        if hasMoved || isSecond { chooseTargets(view) }
        if !sockets.isEmpty {
            // Without a link of its own, this node can say nothing about the owner.
            for target in probes.advance(isSkipped: { !view.links.areUp || routes[$0.at(0)]?.isLocal ?? false }) {
                if let source = routes[target.at(0)]?.source { sockets[target.isIPv6]?.send(to: target, from: source) }
            }
        }
        evaluate(view)
        let results = probes.results
        report(results, isRepeat: isSecond, view)
        // The restarted probes have their first answers in the next round.
        if !hasMoved { state.isVIPAnswering = targets.contains { results[$0.address] == .answers } }
        state.areReachable = verdict.blocked.isEmpty
        if !state.areReachable { state.blockedAt[view.me] = now }
        for (member, latest) in received where !latest.report.wanted.isEmpty { state.blockedAt[member] = now }
    }

    /// Follows the configuration, the routes and the other nodes' requests.
    private func chooseTargets(_ view: NodeView) {
        let isOwner = view.core.holdsAddress
        targets = view.members.count > 1 ? view.configuration.probeTargets : []
        let asked = isOwner ? [] : view.members.flatMap { received[$0]?.report.wanted ?? [] }
        probes.keep(targets.map(\.address), expected: asked + verdict.blocked)
        (routes, socketError) = ([:], nil)
        var families: Set<Bool> = []
        for host in isOwner ? [] : Set(targets.map { $0.address.at(0) } + asked.map { $0.at(0) }) {
            routes[host] = machine.route(to: host)
            if routes[host]?.isLocal != true { families.insert(host.isIPv6) }
        }
        for isIPv6 in [false, true] where families.contains(isIPv6) != (sockets[isIPv6] != nil) {
            if let socket = sockets.removeValue(forKey: isIPv6) {
                socket.close()
                probes.restart(Array(probes.results.keys))
            } else {
                do { sockets[isIPv6] = try machine.openSynSocket(isIPv6: isIPv6) } catch { socketError = "\(error)" }
            }
        }
    }

    /// Sends the results of every port that any node has doubts about. A healthy cluster sends nothing.
    private func report(_ results: [SocketAddress: ProbeReport.Result], isRepeat: Bool, _ view: NodeView) {
        var report = ProbeReport(term: view.core.term)
        if !verdict.blocked.isEmpty, let own = view.host(of: view.me) {
            report.wanted = Set(verdict.blocked.map(\.port)).sorted().map(own.at)
        }
        if !sockets.isEmpty {
            report.results = results
            let doubted = Set(([report] + received.values.map(\.report)).flatMap(\.doubtedPorts))
            report.results = results.filter { doubted.contains($0.key.port) }
        }
        if report.isEmpty && sent.isEmpty || report == sent && !isRepeat { return }
        sent = report
        send(.probes(report), to: view.otherMembers)
    }

    // MARK: Evaluating

    private func watchTenure(_ view: NodeView) {
        if tenure?.term == view.core.term {
            if !view.core.holdsAddress { tenure?.lapsedAt = view.now }
        } else {
            tenure = view.core.holdsAddress ? (view.core.term, nil) : nil
        }
    }

    private func evaluate(_ view: NodeView) {
        let before = verdict.facts
        guard !received.isEmpty || !before.isEmpty, let own = view.host(of: view.me) else { return }
        let reports = received.map { (node: view.name($0.key), report: $0.value.report) }
        // A lost link or listener is reported, and makes this node unfit, for exactly as long as it lasts.
        let served = targets.filter { target in
            view.links.areUp && view.workers.arePortsOpen
                && !view.workers.closedFrontends.contains { $0.name == target.frontend }
        }
        let hasLapsed = tenure?.lapsedAt.map { $0.duration(to: view.now) <= Self.lapseShadow } ?? false
        let isEstablished =
            !hasLapsed && !view.hasStalled(within: Self.lapseShadow) && view.core.holdsAddress
            && view.roles.owner.member == view.me
            && view.roles.owner.since.duration(to: view.now).milliseconds >= Self.graceSeconds.owner * 1000
            && view.platformFacts.allSatisfy { $0.isRoutedHere(forSeconds: Self.graceSeconds.platform) }
        let evidence = PortVerdict.Evidence(
            node: view.node.id, own: own, targets: served, ownedTerm: isEstablished ? view.core.term : nil,
            reports: reports.sorted { $0.node < $1.node }, firewall: firewall.causes)
        verdict.evaluate(evidence, now: view.now)
        if verdict.facts.isEmpty { firewall.forget() } else { firewall.refresh(now: view.now) { neededPorts(view) } }
        if before != verdict.facts { emit(.collectFacts) }
    }

    /// The probed ports, as the firewall sees their packets.
    private func neededPorts(_ view: NodeView) -> [SocketAddress: LocalFirewall.NeededPort] {
        var ports: [SocketAddress: LocalFirewall.NeededPort] = [:]
        for vip in view.vips.addresses {
            for target in targets where target.address.at(0) == vip.address {
                ports[target.address] = LocalFirewall.NeededPort(
                    purpose: "frontend \(target.frontend)",
                    endpoint: .init(
                        transport: "tcp", port: target.address.port, isIPv6: vip.address.isIPv6,
                        interface: vip.interface))
            }
        }
        return ports
    }
}

extension NodeView {
    /// Whether blocked ports are the reason why this member is unfit. Its fitness is gossiped a little after a repair.
    func hasBlockedPorts(_ member: MemberID, within span: Duration = .seconds(3)) -> Bool {
        ports.blockedAt[member].map { $0.duration(to: now) < span } ?? false
    }
}

extension Configuration {
    /// Each frontend's port at each VIP that it listens on. A frontend on another address doesn't move with the VIP.
    /// A kernel frontend isn't probed, because its servers would answer instead of the owner.
    var probeTargets: [PortVerdict.Target] {
        let hosts = vips.compactMap { SocketAddress(address: $0.host, port: 0) }
        return frontends.filter { !$0.isForwardedByKernel }.flatMap { frontend in
            frontend.hosts(among: hosts).map {
                PortVerdict.Target(frontend: frontend.name, address: $0.at(frontend.port))
            }
        }
    }
}
