// LinkWatch: hears from the kernel when an interface changes, and looks at those that get the VIPs.
//
// rtnetlink(7), group RTMGRP_LINK. An announcement is only a reason to look: what is then asked by name is never older
// than it, also when some were lost, when an interface was replaced by another, or goes by an alternative name. Looking
// takes no lock that a busy kernel holds for long, as RTM_GETLINK would. Control thread only; nothing waits.

import Gossip
import Proxy
import NodeBase
import NodeFence

struct LinkWatch: ~Copyable {
    /// Readable when an interface changed; nil when the kernel can't be heard, which leaves the look once a second.
    let descriptor: Int32?
    /// Each once, as the kernel calls them, and how they are.
    private var links: [(name: String, health: LinkHealth)] = []
    /// By VIP: which of them it is on.
    private var places: [Int] = []

    private static let readsPerTurn = 64

    /// - Parameter interfaces: that of each VIP.
    init(_ interfaces: [String]) {
        descriptor = try? Netlink.socket(Netlink.route, groups: 0x1)
        follow(interfaces)
    }

    /// These from now on; what is known of those that stay, stays.
    mutating func follow(_ interfaces: [String]) {
        let names = Set(interfaces).sorted()
        links = names.map { name in links.first { $0.name == name } ?? (name, LinkHealth()) }
        places = interfaces.map { names.firstIndex(of: $0) ?? 0 }
    }

    /// The kernel's numbers of those there are.
    var indices: [UInt32] { links.compactMap { Subprocess.interface($0.name).map { UInt32($0.index) } } }

    deinit { if let descriptor { System.close(descriptor) } }

    /// Takes in that something was announced; what it was, `look` finds out.
    func drain() {
        guard let descriptor else { return }
        for _ in 0..<Self.readsPerTurn {
            switch Subprocess.read(descriptor, max: 16) {
            // The rest of a message is gone with it.
            case .bytes, .failed: continue
            case .nothing, .ended: return
            }
        }
    }

    /// - Returns: the interfaces that lost their link or have it again, nil: they have it.
    mutating func look(now: Instant) -> [(name: String, fault: LinkFault?)] {
        var news: [(name: String, fault: LinkFault?)] = []
        for index in links.indices {
            let fault = Self.fault(of: links[index].name)
            if links[index].health.note(fault, now: now) { news.append((links[index].name, fault)) }
        }
        return news
    }

    /// What the links have against this node as the VIPs' owner: for each VIP `LinkFault.bits`, 0 when there is nothing.
    func faults(leads: Bool, now: Instant) -> UInt64 {
        places.indices.reduce(0) { faults, vip in
            let fault = links[places[vip]].health.fault(leads: leads, now: now)
            return faults | (fault?.rawValue ?? 0) << (UInt64(vip) * LinkFault.bits)
        }
    }

    /// See LinkHealth.
    mutating func spare(now: Instant) { for index in links.indices { links[index].health.spare(now: now) } }

    func deadline(now: Instant) -> Instant? { links.compactMap { $0.health.deadline(now: now) }.min() }

    private static func fault(of interface: String) -> LinkFault? {
        guard let found = Subprocess.interface(interface) else { return .missing }
        if found.up == 0 { return .off }
        return found.running == 0 ? .noCarrier : nil
    }
}
