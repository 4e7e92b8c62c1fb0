// TablePart: a range of a flat table's elements, in half the size of a `Range<Int>`.

struct TablePart: BitwiseCopyable {
    var first: Int32 = 0
    var count: Int32 = 0

    init() {}

    init(_ range: Range<Int>) { (first, count) = (Int32(range.lowerBound), Int32(range.count)) }

    var range: Range<Int> { Int(first)..<Int(first + count) }
}
