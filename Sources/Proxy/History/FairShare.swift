// FairShare: chooses which kept request a new one replaces, so that a flood replaces its own requests. Pure; one worker
// owns it. It allocates only at start.
//
// A request belongs to five groups: its backend, host, path, client and outcome. Among a few candidates, the one whose
// groups hold the most places is replaced. Age counts too, so that yesterday's requests make room for today's.

struct FairShare {
    private struct Place: BitwiseCopyable {
        /// Indexes into `held`.
        let groups: InlineArray<5, UInt16>
        let minute: UInt32
        let number: UInt64

        var host: Int { Int(groups[0]) }
    }

    private static let candidates = 8
    private static let groupBits = 13
    /// A host with at most this many places loses one only if its score is within `tolerance` of the highest.
    private static let fewPlaces = 8
    private static let tolerance = 16
    /// This many minutes of age count as much as one more place of a group.
    private static let minutesPerPlace = 4

    private let capacity: Int
    private var places: ContiguousArray<Place> = []
    /// The number of places of each group, by its hash.
    private var held = ContiguousArray<UInt16>(repeating: 0, count: 1 << groupBits)
    private var number: UInt64 = 0
    /// The highest score seen in or since the last search of all places.
    private var topScore = Int.max

    /// - Parameter capacity: a multiple of `candidates`.
    init(capacity: Int) {
        self.capacity = capacity
        places.reserveCapacity(capacity)
    }

    var bytes: Int { capacity * MemoryLayout<Place>.stride + held.count * MemoryLayout<UInt16>.stride }

    /// The index, below the capacity, at which to keep a new request.
    mutating func place(_ keys: HistoryKeys, minute: UInt32) -> Int {
        func group(_ hash: UInt64) -> UInt16 { UInt16(hash >> (64 - Self.groupBits)) }
        number += 1
        let place = Place(
            groups: [group(keys.host), group(keys.backend), group(keys.path), group(keys.client), group(keys.outcome)],
            minute: minute, number: number)
        for index in place.groups.indices { held[Int(place.groups[index])] += 1 }
        if places.count < capacity {
            places.append(place)
            return places.count - 1
        }
        let victim = victim(minute: minute)
        let former = places[victim].groups
        for index in former.indices { held[Int(former[index])] -= 1 }
        places[victim] = place
        return victim
    }

    private mutating func victim(minute: UInt32) -> Int {
        var first = Int(number % UInt64(capacity / Self.candidates)) * Self.candidates
        var victim = first
        var highest = 0
        for _ in 0..<capacity / Self.candidates {
            for index in first..<first + Self.candidates {
                let score = score(index, minute: minute)
                let isOlder = places[index].number < places[victim].number
                guard score > highest || score == highest && isOlder else { continue }
                victim = index
                highest = score
            }
            topScore = max(topScore, highest)
            if held[places[victim].host] > Self.fewPlaces || highest + Self.tolerance >= topScore { return victim }
            first = (first + Self.candidates) % capacity
        }
        topScore = highest
        return victim
    }

    @inline(__always) private mutating func score(_ index: Int, minute: UInt32) -> Int {
        let place = places[index]
        let ageMinutes = Int(minute &- place.minute)
        // The host counts twice, because many sites may share a backend, a client and an outcome.
        var score = ageMinutes / Self.minutesPerPlace + Int(held[place.host])
        for index in place.groups.indices { score &+= Int(held[Int(place.groups[index])]) }
        let isExpired = ageMinutes > HistoryLimits.lifetimeMs / 60_000
        return isExpired ? score + place.groups.count * capacity : score
    }
}
