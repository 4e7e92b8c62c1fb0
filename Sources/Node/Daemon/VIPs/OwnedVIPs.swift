// OwnedVIPs: the VIPs that this cluster has owned before. Any other VIP may belong to another machine, through a
// mistake in the file or an old balancer that still runs, so the fence probes the network for it before adding it
// (AddressProbe).
//
// Each node learns the list from the current owner and stores it in the file `vips` of its data directory, one address
// per line, so that no failover waits for a probe. A used directory without that file comes from an earlier version,
// and its configured VIPs count as owned.
//
// Rejected: a flag on the agreed VIPs. All nodes learn of an owner anyway, and a node that forgets a VIP only probes
// once more.

import Gossip
import NodeSupport
import Proxy

struct OwnedVIPs {
    private static let fileBytesMax = 16 << 10

    private let path: String
    private var vips: [String]
    private var isUnsaved = false
    /// Since when the owner has held all VIPs, as far as this node knows; nil: it doesn't.
    private var ownedSince: Instant?
    /// How long the owner must hold all VIPs before they count as owned. It probes a newly added VIP for half a second,
    /// and reports no failure meanwhile.
    private var holdTime = Duration.zero
    private var known: Set<String> { didSet { new = unknownIndices } }
    /// The indices of the VIPs that the cluster has never owned.
    private(set) var new: [Int] = []

    /// Reads a file: only before the control thread's first turn.
    /// - Parameter isFirstStart: the data directory was empty.
    init(directory: String, vips: [String], isFirstStart: Bool) {
        path = "\(directory)/vips"
        self.vips = vips
        if let bytes = try? Disk().read(path, limit: Self.fileBytesMax) {
            // A VIP that is no longer configured may have been given to another machine while the cluster was down.
            let lines = String(decoding: bytes, as: UTF8.self).split(separator: "\n")
            known = Set(lines.map { String($0) }).intersection(vips)
        } else {
            known = isFirstStart ? [] : Set(vips)
            isUnsaved = true
        }
        new = unknownIndices
    }

    private var unknownIndices: [Int] { vips.indices.filter { !known.contains(vips[$0]) } }

    /// Applies a new list of VIPs. A removed VIP no longer counts as owned.
    mutating func update(_ vips: [String]) {
        if vips == self.vips { return }
        self.vips = vips
        known.formIntersection(vips)
        (ownedSince, holdTime) = (nil, .seconds(2))
        isUnsaved = true
    }

    /// - Parameter hasAll: the owner holds all VIPs, as far as this node knows.
    /// - Returns: whether all VIPs now count as owned.
    mutating func learn(_ hasAll: Bool, now: Instant) -> Bool {
        ownedSince = hasAll ? ownedSince ?? now : nil
        guard let ownedSince, ownedSince.duration(to: now) >= holdTime else { return false }
        known = Set(vips)
        isUnsaved = true
        return true
    }

    /// A failed write is harmless: the VIPs are probed again after the next start.
    /// - Returns: the blocking write of the file, once after each change.
    mutating func nextWrite() -> (@Sendable () -> Void)? {
        guard exchange(&isUnsaved, with: false) else { return nil }
        let (path, bytes) = (path, Array(known.sorted().map { "\($0)\n" }.joined().utf8))
        return { try? Disk().replace(path, with: bytes) }
    }
}
