// MoveRecorder: records when this node takes the VIP, and why it gives it up. The timeline joins the two nodes' events.

import Gossip
import NodeConfiguration
import NodeStatus
import NodeSupport

final class MoveRecorder: Component {
    /// Why this node is handing over.
    private var motive: HandoverMotive?
    private var fenceDiedAt: Instant?
    /// The last owner other than this node, and when it was last heard with the VIP.
    private var watched: (member: MemberID, at: Instant)?

    override func step(_ event: NodeEvent, _ view: NodeView) {
        switch event {
        case .core(.handoverWanted): motive = motive ?? view.core.handoverMotive
        case .fence(.died): fenceDiedAt = view.now
        case .recorded(let event) where event.kind == EventKind.vipAcquired.rawValue:
            motive = nil
            keep(arrival(of: view.me, after: view.roles.lastOther, view), isUrgent: true)
            watched = (view.me, view.now)
        case .recorded(let event) where event.kind == EventKind.vipReleased.rawValue:
            keep(departure(view), isUrgent: true)
            motive = nil
        case .tick:
            // The handover has failed.
            if view.leads, !view.move.isActive { motive = nil }
            watchEarlierVersions(view)
        default: break
        }
    }

    private func arrival(of owner: MemberID, after former: (member: MemberID, at: Instant)?, _ view: NodeView)
        -> KeptEvent
    {
        var event = view.event(.vipAcquired, "", about: view.name(owner))
        event.term = view.core.term
        if let former {
            event.former = view.name(former.member)
            event.gapMs = Int64(former.at.duration(to: view.now).wholeMilliseconds)
            event.reason = guess(about: former.member, lastHeardAt: former.at, view)
        }
        if owner == view.me, view.core.isForced { event.reason = .forced }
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

    /// A node of an earlier version records nothing, so the others record that it took the VIP.
    private func watchEarlierVersions(_ view: NodeView) {
        guard let owner = view.owner, owner == view.leader else { return }
        if let watched, watched.member != owner, view.metrics(of: owner)?[.eventsJournal] == 0 {
            keep(arrival(of: owner, after: watched, view), key: "owner \(view.name(owner)) \(view.core.term)")
        }
        watched = (owner, owner == view.me ? view.now : view.core.lastContactAt(owner) ?? view.now)
    }

    private func departure(_ view: NodeView) -> KeptEvent {
        func released(_ reason: Reason, _ details: String = "") -> KeptEvent {
            view.event(.vipReleased, of: view.me, reason, details)
        }
        let lease = view.configuration.gossip.lease
        if let link = view.lostLink { return released(.linkLost, " on \(link)") }
        if let exit = view.move.exit { return released(exit == .stop ? .stopped : .restarted) }
        if view.configuration.vips.isEmpty { return released(.reconfigured) }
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
        guard view.hasStalled(within: lease), view.lastStall >= lease / 2 else { return released(.noQuorum) }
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
