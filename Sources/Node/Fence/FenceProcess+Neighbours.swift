// FenceProcess+Neighbours: the fence's ARP and neighbour discovery. It announces the VIPs, probes for other machines that
// use them, and tells the main process what the links answer.

import Gossip
import NodeNetlink
import NodeSupport
import ProxySystem

extension FenceProcess {
    // MARK: announcements and address conflicts

    mutating func probeConflicts(_ vips: [Int]) {
        taken = nil
        // Probing needs the packet socket.
        newVIPs = announcer == nil ? [] : vips
        if newVIPs.isEmpty { probe.end() } else { probe.begin(now: Self.now) }
        for vip in newVIPs { _ = conflicts.pollClaim(vip) }
        step(.inquiring(newVIPs))
        if isObstructed { findLocalFaults() }
    }

    mutating func advanceProbe() {
        switch probe.next(now: Self.now) {
        case nil: break
        case .ask: for vip in newVIPs { announcer?.probeConflicts(settings.vips[vip]) }
        case .evaluate:
            let claims = newVIPs.compactMap { vip in foreignClaimant(vip).map { (vip, $0) } }
            taken = claims.first.map { vip, station in
                LocalFault(
                    reason: "\(settings.vips[vip].address.host) is the address of another machine on "
                        + "\(settings.vips[vip].interface), so it was not added: \(station.stationText) answers for it, and "
                        + "this cluster has never owned it. Choose a spare address as the VIP, or remove it from that machine",
                    impossible: claims.map(\.0))
            }
            if taken != nil { probe.beginAgain(now: Self.now) }
            // Block the conflicting VIPs before allowing the others.
            findLocalFaults()
            step(.inquiring([]))
        }
    }

    /// Returns the MAC address of a machine that claims the VIP and isn't a cluster node.
    private mutating func foreignClaimant(_ vip: Int) -> [UInt8]? {
        guard let station = conflicts.pollClaim(vip),
            let index = Subprocess.interface(settings.vips[vip].interface)?.index
        else { return nil }
        let isNode = settings.members.contains { watch.hardware(of: $0, on: UInt32(index)) == station }
        return isNode ? nil : station
    }

    /// Announces a changed MAC address, because neighbours would keep using the cached one. The node's own address is
    /// announced too, or its peers couldn't reach it.
    mutating func announceNewMAC() {
        let me = settings.members[settings.me.index]
        let mine = own.interface(of: me).flatMap { Subprocess.interfaceName($0) }
        for name in hardware.changes(of: settings.vips.map(\.interface) + [mine].compactMap { $0 }) {
            for vip in settings.vips.indices where settings.vips[vip].interface == name {
                step(.hardwareChanged(vip: vip))
            }
            // Frames for other nodes have it as their source.
            step(.gate(.seeking))
            if name == mine { _ = announcer?.announce(FenceAddress(address: me, prefix: 0, interface: name)) }
        }
    }

    mutating func announce(_ index: Int, _ isSettled: Bool) {
        let vip = settings.vips[index]
        // Until the VIP has settled here, a claim may still come from its former owner.
        if let other = conflicts.pollClaim(index), isSettled {
            report(
                .contested(
                    "\(vip.address.host) on \(vip.interface) is also in use by \(other.stationText)"))
        }
        guard let code = announcer?.announce(vip) else { return }
        warn("\(vip.text) can't be announced on \(vip.interface): \(System.explain(code))")
    }

    // MARK: serving alone

    /// Frames wake the fence only if the main process wants reports.
    mutating func watchLinks() {
        for descriptor in conflicts.descriptors { reactor.unregister(descriptor) }
        conflicts.use(settings.vips, routers: settings.routers ?? [])
        guard settings.routers != nil else { return }
        for descriptor in conflicts.descriptors {
            do throws(SystemError) {
                try reactor.registerForReading(descriptor, Token(kind: Source.neighbours.rawValue, slot: 0))
            } catch {
                // This node would be deaf on one link, so it must not hear the routers either.
                conflicts.use(settings.vips)
                warn("the VIP's link can't be watched, so this node won't serve alone: \(error)")
            }
        }
    }

    mutating func obey(link order: LinkOrder) {
        let vips = LinkTally.onePerLink(named).map { named[$0] }
        switch order {
        case .announceAll: step(.announce(vips: Array(settings.vips.indices)))
        case .announceOnePerLink: step(.announce(vips: vips.compactMap(settings.vips.firstIndex)))
        case .probe(let probe):
            // Earlier frames are no answers to this probe.
            conflicts.receive()
            reportLinks()
            let routers = probe.resolvesRouters ? settings.routers ?? [] : []
            tally.begin(probe: probe.number, vips: vips, routers: routers)
            for vip in vips { announcer?.probeConflicts(vip, detectsProxies: probe.isTest) }
            for router in routers {
                if let source = ownSource(for: router) { announcer?.resolve(router, from: source) }
            }
        }
    }

    /// A request from a VIP would claim it.
    private func ownSource(for router: FenceRouter) -> SocketAddress? {
        guard settings.vips.contains(where: { $0.address.hasSameHost(as: router.source) }) else { return router.source }
        return Subprocess.interface(router.interface).flatMap { own.linkLocalIPv6(on: UInt32($0.index)) }
    }

    mutating func reportLinks() {
        let heard = conflicts.takeHeard()
        guard settings.routers != nil else { return }
        for news in tally.reports(of: heard, now: Self.now) { report(.link(news)) }
    }
}
