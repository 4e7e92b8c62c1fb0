// Removals: rate-limits the reports that another program removed a held VIP. The first removals are reported as events,
// and further ones as one ongoing problem: a program that manages the interface may remove the VIP 40 times a second.

import Gossip

struct Removals: Sendable {
    /// This many consecutive removals, each within `pause` of the previous one, are reported individually.
    static let saidMax = 10
    static let pause: Duration = .seconds(10)

    private var count = 0
    private var lastAt = Instant(nanoseconds: 0)
    private var reportedAt: Instant?

    /// Call when the VIP was re-added. Returns the report to send, if any.
    mutating func restored(_ vip: String, _ now: Instant) -> FenceAnswer? {
        if lastAt.duration(to: now) >= Self.pause { count = 0 }
        lastAt = now
        count += 1
        if count <= Self.saidMax { return .restored(vip) }
        if let reportedAt, reportedAt.duration(to: now) < Self.pause { return nil }
        reportedAt = now
        return .hindered(
            "another program on this machine keeps removing \(vip): look for keepalived, a network manager or a "
                + "script (`ip monitor address` shows when it happens)")
    }
}
