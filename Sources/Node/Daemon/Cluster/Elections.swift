// Elections: counts elections and moves, and carries out `triad force-leader`.

import NodeAdminAPI
import NodeStatus
import NodeSupport

final class Elections: Component {
    private var counters = StatusReport.Elections()
    private var led = false

    override func step(_ event: NodeEvent, _ view: NodeView) {
        if assign(view.leads, to: &led), view.leads { counters.won += 1 }
        switch event {
        case .request(.forceLeader(let node), let ticket): force(node, ticket, view)
        case .fence(.dropped(_, _, .expired)) where view.leads: counters.leaseLapses += 1
        case .core(.log(let note)):
            switch note.kind {
            case .termStarted: counters.campaigns += 1
            case .leaderElected: counters.leaderChanges += 1
            case .handover: counters.handovers += 1
            case .vipAcquired: counters.vipAcquisitions += 1
            case .vipReleased: counters.vipLosses += 1
            case .vipFailed: counters.fenceFailures += 1
            default: break
            }
        default: break
        }
    }

    /// There is no quorum to relay the request, so it must be sent to the last surviving node itself.
    private func force(_ node: String, _ ticket: AdminTicket, _ view: NodeView) {
        guard let member = view.member(named: node) else {
            return respond(ticket, 404, "there is no node \(node); the nodes are \(view.configuration.memberNames)")
        }
        guard member == view.me else {
            let url = view.configuration.statusURL(of: member)
            return respond(ticket, 409, "this is \(view.node.id); send the command to \(node) itself: --url \(url)")
        }
        if let problem = view.core.forceProblem(now: view.now) { return respond(ticket, 409, problem) }
        let awaited = view.core.hasMajority(now: view.now) ? view.core.awaitedFounders(now: view.now) : []
        feed(.forceLeader)
        respond(
            ticket, 200,
            awaited.isEmpty
                ? "\(node) takes the VIP without a majority, and keeps it until the cluster has elected a leader"
                : "the new cluster begins without \(awaited.map(view.name).joined(separator: " and "))")
    }

    override func addStatus(to report: inout StatusReport, _ view: NodeView) {
        (report.elections, report.forced) = (counters, view.core.isForced)
        report.leaseRemainingMs = Int(view.core.leaseRemaining(now: view.now)?.milliseconds ?? 0)
        report.leaseMs = Int(view.configuration.gossip.lease.milliseconds)
    }

    override func addFacts(to situation: inout Situation, _ view: NodeView) {
        for absent in view.core.heldBack(now: view.now) {
            situation.facts.append(
                AbsenceFact(
                    node: view.name(absent.member), losses: absent.losses, waitSeconds: absent.wait.wholeSeconds))
        }
    }
}
