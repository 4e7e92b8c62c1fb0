// ContainerReports: changes the agreed containers, for agents, for operators and as time passes. One job runs at a time.
//
//   queued ──▶ worked out in the background (`InventoryJob`) ──▶ written, page by page ──▶ answered

import Gossip
import NodeAdminAPI
import NodeCertificates
import NodeConfiguration
import NodeContainers
import NodeStatus
import NodeSupport
import Proxy

final class ContainerReports: Component {
    private enum Limit {
        static let queued = 64
        /// Three of an agent's reports.
        static let silence = Duration.seconds(30)
        static let sweepInterval = Duration.seconds(60)
        /// The containers outlast the `docker` section for this long, so that a rollback finds them.
        static let retention = Duration.seconds(3_600)
    }

    private let port: any StatusPortDriver
    private let task: BackgroundTask<InventoryJob.Outcome>
    private var queue: ArraySlice<(work: InventoryJob.Work, ticket: AdminTicket?)> = []
    private var ticket: AdminTicket?
    private var writing: InventoryJob.Outcome?
    /// The latest report of each host, since this node became the leader.
    private var heard: [SocketAddress: (stamp: InventoryJob.Stamp, at: Instant)] = [:]
    private var leadsSince: Instant?
    private var configuredAt: Instant
    private var nextSweep: Instant

    init(_ drivers: Drivers) {
        (port, task) = (drivers.statusPort, BackgroundTask("inventory", on: drivers.tasks))
        (configuredAt, nextSweep) = (drivers.clock.now, drivers.clock.now)
    }

    override func step(_ event: NodeEvent, _ view: NodeView) {
        switch event {
        case .request(.docker(let body), let ticket):
            enqueue(.report(body, ticket.scope, port.origin(of: ticket)), ticket)
        case .request(.forgetContainers(let name, let hasConsent), let ticket):
            enqueue(.forget(name, hasConsent: hasConsent), ticket)
        case .core(.serverChanged(let id)) where id.backend.hasPrefix(Inventory.backendPrefix):
            if view.table[id]?.health == .down { nextSweep = view.now }
        case .configurationChanged(.file): nextSweep = view.now
        case .secondElapsed:
            if view.configuration.docker != nil { configuredAt = view.now }
            if view.maintainsDocuments { leadsSince = leadsSince ?? view.now } else { (leadsSince, heard) = (nil, [:]) }
            if !silentHosts(view).isEmpty { nextSweep = view.now }
        case .documentWritten(_, .containers, let result):
            if case .failure(let error) = result { writing = InventoryJob.Outcome(.admin(503, "\(error); try again")) }
            writeNext()
        case .tick:
            if let outcome = task.take() {
                if let (host, stamp) = outcome.heard { heard[host] = (stamp, view.now) }
                writing = outcome
                writeNext()
            }
            if writing == nil, !task.isPending, !isChangingAddress(view) { startNext(view) }
        default: break
        }
    }

    private func enqueue(_ work: InventoryJob.Work, _ ticket: AdminTicket) {
        if queue.count < Limit.queued { queue.append((work, ticket)) } else { emit(.respond(ticket, .busy)) }
    }

    /// A single node takes its file's new address a moment after `triad apply`. Reports wait for that, because an agent
    /// keeps the first address that it is told.
    private func isChangingAddress(_ view: NodeView) -> Bool {
        guard !queue.isEmpty, view.file.nodes.count == 1, view.configuration.members.count == 1 else { return false }
        let listed = view.file.nodes[0]
        let current = view.configuration.nodes[view.me.index]
        let canListen = view.addressFact == nil
        return listed.id == current.id && listed.address != current.address && canListen
    }

    private func startNext(_ view: NodeView) {
        guard let (work, ticket) = sweep(view).map({ ($0, nil) }) ?? queue.dequeue() else { return }
        var job = InventoryJob(
            view.configuration, view.table.documents.published, keys: view.documentKeys, known: view.containers)
        job.me = view.me
        job.leader = view.leader
        job.leads = view.maintainsDocuments
        job.wallMs = view.wallMs
        job.stamps = heard.mapValues(\.stamp)
        self.ticket = ticket
        if !task.start({ [job] in job.run(work) }), let ticket { emit(.respond(ticket, .busy)) }
    }

    private func writeNext() {
        if let change = writing?.changes.popFirst() { return announce(.writeDocument(change, .containers)) }
        if let outcome = writing.take(), let ticket { emit(.respond(ticket, outcome.response)) }
    }

    /// The leader's own job, if it is due.
    private func sweep(_ view: NodeView) -> InventoryJob.Work? {
        guard view.now >= nextSweep, !view.containers.isEmpty, view.maintainsDocuments else { return nil }
        nextSweep = view.now.advanced(by: Limit.sweepInterval)
        let list = view.servers.list
        // Containers with random names would fill the server table.
        let unused = view.table.records.filter {
            $0.id.backend.hasPrefix(Inventory.backendPrefix) && $0.address == nil && list.position(of: $0.id) == nil
        }
        if !unused.isEmpty { feed(.locate(unused.map { LocatedServer($0.id, address: nil) })) }
        if view.configuration.docker == nil {
            return configuredAt.duration(to: view.now) > Limit.retention ? .clear : nil
        }
        let down = list.backends.suffix(view.configuration.discovery.sites.backends.count).joined().filter {
            $0.health == .down
        }
        return .sweep(
            silent: silentHosts(view),
            failed: Dictionary(down.map { ($0.address, Int($0.sinceMs)) }, uniquingKeysWith: max))
    }

    /// The hosts that have fallen silent, each with the time of its last report.
    private func silentHosts(_ view: NodeView) -> [SocketAddress: Int] {
        guard let leadsSince, view.configuration.docker != nil else { return [:] }
        return view.containers.hosts.compactMapValues { host in
            let age = (heard[host.address]?.at ?? leadsSince).duration(to: view.now)
            return !host.isSilent && age > Limit.silence ? Int(view.wallMs) - age.wholeMilliseconds : nil
        }
    }
}
