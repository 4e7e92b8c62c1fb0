// SurvivorFact: the cluster has a quorum, but `leadership.withoutQuorum` wouldn't work if it lost that.

package import Gossip
import NodeConfiguration
import NodeSupport

package struct SurvivorFact: Fact {
    let obstacle: LoneObstacle
    let isPair: Bool

    package init(_ obstacle: LoneObstacle, isPair: Bool = false) {
        self.obstacle = obstacle
        self.isPair = isPair
    }

    package var problems: [Problem] {
        guard isPair else {
            return [Problem(.warning, .cannotServeAlone, "no node will serve alone: \(obstacle.text)")]
        }
        var cause = obstacle.text
        if case .hidden(let nodes) = obstacle {
            cause = "\(LoneObstacle.hiding(from: nodes)), or add a third node"
        }
        return [Problem(.warning, .cannotServeAlone, "the standby won't take over if the owner fails: \(cause)")]
    }
}

/// This node has the key, but no router by which it could test its link.
package struct MissingRouterFact: Fact {
    let node: String
    /// There is a route, but its router doesn't answer.
    let isSilent: Bool
    let isPair: Bool
    package let isOwn = true

    package init(node: String, isSilent: Bool = false, isPair: Bool = false) {
        self.node = node
        self.isSilent = isSilent
        self.isPair = isPair
    }

    package var problems: [Problem] {
        let silence = "its router doesn't answer ARP or NDP; check the router and the default route"
        let cause = isSilent ? silence : Configuration.missingRouterAdvice
        let effect = isPair ? "won't take over if the other node fails" : "won't serve alone"
        return [Problem(.warning, .cannotServeAlone, node: node, "node \(node) \(effect): \(cause)")]
    }
}

extension LoneObstacle {
    fileprivate static func hiding(from nodes: [String]) -> String {
        "the VIP's owner doesn't answer the ARP or NDP probes of \(nodes.listed); switch off port isolation or ARP "
            + "suppression between the nodes"
    }

    /// The cause, and the remedy where there is one.
    package var text: String {
        switch self {
        case .keyIsMissing: "`leadership: { withoutQuorum: \"serve\" }` isn't set"
        case .unfit: "it is unfit to own the VIP"
        case .outdated: "it hasn't been part of the cluster within the last hour"
        case .hidden(let nodes):
            "\(Self.hiding(from: nodes)), set votesOnly for a node on another network, or remove "
                + "leadership.withoutQuorum"
        case .untested(by: []): "the test of the VIP's network needs a second node that isn't a witness"
        case .untested(let nodes):
            "\(nodes.listed) didn't test the VIP's network; each node must run beside a leader, with "
                + "leadership.withoutQuorum, CAP_NET_RAW and a link to that network"
        }
    }
}
