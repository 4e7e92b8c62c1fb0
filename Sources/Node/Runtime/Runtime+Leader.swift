// Runtime+Leader: whether clients would find this node as the owner of the VIP, and what keeps nodes from being elected or from
// getting it back.

import Gossip
import Proxy
import NodeBase
import NodeReport

extension Runtime {
    /// Clients look for the VIP on the link of its subnet. Where the way to it leads through a router, an owner would answer
    /// nobody. Where that is so on all nodes, it says nothing about any.
    func checkVIPLink(now: Instant) {
        let loopback: UInt32 = 1
        // The way to an address of one's own says nothing: what was known before stays.
        if core.holdsAddress || core.keepsFlows { return }
        var isHere = true
        for vip in configuration.vips {
            guard network.routes != nil, let host = SocketAddress(address: vip.host, port: 0),
                let interface = Subprocess.interface(configuration.interface(of: vip, on: me.index))?.index
            else { return }
            if network.routes?.isOnLink(host, interface: loopback) == true { return }
            if network.routes?.isOnLink(host, interface: UInt32(interface)) == false { isHere = false }
        }
        feed(.vipLink(isHere: isHere), now: now)
    }

    /// What is wrong with the nodes' disks and lives, as far as the others feel it.
    func memberFacts(now: Instant) -> [any Fact] {
        let name = { (member: MemberID) in self.configuration.nodes[member.index].id }
        var disks = DiskFact(data: configuration.data)
        disks.lacksRoom = storage.lacksRoom && core.storageProblem == nil
        disks.others = core.failingDisks.filter { $0 != me && core.isAlive($0, now: now) }.map(name)
        disks.standstill = core.disksProblem(now: now)
        var twins = configuration.nodes.indices.map { MemberID($0) }.filter { $0 != me }.compactMap { member in
            gossip.second(of: member, now: now.nanoseconds).map {
                DuplicateNodeFact(node: name(member), boots: [$0, gossip.knownBoots[member.index]].sorted())
            }
        }
        if let later = gossip.twins.later(now: now.nanoseconds) {
            twins.append(DuplicateNodeFact(node: name(me), boots: [boot, later], own: boot))
        } else if isDoubled(now: now) {
            twins.append(DuplicateNodeFact(node: name(me), boots: [storage.formerBoot, boot], own: boot))
        }
        let absent = core.heldBack(now: now).map {
            AbsenceFact(node: name($0.member), losses: $0.losses, waitSeconds: $0.wait.wholeSeconds)
        }
        return [disks] + twins + absent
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
    /// In `NodePlace.deafTo`.
    var told: UInt64 { UInt64(rawValue) + 1 }
}
