// Runtime+Probes: the shell around the port probes. As a standby, this node probes the frontends' ports at the VIPs and
// reports failures. As the owner, it judges those reports, and becomes unfit if clients can't reach it.

import Gossip
import NodeConfiguration
import NodeFence
import NodeFirewall
import NodeNetlink
import NodeStatus
import Proxy

/// The state of the port probes.
struct Probing {
    var probes = PortProbes()
    var verdict = PortVerdict()
    let firewall = FirewallWatch()
    var targets: [PortVerdict.Target] = []
    /// The kernel's route to each probed host; missing if there is none.
    var routes: [SocketAddress: LinkCheck.Route] = [:]
    /// By `isIPv6`. The owner has none, because the kernel copies every incoming TCP packet for a raw socket.
    var sockets: [Bool: SynSocket] = [:]
    /// Why a socket can't be opened.
    var problem: String?
    /// The owner and the term that the results refer to.
    var subject: (owner: MemberID?, term: UInt64) = (nil, 0)
    var sent = ProbeReport()
    var heard: [MemberID: (report: ProbeReport, at: Instant)] = [:]
    /// When each node, including this one, was last known to have blocked ports.
    var blockedAt: [MemberID: Instant] = [:]
    /// Reports are ignored until then, because they may predate a reset.
    var resetUntil = Instant(nanoseconds: 0)
    var nextTick = Instant(nanoseconds: 0)
    /// When the targets are next chosen and the report is repeated.
    var nextSecond = Instant(nanoseconds: 0)

    /// When `elapseProbes` has work to do.
    var deadline: Instant? { sockets.isEmpty && heard.isEmpty && verdict.facts.isEmpty ? nil : nextTick }

    /// A port at a VIP answers, so another node owns that VIP.
    var isVIPAnswering: Bool {
        let results = probes.results
        return targets.contains { results[$0.address] == .answers }
    }
}

extension Runtime {
    /// How long the owner ignores probes after it acquired the VIP, and after a cloud platform reported the move.
    private static let graceSeconds = (owner: 0.5, platform: 10.0)

    func elapseProbes(now: Instant) {
        guard now >= probing.nextTick else { return }
        probing.nextTick = now.advanced(by: PortProbes.tick)
        probing.heard = probing.heard.filter {
            core.isAlive($0.key, now: now) && $0.value.at.duration(to: now) <= ClusterMetrics.freshFor
        }
        for socket in probing.sockets.values {
            for (target, isOpen) in socket.answers() { probing.probes.note(target, isOpen: isOpen) }
        }
        let subject = (owner: core.owner(now: now), term: core.term)
        let (hasMoved, isSecond) = (subject != probing.subject, now >= probing.nextSecond)
        if isSecond { probing.nextSecond = now.advanced(by: .seconds(1)) }
        if hasMoved {
            probing.subject = subject
            probing.probes.restart(probing.targets.map(\.address))
        }
        if hasMoved || isSecond { chooseTargets() }
        if !probing.sockets.isEmpty {
            // Without a link of its own, this node can say nothing about the owner.
            let (routes, hasLink) = (probing.routes, network.hasLink)
            for target in probing.probes.advance(isSkipped: { !hasLink || routes[$0.at(0)]?.isLocal ?? false }) {
                guard let source = routes[target.at(0)]?.source else { continue }
                probing.sockets[target.isIPv6]?.send(to: target, from: source)
            }
        }
        judgePorts(now: now)
        reportProbes(isRepeat: isSecond)
        if !probing.verdict.blocked.isEmpty { probing.blockedAt[me] = now }
        for (member, heard) in probing.heard where !heard.report.wanted.isEmpty { probing.blockedAt[member] = now }
    }

    func take(_ report: ProbeReport, from sender: MemberID, now: Instant) {
        if report.isReset { return resetProbes(now: now) }
        guard now >= probing.resetUntil else { return }
        if report.wanted != probing.heard[sender]?.report.wanted ?? [] { probing.nextSecond = now }
        probing.heard[sender] = report.isEmpty ? nil : (report, now)
    }

    /// A witness probes if it may, but needs no capabilities.
    func portFacts() -> [any Fact] {
        probing.verdict.facts + [ProberFact(problem: isWitness(me) ? nil : probing.problem)]
    }

    /// Whether blocked ports are the reason why this member is unfit. Its fitness is gossiped a little after a repair.
    func hasBlockedPorts(_ member: MemberID, now: Instant, within span: Duration = .seconds(3)) -> Bool {
        probing.blockedAt[member].map { $0.duration(to: now) < span } ?? false
    }

    /// Makes all nodes forget the ports that they have reached, if a port is in doubt. In a rolling restart, the nodes
    /// that still remember a port would otherwise report it to those that have restarted.
    func resetProbesEverywhere(now: Instant) {
        guard !probing.heard.isEmpty || !probing.sent.isEmpty else { return }
        var report = ProbeReport(term: core.term)
        report.isReset = true
        tellCurrentPeers(Bulletin.probes(report).encode())
        resetProbes(now: now)
    }

    private func resetProbes(now: Instant) {
        (probing.probes, probing.verdict, probing.heard) = (PortProbes(), PortVerdict(), [:])
        (probing.nextSecond, probing.resetUntil) = (now, now.advanced(by: .seconds(1)))
        probing.firewall.forget()
        tellFitness(now: now)
    }

    // MARK: Probing

    /// Follows the configuration, the routes and the other nodes' requests.
    private func chooseTargets() {
        probing.targets = configuration.members.count > 1 ? configuration.probeTargets : []
        let asked = core.holdsAddress ? [] : probing.heard.values.flatMap(\.report.wanted)
        probing.probes.keep(probing.targets.map(\.address), expected: asked + probing.verdict.blocked)
        probing.routes = [:]
        var families: Set<Bool> = []
        for host in core.holdsAddress ? [] : Set(probing.targets.map { $0.address.at(0) } + asked.map { $0.at(0) }) {
            probing.routes[host] = network.routes?.route(to: host)
            if probing.routes[host]?.isLocal != true { families.insert(host.isIPv6) }
        }
        probing.problem = nil
        for isIPv6 in [false, true] where families.contains(isIPv6) != (probing.sockets[isIPv6] != nil) {
            if let socket = probing.sockets.removeValue(forKey: isIPv6) {
                socket.close()
                probing.probes.restart(Array(probing.probes.results.keys))
            } else {
                do { probing.sockets[isIPv6] = try SynSocket(isIPv6: isIPv6) } catch { probing.problem = "\(error)" }
            }
        }
    }

    /// Sends the results of every port that any node has doubts about. A healthy cluster sends nothing.
    private func reportProbes(isRepeat: Bool) {
        var report = ProbeReport(term: core.term)
        if let own = ownHost {
            report.wanted = Set(probing.verdict.blocked.map(\.port)).sorted().map(own.at)
        }
        if !probing.sockets.isEmpty {
            report.results = probing.probes.results
            let doubted = Set(([report] + probing.heard.values.map(\.report)).flatMap(\.doubtedPorts))
            report.results = report.results.filter { doubted.contains($0.key.port) }
        }
        if report.isEmpty && probing.sent.isEmpty || report == probing.sent && !isRepeat { return }
        probing.sent = report
        tellCurrentPeers(Bulletin.probes(report).encode())
    }

    private var ownHost: SocketAddress? { SocketAddress(address: configuration.nodes[me.index].address, port: 0) }

    // MARK: Judging

    private func judgePorts(now: Instant) {
        let (facts, wasFit) = (probing.verdict.facts, probing.verdict.blocked.isEmpty)
        guard !probing.heard.isEmpty || !facts.isEmpty, let own = ownHost else { return }
        let reports = probing.heard.map { (node: configuration.nodes[$0.key.index].id, report: $0.value.report) }
        // A lost link or listener is reported, and makes this node unfit, for exactly as long as it lasts.
        let targets = probing.targets.filter { target in
            network.hasLink && !listeners.deaf.contains { $0.name == target.frontend }
        }
        let evidence = PortVerdict.Evidence(
            node: configuration.nodes[me.index].id, own: own, targets: targets,
            ownedTerm: hasSettledAsOwner(now: now) ? core.term : nil, reports: reports.sorted { $0.node < $1.node },
            firewall: probing.firewall.causes)
        probing.verdict.judge(evidence, now: now)
        if probing.verdict.facts.isEmpty { probing.firewall.forget() } else { probing.firewall.refresh { neededPorts } }
        if wasFit != probing.verdict.blocked.isEmpty { tellFitness(now: now) }
        if facts != probing.verdict.facts { evaluateProblems(now: now) }
    }

    private func hasSettledAsOwner(now: Instant) -> Bool {
        let tenure = overview.tenure.owner
        return core.holdsAddress && tenure.member == me
            && tenure.since.duration(to: now).milliseconds >= Self.graceSeconds.owner * 1000
            && platformFacts(now: now).allSatisfy { $0.isRoutedHere(forSeconds: Self.graceSeconds.platform) }
    }

    /// The probed ports, as the firewall sees their packets.
    private var neededPorts: [SocketAddress: LocalFirewall.NeededPort] {
        var ports: [SocketAddress: LocalFirewall.NeededPort] = [:]
        for vip in configuration.vips {
            let name = configuration.interface(of: vip, on: me.index)
            let interface = FencePreflight.kernelName(of: name) ?? name
            for target in probing.targets where target.address.at(0) == SocketAddress(address: vip.host, port: 0) {
                ports[target.address] = LocalFirewall.NeededPort(
                    purpose: "frontend \(target.frontend)",
                    endpoint: .init(
                        transport: "tcp", port: target.address.port, isIPv6: vip.isIPv6, interface: interface))
            }
        }
        return ports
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
