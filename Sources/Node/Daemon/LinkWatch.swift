// LinkWatch: receives the kernel's link notifications, and reads the state of the interfaces that carry the VIPs.
//
// rtnetlink(7), group RTMGRP_LINK. A notification only triggers a query by interface name. That stays correct when
// notifications are lost, or an interface is replaced or has an alternative name. Unlike RTM_GETLINK, the query takes
// no lock that a busy kernel holds for long. Control thread only; never blocks.

import Gossip
import NodeNetlink
import NodeSupport
import Proxy

struct LinkWatch: ~Copyable {
    /// Readable when an interface changed; nil without netlink, which leaves the poll once a second.
    let descriptor: Int32?
    /// The distinct interfaces, by their kernel names.
    private var links: [(name: String, health: LinkHealth)] = []
    /// For each VIP, its index in `links`.
    private var linkIndices: [Int] = []

    private static let readsPerTurn = 64

    /// - Parameter interfaces: the interface of each VIP.
    init(_ interfaces: [String]) {
        descriptor = try? Netlink.socket(Netlink.route, groups: 0x1)
        follow(interfaces)
    }

    /// Replaces the watched interfaces, and keeps the state of those that remain.
    mutating func follow(_ interfaces: [String]) {
        let names = Set(interfaces).sorted()
        links = names.map { name in links.first { $0.name == name } ?? (name, LinkHealth()) }
        linkIndices = interfaces.map { names.firstIndex(of: $0) ?? 0 }
    }

    /// The kernel's indices of the watched interfaces that exist.
    var indices: [UInt32] { links.compactMap { Subprocess.interface($0.name).map { UInt32($0.index) } } }

    deinit { if let descriptor { System.close(descriptor) } }

    /// Discards pending notifications; `look` finds out what changed.
    func drain() {
        guard let descriptor else { return }
        for _ in 0..<Self.readsPerTurn {
            switch Subprocess.read(descriptor, max: 16) {
            // A short read discards the rest of the message.
            case .bytes, .failed: continue
            case .nothing, .ended: return
            }
        }
    }

    /// - Returns: the interfaces whose state changed; a nil fault means that the link is up.
    mutating func look(now: Instant) -> [(name: String, fault: LinkFault?)] {
        var news: [(name: String, fault: LinkFault?)] = []
        for index in links.indices {
            let fault = Self.fault(of: links[index].name)
            if links[index].health.note(fault, now: now) { news.append((links[index].name, fault)) }
        }
        return news
    }

    /// The `LinkFault` of each VIP, packed into `LinkFault.bits` bits each; 0 when all links are good.
    func faults(leads: Bool, now: Instant) -> UInt64 {
        linkIndices.indices.reduce(0) { faults, vip in
            let fault = links[linkIndices[vip]].health.fault(leads: leads, now: now)
            return faults | (fault?.rawValue ?? 0) << (UInt64(vip) * LinkFault.bits)
        }
    }

    /// See LinkHealth.
    mutating func spare(now: Instant) { for index in links.indices { links[index].health.spare(now: now) } }

    func deadline(now: Instant) -> Instant? { links.reduce(nil) { earlier($0, $1.health.deadline(now: now)) } }

    private static func fault(of interface: String) -> LinkFault? {
        guard let found = Subprocess.interface(interface) else { return .missing }
        if found.up == 0 { return .off }
        return found.running == 0 ? .noCarrier : nil
    }
}
