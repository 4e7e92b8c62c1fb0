// FlowSharing: tells the peers which connections (flows) this node serves at the VIPs, and as the owner tickles the
// clients of a node that is gone. Each step does a bounded amount of work.

import Gossip
import NodeNetlink
import NodeStatus
import NodeSupport
import Proxy

final class FlowSharing: Component {
    private enum Timing {
        /// The pause between steps while changes are being sent, while a peer has connections, and otherwise.
        static let busy: Duration = .milliseconds(10)
        static let watching: Duration = .milliseconds(50)
        static let idle: Duration = .milliseconds(250)
        /// The pause between scans is this multiple of a scan's duration, within the range.
        static let scanFactor = 50
        static let scanPause = Duration.milliseconds(750)...Duration.seconds(5)
        /// Only a scan finds the connections of other programs that use the VIPs.
        static let quietScanPause: Duration = .seconds(30)
        /// A node that is cut off from its clients for this long closes their connections. The owner has tickled them.
        static let cutOff: Duration = .seconds(3)
    }

    /// The most reports of workers, and the most entries of a scan, that one step handles.
    private static let reportsPerStep = 2048
    private static let scannedPerStep = 4096

    private let dataPlane: any DataPlaneDriver
    private let table: any ConnectionTable
    private let scanning: BackgroundTask<[FlowRecord]?>
    private let tickling: BackgroundTask<String?>
    private var flows = FlowList()
    private var wantsReports = false
    /// Each sender is valid for one run of its peer and one of this node.
    private var senders: [MemberID: (boots: [UInt64], sender: FlowSender)] = [:]
    /// When the last scan began, and the proxy's connection counters at that time.
    private var scanned = (at: Instant(nanoseconds: 0), accepted: 0, open: 0)
    private var scanPause = Duration.zero
    /// This node has given up the VIPs since the last scan began. Its drain must start with a current count.
    private var hasYielded = false
    /// This node has served the VIPs since it last emptied its list.
    private var hasServed = false
    /// Since when another node has owned the VIPs and sent this one none of their packets.
    private var cutOffAt: Instant?
    private var peers = PeerConnections()
    private var lastStep = Instant(nanoseconds: 0)
    private var nextStep = Instant(nanoseconds: 0)
    private var isBusy = false

    init(_ drivers: Drivers) {
        (dataPlane, table) = (drivers.dataPlane, drivers.connections)
        (scanning, tickling) = (
            BackgroundTask("flows", on: drivers.tasks), BackgroundTask("tickles", on: drivers.tasks)
        )
    }

    override func deadline(now: Instant) -> Instant? { isBusy ? nextStep : nil }

    override func step(_ event: NodeEvent, _ view: NodeView) {
        switch event {
        case .tick:
            if assign(!view.configuration.vips.isEmpty, to: &wantsReports) {
                dataPlane.setReportingConnections(wantsReports)
            }
            if let result = scanning.take() {
                let pause = scanned.at.duration(to: view.now) * Timing.scanFactor
                scanPause = min(max(pause, Timing.scanPause.lowerBound), Timing.scanPause.upperBound)
                if let result { flows.endScan(found: result) }
                nextStep = view.now
            }
            guard view.now >= nextStep else { return }
            lastStep = view.now
            let hadReports = takeReports(view)
            if !scanning.isPending { collect(view) }
            isBusy = sendChanges(view) || hadReports || flows.isMerging
            tickleLostFlows(view)
            nextStep = view.now.advanced(by: isBusy ? Timing.busy : peers.isWatching ? Timing.watching : Timing.idle)
        case .ready(.workers) where wantsReports:
            nextStep = min(nextStep, lastStep.advanced(by: Timing.busy))
            isBusy = true
        case .core(.yield): (hasYielded, nextStep) = (true, view.now)
        case .bulletin(.flows(.delta(let delta)), let member, let boot):
            send(.flows(.received(upTo: peers.receive(delta, from: member, boot: boot, now: view.now))), to: [member])
        case .bulletin(.flows(.received(let version)), let member, let boot):
            if senders[member]?.boots == [boot, view.boot] { senders[member]?.sender.acknowledge(upTo: version) }
        default: break
        }
    }

    override func addMetrics(to row: inout NodeRow, _ view: NodeView) {
        row[.vipConnections] = UInt64(flows.scannedCount)
    }

    override func addStatus(to report: inout StatusReport, _ view: NodeView) {
        if view.configuration.vips.isEmpty { return }
        report.updateNodes(view) { node, member in
            let reported = view.freshMetrics(of: member)?[.vipConnections]
            node.vipConnections = member == view.me ? flows.scannedCount : reported.map { Int(clamping: $0) }
        }
    }

    // MARK: This node's connections

    /// Packets for the VIPs reach this node.
    private func isServing(_ view: NodeView) -> Bool {
        view.core.holdsAddress || view.core.keepsFlows || view.canaryPath.serving != nil
    }

    /// - Returns: whether there were any, so that more may be waiting.
    private func takeReports(_ view: NodeView) -> Bool {
        let reachesClients = isServing(view)
        if reachesClients { hasServed = true }
        let reports = dataPlane.drainConnectionReports(limit: Self.reportsPerStep)
        if reports.isEmpty { return false }
        // Otherwise another program has put the address on this machine, and the connections are not the cluster's.
        guard hasServed else { return true }
        let vips = view.vips.hosts
        for report in reports where vips.contains(where: { $0.hasSameHost(as: report.local) }) {
            if report.isOpen {
                flows.insert(FlowRecord(report))
            } else if reachesClients {
                // A client that can't get the FIN still needs its tickle.
                flows.remove(FlowRecord(report))
            }
        }
        return true
    }

    private func collect(_ view: NodeView) {
        if flows.isMerging {
            flows.continueMerge(limit: Self.scannedPerStep)
        } else if isServing(view) {
            cutOffAt = nil
            scanIfDue(view)
        } else if hasServed {
            // Without an owner the VIPs may return here, and the connections would continue.
            cutOffAt = view.isOwnedElsewhere || view.configuration.vips.isEmpty ? cutOffAt ?? view.now : nil
            guard let cutOffAt, cutOffAt.duration(to: view.now) >= Timing.cutOff else { return }
            if flows.log.count > 0 { dataPlane.abandon(view.vips.hosts) }
            hasServed = false
            flows.beginScan()
            flows.endScan(found: [])
        }
    }

    private func scanIfDue(_ view: NodeView) {
        let age = scanned.at.duration(to: view.now)
        guard age >= scanPause || hasYielded else { return }
        let accepted = dataPlane.totals[.accepted]
        let open = dataPlane.connections
        let hasChanged = open != scanned.open || accepted != scanned.accepted
        // The surplus belongs to other programs, or is still closing.
        let hasSurplus = max(flows.log.count, flows.scannedCount) > open
        // An operator waits for a former owner's count.
        guard hasChanged || hasSurplus || view.core.keepsFlows || age >= Timing.quietScanPause else { return }
        scanned = (view.now, accepted, open)
        hasYielded = false
        flows.beginScan()
        scanning.start { [table, scope = view.connectionScope] in table.flows(in: scope) }
    }

    /// - Returns: whether a peer still lacks changes.
    private func sendChanges(_ view: NodeView) -> Bool {
        guard flows.log.version > 0 else { return false }
        var isSending = false
        for member in view.otherMembers where view.isAlive(member) {
            let boots = [view.boots[member.index], view.boot]
            var sender = senders[member].flatMap { $0.boots == boots ? $0.sender : nil } ?? FlowSender()
            guard sender.isBehind(flows.log) else { continue }
            for delta in sender.deltas(of: flows.log, now: view.now) { send(.flows(.delta(delta)), to: [member]) }
            (senders[member], isSending) = ((boots, sender), true)
        }
        return isSending
    }

    // MARK: Other nodes' connections

    private func tickleLostFlows(_ view: NodeView) {
        if case let error?? = tickling.take() {
            log(.warning, "the connections can't be reset, so their clients hang: \(error)")
        }
        let (members, now) = (peers.members, view.now)
        guard !members.isEmpty || peers.isWatching else { return }
        for member in members {
            let isServing = view.core.mayServeFlows(member, now: now) || view.canaryFlags(of: member).contains(.serving)
            peers.observe(
                member, boot: view.boots[member.index], isServing: isServing,
                lastContactAt: view.core.lastContactAt(member),
                now: now)
        }
        if view.isOwnedElsewhere { return peers.leaveToOwner(now: now) }
        guard view.core.holdsAddress, !tickling.isPending, let round = peers.nextRound(now: now) else { return }
        tickling.start { [table, lost = round.flows, vips = view.vips.hosts] in
            table.tickle(lost.records.map(Flow.init), from: vips)
        }
        guard round.rounds == 1, view.members.contains(round.member) else { return }
        log(.info, "resetting the connections that \(view.name(round.member)) no longer serves: \(round.flows.count)")
    }
}

extension FlowRecord {
    fileprivate init(_ report: ConnectionReport) {
        func endpoint(_ end: SocketAddress) -> Endpoint { Endpoint(high: end.high, low: end.low, port: end.port) }
        self.init(client: endpoint(report.remote), vip: endpoint(report.local), isIPv6: report.local.isIPv6)
    }
}
