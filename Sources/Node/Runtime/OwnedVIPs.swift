// OwnedVIPs: which VIPs this cluster has had. One that it never had may be somebody else's, by a mistake in the file or because an
// old balancer still runs: the fence asks the network for it before this node takes it (AddressProbe).
//
// Each node learns them from whoever owns them, and keeps them in the file `vips` of its data directory, an address a line. So no
// failover waits for an answer. In a directory without that file a node has worked that knew of no such list: what is configured
// there counts as the cluster's.
//
// Rejected: a mark on the agreed VIPs. All nodes hear of an owner anyway, and a node that forgot one asks once more than needed.

import Gossip
import Proxy
import NodeBase

struct OwnedVIPs {
    private static let fileBytesMax = 4096

    private let path: String
    private var vips: [String]
    /// Since when the owner has had them all, as far as is known here; nil: it hasn't.
    private var ownedSince: Instant?
    /// Whoever owns the VIPs asks the network for one that comes while it does, for half a second: before that, having them all says
    /// nothing.
    private var patience = Duration.zero
    private var known: Set<String> { didSet { new = places } }
    /// Those that the cluster hasn't had yet, by their places.
    private(set) var new: [Int] = []

    /// Reads a file: only before the control thread's first turn.
    /// - Parameter isFirstLife: the data directory was empty.
    init(directory: String, vips: [String], isFirstLife: Bool) {
        path = "\(directory)/vips"
        self.vips = vips
        if let bytes = try? Disk().read(path, limit: Self.fileBytesMax) {
            // One that the file has no more may have been given to another machine while the cluster was down.
            let lines = String(decoding: bytes, as: UTF8.self).split(separator: "\n")
            known = Set(lines.map { String($0) }).intersection(vips)
        } else {
            known = isFirstLife ? [] : Set(vips)
            save()
        }
        new = places
    }

    private var places: [Int] { vips.indices.filter { !known.contains(vips[$0]) } }

    /// The cluster has these now. One that goes is anybody's.
    mutating func follow(_ vips: [String]) {
        if vips == self.vips { return }
        self.vips = vips
        known.formIntersection(vips)
        (ownedSince, patience) = (nil, .seconds(2))
        save()
    }

    /// - Parameter hasAll: the owner has them all, as far as is known now.
    /// - Returns: whether the cluster has had them.
    mutating func learn(_ hasAll: Bool, now: Instant) -> Bool {
        ownedSince = hasAll ? ownedSince ?? now : nil
        guard let ownedSince, ownedSince.duration(to: now) >= patience else { return false }
        known = Set(vips)
        save()
        return true
    }

    /// What can't be written is asked for again after the next start.
    private func save() {
        let (path, bytes) = (path, Array(known.sorted().map { "\($0)\n" }.joined().utf8))
        _ = try? BackgroundThread(name: "vips") { try? Disk().replace(path, with: bytes) }
    }
}

extension Runtime {
    /// Before the first turn.
    func recallVIPs(now: Instant) {
        let former = storage.recovered
        let isFirstLife = former.term == 0 && former.snapshot == nil && former.entries.isEmpty
        network.ownedVIPs = OwnedVIPs(
            directory: configuration.data, vips: vips.file.map(\.host), isFirstLife: isFirstLife)
        _ = vips.take(core.agreedVIPs, at: core.lastIndex)
        followVIPs(now: now)
    }

    /// Those to ask the network for, by their places. Where a platform leads a VIP, it answers for all addresses of its network.
    var unownedVIPs: [Int] {
        (network.ownedVIPs?.new ?? []).filter { configuration.vips[$0].platform == nil }
    }

    /// In every turn: a node that has just started hears of the owner before it has to know.
    func learnVIPs(now: Instant) {
        guard network.ownedVIPs?.new.isEmpty == false else { return }
        guard let owner = core.owner(now: now) else {
            fence?.inquire(unownedVIPs)
            return
        }
        // A node that misses one of them says that it fails.
        var hasAll = core.condition.answersClients
        if owner != me {
            let peer = core.peerStatus(now: now).first { $0.member == owner }
            let hasSame =
                vips.agreed == nil ? vips.wanted.isNamed(by: peer?.sections ?? []) : peer?.applied ?? 0 >= vips.index
            hasAll = hasSame && peer?.condition?.answersClients == true
        }
        let isKnown = network.ownedVIPs?.learn(hasAll, now: now) == true
        // Another owner would answer.
        fence?.inquire(isKnown || owner != me ? [] : unownedVIPs)
    }
}
