// Reporting: serves the status, the live page and the event streams, and logs the problems that begin and end.
//
// The components add the parts of a report that don't grow with the number of servers or certificates. The reporter's
// thread adds the rest (ReportDraft) and renders it.

import Gossip
import NodeAdminAPI
import NodeAdminServer
import NodeConfiguration
import NodeStatus
import NodeSupport

final class Reporting: Component {
    private let reporter: Reporter
    private let port: any StatusPortDriver
    private var problems = ProblemWatch()
    private var unpublished: [StatusEvent] = []
    /// The views and live pages that wait for `statusCollected`.
    private var batch: (views: [StatusView], pages: [[String]]) = ([], [])
    private var pageShownAt = Instant(nanoseconds: 0)
    private var isPageStale = false

    init(_ reporter: Reporter, _ port: any StatusPortDriver) { (self.reporter, self.port) = (reporter, port) }

    override func step(_ event: NodeEvent, _ view: NodeView) {
        switch event {
        case .tick: serve(view)
        case .ready(.reporter): collect(view)
        case .secondElapsed:
            isPageStale = true
            emit(.collectFacts)
        case .recorded(let event):
            isPageStale = true
            unpublished.append(event)
        case .configurationChanged, .core(.documentsChanged), .agreedCertificatesChanged, .bulletin(.problems, _, _):
            isPageStale = true
        case .bulletin(.metrics(let rows), let sender, let boot):
            let servers = rows.filter { !$0.name.isEmpty }
            if !servers.isEmpty { reporter.record(servers, from: sender.index, boot: boot, at: view.now) }
        case .factsCollected(let situation):
            reporter.close(
                ServerSecond(
                    now: view.now, node: view.me.index, boot: view.boot, configuration: view.configuration,
                    servers: view.servers.list, situation: situation, agreed: view.certificates, wallMs: view.wallMs,
                    coverage: view.coverage))
        case .statusCollected(let report, let situation):
            let draft = ReportDraft(
                report: report, now: view.now, wallMs: view.wallMs, configuration: view.configuration, core: view.core,
                servers: view.servers.list, checks: situation.checks, agreed: view.certificates, situation: situation)
            reporter.make(batch.views, pages: batch.pages, from: draft)
        default: break
        }
    }

    /// Requests that arrive while the reporter is busy join the next batch, and each view is rendered once however many
    /// clients ask for it.
    private func serve(_ view: NodeView) {
        // A new event stream starts with all events so far, and must get each only once.
        if !unpublished.isEmpty { port.publish(exchange(&unpublished, with: []), now: view.now.nanoseconds) }
        for brief in port.drainViews(where: \.isBrief) {
            port.respond(brief, response(to: brief, view), now: view.now.nanoseconds)
        }
        guard !reporter.isBusy else { return }
        let isStale = isPageStale || max(view.roles.leader.since, view.roles.owner.since) > pageShownAt
        let pages = isStale && view.now >= pageShownAt.advanced(by: .milliseconds(100)) ? port.livePages : []
        if !pages.isEmpty { (isPageStale, pageShownAt) = (false, view.now) }
        batch = (port.drainViews { _ in true }, pages)
        if !batch.views.isEmpty || !pages.isEmpty { emit(.collectStatus(StatusReport(view))) }
    }

    private func response(to brief: StatusView, _ view: NodeView) -> StatusResponse {
        switch brief {
        case .health: StatusView.health(view.unhealthy)
        case .ready where view.turnsClientsAway: StatusView.ready("this node is evacuated")
        // Commands recognize a node without a quorum by its text.
        case .ready: StatusView.ready(view.hasQuorum ? view.unhealthy ?? view.unready : view.unready)
        default: brief.start(with: view.log.events)
        }
    }

    private func collect(_ view: NodeView) {
        let results = reporter.drainResults()
        for payload in results.bulletins { emit(.send(payload, to: view.otherMembers)) }
        for (wanted, response) in results.answers { port.respond(wanted, response, now: view.now.nanoseconds) }
        for (opened, frame) in results.frames { port.show(frame, opened: opened, now: view.now.nanoseconds) }
        if let hour = results.hour { announce(.hourExported(hour)) }
        if let loads = results.loads { announce(.loadsMeasured(loads)) }
        guard let findings = results.findings else { return }
        announce(.problemsFound(findings))
        // A node that has just started has yet to hear the others and to check servers.
        guard view.uptime > PeerFact.settlingTime else { return }
        for change in problems.logLines(findings.problems, now: view.now) {
            let level: LogLevel = change.level == .outage ? .error : change.level == .warning ? .warning : .info
            record(
                change.level == nil ? .problemOver : .problem,
                marked: MarkedText(change.text, publicText: change.publicText), about: .problem(change.subject),
                level: level)
        }
    }
}

extension StatusReport {
    /// The part that the loop's own state gives, and the entries of nodes and backends that the components fill.
    init(_ view: NodeView) {
        self.init(
            node: view.node.id, cluster: view.configuration.cluster, version: Version.text,
            uptimeSeconds: view.uptime.milliseconds / 1000, role: view.core.role.shown, term: view.core.term,
            leader: view.leader.map(view.name), quorum: view.hasQuorum,
            state: State(
                index: view.core.appliedIndex, digest: Self.hex(view.core.table.digest),
                configDigest: view.configuration.digest, wireVersion: view.core.wireVersion))
        func seconds(_ holding: RoleHistory.Holding, _ metric: NodeField) -> Double? {
            view.telemetry.metrics.span(holding, metric, now: view.now).map { $0.milliseconds / 1000 }
        }
        vips = view.configuration.vips.map {
            VIP(
                address: $0.address, interface: $0.interface, owner: view.owner.map(view.name),
                lastOwner: view.roles.lastOwner.map(view.name).flatMap { $0.isEmpty ? nil : $0 },
                heldHere: view.core.holdsAddress, sinceSeconds: seconds(view.roles.owner, .ownsMs))
        }
        backends = zip(view.configuration.backends, view.servers.list.panics).map { backend, panic in
            Backend(
                name: backend.name, balance: backend.balance.rawValue, stickCookie: backend.stickCookie?.name,
                servers: [], panic: panic != nil, slowStartMs: backend.slowStartMs == 0 ? nil : backend.slowStartMs,
                outlier: backend.outlier.map { Outlier(errors: $0.errors, statusErrors: $0.countsStatus) })
        }
        (leaderSinceSeconds, nodes) = (seconds(view.roles.leader, .leadsMs), Self.nodes(view))
        (events, eventCounts, logLinesDropped) = (view.log.events, view.log.counts, view.log.linesDropped)
        (unserved, control) = (view.unserved, view.turns.longest)
        configurationFile = view.configuration.source.readPath ?? view.configuration.file
    }

    /// Lets a component add its fields to the entry of each node.
    mutating func updateNodes(_ view: NodeView, _ update: (inout Peer, MemberID) -> Void) {
        for index in nodes.indices {
            if let member = view.member(named: nodes[index].id) { update(&nodes[index], member) }
        }
    }

    private static func nodes(_ view: NodeView) -> [Peer] {
        let leader = view.leader
        let peers = view.peers.map { peer in
            // A crashed leader is replaced before it counts as unreachable.
            let isReplaced = peer.role == .leader && leader != nil && leader != peer.member
            return Peer(
                id: view.name(peer.member), url: view.configuration.statusURL(of: peer.member) + "/",
                alive: peer.isAlive,
                lastHeardMs: peer.sinceLastContact.map { Int($0.milliseconds) }, rttMs: peer.roundTrip?.milliseconds,
                role: (peer.isAlive && !isReplaced ? peer.role?.shown : nil) ?? "unknown", index: peer.applied ?? 0,
                configDigest: peer.configuration.map(hex) ?? "",
                configDiffers: view.configuration.sectionsDiffering(from: peer.sections).map(\.rawValue),
                draining: peer.isDraining, wireVersion: view.core.wireVersion(of: peer.member))
        }
        let own = Peer(
            id: view.node.id, url: view.configuration.statusURL(of: view.me) + "/", alive: true, lastHeardMs: 0,
            rttMs: 0,
            role: view.core.role.shown, index: view.core.appliedIndex, configDigest: view.configuration.digest,
            draining: view.core.isDraining, version: Version.text, wireVersion: view.core.wireVersion(of: view.me))
        return (peers + [own]).sorted { $0.id < $1.id }
    }

    private static func hex(_ value: UInt64) -> String {
        let digits = String(value, radix: 16)
        return String(repeating: "0", count: 16 - digits.count) + digits
    }
}

extension Role {
    /// A pre-candidate is shown as a follower: it only asks whether it could win an election.
    fileprivate var shown: String { (self == .preCandidate ? .follower : self).rawValue }
}

extension Configuration {
    /// Where a node's status port is: `https://10.0.0.11:8084`.
    func statusURL(of member: MemberID) -> String {
        let node = nodes[member.index]
        let host = node.address.contains(":") ? "[\(node.address)]" : node.address
        return "\(status.usesTLS ? "https" : "http")://\(host):\(node.statusPort)"
    }
}
