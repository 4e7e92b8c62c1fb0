// RuleIndexes: a set of positions in a list of rules, one bit for each. Pure.

public struct RuleIndexes: Sendable, Equatable {
    /// The last word is never zero.
    private(set) var words: ContiguousArray<UInt64> = []

    public init() {}

    public var isEmpty: Bool { words.isEmpty }

    public mutating func insert(_ index: Int) {
        while words.count <= index >> 6 { words.append(0) }
        words[index >> 6] |= 1 << UInt64(index & 63)
    }

    public func contains(_ index: Int) -> Bool { Self.contains(index, words, words.indices) }

    /// The same for a set whose words are a range in a table. A negative index is in no set.
    @inline(__always) static func contains(_ index: Int, _ table: ContiguousArray<UInt64>, _ range: Range<Int>) -> Bool
    {
        index >= 0 && index >> 6 < range.count && table[range.lowerBound &+ index >> 6] >> UInt64(index & 63) & 1 == 1
    }
}
