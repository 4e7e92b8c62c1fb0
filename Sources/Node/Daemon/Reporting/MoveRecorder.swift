// MoveRecorder: records when this node takes the VIP, and why it gives it up. The timeline joins the two nodes' events.

import Gossip
import NodeConfiguration
import NodeStatus
import NodeSupport

final class MoveRecorder: Component {
    /// Why this node is handing over.
    private var motive: HandoverMotive?
    private var fenceDiedAt: Instant?
    /// This node has the VIP by force, or has yet to release it to the elected leader.
    private var holdsByForce = false

    override func step(_ event: NodeEvent, _ view: NodeView) {
        switch event {
        case .core(.handoverWanted): motive = motive ?? view.core.handoverMotive
        case .core(.log(let note)) where note.kind == .forced:
            if view.core.isForced { holdsByForce = true } else { keep(view.event(.admin, note.text)) }
        case .fence(.died): fenceDiedAt = view.now
        case .vipAcquired(let move):
            motive = nil
            if let move { logMove(move, view) }
            keep(arrival(after: move, view), isUrgent: true)
        case .vipReleased:
            keep(departure(view), isUrgent: true)
            motive = nil
            holdsByForce = view.core.isForced
        case .tick:
            if view.leads { holdsByForce = view.core.isForced }
            // The handover has failed.
            if view.leads, !view.move.isActive { motive = nil }
        default: break
        }
    }

    private func logMove(_ move: RoleHistory.Move, _ view: NodeView) {
        let from = view.name(move.from)
        let gap = JSONWriter.text(move.gap.milliseconds, decimals: 0)
        record(.vipMoved, "\(from) → \(view.node.id): \(gap)ms after \(from) was last heard with the VIP", about: .vip)
    }

    private func arrival(after move: RoleHistory.Move?, _ view: NodeView) -> KeptEvent {
        var event = view.event(.vipAcquired, "", about: view.name(view.me))
        event.term = view.core.term
        if let move {
            event.former = view.name(move.from)
            event.gapMs = Int64(move.gap.wholeMilliseconds)
            event.reason = guess(about: move.from, lastHeardAt: move.lastHeardAt, view)
        }
        if view.core.isForced { event.reason = .forced }
        return event
    }

    /// What this node can tell about a former owner that has yet to give its reason.
    private func guess(about former: MemberID, lastHeardAt: Instant, _ view: NodeView) -> Reason {
        let hasHandedOver = view.telemetry.peerEvents.events.contains {
            $0.kind == EventKind.handover.rawValue && $0.node == view.name(former) && view.wallMs - $0.atMs < 5_000
        }
        if hasHandedOver { return .unknown }
        let hasExited = view.roles.exits[former].map { $0 >= lastHeardAt } ?? false
        return hasExited ? .killed : .unreachable
    }

    /// A lost link explains any other fault, but no planned move: it may only be on probation.
    private func departure(_ view: NodeView) -> KeptEvent {
        let event = apparentDeparture(view)
        guard event.reason?.isPlanned != true, let link = view.lostLink else { return event }
        return view.event(.vipReleased, of: view.me, .linkLost, " on \(link)")
    }

    private func apparentDeparture(_ view: NodeView) -> KeptEvent {
        func released(_ reason: Reason, _ details: String = "") -> KeptEvent {
            view.event(.vipReleased, of: view.me, reason, details)
        }
        func reconfigured(_ text: String) -> KeptEvent {
            var event = released(.reconfigured)
            event.text = text
            return event
        }
        let lease = view.configuration.gossip.lease
        if let exit = view.move.exit { return released(exit == .stop ? .stopped : .restarted) }
        if view.configuration.vips.isEmpty { return released(.reconfigured) }
        if holdsByForce, !view.core.isForced, view.leader != nil { return released(.quorumRestored) }
        if !view.roster.votes(view.me) { return reconfigured("was removed from the cluster") }
        if view.isWitness(view.me) { return reconfigured("became a node that only votes (`votesOnly`)") }
        switch motive {
        case .requested: return released(view.isEvacuated(view.me) ? .evacuated : .requested)
        case .priority: return released(.priority)
        case .unfit(let faults):
            return view.isEvacuated(view.me) ? released(.evacuated) : released(.unfit, ": \(faults)")
        case .failedCheck:
            return released(.checkFailed, view.failedCheck(of: view.me).map { ": \($0.name)" } ?? "")
        case .missingVIP: return released(.vipFailed)
        case nil: break
        }
        if fenceDiedAt.map({ $0.duration(to: view.now) <= lease }) == true { return released(.fenceDied) }
        guard view.hasStalled(within: lease), view.lastStall >= lease / 2 else {
            // A single node has no peers to lose.
            return released(view.members.count == 1 ? .stalled : .noQuorum)
        }
        // The fence removed the VIP while this process couldn't run.
        var event = released(.stalled, view.stallDetails)
        event.atMs -= Int64(max(.zero, view.lastStall - lease).wholeMilliseconds)
        return event
    }
}

extension NodeView {
    /// The interface of the first VIP that has no link.
    var lostLink: String? {
        configuration.vips.indices.first { LinkFault.at($0, of: linkFaults(of: me)) != nil }.map {
            configuration.interface(of: configuration.vips[$0], on: me.index)
        }
    }

    var stallDetails: String { " for \(StatusText.age(lastStall.wholeMilliseconds)) (frozen, or starved of CPU)" }
}
