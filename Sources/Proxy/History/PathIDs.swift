// PathIDs: folds the segments of a path that are numbers or UUIDs, so that `/users/7` and `/users/8` count as one page.
// Pure.

public enum PathIDs {
    private static let slash = UInt8(ascii: "/")

    /// `shop/users/{id}/orders` for `shop/users/7/orders`. The host before the first slash stays as it is.
    public static func folded(_ text: String) -> String {
        let segments = text.utf8.split(separator: slash, omittingEmptySubsequences: false).map { Array($0) }
        return segments.enumerated().map { index, segment in
            index > 0 && (isID(segment.span, segment.indices) || isShortenedID(segment))
                ? "{id}" : String(decoding: segment, as: UTF8.self)
        }.joined(separator: "/")
    }

    /// The same for all paths that differ only in their IDs. It allocates nothing.
    static func hash(_ text: Span<UInt8>, _ path: Range<Int>, seed: UInt64) -> UInt64 {
        var hash = seed
        var unhashedStart = path.lowerBound
        var segmentStart = path.lowerBound
        for end in path.lowerBound...path.upperBound where end == path.upperBound || text[end] == slash {
            if isID(text, segmentStart..<end) {
                hash = Bytes.hash(text, unhashedStart..<segmentStart, seed: hash)
                unhashedStart = end
            }
            segmentStart = end + 1
        }
        return Bytes.hash(text, unhashedStart..<path.upperBound, seed: hash)
    }

    private static func isID(_ text: Span<UInt8>, _ segment: Range<Int>) -> Bool {
        let start = segment.lowerBound
        if !segment.isEmpty, segment.allSatisfy({ Bytes.isDigit(text[$0]) }) { return true }
        return segment.count == 36
            && segment.allSatisfy { index in
                switch index - start {
                case 8, 13, 18, 23: text[index] == UInt8(ascii: "-")
                default: Bytes.hexValue(text[index]) != nil
                }
            }
    }

    /// `550e...`, which is what a kept request has of a UUID or a long number (`PathSecrets`).
    private static func isShortenedID(_ segment: [UInt8]) -> Bool {
        segment.dropFirst(4).elementsEqual("...".utf8) && segment.prefix(4).allSatisfy { Bytes.hexValue($0) != nil }
    }
}
