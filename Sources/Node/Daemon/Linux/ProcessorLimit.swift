// ProcessorLimit: detects CPU throttling and steal time, and sets the workers' CPU budget. It reads /proc and cgroup
// files once a second, which never touches a disk. Control thread.
//
// A CPU quota (a container's `cpus`, a unit's CPUQuota) stops all threads once it is used up. So the workers keep the
// process below a share of the quota (ProcessorShare). The rest is for the fence and whatever else runs under the
// quota. The share shrinks when the kernel throttles the process anyway, and grows slowly otherwise.

import CLinux
import Glibc
import Gossip
import NodeStatus
import NodeSupport
import Proxy

struct ProcessorLimit {
    private static let fileBytesMax = 64 << 10
    /// The share of the quota that this process may use: the initial value, and the range.
    private static let firstShare = 0.65
    private static let shares = 0.3...0.8
    /// The pause of all workers per second, in nanoseconds, above which clients notice.
    private static let restMax = 100_000_000
    /// The number of throttled periods per second that is harmless.
    private static let standstillsMax = 2
    /// A shortage is reported for this many samples.
    private static let samplesKept = 10

    /// Cumulative counters.
    private struct Counts {
        var standstills = 0
        var rested = 0
        var stolen = 0
        var ticks = 0
    }

    /// The cgroup directories that may limit this process: its own and its ancestors.
    private let folders = Self.groups(Self.text("/proc/self/cgroup")).flatMap { group in
        let root = Self.root(of: group.controllers)
        return group.places.map { root + $0 }
    }
    /// The quota in CPUs, such as 0.2; nil: none is known.
    private var limit: Double?
    private var share = Self.firstShare
    private var counts: Counts?
    private var samplesSinceShortage = Self.samplesKept
    private var stolenShares: [Double] = []

    /// The number of threads that the process can keep busy, given its CPU affinity and its quota.
    var usableProcessors: Int {
        let allowed = Int(clinux_allowed_processors())
        return Self.usable(allowed: allowed > 0 ? allowed : Self.processors, quota: strictestGroup?.processors)
    }

    static func usable(allowed: Int, quota: Double?) -> Int { min(allowed, quota.map { Int($0.rounded(.up)) } ?? .max) }

    private var strictestGroup: (processors: Double, standstills: Int)? {
        folders.compactMap(Self.limit).min { $0.processors < $1.processors }
    }

    /// Once a second.
    mutating func poll() {
        let group = strictestGroup
        var now = Counts(standstills: group?.standstills ?? 0, rested: ProcessorShare.restedNanoseconds)
        (now.stolen, now.ticks) = Self.stolen(Self.text("/proc/stat"))
        // Skip the sample in which a quota appears or disappears: its counter isn't comparable.
        if let before = counts, (limit == nil) == (group == nil) { adapt(now, since: before) }
        (limit, counts) = (group?.processors, now)
        ProcessorShare.limit(to: limit.map { $0 * share })
    }

    private mutating func adapt(_ now: Counts, since before: Counts) {
        let ticks = Double(max(now.ticks - before.ticks, 1))
        stolenShares = stolenShares.suffix(Self.samplesKept - 1) + [Double(max(now.stolen - before.stolen, 0)) / ticks]
        let standstills = now.standstills - before.standstills
        // Grow more slowly near the quota.
        let change = standstills > 0 ? 0.8 : share < Self.firstShare ? 1.02 : 1.002
        share = min(max(share * change, Self.shares.lowerBound), Self.shares.upperBound)
        let isShort = standstills > Self.standstillsMax || now.rested - before.rested > Self.restMax
        samplesSinceShortage = isShort ? 0 : min(samplesSinceShortage + 1, Self.samplesKept)
    }

    var fact: ProcessorFact {
        ProcessorFact(
            isShort: samplesSinceShortage < Self.samplesKept, limit: limit ?? Double(Self.processors),
            standstills: counts?.standstills ?? 0,
            stolen: stolenShares.reduce(0, +) / Double(max(stolenShares.count, 1)))
    }

    // MARK: the kernel's files

    static var processors: Int { max(1, sysconf(Int32(_SC_NPROCESSORS_ONLN))) }

    private static func text(_ path: String) -> String {
        (try? Disk().read(path, limit: fileBytesMax)).map { String(decoding: $0, as: UTF8.self) } ?? ""
    }

    /// Parses /proc/self/cgroup (`4:cpu,cpuacct:/a/b`, or `0::/a/b` in v2) into cgroup paths, outermost first.
    static func groups(_ membership: String) -> [(controllers: String, places: [String])] {
        membership.split(separator: "\n").compactMap { line in
            let parts = line.split(separator: ":", maxSplits: 2, omittingEmptySubsequences: false)
            guard parts.count == 3, parts[1].isEmpty || parts[1].split(separator: ",").contains("cpu") else {
                return nil
            }
            let names = parts[2].split(separator: "/")
            return (String(parts[1]), (0...names.count).map { names.prefix($0).map { "/\($0)" }.joined() })
        }
    }

    /// `ip netns exec` hides what is in /sys/fs/cgroup.
    private static func root(of controllers: String) -> String {
        let root = "/sys/fs/cgroup"
        guard (Disk.names(in: root) ?? []).isEmpty else { return controllers.isEmpty ? root : "\(root)/\(controllers)" }
        // The descriptor stays open for the lifetime of the process.
        let descriptor = clinux_open_groups(controllers)
        return descriptor < 0 ? root : "/proc/self/fd/\(descriptor)"
    }

    private static func limit(of folder: String) -> (processors: Double, standstills: Int)? {
        // cgroup v2: `20000 100000`, or `max 100000`. v1: a file for each.
        var numbers = text("\(folder)/cpu.max").split(separator: " ").map { Double($0.trimmed) }
        if numbers.isEmpty { numbers = ["quota", "period"].map { Double(text("\(folder)/cpu.cfs_\($0)_us").trimmed) } }
        // A quota of all CPUs is no limit.
        guard numbers.count == 2, let quota = numbers[0], let period = numbers[1], quota > 0, period > 0,
            quota / period < Double(processors)
        else { return nil }
        let line = text("\(folder)/cpu.stat").split(separator: "\n").first { $0.hasPrefix("nr_throttled ") }
        return (quota / period, line.flatMap { Int($0.dropFirst(13).trimmed) } ?? 0)
    }

    /// The steal time and the total time of all CPUs, in ticks, from the first line of /proc/stat.
    static func stolen(_ text: String) -> (stolen: Int, ticks: Int) {
        let numbers = text.prefix { $0 != "\n" }.split(separator: " ").dropFirst().prefix(8).map { Int($0) ?? 0 }
        return (numbers.count == 8 ? numbers[7] : 0, numbers.reduce(0) { $0 &+ $1 })
    }
}
