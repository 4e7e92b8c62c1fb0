// AgreedVIPs: which VIPs the cluster has. They stand in the log, and files only propose them. Pure.
//
// Each node's summaries say what its file names. When those of a majority name the same VIPs, and the log others, one node of that
// majority writes them; the leader may not be among them. Until the log says anything, a node goes by its file.

import Gossip
import NodeConfiguration

struct AgreedVIPs {
    /// Each node of a majority leaves so much time to those before it, which may be of a version that writes no VIPs.
    static let turn = Duration.milliseconds(300)
    /// Between two tries of one node.
    static let pause = Duration.seconds(3)

    /// How this machine has a VIP.
    private struct Place {
        /// The interface by the cluster's name; nil: nothing was agreed on.
        let agreed: String?
        let interface: String
        let platform: String?
    }

    /// As this node's file has them.
    var file: [Configuration.VIP] { didSet { wanted = VIPList(file) } }
    private(set) var wanted: VIPList
    /// The log's last word that could be read; nil: there was none yet.
    private(set) var agreed: VIPList?
    /// The log's last index when that came.
    private(set) var index: UInt64 = 0
    /// What the log says now: a leader of an earlier version removes it.
    private var bytes: [UInt8]?
    private var isInLog = false
    /// When this node proposes its file's; nil: no majority wants them.
    private var dueAt: Instant?
    /// By VIP.
    private var places: [String: Place] = [:]

    init(file: [Configuration.VIP]) { (self.file, wanted) = (file, VIPList(file)) }

    /// The file names other VIPs than the cluster has.
    var differs: Bool { agreed.map { $0 != wanted } ?? false }

    /// The log doesn't have the file's.
    var isProposing: Bool { differs || !isInLog }

    /// - Returns: whether the cluster has other VIPs now.
    mutating func take(_ bytes: [UInt8]?, at index: UInt64) -> Bool {
        // The log may have lost entries that weren't committed.
        self.index = min(self.index, index)
        guard bytes != self.bytes else { return false }
        let list = bytes.flatMap { VIPList(bytes: $0) }
        (self.bytes, isInLog) = (bytes, list != nil)
        // The rest of a long list is on its way: to begin again would keep it from ever being whole.
        if isInLog || bytes == nil { dueAt = nil }
        guard let list, list != agreed else { return false }
        (agreed, self.index) = (list, index)
        return true
    }

    /// - Parameter rank: of this node in the majority that wants what its file names, from 0; nil: there is none.
    /// - Returns: whether to propose them now.
    mutating func isDue(rank: Int?, now: Instant) -> Bool {
        dueAt = rank.map { dueAt ?? now.advanced(by: Self.turn * $0) }
        guard let due = dueAt, now >= due else { return false }
        dueAt = now.advanced(by: Self.pause)
        return true
    }

    /// What this node goes by from now on. Programs of platforms are its own, and stay when its file loses the VIP. A VIP stays on its
    /// interface until the cluster moves it; at the start that is the file's, since machines may have got other names while they were off.
    /// - Parameter interfaces: this machine's, by the names that its file gives them.
    mutating func inUse(interfaces: [String: String]) -> [Configuration.VIP] {
        let former = places
        places = [:]
        return (agreed?.all ?? file).map { named in
            var vip = named
            let (own, before) = (file.first { $0.host == vip.host }, former[vip.host])
            vip.platform = own.map(\.platform) ?? before.map(\.platform) ?? file.first?.platform
            let hasMoved = before?.agreed.map { $0 != named.interface } ?? false
            if own?.interface != named.interface, !hasMoved {
                vip.interface = before?.interface ?? own?.interface ?? named.interface
            }
            places[vip.host] = Place(
                agreed: agreed == nil ? nil : named.interface, interface: interfaces[vip.interface] ?? vip.interface,
                platform: vip.platform)
            return vip
        }
    }
}
