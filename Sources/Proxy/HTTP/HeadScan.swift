// HeadScan: finds the end of a head as its bytes arrive, looking at each byte once. Pure.
// RFC 9112, 2.2: lines end with CR LF, or with a bare LF, as old devices and scripts send them.

struct HeadScan: BitwiseCopyable, Equatable {
    enum Outcome: Equatable {
        case needMore
        /// The head, its empty line included, has this many bytes.
        case complete(Int)
    }

    /// Where the line being read starts, relative to the head's start.
    private var lineStart: Int32 = 0
    /// The number of bytes scanned.
    private var scanned: Int32 = 0

    /// The length of a head that Triad wrote itself, which needs no scan; 0: unknown.
    private var known: Int32 = 0

    init() {}

    init(known: Int) { self.known = Int32(clamping: known) }

    /// Whether a whole line was found.
    var hasLine: Bool { lineStart > 0 || known > 0 }

    /// Whether some of the first `count` bytes are not yet scanned.
    func isBehind(_ count: Int) -> Bool { count > scanned }

    /// - Parameter range: the head from its first byte on; longer at every call.
    mutating func advance(_ pool: borrowing BufferPool, _ range: BufferRange) -> Outcome {
        if known > 0 { return range.count >= known ? .complete(Int(clamping: known)) : .needMore }
        return pool.bytes(range) { bytes in
            var (start, at) = (Int(clamping: lineStart), Int(clamping: scanned))
            defer { (lineStart, scanned) = (Int32(clamping: start), Int32(clamping: at)) }
            while let end = Bytes.find(Bytes.lf, bytes, at..<bytes.count) {
                at = end + 1
                if end == start || end == start + 1 && bytes[start] == Bytes.cr { return .complete(at) }
                start = at
            }
            at = bytes.count
            return .needMore
        }
    }
}
