// Runtime+Flows: tells the peers which connections (flows) this node serves at the VIPs, and as the owner tickles the
// clients of a node that is gone. Control thread: each step does a bounded amount of work, and threads do the rest.

import Gossip
import NodeConfiguration
import NodeFence
import NodeNetlink
import NodeStatus
import Proxy

/// The state of the connection lists.
struct FlowSharing {
    var log = FlowLog()
    /// Each sender is valid for one run of its peer and one of this node.
    var senders: [MemberID: (boots: [UInt64], sender: FlowSender)] = [:]
    let scanner = FlowScanner()
    var isScanning = false
    /// The changes of the last scan that aren't in the log yet.
    var pending: ArraySlice<FlowChange> = []
    /// When the last scan began, and the proxy's connection counters at that time.
    var scanned = (at: Instant(nanoseconds: 0), accepted: 0, open: 0)
    var scanPause = Duration.zero
    /// Since when another node has owned the VIPs and sent this one none of their packets.
    var cutOffAt: Instant?
    var peers = PeerConnections()
    let tickler = Tickler()
    var outbound: OutboundRouting?
    var outboundProblem: String?
    let services = ServiceConnections()
    /// This node fails a leadership check, and doesn't own the VIP.
    var resetsServices = false
    var nextStep = Instant(nanoseconds: 0)
    /// When `elapseFlows` must run. Without it, the loop's other timers suffice.
    var deadline: Instant?
}

extension Runtime {
    private enum FlowTiming {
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

    private static let flowChangesPerStep = 4096

    func elapseFlows(now: Instant) {
        guard now >= flows.nextStep else { return }
        collectFlows(now: now)
        let isSending = sendFlows(now: now)
        tickleLostFlows(now: now)
        let isBusy = isSending || flows.isScanning || !flows.pending.isEmpty
        let pause = isBusy ? FlowTiming.busy : flows.peers.isWatching ? FlowTiming.watching : FlowTiming.idle
        flows.nextStep = now.advanced(by: pause)
        flows.deadline = isBusy ? flows.nextStep : nil
    }

    func receive(_ message: FlowMessage, from member: MemberID, boot peerBoot: UInt64, now: Instant) {
        switch message {
        case .delta(let delta):
            let version = flows.peers.receive(delta, from: member, boot: peerBoot, now: now)
            gossip.send(Bulletin.flows(.received(upTo: version)).encode(), to: member)
        case .received(let version):
            guard flows.senders[member]?.boots == [peerBoot, boot] else { return }
            flows.senders[member]?.sender.acknowledge(upTo: version)
        }
    }

    /// Whether the member's version reads connection lists, and can forward packets for longer than an hour.
    func sharesFlows(_ member: MemberID) -> Bool {
        overview.metrics.whole(of: member.index)?.metrics[.sharesFlows] == 1
    }

    /// The connections that a member serves at the VIPs; nil if that is unknown.
    func vipConnections(of member: MemberID, now: Instant) -> Int? {
        if configuration.vips.isEmpty { return nil }
        if member == me { return flows.log.count }
        guard let row = overview.metrics.whole(of: member.index), row.isFresh(now: now), sharesFlows(member) else {
            return nil
        }
        return Int(clamping: row.metrics[.vipConnections])
    }

    // MARK: This node's connections

    private func collectFlows(now: Instant) {
        if flows.isScanning {
            guard let scan = flows.scanner.take() else { return }
            (flows.isScanning, flows.pending) = (false, scan.changes[...])
            let pause = scan.duration * FlowTiming.scanFactor
            flows.scanPause = min(max(pause, FlowTiming.scanPause.lowerBound), FlowTiming.scanPause.upperBound)
        }
        if !flows.pending.isEmpty {
            flows.log.apply(flows.pending.prefix(Self.flowChangesPerStep))
            flows.pending = flows.pending.dropFirst(Self.flowChangesPerStep)
        } else if core.holdsAddress || core.keepsFlows || canaryPath.serving != nil {
            flows.cutOffAt = nil
            scanIfChanged(now: now)
        } else if flows.log.count > 0 {
            // Without an owner the VIPs may return here, and the connections would continue.
            flows.cutOffAt = isOwnedElsewhere(now) || configuration.vips.isEmpty ? flows.cutOffAt ?? now : nil
            guard let since = flows.cutOffAt, since.duration(to: now) >= FlowTiming.cutOff else { return }
            dataPlane.abandon(vipAddresses)
            flows.isScanning = flows.scanner.start([])
        }
    }

    private func scanIfChanged(now: Instant) {
        let age = flows.scanned.at.duration(to: now)
        guard age >= flows.scanPause else { return }
        let (accepted, open) = (dataPlane.totals[.accepted], dataPlane.connections)
        let hasChanged = open != flows.scanned.open || open > 0 && accepted != flows.scanned.accepted
        // The surplus belongs to other programs, or is still closing. An operator waits for a former owner's count.
        guard hasChanged || core.keepsFlows || flows.log.count > open || age >= FlowTiming.quietScanPause else {
            return
        }
        flows.scanned = (now, accepted, open)
        flows.isScanning = flows.scanner.start(vipAddresses)
    }

    /// - Returns: whether a peer still lacks changes.
    private func sendFlows(now: Instant) -> Bool {
        guard flows.log.version > 0 else { return false }
        let known = gossip.knownBoots
        var isSending = false
        for member in configuration.members where member != me {
            let boots = [known[member.index], boot]
            var sender = flows.senders[member].flatMap { $0.boots == boots ? $0.sender : nil } ?? FlowSender()
            guard sender.isBehind(flows.log), core.isAlive(member, now: now), sharesFlows(member) else { continue }
            for delta in sender.deltas(of: flows.log, now: now) {
                gossip.send(Bulletin.flows(.delta(delta)).encode(), to: member)
            }
            flows.senders[member] = (boots, sender)
            isSending = true
        }
        return isSending
    }

    // MARK: Other nodes' connections

    private func tickleLostFlows(now: Instant) {
        if let problem = flows.tickler.takeProblem() {
            log.log(
                .warning,
                "clients can't be told that their connections are lost (\(problem)); this needs CAP_NET_RAW and the VIP"
            )
        }
        let members = flows.peers.members
        guard !members.isEmpty || flows.peers.isWatching else { return }
        let known = gossip.knownBoots
        for member in members {
            let isServing =
                core.mayServeFlows(member, now: now) || canaryFlags(of: member, now: now).contains(.serving)
            flows.peers.observe(
                member, boot: known[member.index], isServing: isServing, heardAt: core.heardAt(member), now: now)
        }
        if isOwnedElsewhere(now) { return flows.peers.leaveToOwner(now: now) }
        guard core.holdsAddress, !flows.tickler.isBusy, let round = flows.peers.nextRound(now: now) else { return }
        flows.tickler.start(vips: vipAddresses) { [lost = round.flows] in lost.records.map(Flow.init) }
        guard round.rounds == 1, configuration.members.contains(round.member) else { return }
        let name = configuration.nodes[round.member.index].id
        log.log(.info, "resetting the connections that \(name) no longer serves: \(round.flows.count)")
    }
}
