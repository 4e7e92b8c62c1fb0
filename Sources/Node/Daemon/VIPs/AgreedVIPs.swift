// AgreedVIPs: the cluster's VIPs. The Raft log holds them, and configuration files only propose them. Pure.
//
// Each node's gossip summary has a digest of the VIPs in its file. When a majority has the same VIPs and the log
// differs, one node of that majority (not necessarily the leader) proposes them. Until the log has a list, each node
// uses its own file.

import Gossip
import NodeConfiguration

struct AgreedVIPs {
    /// The delay per rank before a node proposes. Nodes of lower rank may run a version that doesn't propose VIPs.
    static let turn = Duration.milliseconds(300)
    /// The interval between two proposals of one node.
    static let pause = Duration.seconds(3)

    /// How a VIP is set up on this machine.
    private struct Setup {
        /// The interface name in the agreed list; nil: there is no agreed list.
        let agreed: String?
        let interface: String
        let platform: String?
    }

    /// The VIPs in this node's configuration file.
    var file: [Configuration.VIP] {
        didSet {
            wanted = VIPList(file)
            differs = agreed.map { $0 != wanted } ?? false
        }
    }
    private(set) var wanted: VIPList
    /// The last readable list in the log; nil: there was none yet.
    private(set) var agreed: VIPList?
    /// The log's last index when `agreed` changed.
    private(set) var index: UInt64 = 0
    /// The file names other VIPs than the cluster has.
    private(set) var differs = false
    /// The state of the log when the daemon last read the list from it.
    var readAt: Member.LogPosition?
    /// The encoded list in the log.
    private var bytes: [UInt8]?
    private var isInLog = false
    /// When this node proposes its file's VIPs; nil: no majority wants them.
    private var dueAt: Instant?
    /// Keyed by the VIP's address.
    private var setups: [String: Setup] = [:]

    init(file: [Configuration.VIP]) { (self.file, wanted) = (file, VIPList(file)) }

    /// The log lacks the file's VIPs.
    var isProposing: Bool { differs || !isInLog }

    /// - Returns: whether the agreed VIPs changed.
    mutating func apply(_ bytes: [UInt8]?, at index: UInt64) -> Bool {
        // The log may have lost entries that weren't committed.
        self.index = min(self.index, index)
        guard bytes != self.bytes else { return false }
        let list = bytes.flatMap { VIPList(bytes: $0) }
        (self.bytes, isInLog) = (bytes, list != nil)
        // A long list arrives in pieces. Resetting the timer on a partial list would restart the upload forever.
        if isInLog || bytes == nil { dueAt = nil }
        guard let list, list != agreed else { return false }
        (agreed, self.index, differs) = (list, index, list != wanted)
        return true
    }

    /// - Parameter rank: this node's position, from 0, in the majority that wants the same VIPs; nil: no such majority.
    /// - Returns: whether to propose them now.
    mutating func isDue(rank: Int?, now: Instant) -> Bool {
        dueAt = rank.map { dueAt ?? now.advanced(by: Self.turn * $0) }
        guard let due = dueAt, now >= due else { return false }
        dueAt = now.advanced(by: Self.pause)
        return true
    }

    /// The VIPs that this node uses. Platform scripts are local settings, and are kept when the file drops a VIP. A VIP
    /// stays on its interface until the cluster moves it. At startup the file's interface wins, since a reboot may
    /// rename interfaces.
    /// - Parameter interfaces: this machine's interface names, keyed by the names in the file.
    mutating func inUse(interfaces: [String: String]) -> [Configuration.VIP] {
        let former = setups
        setups = [:]
        return (agreed?.all ?? file).map { named in
            var vip = named
            let (own, before) = (file.first { $0.host == vip.host }, former[vip.host])
            vip.platform = own.map(\.platform) ?? before.map(\.platform) ?? file.first?.platform
            let hasMoved = before?.agreed.map { $0 != named.interface } ?? false
            if own?.interface != named.interface, !hasMoved {
                vip.interface = before?.interface ?? own?.interface ?? named.interface
            }
            setups[vip.host] = Setup(
                agreed: agreed == nil ? nil : named.interface, interface: interfaces[vip.interface] ?? vip.interface,
                platform: vip.platform)
            return vip
        }
    }
}
