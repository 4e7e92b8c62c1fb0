// NodeView+Rollouts: this node as values, for the state machines and the background tasks of configuration changes.

import Gossip
import NodeConfiguration
import NodeRollout
import NodeStatus
import NodeSupport
import Proxy

extension NodeView {
    /// Why this node doesn't use the cluster's last revision.
    var revisionProblem: String? { revisions.follower.problem }

    var peerEndpoints: [NodeSnapshot.Peer] {
        let boots = boots
        return peers.map { peer in
            let node = configuration.nodes[peer.member.index]
            return NodeSnapshot.Peer(
                id: node.id, address: SocketAddress(address: node.address, port: node.statusPort),
                isAlive: peer.isAlive, boot: boots[peer.member.index])
        }
    }

    var changeView: ChangeView {
        var view = ChangeView()
        (view.node, view.boot, view.peers) = (node.id, boot, peerEndpoints)
        (view.hasQuorum, view.leads, view.owner) = (hasCaughtUp, leads, owner.map(name))
        (view.log, view.version, view.undoneAlone) = (revisions.log, revisions.version, revisions.follower.undoneAlone)
        view.older = members.filter { $0 != me && (metrics(of: $0)?[.version] ?? .max) < Version.number }.map(name)
        view.wallMs = wallMs
        view.hasVIP = !configuration.vips.isEmpty
        view.evacuated = members.filter(isEvacuated).map(name)
        (view.reloads, view.canary, view.peerTimeout) = (
            reload.requested, canaryProgress, core.configuration.timing.silence
        )
        (view.canServe, view.index) = (unready == nil, core.appliedIndex)
        view.pair.obstacle = core.forgetObstacle(now: now)
        view.pair.absentPartner = core.absentPartner(now: now).map(name)
        view.pair.forgotten = forgottenNode?.id
        view.pair.hasTakenRevision = revisions.isSettled
        return view
    }

    func snapshot(_ inspectors: Inspectors) -> NodeSnapshot {
        var node = NodeSnapshot(configuration, me: me, inspectors)
        (node.peers, node.log, node.hasQuorum) = (peerEndpoints, revisions.log, hasCaughtUp)
        node.lastMissed = revisions.lastMissed
        node.revisionProblem = revisionProblem
        node.forgotten = forgottenNode
        (node.ports, node.documentKeys, node.wallMs) = (addresses.ports, documentKeys, wallMs)
        node.uptime = uptime
        node.failedRequests = failedRequests.journal
        node.agreed = servedTable
        node.addedCertificates = certificates.addedNames
        node.holdsBackCertificates = reload.holdsBackCertificates
        return node
    }
}
