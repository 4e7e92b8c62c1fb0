// LinkTally: turns the frames that ConflictWatch has received into the reports that a node needs to serve alone
// (Gossip/Survivor/DESIGN.md). Pure. A *link* is an interface with an address family.

import Gossip
import ProxySystem

struct LinkTally: Sendable {
    /// An owner that resolves many clients sends many claims, and each report wakes the control thread.
    private static let claimPause = Duration.milliseconds(20)

    private var probe: UInt64 = 0
    /// A VIP of each link that has had no claim since the probe.
    private var unclaimed: [FenceAddress] = []
    /// The interfaces whose routers have yet to answer.
    private var unanswered: [String] = []
    private var nextClaim = Instant(nanoseconds: 0)

    /// The indices of the first VIP of each link.
    static func onePerLink(_ vips: [FenceAddress]) -> [Int] {
        vips.indices.filter { index in !vips[..<index].contains { $0.sharesLink(with: vips[index]) } }
    }

    mutating func begin(probe: UInt64, vips: [FenceAddress], routers: [FenceRouter]) {
        self.probe = probe
        unclaimed = vips
        unanswered = routers.map(\.interface)
    }

    /// Claims come first, so that the router's answer never vouches for a silence that has already ended.
    mutating func reports(of heard: ConflictWatch.Heard, now: Instant) -> [LinkReport] {
        var reports: [LinkReport] = []
        if !heard.claimed.isEmpty, now >= nextClaim {
            nextClaim = now.advanced(by: Self.claimPause)
            reports.append(.claim)
        }
        if !unclaimed.isEmpty {
            unclaimed.removeAll { heard.claimed.contains(where: $0.sharesLink) }
            if unclaimed.isEmpty { reports.append(.allClaimed(probe: probe)) }
        }
        if !unanswered.isEmpty {
            unanswered.removeAll(where: heard.routedInterfaces.contains)
            if unanswered.isEmpty { reports.append(.routersAnswered(probe: probe)) }
        }
        return reports
    }
}

extension FenceAddress {
    fileprivate func sharesLink(with other: FenceAddress) -> Bool {
        interface == other.interface && address.isIPv6 == other.address.isIPv6
    }
}
