// Runtime+Changes: what the control thread has to do with the cluster's one configuration: it says how things are, reads the file when it
// is asked to, and hands out answers.

import Gossip
import NodeConfiguration
import NodeReport
import Proxy

extension Runtime {
    /// Begins to follow the cluster's revisions.
    func followChanges(now: Instant) {
        do throws(SystemError) {
            try changes.start(snapshot(now: now))
        } catch {
            log.log(.error, "this node doesn't follow changes of the configuration: \(error)")
        }
    }

    /// When something of it is new, and each second.
    func tellChanges(now: Instant) { changes.update(snapshot(now: now)) }

    private func snapshot(now: Instant) -> NodeSnapshot {
        let (boots, leader) = (gossip.knownBoots, core.knownLeader(now: now))
        let peers = core.peerStatus(now: now).map { peer in
            let node = configuration.nodes[peer.member.index]
            return NodeSnapshot.Peer(
                id: node.id, address: SocketAddress(address: node.address, port: node.statusPort),
                isAlive: peer.isAlive,
                boot: boots[peer.member.index], isSpare: peer.member != leader && !node.votesOnly)
        }
        let wantsChecks = changes.wantsChecks
        return NodeSnapshot(
            configuration: configuration, node: configuration.nodes[me.index].id, me: me, boot: boots[me.index],
            peers: peers,
            document: core.table.documents[RevisionLog.document],
            admissions: core.table.documents[Admissions.document], hasQuorum: core.hasQuorum(now: now),
            leads: core.role == .leader, readings: reloading.count, refusal: reloading.problem,
            checks: wantsChecks ? scout.views : nil, table: wantsChecks ? core.table : nil,
            answers: wantsChecks ? names.answers : [:],
            unready: core.wireVersion >= WireVersion.documents
                ? [] : peers.filter { isUnready($0.id) }.map(\.id), ports: ownPorts)
    }

    /// It isn't known that the node reads agreed documents.
    private func isUnready(_ id: String) -> Bool {
        let place = configuration.nodes.firstIndex { $0.id == id } ?? 0
        return core.wireVersion(of: MemberID(place)) ?? 0 < WireVersion.documents
    }

    func takeChangeNews(now: Instant) {
        let (answers, wishes) = changes.take()
        for answer in answers { status.answer(answer.ticket, answer.response, now: now.nanoseconds) }
        for wish in wishes {
            switch wish {
            case .read(let text):
                changes.noteReading(after: reloading.count)
                reloading.trial.waiting = text
                reload(now: now)
            case .check: published.stale = .all
            case .tell(let text, let isBad): log.add(.reload, text, level: isBad ? .error : .info)
            }
        }
        tellChanges(now: now)
    }

    func change(_ request: ChangeRequest, _ ticket: AdminTicket, now: Instant) {
        tellChanges(now: now)
        changes.begin(request, ticket, from: status.client(of: ticket)?.host ?? "")
    }
}
