// Removals: what is said when somebody else removes a VIP that is held here: each time, until it is clear that he goes on. Then
// it is one problem, and no longer an event each time: a program that manages the interface may remove it 40 times a second.

import Gossip

struct Removals: Sendable {
    /// This many in a row, each within `pause` of the last, are said one by one.
    static let saidMax = 10
    static let pause: Duration = .seconds(10)

    private var count = 0
    private var lastAt = Instant(nanoseconds: 0)
    private var toldAt: Instant?

    /// The VIP is back; nil: nothing new.
    mutating func restored(_ vip: String, _ now: Instant) -> FenceAnswer? {
        if lastAt.duration(to: now) >= Self.pause { count = 0 }
        lastAt = now
        count += 1
        if count <= Self.saidMax { return .restored(vip) }
        if let toldAt, toldAt.duration(to: now) < Self.pause { return nil }
        toldAt = now
        return .hindered(
            "another program on this machine keeps removing \(vip): look for keepalived, a network manager or a "
                + "script (`ip monitor address` shows when it happens)")
    }
}
