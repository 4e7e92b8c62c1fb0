// ClusterLink: the model of the VIP's link, apart from gossip: who hears whose ARP frames, and the router with its cache.
//
// The router learns the VIP's owner only from announcements, and never asks for it. So a missing announcement isn't repaired.
// A second VIP may be on an *inner* link, which has no router.

import Gossip

struct LinkModel {
    /// `isBlocked[from][to]`: the switch passes no probe, reply or announcement that way. Both still reach the router.
    var isBlocked: [[Bool]]
    /// The node reaches nothing, although its interface has a carrier.
    var isUnplugged: [Bool]
    /// The node to which the router sends the VIP's packets.
    var routerEntry: Int?
    /// Until this time, the switch answers probes for that node from its own table (RFC 9161).
    var switchEntryEnd: UInt64 = 0
    /// Whether each node's inner link has a carrier; nil without such a link.
    var hasInnerCarrier: [Bool]?
    /// The content of each node's file.
    var records: [SurvivorRecord]
    /// A node of a pair has forgotten the other, which may still carry on.
    var hasForgotten = false
    /// Added to the wall clock, for the time in which all machines were off.
    var offlineMs: Int64 = 0
    /// The node's last hold was forced, and doesn't continue a lease.
    var wasForced: [Bool]
    /// Grows when a node begins to answer for the VIP, which ends the announcements of its earlier tenure.
    fileprivate var tenures: [Int]

    init(nodes: Int) {
        isUnplugged = Array(repeating: false, count: nodes)
        isBlocked = Array(repeating: isUnplugged, count: nodes)
        records = Array(repeating: SurvivorRecord(), count: nodes)
        wasForced = isUnplugged
        tenures = Array(repeating: 0, count: nodes)
    }

    func passes(from: Int, to: Int) -> Bool {
        from != to && (!isBlocked[from][to] || shareInnerLink(from, to)) && !isUnplugged[from] && !isUnplugged[to]
    }

    private func shareInnerLink(_ one: Int, _ other: Int) -> Bool {
        hasInnerCarrier.map { $0[one] && $0[other] } ?? false
    }

    fileprivate func shareAllLinks(_ one: Int, _ other: Int) -> Bool {
        !isBlocked[one][other] && !isBlocked[other][one] && (hasInnerCarrier == nil || shareInnerLink(one, other))
    }

    func hearEachOther(_ one: Int, _ other: Int) -> Bool {
        passes(from: one, to: other) && passes(from: other, to: one)
    }
}

extension ClusterWorld {
    /// The pauses between an owner's announcements, as in the fence. The last one repeats.
    private static let announcementPausesMs = [50, 150, 800, 10_000]

    var wallClockMs: Int64 { 1_000_000 + Int64(now / 1_000_000) + (link?.offlineMs ?? 0) }

    /// What the runtime tells a new member.
    func startSurvivor(_ node: Int) {
        // Without a link, a pair's owner still carries on, which must never give the VIP two owners.
        guard let record = link?.records[node] ?? (settings.members == 2 ? SurvivorRecord() : nil) else { return }
        step(node, .survivorRecord(SurvivorRecord(record.bytes)))
        step(node, .withoutQuorum(serves: true))
        if link?.hasInnerCarrier?[node] == false { step(node, .link(isUp: false)) }
    }

    func setInnerCarrier(of node: Int, _ isUp: Bool) {
        guard link?.hasInnerCarrier?[node] == !isUp else { return }
        link?.hasInnerCarrier?[node] = isUp
        step(node, .link(isUp: isUp))
        step(node, .linksChanged(areRoutedUp: true))
    }

    /// What each runtime does once a second: it reads the clock, sends its test with its metrics, and stores its record.
    func tendSurvivors() {
        for node in nodes.indices where !nodes[node].isFrozen {
            step(node, .wallClock(wallClockMs))
            guard let record = nodes[node].member?.survivorRecord, let stored = link?.records[node] else { continue }
            if record.needsWrite(over: stored) { link?.records[node] = record }
            for peer in nodes.indices where peer != node && !isCut(from: node, to: peer) {
                step(peer, .linkTest(record.test(of: "n\(node)") ?? .untested, of: MemberID(node)))
            }
        }
    }

    /// The node's fence carries out an order.
    func performLink(_ node: Int, _ order: LinkOrder) {
        guard case .probe(let probe) = order else { return announce(node) }
        if sendProbe(node).contains(where: { link?.shareAllLinks(node, $0) == true }) {
            deliver(.allClaimed(probe: probe.number), to: node)
        }
        if probe.resolvesRouters, link?.isUnplugged[node] == false {
            deliver(.routersAnswered(probe: probe.number), to: node)
        }
    }

    func beginAnnouncements(_ node: Int) {
        link?.tenures[node] += 1
        if let tenure = link?.tenures[node] { repeatAnnouncement(node, tenure: tenure, count: 0) }
    }

    private func repeatAnnouncement(_ node: Int, tenure: Int, count: Int) {
        guard link?.tenures[node] == tenure, nodes[node].fence.isPresent else { return }
        announce(node)
        let pause = Self.announcementPausesMs[min(count, Self.announcementPausesMs.count - 1)]
        after(.milliseconds(pause)) { $0.repeatAnnouncement(node, tenure: tenure, count: count + 1) }
    }

    private func announce(_ node: Int) {
        let fence = nodes[node].fence
        guard fence.isPresent, !fence.isFrozen, !fence.isDead, link?.isUnplugged[node] == false else { return }
        link?.routerEntry = node
        for other in nodes.indices where link?.passes(from: node, to: other) == true { deliver(.claim, to: other) }
        _ = sendProbe(node)
    }

    /// A kernel that has the VIP replies, whether or not its processes run.
    /// - Returns: the nodes that the replies name.
    private func sendProbe(_ node: Int) -> [Int] {
        guard let link else { return [] }
        var named = owners
        if let cached = link.routerEntry, now < link.switchEntryEnd { named.append(cached) }
        named.removeAll { !link.hearEachOther(node, $0) }
        if !named.isEmpty { deliver(.claim, to: node) }
        return named
    }

    private func deliver(_ report: LinkReport, to node: Int) {
        guard !nodes[node].fence.isDead else { return }
        let command = FenceCommand.heard(report)
        plan(.fence(node: node, generation: nodes[node].fence.generation, command), at: now + 300_000)
    }
}
