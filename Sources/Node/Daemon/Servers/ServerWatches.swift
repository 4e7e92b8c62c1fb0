// ServerWatches: tells every node how the whole cluster uses a group of servers, and when a drain is complete.
//
//   agreed state ──▶ the same watch on each node ──▶ its data plane acknowledges the table ──▶ it reports to all nodes
//
// A node that no longer chooses the servers can only lose sessions, so its report of none stays true. Kernel flows move
// with the VIP, so each term needs new acknowledgements.

import Gossip
import NodeStatus
import NodeSupport
import Proxy

struct ServerWatch: Equatable {
    enum Requester: CaseIterable { case deploys, evacuations }

    /// Equal on all nodes and never reused, such as a log index.
    var id: UInt64
    var servers: [ServerID]
    /// Resets the remaining sessions.
    var closes = false
    /// Also counts the traffic of the last minute or two before the watch.
    var looksBack = false
}

/// The sum of all nodes' reports about one watch.
struct ServerUsage {
    var traffic = ServerTraffic()
    /// The nodes whose report is missing.
    var awaited: [String] = []
    /// The nodes that have been unreachable for so long that they no longer count.
    var ignored: [String] = []
    var hasQuorum = true

    var sessions: Int { traffic.sessions }
    var isComplete: Bool { hasQuorum && awaited.isEmpty }
    var isDrained: Bool { isComplete && sessions == 0 }
}

struct ServerWatchState {
    fileprivate(set) var closing: Set<String> = []
    fileprivate var reports: [UInt64: [MemberID: (report: UsageReport, at: Instant)]] = [:]
}

final class ServerWatches: Component {
    private static let interval = Duration.milliseconds(200)
    private static let snapshotInterval = Duration.seconds(60)

    private struct Running {
        let watch: ServerWatch
        let names: [String]
        let start: ServerTraffic
        /// The `selectionNumber` that the data plane must acknowledge.
        var number: Int
        var acknowledged = 0
    }

    private let dataPlane: any DataPlaneDriver
    private let task: BackgroundTask<[String: ServerTraffic]>
    @Output private var state: ServerWatchState
    private var wanted: [ServerWatch.Requester: [ServerWatch]] = [:]
    private var running: [Running] = []
    private var role = (term: UInt64(0), leads: false)
    private var reportAt = Instant(nanoseconds: 0)
    /// All servers' counters at the last two full minutes of this node's uptime.
    private var snapshots: (older: [String: ServerTraffic], newer: [String: ServerTraffic]) = ([:], [:])
    private var snapshotAt: Instant?

    init(_ dataPlane: any DataPlaneDriver, _ tasks: any WorkRunner, _ output: Output<ServerWatchState>) {
        (self.dataPlane, task, _state) = (dataPlane, BackgroundTask("server traffic", on: tasks), output)
    }

    override func deadline(now: Instant) -> Instant? { running.isEmpty ? nil : reportAt }

    override func step(_ event: NodeEvent, _ view: NodeView) {
        switch event {
        case .watchServers(let watches, let requester) where watches != wanted[requester, default: []]:
            wanted[requester] = watches
            adoptWatches(view)
        case .bulletin(.usage(let reports), let sender, _):
            for report in reports { state.reports[report.watch]?[sender] = (report, view.now) }
        case .tick where !running.isEmpty:
            if role != (view.core.term, view.leads) {
                role = (view.core.term, view.leads)
                for index in running.indices { running[index].number = view.selectionNumber + 1 }
                state.reports = state.reports.mapValues { _ in [:] }
                announce(.syncDataPlane)
            }
            if view.now >= reportAt { report(view) }
        case .secondElapsed: takeSnapshot(view)
        default: break
        }
    }

    private func adoptWatches(_ view: NodeView) {
        let known = Dictionary(running.map { ($0.watch.id, $0) }) { first, _ in first }
        var reports = ServerWatchState().reports
        running = ServerWatch.Requester.allCases.flatMap { wanted[$0] ?? [] }.map { watch in
            let kept = known[watch.id].flatMap { $0.watch == watch ? $0 : nil }
            reports[watch.id] = kept == nil ? [:] : state.reports[watch.id]
            if let kept { return kept }
            let names = watch.servers.map(\.description)
            let start = watch.looksBack ? names.compactMap { snapshots.older[$0] } : dataPlane.traffic(of: names)
            return Running(watch: watch, names: names, start: start.sum, number: view.selectionNumber + 1)
        }
        (state.reports, state.closing) = (reports, Set(running.filter(\.watch.closes).flatMap(\.names)))
        announce(.syncDataPlane)
    }

    private func report(_ view: NodeView) {
        reportAt = view.now.advanced(by: Self.interval)
        var reports: [UsageReport] = []
        for (index, entry) in running.enumerated() where dataPlane.acknowledgedLease >= entry.number {
            // Only the leader's kernel forwards.
            if view.leads, !view.kernel.enforces(selection: entry.number) { continue }
            // The kernel reports a flow only after its handshake, so the first report waits for one more interval.
            if assign(entry.number, to: &running[index].acknowledged) { continue }
            let traffic = dataPlane.traffic(of: entry.names).sum.since(entry.start)
            if entry.watch.closes, traffic.sessions > 0 { dataPlane.closeSessions(on: entry.names) }
            let report = UsageReport(watch: entry.watch.id, term: role.term, traffic)
            state.reports[report.watch]?[view.me] = (report, view.now)
            reports.append(report)
        }
        for start in stride(from: 0, to: reports.count, by: UsageReport.perDatagram) {
            send(.usage(Array(reports[start...].prefix(UsageReport.perDatagram))), to: view.otherMembers)
        }
        emit(.needsTick)
    }

    private func takeSnapshot(_ view: NodeView) {
        if let fresh = task.take() { announce(.discard(exchange(&snapshots, with: (snapshots.newer, fresh)).older)) }
        guard (snapshotAt ?? view.startedAt).duration(to: view.now) >= Self.snapshotInterval else { return }
        snapshotAt = view.now
        task.start { [dataPlane, list = view.servers.list] in
            let names = list.backends.joined().map(\.name)
            return Dictionary(zip(names, dataPlane.traffic(of: names))) { first, _ in first }
        }
    }
}

extension [ServerTraffic] {
    fileprivate var sum: ServerTraffic { reduce(ServerTraffic()) { $0.adding($1) } }
}

extension NodeView {
    func usage(of watch: UInt64) -> ServerUsage {
        var usage = ServerUsage(hasQuorum: hasQuorum && leader != nil)
        // As long as a backend with `balance: "single"` waits for a node.
        let grace = configuration.gossip.lease + .milliseconds(3_250)
        for member in members where !isWitness(member) {
            if let (report, at) = serverWatches.reports[watch]?[member], report.term == core.term, isFresh(at) {
                usage.traffic = usage.traffic.adding(report.traffic)
            } else if isAlive(member) || (core.lastContactAt(member) ?? startedAt).duration(to: now) < grace {
                usage.awaited.append(name(member))
            } else {
                usage.ignored.append(name(member))
            }
        }
        return usage
    }
}
