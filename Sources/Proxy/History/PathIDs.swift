// PathIDs: folds the segments of a path that are numbers or UUIDs, so that `/users/7` and `/users/8` count as one page.
// Pure.

public enum PathIDs {
    private static let slash = UInt8(ascii: "/")

    /// `/users/{id}/orders` for `/users/7/orders`.
    public static func folded(_ path: String) -> String {
        let segments = path.utf8.split(separator: slash, omittingEmptySubsequences: false).map { Array($0) }
        return segments.map { isID($0.span, $0.indices) ? "{id}" : String(decoding: $0, as: UTF8.self) }
            .joined(separator: "/")
    }

    /// The same for all paths that differ only in their IDs. It allocates nothing.
    static func hash(_ text: Span<UInt8>, _ path: Range<Int>, seed: UInt64) -> UInt64 {
        var (hash, hashed, start) = (seed, path.lowerBound, path.lowerBound)
        for end in path.lowerBound...path.upperBound where end == path.upperBound || text[end] == slash {
            if isID(text, start..<end) { (hash, hashed) = (Bytes.hash(text, hashed..<start, seed: hash), end) }
            start = end + 1
        }
        return Bytes.hash(text, hashed..<path.upperBound, seed: hash)
    }

    private static func isID(_ text: Span<UInt8>, _ segment: Range<Int>) -> Bool {
        let start = segment.lowerBound
        if !segment.isEmpty, segment.allSatisfy({ Bytes.isDigit(text[$0]) }) { return true }
        // `550e...` is what `PathSecrets` leaves of a UUID or a long number.
        if segment.count == 7 {
            return Bytes.equal(text, start + 4..<start + 7, "...")
                && (start..<start + 4).allSatisfy { Bytes.hexValue(text[$0]) != nil }
        }
        return segment.count == 36
            && segment.allSatisfy { index in
                switch index - start {
                case 8, 13, 18, 23: text[index] == UInt8(ascii: "-")
                default: Bytes.hexValue(text[index]) != nil
                }
            }
    }
}
