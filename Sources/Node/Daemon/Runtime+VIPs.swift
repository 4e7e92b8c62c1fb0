// Runtime+VIPs: proposes the file's VIPs, and passes the agreed ones (`AgreedVIPs`) to the core, the fence and the link
// watch.

import Gossip
import NodeConfiguration
import NodeFence
import NodeStatus
import Proxy

extension Runtime {
    var vipAddresses: [SocketAddress] { configuration.vips.compactMap { SocketAddress(address: $0.host, port: 0) } }

    /// In every turn.
    func agreeOnVIPs(now: Instant) {
        if vips.readAt != peek({ $0.logPosition }) { readAgreedVIPs(now: now) }
        guard vips.isProposing, core.wireVersion >= vips.wireVersion else { return }
        let wanting = nodesWantingOwnVIPs(now: now)
        let isMajority = core.configuration.roster.isMajority(wanting.contains) && core.hasQuorum(now: now)
        guard vips.isDue(rank: isMajority ? wanting.count { $0 < me } : nil, now: now) else { return }
        for command in Command.vips(vips.wanted.bytes, upload: .random(in: 1...UInt64.max)) {
            feed(.propose(command, nextRequest()), now: now)
        }
    }

    private func readAgreedVIPs(now: Instant) {
        vips.readAt = core.logPosition
        guard vips.apply(core.agreedVIPs, at: core.lastIndex) else { return }
        let before = configuration.vips
        followVIPs(now: now)
        let changes = Configuration.changes(from: before, to: configuration.vips)
        if !changes.isEmpty { log.add(.reload, "the nodes have agreed: \(changes.joined(separator: "; "))") }
    }

    /// The nodes whose files have the same VIPs as this node's. Summaries from before the last change are ignored: they
    /// would undo it.
    private func nodesWantingOwnVIPs(now: Instant) -> [MemberID] {
        let peers = core.peerStatus(now: now).filter {
            $0.isAlive && $0.applied ?? 0 >= vips.index && vips.wanted.isNamed(by: $0.sections)
        }
        return peers.map(\.member) + [me]
    }

    /// Applies a change of the VIPs or of their interfaces.
    func followVIPs(now: Instant) {
        configuration.vips = vips.inUse(interfaces: configuration.nodes[me.index].interfaces)
        let addresses = configuration.fenceAddresses(on: me)
        network.vipLinks.follow(addresses.map(\.interface))
        lookAtLinks(now: now)
        checkNeighbours(now: now)
        // Before the fence can add a VIP here, which would hide the route to it.
        checkVIPLink(now: now)
        network.ownedVIPs?.follow(configuration.vips.map(\.host))
        platforms.outdate()
        kernel.isStale = true
        page.isStale = true
        if !addresses.isEmpty {
            if fence == nil { startFence(addresses, now: now) }
            // If another node owns the VIPs, it would answer the probe.
            let isAsking = core.owner(now: now).map { $0 == me } ?? true
            fence?.use(addresses, new: isAsking ? unownedVIPs : [])
        }
        feed(.vips(hasAny: !configuration.vips.isEmpty), now: now)
    }

    var gateTableName: String {
        GateTable.name(cluster: configuration.cluster, node: configuration.nodes[me.index].id)
    }

    private func startFence(_ addresses: [FenceAddress], now: Instant) {
        var settings = FenceSettings(
            vips: addresses, members: configuration.gossipAddresses, me: me,
            clusterTag: configuration.clusterTag(core.configuration.roster),
            boot: boot, keys: configuration.gossip.keys, gate: configuration.gateUse,
            gateTable: gateTableName,
            lineGrace: configuration.gossip.electionTimeoutMin / 5)
        settings.naming = configuration.naming(core.configuration.roster)
        settings.lease = configuration.gossip.lease
        fence = FenceLink(settings: settings, token: Token(kind: ControlToken.fence, slot: 0))
        fence?.start(on: reactor, now: now)
        fence?.inquire(unownedVIPs)
    }

    /// Stops the fence when no VIP is left: it would remove the last VIP if another program on this machine added it.
    func endIdleFence(now: Instant) {
        guard fence != nil, !core.needsFence else { return }
        fence?.finish()
        fence = nil
        fenceNews = FenceNews()
        feed(.fence(.gate(isUsable: false)), now: now)
        feed(.fence(.recovered), now: now)
    }

    /// nil: this node's file names the cluster's VIPs.
    func vipProposalFact(now: Instant) -> VIPProposalFact? {
        guard vips.differs, let agreed = vips.agreed, core.wireVersion >= vips.wireVersion || !vips.areMany else {
            return nil
        }
        let (roster, wanting) = (core.configuration.roster, nodesWantingOwnVIPs(now: now))
        return VIPProposalFact(
            node: roster.name(me), agreed: agreed.all.map(\.host),
            changes: Configuration.changes(from: agreed.all, to: vips.wanted.all),
            awaited: roster.isMajority(wanting.contains)
                ? [] : roster.voters.filter { !wanting.contains($0) }.map(roster.name))
    }
}
