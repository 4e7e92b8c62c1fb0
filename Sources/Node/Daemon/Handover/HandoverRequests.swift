// HandoverRequests: checks an operator's `triad handover`, repeats it to the leader, and responds when the VIP has moved.

import Gossip
import NodeAdminAPI
import NodeRollout

final class HandoverRequests: Component {
    private struct Request {
        let ticket: AdminTicket
        let target: MemberID?
        let from: MemberID
        let deadline: Instant
        var repeatAt: Instant
        /// Another node has led since.
        var hasMoved = false
    }

    private var requests: [Request] = []

    override func deadline(now: Instant) -> Instant? { requests.lazy.map { min($0.repeatAt, $0.deadline) }.min() }

    override func step(_ event: NodeEvent, _ view: NodeView) {
        switch event {
        case .request(.handover(let node), let ticket):
            let target = node.flatMap(view.member(named:))
            if let node, target == nil {
                return respond(ticket, 404, "there is no node \(node); the nodes are \(view.configuration.memberNames)")
            }
            guard let leader = view.leader else { return respond(ticket, 503, "there is no leader to hand over now") }
            if let objection = objection(from: leader, to: target, view) { return respond(ticket, 409, objection) }
            let deadline = view.now.advanced(by: view.configuration.timeouts.drain + .seconds(3))
            requests.append(
                Request(ticket: ticket, target: target, from: leader, deadline: deadline, repeatAt: view.now))
        case .tick where !requests.isEmpty: requests = requests.compactMap { advance($0, view) }
        default: break
        }
    }

    /// - Returns: nil when the request has its response.
    private func advance(_ before: Request, _ view: NodeView) -> Request? {
        var request = before
        let (leader, former) = (view.leader, view.name(request.from))
        if let leader, leader != request.from { request.hasMoved = true }
        if let leader, leader != request.from, view.configuration.vips.isEmpty || view.owner == leader {
            if let target = request.target, target != leader {
                let cause = "\(view.name(target)) couldn't take over; see its events"
                respond(request.ticket, 503, "\(view.name(leader)) leads now: \(cause)")
            } else {
                respond(request.ticket, 200, "\(view.name(leader)) leads now")
            }
        } else if request.hasMoved, leader == request.from {
            // Another request would move the VIP back and forth until the deadline.
            let text = "\(former) leads again: the node that took over couldn't get the VIP; see its events"
            respond(request.ticket, 503, text)
        } else if view.now >= request.deadline {
            respond(request.ticket, 503, "\(former) still leads: no node took over in time; see its events")
        } else {
            guard view.now >= request.repeatAt else { return request }
            request.repeatAt = view.now.advanced(by: .milliseconds(250))
            if leader == request.from { feed(.requestHandover(to: request.target)) }
            return request
        }
        return nil
    }

    private func objection(from leader: MemberID, to target: MemberID?, _ view: NodeView) -> String? {
        if let target {
            if target == leader { return "\(view.name(leader)) is already the leader" }
            if view.isWitness(target) { return "\(view.name(target)) only votes (votesOnly): it never owns the VIP" }
            if let reason = inability(of: target, leader, view) {
                return "\(view.name(target)) can't take over: \(reason)"
            }
        }
        return futility(from: leader, to: target, view)
            ?? (view.leads ? view.core.handoverProblem(to: target, now: view.now) : nil)
    }

    private func inability(of target: MemberID, _ leader: MemberID, _ view: NodeView) -> String? {
        if !view.isAlive(target) { return "it is unreachable" }
        if view.hasBlockedPorts(target, within: PortProbes.tick * 2), !view.hasBlockedPorts(leader) {
            return "clients couldn't reach a frontend's port there; `triad status` shows the remedy"
        }
        if view.cannotForward(target), !view.cannotForward(leader) {
            return "it can't forward in the kernel; `triad status` shows the remedy"
        }
        return view.lacksFlows(target)
            ? "it is still copying the forwarded connections; try again in a few seconds" : nil
    }

    /// Why the handover would be undone at once, or would bring back an old configuration.
    private func futility(from leader: MemberID, to target: MemberID?, _ view: NodeView) -> String? {
        guard view.failedCheck(of: leader) == nil else { return nil }
        let candidates = view.possibleOwners.filter { $0 != leader && (target == nil || $0 == target) }
        let isLeaderCurrent = revisionProblem(of: leader, view) == nil
        let reasons = candidates.compactMap { member -> String? in
            if view.isEvacuated(member) { return "\(view.name(member)) can't take over: it is evacuated" }
            let check = view.failedCheck(of: member).map { "it fails the check \($0.summary)" }
            let revision = isLeaderCurrent ? revisionProblem(of: member, view) : nil
            // If each node lacks something that the other has, only the operator knows which matters more.
            let isChoice = target != nil && !view.core.isFitter(leader, than: member, now: view.now)
            let reason = check ?? revision ?? (isChoice ? nil : view.handicap(of: member, unlike: leader))
            return reason.map { "\(view.name(member)) can't take over: \($0)" }
        }
        return reasons.isEmpty || reasons.count < candidates.count ? nil : reasons.joined(separator: "; ")
    }

    /// Why the member doesn't use the agreed revision or state.
    private func revisionProblem(of member: MemberID, _ view: NodeView) -> String? {
        let hasDiverged =
            member == view.me ? view.hasDiverged : view.problems(of: member).contains { $0.id.kind == .stateDiffers }
        if hasDiverged { return "its state differs from the cluster's; `triad status` shows the remedy" }
        if member == view.me { return view.revisionProblem }
        return view.problems(of: member).first { $0.id.kind == .revisionUnused }?.text
            .replacing(" isn't used here: ", with: " isn't used there: ")
    }
}
