// ListPairing: finds the element of an old list that each element of a new list continues. Pure.

struct ListPairing {
    /// Beyond this many comparisons, the remaining elements count as removed and added.
    private static let comparisonsMax = 250_000

    /// For each new element, the index of its old one; nil if it was added.
    private(set) var origins: [Int?]
    /// The indices of the old elements that nothing continues.
    private(set) var removed: [Int]

    /// - Parameter identity: the keys that identify an element, the most telling first. Without any, an element continues
    ///   an equal one, or else the one with which it has most in common.
    init(_ old: [KeyValue], _ new: [KeyValue], identity: [String]) {
        (origins, removed) = (Array(repeating: nil, count: new.count), Array(old.indices))
        for key in identity { pair(old, new) { $0[key] } }
        guard identity.isEmpty else { return }
        pair(old, new) { $0 }
        pairSimilar(old, new)
    }

    var isReordered: Bool {
        let order = origins.compactMap(\.self)
        return order != order.sorted()
    }

    private mutating func pair(_ old: [KeyValue], _ new: [KeyValue], by mark: (KeyValue) -> KeyValue) {
        var free = Dictionary(grouping: removed.reversed().filter { mark(old[$0]).isSet }) { mark(old[$0]) }
        for index in new.indices where origins[index] == nil { origins[index] = free[mark(new[index])]?.popLast() }
        dropPaired()
    }

    private mutating func pairSimilar(_ old: [KeyValue], _ new: [KeyValue]) {
        let added = new.indices.filter { origins[$0] == nil }
        guard added.count * removed.count <= Self.comparisonsMax else { return }
        let candidates = added.flatMap { index in
            removed.map { (new: index, old: $0, score: Self.similarity(old[$0], new[index])) }
        }
        var taken: Set<Int> = []
        for pair in candidates.filter({ $0.score > 0 }).sorted(by: { $0.score > $1.score })
        where origins[pair.new] == nil && taken.insert(pair.old).inserted {
            origins[pair.new] = pair.old
        }
        dropPaired()
    }

    /// A common key counts once, and twice if its value is the same.
    private static func similarity(_ old: KeyValue, _ new: KeyValue) -> Int {
        (old.members ?? [:]).reduce(0) { $0 + (new[$1.key] == $1.value ? 2 : new[$1.key] == .absent ? 0 : 1) }
    }

    private mutating func dropPaired() {
        let paired = Set(origins.compactMap(\.self))
        removed.removeAll(where: paired.contains)
    }
}
