// ReplyRouting: runs `ReplyPolicy` in the background while a VIP has `vip.routes`, and keeps its result. `AbilityReports` polls it
// once a second.

import Gossip
import NodeFence
import NodeStatus
import NodeSupport
import Proxy

final class ReplyRouting {
    private let machine: any Machine
    private let keeping: BackgroundTask<ReplyPolicy.Outcome>
    /// Whether the kernel follows all routes; nil if there are none, or if it can't be asked.
    private(set) var followsRoutes: Bool?
    private var rejections: [ReplyPolicy.Rejection] = []
    /// The VIPs of the last run. When none has routes any more, one further run cleans up.
    private var routed: [FenceAddress] = []
    private var problem: String?

    init(_ drivers: Drivers) {
        machine = drivers.machine
        keeping = BackgroundTask("reply policy", on: drivers.tasks)
    }

    func poll(_ view: NodeView) {
        let vips = view.isWitness(view.me) ? [] : view.vips.addresses.filter { !$0.routes.isEmpty }
        if vips.isEmpty, routed.isEmpty { return }
        if keeping.start({ [policy = machine.replyPolicy] in policy.keep(vips) }) { routed = vips }
    }

    /// Adopts the result of a finished run.
    /// - Returns: why an override can't be installed, once.
    func collect() -> String? {
        guard let outcome = keeping.take() else { return nil }
        rejections = outcome.rejections
        let isKnown = !rejections.isEmpty || outcome.isComplete && !routed.isEmpty
        followsRoutes = isKnown ? rejections.isEmpty : nil
        return assign(outcome.problem, to: &problem) ? problem : nil
    }

    /// The comparison of the nodes names only a fault that another node doesn't have. This fact covers the rest.
    func fact(_ view: NodeView) -> RejectedRepliesFact? {
        guard let first = rejections.first,
            !view.core.missingAbilities(of: view.me, now: view.now).contains(.vipRoutes)
        else { return nil }
        return RejectedRepliesFact(
            node: view.node.id, vip: first.vip.host, destination: first.destination.description,
            ownsVIP: view.core.holdsAddress)
    }
}
