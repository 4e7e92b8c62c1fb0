// HashRing: maps keys to servers, identically on every node (consistent hashing: Karger et al., 1997). Pure.
//
// Each server has points on a ring in proportion to its weight, and a key belongs to the server of the first point at
// or after it. Points depend only on the server's ID, not on the order in which a node learned of the servers. Unusable
// servers keep their points, and lookups skip them. So the ring is rebuilt only when the set of servers or a weight
// changes, and a server that recovers gets its keys back.

struct HashRing {
    struct Member: BitwiseCopyable, Equatable {
        let slot: Int32
        /// The hash of the server's ID.
        let key: UInt64
        /// At least 1.
        let weight: Int32
    }

    /// Points per unit of weight. If the weights sum to more than 256, `pointsMax` is divided among the servers, and
    /// changing one weight then also moves a few keys between other servers.
    static let pointsPerWeight = 256
    static let pointsMax = 65_536

    private var members: ContiguousArray<Member> = []
    /// Sorted. The upper bits hold the position on the ring, the lower bits the server's slot.
    private var points: ContiguousArray<UInt64> = []
    /// For each value of the upper bits, the index of its first point.
    private var starts: ContiguousArray<Int32> = [0, 0]
    private var shift: UInt64 = 63

    private static let slotMask: UInt64 = 0x7fff

    var count: Int { points.count }

    /// The server slot of the point at an index in 0 ..< `count`.
    @inline(__always) func slot(_ position: Int) -> Int32 { Int32(points[position] & Self.slotMask) }

    /// The index of the point that owns a key. Requires `count` > 0.
    @inline(__always) func position(of key: UInt64) -> Int {
        let wanted = StableHash.mix(key) & ~Self.slotMask
        var position = Int(starts[Int(wanted >> shift)])
        while position < points.count, points[position] < wanted { position += 1 }
        return position == points.count ? 0 : position
    }

    /// Rebuilds the ring if the members have changed.
    mutating func update(_ fresh: ContiguousArray<Member>) {
        precondition(ProxyLimits.serversMax - 1 <= Int(Self.slotMask))
        guard fresh != members else { return }
        members = fresh
        let total = members.reduce(0) { $0 + Int($1.weight) }
        let wanted = min(Self.pointsPerWeight * total, Self.pointsMax)
        var unsorted: ContiguousArray<UInt64> = []
        unsorted.reserveCapacity(wanted + members.count)
        for member in members {
            for number in 0..<max(Int(member.weight) * wanted / total, 1) {
                let hash = StableHash.mix(member.key &+ UInt64(number + 1) &* StableHash.step)
                unsorted.append(hash & ~Self.slotMask | UInt64(member.slot))
            }
        }
        sort(unsorted)
    }

    /// Bucket sort by the upper bits, with about one point per bucket and insertion sort within each.
    private mutating func sort(_ unsorted: ContiguousArray<UInt64>) {
        let bits = max(Int.bitWidth - max(unsorted.count - 1, 1).leadingZeroBitCount, 1)
        shift = UInt64(64 - bits)
        starts = ContiguousArray(repeating: 0, count: 1 << bits + 1)
        for point in unsorted { starts[Int(point >> shift) + 1] += 1 }
        for index in 1..<starts.count { starts[index] += starts[index - 1] }
        var ends = starts
        points = ContiguousArray(repeating: 0, count: unsorted.count)
        for point in unsorted {
            let bucket = Int(point >> shift)
            var position = Int(ends[bucket])
            while position > Int(starts[bucket]), points[position - 1] > point {
                points[position] = points[position - 1]
                position -= 1
            }
            points[position] = point
            ends[bucket] += 1
        }
    }
}
