// SampleFilter: decides which of a worker's requests go to the shared `SampleTable`. Pure; one worker owns it. It
// allocates only at start.
//
// A request passes if one of its keys is new to this worker, or if it is drawn at random. Both ways are limited per
// second, so the lock of the table is taken rarely however busy the worker is.

/// The properties for which the sample keeps one example each, as hashes that are never 0.
struct SampleKeys: BitwiseCopyable {
    enum Level: Int, BitwiseCopyable {
        /// Frontend, local address, connection traits, method and outcome.
        case kind
        /// `kind` and the host or server name.
        case host
        /// `host` and the first segment of the path.
        case directory
        /// `host` and the whole path.
        case path
        /// `kind` and the client's network.
        case network
    }

    static var levelCount: Int { 5 }

    /// By level.
    private let keys: InlineArray<5, UInt32>
    /// A hash of the client's address.
    let client: UInt8

    /// - Parameters:
    ///   - kind: a hash that includes the table's seed.
    ///   - host, directory, path: ranges in `bytes`.
    @inline(always) init(
        kind: UInt64, _ bytes: Span<UInt8>, host: Range<Int>, directory: Range<Int>, path: Range<Int>,
        client: SocketAddress
    ) {
        func key(_ hash: UInt64) -> UInt32 { max(1, UInt32(truncatingIfNeeded: hash >> 32)) }
        let hostHash = Bytes.hash(bytes, host, seed: kind)
        let directoryHash = Bytes.hash(bytes, directory, seed: hostHash)
        let pathHash = Bytes.hash(bytes, path, seed: ~hostHash)
        // A /24 or a /48.
        let networkHash = Bytes.mix(kind, client.high >> (client.isIPv6 ? 16 : 40))
        keys = [key(kind), key(hostHash), key(directoryHash), key(pathHash), key(networkHash)]
        self.client = UInt8(truncatingIfNeeded: Bytes.mix(1, client.high) >> 56)
    }

    @inline(__always) subscript(level: Int) -> UInt32 { keys[level] }
}

struct SampleFilter {
    /// Clients and hosts are hashed into this many groups with limits of their own, so a flood exhausts only its own
    /// group.
    private static let groups = 16
    /// Requests per second and group that all pass with weight 1. Beyond it the weight grows by 1 every `thinning`
    /// requests.
    private static let exactPerSecond: UInt32 = 128
    private static let thinning: UInt32 = 32
    /// New keys per second and group: for kinds and hosts, and for each of the other levels.
    private static let newHostsPerSecond: UInt32 = 512
    private static let newPathsPerSecond: UInt32 = 128
    /// Connections per second whose local address becomes part of their keys. Each costs a system call.
    private static let addressesPerSecond = 256

    /// The keys that passed recently, by their low bits.
    private var recent: ContiguousArray<UInt32>
    /// Counts of this second: a row of `groups` for each level, and one for the random draw.
    private var counts = ContiguousArray<UInt32>(repeating: 0, count: (SampleKeys.levelCount + 1) * groups)
    private var addresses = 0
    private var second: UInt64 = 0
    private var random: UInt64

    /// - Parameter workers: all filters together use at most 256 KiB for recent keys.
    init(workers: Int, seed: UInt64) {
        recent = ContiguousArray(repeating: 0, count: workers <= 32 ? 2_048 : 256)
        random = seed
    }

    /// The weight with which a request goes to the table: 0 if it only serves as an example, nil if it does not go
    /// there.
    @inline(__always) mutating func admit(_ keys: SampleKeys, nowMs: UInt64) -> UInt32? {
        if nowMs / 1_000 != second { begin(nowMs / 1_000) }
        var isNew = false
        // Every key becomes new again after 16 seconds, so the table learns that it is still in use.
        let salt = UInt32(truncatingIfNeeded: second >> 4)
        for level in 0..<SampleKeys.levelCount {
            let key = keys[level]
            let index = Int(key) & (recent.count &- 1)
            if recent[index] == key &+ salt { continue }
            let counter = level &* Self.groups &+ Int(keys.client) % Self.groups
            let limit = level <= SampleKeys.Level.host.rawValue ? Self.newHostsPerSecond : Self.newPathsPerSecond
            guard counts[counter] < limit else { continue }
            counts[counter] &+= 1
            recent[index] = key &+ salt
            isNew = true
        }
        // The groups change every second, so a quiet host does not share one with a busy host for long.
        let group = Int(Bytes.mix(second, UInt64(keys[SampleKeys.Level.host.rawValue])) >> 56) % Self.groups
        let counter = SampleKeys.levelCount &* Self.groups &+ group
        counts[counter] &+= 1
        let weight = 1 &+ (counts[counter] -| Self.exactPerSecond) / Self.thinning
        random = random &* 6_364_136_223_846_793_005 &+ 1_442_695_040_888_963_407
        let isDrawn = ((random >> 32) &* UInt64(weight)) >> 32 == 0
        return isDrawn ? weight : isNew ? 0 : nil
    }

    /// Whether the worker may query the local address of another connection.
    mutating func admitsAddress(nowMs: UInt64) -> Bool {
        if nowMs / 1_000 != second { begin(nowMs / 1_000) }
        addresses &+= 1
        return addresses <= Self.addressesPerSecond
    }

    private mutating func begin(_ second: UInt64) {
        self.second = second
        addresses = 0
        for index in 0..<counts.count { counts[index] = 0 }
    }
}
