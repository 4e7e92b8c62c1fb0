// Runtime+Status: builds this node's status report on request.
//
// The control thread fills in the parts that don't grow with the number of servers or certificates. The reporter thread
// adds the rest (ReportDraft) and renders it.

import Gossip
import NodeAdminServer
import NodeConfiguration
import NodeStatus
import NodeSupport
import Proxy

extension Runtime {
    /// Serves status requests and refreshes the live page, one batch at a time. Requests that arrive while the
    /// reporter is busy join the next batch, and each view is rendered once however many clients ask for it.
    func answerViews(now: Instant) {
        if let denial = status.takeDenials(now: now.nanoseconds) { log.add(.denied, denial, level: .warning) }
        for view in status.takeViews(where: \.isBrief) {
            let response = view == .ready ? StatusView.ready(unready(now: now)) : view.start(with: log.events)
            status.respond(view, response, now: now.nanoseconds)
        }
        guard !reporter.isBusy else { return }
        let views = status.takeViews { _ in true }
        let isShown = mustShowPage(now: now)
        if !views.isEmpty || isShown { reporter.make(views, isShown: isShown, from: draft(now: now)) }
    }

    /// Everything that a report is made from, as it is now.
    private func draft(now: Instant) -> ReportDraft {
        ReportDraft(
            report: report(now: now), now: now, wallMs: System.wallMilliseconds(), configuration: configuration,
            core: core, servers: servers, checks: scout.views, agreed: certificates.state,
            situation: situation(now: now))
    }

    /// nil when this node can serve; else why it can't.
    func unready(now: Instant) -> String? {
        StatusReport.unready(
            quorum: core.hasQuorum(now: now), unreachable: linkProblem(of: name(me)),
            lacksServers: !servers.backends.isEmpty && servers.backends.allSatisfy(\.isEmpty), outage: unserved)
    }

    /// Why no server of a backend serves clients. Servers that fail every request show in the metrics a second later.
    private var unserved: String? {
        servers.outage(used: configuration.backendsInUse, held: Set(published.held.byBackend.keys)) ?? overview.unserved
    }

    /// The control thread's part of the report, which `ReportDraft` completes.
    private func report(now: Instant) -> StatusReport {
        let leader = core.knownLeader(now: now)
        var report = StatusReport(
            node: name(me), cluster: configuration.cluster, version: version,
            uptimeSeconds: startedAt.duration(to: now).milliseconds / 1000, role: shown(core.role), term: core.term,
            leader: leader.map { name($0) }, quorum: core.hasQuorum(now: now),
            state: StatusReport.State(
                index: core.appliedIndex, digest: hex(core.table.digest), configDigest: configuration.digest,
                wireVersion: core.wireVersion))
        let owner = core.owner(now: now)
        report.vips = configuration.vips.map {
            StatusReport.VIP(
                address: $0.address, interface: $0.interface, owner: owner.map { name($0) },
                lastOwner: overview.tenure.lastOwner.map { name($0) }.flatMap { $0.isEmpty ? nil : $0 },
                heldHere: core.holdsAddress,
                sinceSeconds: overview.metrics.span(overview.tenure.owner, .ownsMs, now: now)?.seconds)
        }
        for (index, fact) in platformFacts(now: now).enumerated() { report.vips[index].platform = fact.platform }
        report.leaderSinceSeconds = overview.metrics.span(overview.tenure.leader, .leadsMs, now: now)?.seconds
        report.leaseRemainingMs = Int(core.leaseRemaining(now: now)?.milliseconds ?? 0)
        report.leaseMs = Int(configuration.gossip.lease.milliseconds)
        report.nodes = nodes(now: now)
        report.backends = backends(now: now)
        report.events = log.events
        report.eventCounts = log.counts
        report.logLinesDropped = log.linesDropped
        report.eventsElsewhere = overview.news.events
        report.refusals = refusals.latest.map {
            StatusEvent(
                atMs: $0.atMs, node: report.node, kind: $0.notice.event.rawValue,
                text: $0.notice.text)
        }
        report.fencing = fencing(now: now)
        report.forced = core.isForced
        if kernel.isInUse {
            report.conntrack = .init(entries: kernel.report.conntrack.entries, limit: kernel.report.conntrack.limit)
        }
        report.unserved = unserved
        report.leftOut = scout.leftOut.works
        report.elections = tally.elections
        report.gossip = gossipMetrics
        report.storage = tally.storage
        report.commands = command.metrics
        report.work = overview.metrics.work(
            alive: configuration.nodes.map { node in report.nodes.first { $0.id == node.id }?.alive ?? false }, now: now
        )
        report.process = ProcessMetrics.current(network.processor.fact)
        report.control = turns.longest
        report.configurationFile = configuration.source.place ?? configuration.file
        reportChanges(in: &report)
        report.statusPort = StatusReport.StatusPort(denied: status.denied, turnedAway: status.turnedAway)
        return report
    }

    private func name(_ member: MemberID) -> String { configuration.nodes[member.index].id }

    private func url(of member: MemberID) -> String { configuration.statusURL(of: member) + "/" }

    private func hex(_ value: UInt64) -> String {
        let digits = String(value, radix: 16)
        return String(repeating: "0", count: 16 - digits.count) + digits
    }

    /// A pre-candidate is shown as a follower: it only asks whether it could win an election.
    private func shown(_ role: Role) -> String { role == .preCandidate ? Role.follower.rawValue : role.rawValue }

    private func nodes(now: Instant) -> [StatusReport.Peer] {
        let leader = core.knownLeader(now: now)
        var nodes = core.peerStatus(now: now).map { peer in
            // A crashed leader is replaced before it counts as unreachable.
            let isReplaced = peer.role == .leader && leader != nil && leader != peer.member
            return StatusReport.Peer(
                id: name(peer.member), url: url(of: peer.member), alive: peer.isAlive,
                lastHeardMs: peer.lastHeard.map { Int($0.milliseconds) },
                rttMs: peer.roundTrip?.milliseconds,
                role: peer.isAlive && !isReplaced ? peer.role.map { shown($0) } ?? "unknown" : "unknown",
                index: peer.applied ?? 0, configDigest: peer.configuration.map { hex($0) } ?? "",
                configDiffers: configuration.sectionsDiffering(from: peer.sections).map(\.rawValue),
                draining: peer.isDraining, gate: gate(of: peer.member, peer.condition),
                unfit: unfit(peer.member, peer.condition, now: now),
                word: overview.metrics.word(of: peer.member.index, now: now),
                loss: overview.losses[peer.member.index].loss, disagrees: disagrees(peer.member),
                version: Version.text(of: overview.metrics.whole(of: peer.member.index)?.metrics[.version] ?? 0),
                wireVersion: core.wireVersion(of: peer.member))
        }
        nodes.append(
            StatusReport.Peer(
                id: name(me), url: url(of: me), alive: true, lastHeardMs: 0, rttMs: 0, role: shown(core.role),
                index: core.appliedIndex,
                configDigest: configuration.digest, draining: core.isDraining, gate: gate(of: me, core.condition),
                unfit: unfit(me, core.condition, now: now), word: overview.metrics.word(of: me.index, now: now),
                version: version,
                wireVersion: core.wireVersion(of: me)))
        for index in nodes.indices {
            nodes[index].isIsolated = nodes[index].alive && isIsolated(nodes[index].id, now: now)
            guard let member = configuration.index(of: nodes[index].id).map({ MemberID($0) }) else { continue }
            nodes[index].vipConnections = vipConnections(of: member, now: now)
            nodes[index].kernelFlows = kernelFlows(of: member)
            nodes[index].checks = checkReports(of: member, now: now)
        }
        return nodes.sorted { $0.id < $1.id }
    }

    /// Whether a member reports a different state at the same log index, which indicates a bug or corruption.
    func disagrees(_ member: MemberID) -> Bool {
        guard let word = overview.metrics.whole(of: member.index)?.metrics, word.stateDigest > 0 else { return false }
        return word[.stateIndex] == core.appliedIndex && word.stateDigest != core.table.digest
    }

    private func backends(now: Instant) -> [StatusReport.Backend] {
        configuration.backends.indices.map { index in
            let backend = configuration.backends[index]
            return StatusReport.Backend(
                name: backend.name, balance: backend.balance.rawValue, stickCookie: backend.stickCookie?.name,
                servers: [], panic: servers.panics[index] != nil,
                slowStartMs: backend.slowStartMs == 0 ? nil : backend.slowStartMs,
                outlier: backend.outlier.map {
                    StatusReport.Outlier(errors: $0.errors, statusErrors: $0.countsStatus)
                },
                autoscale: autoscale(index, now: now))
        }
    }

    private func gate(of member: MemberID, _ condition: Summary.Condition?) -> Bool? {
        configuration.vips.isEmpty || isWitness(member) ? nil : condition?.hasGate
    }

    /// The effective fencing mode. `auto` is as strong as the weakest live node, since any of them may be the next
    /// owner.
    private func fencing(now: Instant) -> String? {
        guard !configuration.vips.isEmpty else { return nil }
        guard configuration.fencing == .auto else { return configuration.fencing.rawValue }
        let peers = core.peerStatus(now: now).filter { $0.isAlive && !isWitness($0.member) }
        let isGated = (core.hasGate || isWitness(me)) && peers.allSatisfy { $0.condition?.hasGate ?? true }
        return (isGated ? Configuration.Fencing.gate : .wait).rawValue
    }

    private var gossipMetrics: StatusReport.Gossip {
        var metrics = StatusReport.Gossip()
        metrics.datagramsSent = gossip.datagramsSent
        metrics.bytesSent = gossip.bytesSent
        metrics.datagramsReceived = gossip.datagramsReceived
        metrics.bytesReceived = gossip.bytesReceived
        metrics.sendErrors = gossip.sendErrors
        metrics.drops = DropReason.allCases.map {
            StatusReport.Drop(reason: String(describing: $0), count: gossip.drops($0))
        }
        metrics.drops.append(StatusReport.Drop(reason: "undecodable", count: gossip.undecodable))
        metrics.drops.append(StatusReport.Drop(reason: "byKernel", count: gossip.dropsOfKernel()))
        return metrics
    }
}

extension Configuration {
    /// Where a node's status port is: `https://10.0.0.11:8084`.
    func statusURL(of member: MemberID) -> String {
        let node = nodes[member.index]
        let host = node.address.contains(":") ? "[\(node.address)]" : node.address
        return "\(status.usesTLS ? "https" : "http")://\(host):\(node.statusPort)"
    }
}

extension Summary.Condition {
    /// The reasons why the node is unfit, as the status names them.
    var unfit: [String] {
        (answersClients ? [] : ["clients"]) + (reachesGateway ? [] : ["gateway"]) + (reach < 2 ? ["servers"] : [])
            + (failsChecks ? ["checks"] : [])
    }
}

extension Duration {
    fileprivate var seconds: Double { milliseconds / 1000 }
}
