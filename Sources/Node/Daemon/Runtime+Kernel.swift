// Runtime+Kernel: connects kernel forwarding (`KernelForwarder`) with the cluster: it passes on the plan, the ownership and the
// datagrams, and makes a node that lacks flows unfit. Control thread. A cluster without a kernel frontend runs none of it.

import Gossip
import NodeConfiguration
import NodeFirewall
import NodeForwarding
import NodeStatus
import Proxy

struct KernelControl {
    var forwarder: KernelForwarder?
    var plan: ForwardingPlan?
    var report = KernelForwarder.Report()
    /// The plan must be built again.
    var isStale = true
    /// An earlier run has left rules or settings, which an empty plan removes.
    var hasLeftovers = false
    var ownership: (owner: MemberID?, term: UInt64, members: [MemberID])?
    /// When each node, including this one, was last known to be unable to take the flows over.
    var unfitAt: [MemberID: Instant] = [:]
    /// A forwarder that has failed is started again at this time.
    var restartAt = Instant(nanoseconds: 0)

    /// This node's configuration has a kernel frontend.
    var isInUse: Bool { plan?.isEmpty == false }
    var isFit: Bool { !isInUse || report.isFit }
}

extension Runtime {
    /// Call it after `renewSessionLease`.
    func settleKernel(now: Instant) {
        if exchange(&kernel.isStale, with: false) || kernel.isInUse && kernel.plan?.selection != selections.lease.number
        {
            updateKernelPlan(now: now)
        }
        if kernel.forwarder == nil, kernel.isInUse || kernel.hasLeftovers, now >= kernel.restartAt {
            startForwarder(now: now)
        }
        if !kernel.isFit { kernel.unfitAt[me] = now }
        tellKernelOwner(now: now)
    }

    private func updateKernelPlan(now: Instant) {
        guard
            kernel.plan != nil || kernel.hasLeftovers || configuration.frontends.contains(where: \.isForwardedByKernel)
        else { return }
        // The workers of a canary node use the candidate's servers.
        let table =
            canary.candidate == nil
            ? published.table
            : servers.restrict(servers.table(version: 0, isOutHere: isOutHere), to: core.table.selections)
        var plan = ForwardingPlan(
            configuration, vips: configuration.fenceAddresses(on: me), servers: servers, table: table)
        plan.selection = selections.lease.number
        // An equal plan is passed on too: after a reload, only its address lists follow their files.
        kernel.plan = plan
        kernel.forwarder?.use(plan)
        tellFitness(now: now)
    }

    private func startForwarder(now: Instant) {
        guard let plan = kernel.plan else { return }
        (kernel.hasLeftovers, kernel.ownership, kernel.restartAt) = (false, nil, now.advanced(by: .seconds(5)))
        let settings = KernelForwarder.Settings(
            me: me, gate: gateTableName,
            data: configuration.data, inspectFirewall: LocalFirewall.commandToForward)
        do throws(SystemError) {
            let forwarder = try KernelForwarder(settings, plan: plan, dataPlane: dataPlane)
            kernel.forwarder = forwarder
            try reactor.registerForReading(forwarder.descriptor, Token(kind: ControlToken.kernel, slot: 0))
        } catch {
            kernel.report.obstacle = "\(error)"
        }
    }

    /// A leader counts as the owner from its election on, which is before its gate opens.
    func tellKernelOwner(now: Instant) {
        guard let forwarder = kernel.forwarder else { return }
        let (leads, owner, term) = peek { ($0.role == .leader, $0.owner(now: now), $0.term) }
        // A deposed leader keeps the VIP for a moment, in the term that it led.
        let next = (
            owner: leads ? me : owner, term: leads ? term : kernel.ownership?.term ?? 0, members: configuration.members
        )
        guard kernel.ownership.map({ $0 != next }) ?? true else { return }
        kernel.ownership = next
        forwarder.follow(owner: next.owner, term: next.term, members: next.members)
    }

    func takeKernelNews(now: Instant) {
        guard let forwarder = kernel.forwarder else { return }
        let (report, datagrams) = forwarder.take()
        for (payload, member) in datagrams { gossip.send(Bulletin.mirror(payload).encode(), to: member) }
        let before = exchange(&kernel.report, with: report)
        if before.ranking != report.ranking { feed(.informed(report.ranking), now: now) }
        for (member, state) in report.peers where !state.isFit || state.isBlocked { kernel.unfitAt[member] = now }
        if before.selection != report.selection { schedule.noteChange() }
        if report.isFinished {
            reactor.unregister(forwarder.descriptor)
            (kernel.forwarder, kernel.report) = (nil, KernelForwarder.Report())
            kernel.report.obstacle = report.obstacle
            if report.obstacle == nil { kernel.restartAt = now }
            feed(.informed(FlowRanking()), now: now)
        }
        if before.isFit != kernel.report.isFit { tellFitness(now: now) }
    }

    /// This node has given up the VIP, and the new owner doesn't have all of its flows yet.
    func isSendingLastFlows(now: Instant) -> Bool { kernel.report.own.isSending && isOwnedElsewhere(now) }

    // MARK: Status

    private func mirrorState(of member: MemberID) -> MirrorState? {
        !kernel.isInUse ? nil : member == me ? kernel.report.own : kernel.report.peers[member]
    }

    func lacksFlows(_ member: MemberID) -> Bool { mirrorState(of: member)?.isFit == false }

    /// Why a handover to this member would break forwarded connections; nil if it wouldn't.
    func kernelObjection(to member: MemberID, from leader: MemberID) -> String? {
        if mirrorState(of: member)?.isBlocked == true, mirrorState(of: leader)?.isBlocked != true {
            return "it can't forward in the kernel; `triad status` shows the remedy"
        }
        return lacksFlows(member) ? "it is still copying the forwarded connections; try again in a few seconds" : nil
    }

    /// Whether forwarding explains why a member is unfit. Its fitness is gossiped a little after its flows.
    func wasUnfitToForward(_ member: MemberID, now: Instant) -> Bool {
        kernel.unfitAt[member].map { $0.duration(to: now) < .seconds(1) } ?? false
    }

    func kernelFlows(of member: MemberID) -> StatusReport.KernelFlows? {
        mirrorState(of: member).map { StatusReport.KernelFlows(count: $0.count, lagMs: Int($0.lag.milliseconds)) }
    }

    func kernelFacts() -> [any Fact] {
        guard kernel.isInUse else { return [] }
        let report = kernel.report
        return [
            KernelFact(
                obstacle: report.obstacle, warnings: report.warnings + report.flowWarnings,
                copyProblem: report.copyProblem,
                conntrack: report.conntrack, flows: report.own.count, lag: report.own.lag)
        ]
    }
}
