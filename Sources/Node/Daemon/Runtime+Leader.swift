// Runtime+Leader: checks whether clients could reach this node as the VIP's owner, and collects the facts that keep
// nodes from being elected or from regaining leadership.

import Gossip
import NodeStatus
import NodeSupport
import Proxy

extension Runtime {
    /// Checks that the VIP's subnet is on this node's link. Clients look for the VIP there, so an owner behind a router
    /// would get no traffic. The result is ignored if it is the same on all nodes. A routed VIP can be owned anywhere.
    func checkVIPLink(now: Instant) {
        let loopback: UInt32 = 1
        // The route to a local address says nothing, so keep the previous result.
        if core.holdsAddress || core.keepsFlows { return }
        var isHere = true
        for vip in configuration.vips where !vip.isRouted {
            guard network.routes != nil, let host = SocketAddress(address: vip.host, port: 0),
                let interface = Subprocess.interface(configuration.interface(of: vip, on: me.index))?.index
            else { return }
            if network.routes?.isOnLink(host, interface: loopback) == true { return }
            if network.routes?.isOnLink(host, interface: UInt32(interface)) == false { isHere = false }
        }
        feed(.vipLink(isHere: isHere), now: now)
    }

    /// The facts about failing disks, duplicate nodes and unstable nodes.
    func memberFacts(now: Instant) -> [any Fact] {
        let name = { (member: MemberID) in self.configuration.nodes[member.index].id }
        var disks = DiskFact(data: configuration.data)
        disks.lacksRoom = storage.lacksRoom && core.storageProblem == nil
        disks.others = core.failingDisks.filter { $0 != me && core.isAlive($0, now: now) }.map(name)
        disks.standstill = core.disksProblem(now: now)
        var duplicates = configuration.nodes.indices.map { MemberID($0) }.filter { $0 != me }.compactMap { member in
            gossip.second(of: member, now: now.nanoseconds).map {
                DuplicateNodeFact(node: name(member), boots: [$0, gossip.knownBoots[member.index]].sorted())
            }
        }
        if let later = gossip.duplicates.later(now: now.nanoseconds) {
            duplicates.append(DuplicateNodeFact(node: name(me), boots: [boot, later], own: boot))
        } else if isDoubled(now: now) {
            duplicates.append(DuplicateNodeFact(node: name(me), boots: [storage.formerBoot, boot], own: boot))
        }
        let absent = core.heldBack(now: now).map {
            AbsenceFact(node: name($0.member), losses: $0.losses, waitSeconds: $0.wait.wholeSeconds)
        }
        return [disks] + duplicates + absent
    }

    /// The other nodes hear this one, and an earlier start of it as well.
    private func isDoubled(now: Instant) -> Bool {
        configuration.nodes.indices.contains { index in
            guard index != me.index, let word = overview.metrics.whole(of: index), word.isFresh(now: now) else {
                return false
            }
            return word.metrics[.deafTo] >> UInt64(me.index * PeerFact.deafnessBits) & 15 == DropReason.oldBoot.told
        }
    }
}

extension DropReason {
    /// The code of this reason in `NodePlace.deafTo`.
    var told: UInt64 { UInt64(rawValue) + 1 }
}
