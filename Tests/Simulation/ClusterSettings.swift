// ClusterSettings: the initial parameters of a simulated cluster.

import Gossip

extension Timing {
    /// What the manual gives for busy hypervisors.
    static let slow = Timing(
        heartbeat: .milliseconds(100), lease: .milliseconds(500), electionTimeoutMin: .milliseconds(700),
        electionTimeoutMax: .seconds(1))
}

struct ClusterSettings {
    var members = 3
    /// Extra machines that files may add later. With 0, files never change.
    var spares = 0
    var timing = Timing.standard
    var fencing = Fencing.wait
    /// Nodes whose fence has a working `nft`, where `fencing` allows its use.
    var gated: [Bool] = []
    var hasVIP = true
    var leadership = LeadershipRules()
    /// How long the connections last that a node keeps in a planned move.
    var drainNs: ClosedRange<UInt64> = 1_000_000...900_000_000
    /// Datagrams are sealed and opened with the product's envelope instead of a model of it. Slower.
    var sealed = false
    /// The cluster is being upgraded (ClusterVersions).
    var isMixed = false
    /// Each node's permanent write latency; nil for a normal disk.
    var slowDisks: [ClosedRange<UInt64>?] = []
    /// Disks are full, fail and hang, some or all (ClusterDiskStalls).
    var hasBadDisks = false
    /// The backend uses one server at a time (ClusterSelections).
    var hasSingleServer = false
    /// Each node has a service and a leadership check (ClusterServices).
    var hasChecks = false
    /// The nodes may serve alone, and the VIP's link is modelled (ClusterLink).
    var hasLink = false
    var delayNs: ClosedRange<UInt64> = 50_000...400_000
    /// In thousandths.
    var loss: UInt64 = 0
    var duplication: UInt64 = 0
    /// How many datagrams in a thousand take up to 40 ms.
    var slowDatagrams: UInt64 = 0
    /// Datagrams per thousand with a flipped bit.
    var corruption: UInt64 = 0
    var diskNs: ClosedRange<UInt64> = 150_000...600_000
    /// One-way latency between main process and fence.
    var fenceNs: ClosedRange<UInt64> = 50_000...400_000
    /// From a line's writing to its execution by `nft` or `ip`.
    var lineNs: ClosedRange<UInt64> = 50_000...400_000
    /// Maximum clock drift, equal to the kernel's maximum slew rate. Clocks also have random offsets.
    var clockDriftPpm: Int64 = 500
    var servers = (1...5).map { ServerID(backend: "api", server: "api_\($0)") }
    #if TRIAD_BREAKAGES
        /// A deliberate fault of every member, or of the model where it says so.
        var breakage: Breakage?
    #endif

    var noise: Noise {
        get { Noise(loss: loss, duplication: duplication, slow: slowDatagrams, corruption: corruption) }
        set {
            (loss, duplication, slowDatagrams, corruption) =
                (newValue.loss, newValue.duplication, newValue.slow, newValue.corruption)
        }
    }
}
