// Runtime+Overview: exchanges metrics and events with the other nodes once a second, so that the status, the page and
// the metrics cover the whole cluster.

import Gossip
import NodeStatus
import NodeSupport
import Proxy

/// This node's view of all nodes' activity. The reporter keeps the metrics per server.
struct Overview {
    /// The totals of each node.
    var metrics: ClusterMetrics
    var news: ClusterNews
    var tenure: Tenure
    /// The minimum remaining time of this node's lease in the last second.
    var leaseLow: Duration?
    /// The gossip packet loss from each node.
    var losses: [LossMeter]
    /// The problems that were already logged.
    var problems = ProblemWatch()
    /// Why no server of a backend serves clients, by the last second's metrics.
    var unserved: String?
    /// A frontend that most clients can't connect to. It is sent to the other nodes.
    var shutOut: String?
    /// The last list of problems that was sent to the other nodes wasn't empty.
    var hasShared = false
    /// The parts of each other node's list of problems, with the time when the last part was received.
    var heard: [MemberID: (parts: [Int: [Problem]], at: Instant)] = [:]
    /// Since when each other node has had a different configuration.
    var differsSince: [MemberID: Instant] = [:]
    var statusPorts = StatusPortWatch()

    init(nodeCount: Int, now: Instant) {
        metrics = ClusterMetrics(nodeCount: nodeCount)
        news = ClusterNews(nodeCount: nodeCount)
        tenure = Tenure(now: now)
        losses = Array(repeating: LossMeter(), count: nodeCount)
    }
}

/// The refresh state of the live status page.
struct PageState {
    var shownAt: Instant
    /// The viewers' page is out of date.
    var isStale = false
}

extension Runtime {
    /// Once a second.
    func tellOverview(now: Instant) {
        overview.leaseLow = overview.tenure.takeLeaseLow()
        var whole = NodeRow(dataPlane.totals)
        whole[.uptimeMs] = milliseconds(since: startedAt, now: now)
        let tenure = overview.tenure
        if tenure.leader.member == me { whole[.leadsMs] = max(1, milliseconds(since: tenure.leader.since, now: now)) }
        if tenure.owner.member == me { whole[.ownsMs] = max(1, milliseconds(since: tenure.owner.since, now: now)) }
        whole[.version] = Version.number
        whole[.wireVersion] = UInt64(WireVersion.current)
        whole[.linkFaults] = linkFaults(now: now)
        whole[.deafTo] = deafTo(now: now)
        (whole[.sharesTickets], whole[.readsProblems]) = (1, 1)
        (whole[.sharesFlows], whole[.vipConnections]) = (1, UInt64(flows.log.count))
        whole[.canary] = canaryFlags.rawValue
        whole.processor = network.processor.fact
        whole[.shutOut] = configuration.frontends.firstIndex { $0.name == overview.shutOut }.map { UInt64($0 + 1) } ?? 0
        whole[.driftedFrom] = UInt64(clamping: changes.follower.driftedFrom)
        whole[.stateIndex] = core.appliedIndex
        whole.stateDigest = core.table.digest
        whole[.leaseLowMs] = UInt64(max(0, overview.leaseLow?.milliseconds ?? 0))

        overview.metrics.take([whole.row], from: me.index, boot: boot, now: now)
        overview.metrics.sample(now: now)
        noteTrafficRates(now: now)
        noteDifferences(now: now)
        watchStatusPorts(now: now)
        evaluateProblems(now: now)
        for member in configuration.members where member != me {
            whole[.datagramsSent] = gossip.sent[member.index]
            gossip.send(Bulletin.metrics([whole.row]).encode(), to: member)
        }
        tellNews()
        shareTickets(now: now)
        tellPlaces(now: now)
    }

    /// Has the reporter add up the metrics and find the problems: once a second, and when a port is found blocked.
    func evaluateProblems(now: Instant) {
        reporter.close(
            ServerSecond(
                now: now, node: me.index, boot: boot, configuration: configuration, servers: servers,
                situation: situation(now: now), agreed: certificates.state, wallMs: System.wallMilliseconds()))
    }

    /// Sends the problems that only this node can see. Older versions get the outages.
    func share(_ problems: [Problem]) {
        guard !problems.isEmpty || overview.hasShared else { return }
        overview.hasShared = !problems.isEmpty
        for part in Bulletin.parts(of: problems) { tellCurrentPeers(part.encode()) }
        let outages = problems.filter { $0.level == .outage }.map(\.text)
        for member in configuration.members where member != me && !readsProblems(member) && !outages.isEmpty {
            gossip.send(Bulletin.outages(outages).encode(), to: member)
        }
    }

    /// Sends a bulletin that older versions would count as undecodable to the nodes that read it.
    func tellCurrentPeers(_ payload: [UInt8]) {
        for member in configuration.members where member != me && readsProblems(member) {
            gossip.send(payload, to: member)
        }
    }

    private func readsProblems(_ member: MemberID) -> Bool {
        overview.metrics.whole(of: member.index)?.metrics[.readsProblems] == 1
    }

    /// Collects the reporter's results.
    func takeReports(now: Instant) {
        let results = reporter.take()
        for payload in results.bulletins { tellPeers(payload) }
        if let loads = results.loads { decideScaling(loads, now: now) }
        if let findings = results.findings { take(findings, now: now) }
        for (view, response) in results.answers { status.respond(view, response, now: now.nanoseconds) }
        if let frame = results.frame { status.show(frame, now: now.nanoseconds) }
    }

    /// Sends the latest events to the other nodes.
    func tellNews() {
        if let payload = Bulletin.news(latestOf: log.latest(NewsItem.perDatagramMax)) { tellPeers(payload) }
    }

    private func tellPeers(_ payload: [UInt8]) {
        for member in configuration.members where member != me { gossip.send(payload, to: member) }
    }

    func takeBulletins(now: Instant) {
        let bulletins = gossip.takeBulletins()
        if bulletins.isEmpty { return }
        // Each ticket note costs a key exchange, and a node's last one supersedes the others.
        var notes: [MemberID: TicketNote] = [:]
        for (bulletin, sender, boot) in bulletins where sender != me {
            if case .mirror = bulletin {} else { schedule.noteChange() }
            switch bulletin {
            case .mirror(let payload): kernel.forwarder?.receive(payload, from: sender, boot: boot)
            case .metrics(let rows):
                let servers = rows.filter { !$0.name.isEmpty }
                if !servers.isEmpty { reporter.note(servers, from: sender.index, boot: boot, at: now) }
                if let row = rows.first(where: { $0.name.isEmpty }) {
                    overview.metrics.take([row], from: sender.index, boot: boot, now: now)
                    let whole = NodeRow(row)
                    overview.losses[sender.index].note(
                        sent: whole[.datagramsSent], received: gossip.received[sender.index])
                    let spoken = Int(clamping: whole[.wireVersion])
                    feed(.speaks(sender, boot: boot, version: max(WireVersion.oldest, spoken)), now: now)
                }
            case .tickets(let note): notes[sender] = note
            case .outages(let texts): overview.heard[sender] = ([0: texts.map { Problem(.outage, $0) }], now)
            case .problems(let problems, let part, let count):
                var parts =
                    overview.heard[sender].flatMap {
                        $0.at.duration(to: now) <= ClusterMetrics.freshFor ? $0.parts : nil
                    } ?? [:]
                parts[part] = problems
                overview.heard[sender] = (parts.filter { $0.key < count }, now)
                page.isStale = true
            case .checks(let reports): checks.heard[sender] = (reports, now)
            case .probes(let report): take(report, from: sender, now: now)
            case .flows(let message): receive(message, from: sender, boot: boot, now: now)
            case .news(let items):
                let id = configuration.nodes[sender.index].id
                overview.news.take(items, from: sender.index, id: id, boot: boot)
            }
        }
        for (sender, note) in notes { apply(note, from: sender, now: now) }
    }

    /// Whether to refresh the live page: once a second, and soon after an event.
    func mustShowPage(now: Instant) -> Bool {
        guard page.isStale, status.hasViewers, now >= page.shownAt.advanced(by: .milliseconds(100)) else {
            return false
        }
        page.isStale = false
        page.shownAt = now
        return true
    }

    /// Tracks the leader and the VIP's owner. Called in every turn.
    func watchTenure(now: Instant) {
        let (leader, owner, heardAt) = peek { core in
            let owner = core.owner(now: now)
            return (core.knownLeader(now: now), owner, owner.flatMap { $0 == me ? nil : core.heardAt($0) })
        }
        let before = (overview.tenure.leader, overview.tenure.owner)
        overview.tenure.observe(leader: leader, owner: owner, ownerHeardAt: heardAt, now: now)
        guard before != (overview.tenure.leader, overview.tenure.owner) else { return }
        page.isStale = true
        schedule.noteChange()
    }

    /// Logs the failover time when this node has just taken the VIP.
    func noteMove(now: Instant) {
        guard let move = overview.tenure.takeMove(now: now) else { return }
        let span = JSONWriter.text(move.after.milliseconds, decimals: 0)
        let (from, to) = (configuration.nodes[move.from.index].id, configuration.nodes[me.index].id)
        log.add(.vipMoved, "\(from) → \(to): \(span)ms after \(from) was last heard with the VIP")
    }

    private func milliseconds(since instant: Instant, now: Instant) -> UInt64 {
        UInt64(max(0, instant.duration(to: now).milliseconds))
    }
}

extension NewsItem {
    /// More items never fit into a datagram, however short they are.
    static let perDatagramMax = 40
}
