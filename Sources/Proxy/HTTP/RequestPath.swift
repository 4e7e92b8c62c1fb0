// RequestPath: normalizes paths for rule matching, so that a different spelling can't bypass a rule. Pure.
//
// Servers interpret paths differently (cluster/docs/paths.md lists how). The usual form decodes percent-escapes once,
// resolves `.` and `..`, merges repeated slashes, treats a backslash as a slash, and drops path parameters
// (`/admin;v=1`). For an ambiguous path, rules and routes are also evaluated against every other interpretation. Paths
// that no ordinary client sends (`/x/..;/y`, `/x/%2e%2e/y`) are rejected. A request is forwarded unchanged, unless only
// its plain spelling (`writePlain`) has one backend.

/// The ways in which servers differ when they interpret a path.
struct PathHabits: OptionSet, BitwiseCopyable {
    let rawValue: UInt8

    /// `..` goes up one level. Other servers treat it as a name.
    static let dots = PathHabits(rawValue: 1)
    /// An encoded slash ends a segment.
    static let slashes = PathHabits(rawValue: 2)
    /// A backslash ends a segment.
    static let backslashes = PathHabits(rawValue: 4)
    /// The decoded path is parsed again, as by a second server in a chain.
    static let again = PathHabits(rawValue: 8)
    /// `//a/b` is the path `/b` on host `a`.
    static let hosts = PathHabits(rawValue: 16)
    /// `;…` belongs to the last segment's name, for rules that look at the path's end.
    static let parameters = PathHabits(rawValue: 32)

    static let usual: PathHabits = [.dots, .slashes, .backslashes]
    /// The ambiguities that `RequestPath.writePlain` can remove.
    static let avoidable: PathHabits = [.dots, .hosts]

    /// The most ambiguities allowed in one path, because every combination is evaluated.
    static let countMax = 4

    /// One of the interpretations of a path that has these ambiguities; nil if there are fewer. Number 0 is `usual`.
    func reading(_ number: Int) -> PathHabits? {
        var (habits, rest, bits) = (Self.usual, rawValue, number)
        // Each bit of the number reverses one habit.
        while rest != 0 {
            if bits & 1 == 1 { habits.formSymmetricDifference(PathHabits(rawValue: 1 << rest.trailingZeroBitCount)) }
            (rest, bits) = (rest & (rest - 1), bits >> 1)
        }
        return bits == 0 ? habits : nil
    }
}

public enum RequestPath {
    /// Skips the part of a target that all servers read as it is written. It also stops at the query.
    @inline(__always) static func skipPlain(_ bytes: Span<UInt8>, from start: Int) -> Int {
        var at = start
        while true {
            at = Bytes.skipSegment(bytes, at..<bytes.count)
            guard bytes[at] == slash, bytes[at &+ 1] != slash, bytes[at &+ 1] != dot else { return at }
            at &+= 1
        }
    }

    /// Whether a path (without its query) may differ from its usual form.
    static func isOdd(_ bytes: Span<UInt8>) -> Bool { skipPlain(bytes, from: 0) < bytes.count }

    /// The ambiguities in a path; nil if the path must be rejected.
    static func ambiguities(_ bytes: Span<UInt8>) -> PathHabits? {
        var ambiguities: PathHabits = []
        var at = 0
        // The current segment, decoded as often as any server would.
        var (count, dots, isPlain, hasParameters) = (0, 0, true, false)
        // The preceding separator was a single literal slash.
        var isAfterSlash = true
        // How many segments `..` can remove before it reaches an empty one, which only some servers count.
        var removable = Int.max
        while true {
            let (start, isEnd) = (at, at == bytes.count)
            let byte = isEnd ? slash : next(bytes, &at, decodes: .max)
            let width = at -| start
            if byte == 0 { return nil }
            if width > 3 || byte == question { ambiguities.insert(.again) }
            guard byte == slash || byte == backslash else {
                if byte == semicolon, !hasParameters {
                    hasParameters = true
                    if width > 1 { ambiguities.insert(.again) }
                } else if !hasParameters {
                    count += 1
                    if byte == dot { dots += 1 }
                    isPlain = isPlain && width == 1
                }
                continue
            }
            let isSlash = byte == slash && width == 1
            if count == dots, 1...2 ~= dots {
                // For a dot segment at the end, servers disagree on whether a trailing slash remains.
                guard isPlain, isAfterSlash, isSlash, !hasParameters, !isEnd else { return nil }
                ambiguities.insert(.dots)
                if dots == 2 { removable -= 1 }
                if removable < 0 { return nil }
            } else if count == 0, start > 0 {
                removable = 0
            } else if isSlash {
                removable = removable +| 1
            }
            if isEnd { break }
            if byte == backslash { ambiguities.insert(.backslashes) } else if width > 1 { ambiguities.insert(.slashes) }
            if start == 1, width == 1 { ambiguities.insert(.hosts) }
            isAfterSlash = isSlash && (count > 0 || start == 0)
            count = 0
            dots = 0
            isPlain = true
            hasParameters = false
        }
        if hasParameters { ambiguities.insert(.parameters) }
        return ambiguities
    }

    /// Normalizes a path that begins with a slash, in place, as servers with these habits interpret it.
    /// - Returns: the new length, and the offset of the path parameters that were kept.
    static func normalize(_ bytes: inout MutableSpan<UInt8>, _ habits: PathHabits = .usual) -> (end: Int, nameEnd: Int)
    {
        let decodes = habits.contains(.again) ? Int.max : 1
        var (from, to) = (habits.contains(.hosts) ? hostEnd(bytes.span) : 0, 0)
        var parameters = 0..<0
        while from < bytes.count {
            let start = from
            var byte = next(bytes.span, &from, decodes: decodes)
            let isPlain = from -| start == 1
            if byte == semicolon, isPlain || habits.contains(.again) {
                from = segmentEnd(bytes.span, from, habits)
                parameters = start..<from
                continue
            }
            if byte == question, habits.contains(.again) { break }
            if byte == slash, !isPlain, !habits.contains(.slashes) { byte = nameSlash }
            if byte == slash || byte == backslash && habits.contains(.backslashes) {
                if habits.contains(.dots) { to = removeDotSegment(bytes, to) }
                parameters = 0..<0
                if to > 0, bytes[to - 1] == slash { continue }
                byte = slash
            }
            bytes[to] = byte
            to += 1
        }
        if habits.contains(.dots) { to = removeDotSegment(bytes, to) }
        if to == 0, bytes.count > 0 {
            bytes[0] = slash
            to = 1
        }
        let nameEnd = to
        from = habits.contains(.parameters) ? parameters.lowerBound : parameters.upperBound
        while from < parameters.upperBound {
            let byte = next(bytes.span, &from, decodes: decodes)
            bytes[to] = byte
            to += 1
        }
        return (to, nameEnd)
    }

    /// Normalizes a path string to the usual form.
    public static func normalized(_ path: String) -> String {
        var bytes = Array(path.utf8)
        var span = bytes.mutableSpan
        let count = normalize(&span).end
        return String(decoding: bytes.prefix(count), as: UTF8.self)
    }

    /// Stands for an encoded slash inside a segment. No rule contains this byte.
    static let nameSlash: UInt8 = 1

    /// The offset after the prefix `start`; nil if the path doesn't have that prefix.
    /// - Parameter start: a prefix in the usual form.
    static func end(of start: Span<UInt8>, in bytes: Span<UInt8>, ignoresCase: Bool) -> Int? {
        // A trailing slash of the prefix belongs to the remainder.
        let count = start.count > 0 && start[start.count - 1] == slash ? start.count - 1 : start.count
        var at = 0
        // A base URL with a final slash leaves two at the start.
        while count > 0, bytes[at] == slash, bytes[at + 1] == slash { at += 1 }
        for position in 0..<count {
            guard at < bytes.count else { return nil }
            let byte = next(bytes, &at, decodes: 1)
            guard byte == start[position] || ignoresCase && Bytes.lowercased(byte) == Bytes.lowercased(start[position])
            else {
                return nil
            }
        }
        return at
    }

    /// Whether `..` escapes from the remainder of a path, so that a server that gets only the remainder would resolve
    /// it differently. Also true for a backslash after the first slashes, which some servers read as the start of a host
    /// name.
    static func climbs(_ bytes: Span<UInt8>, from start: Int) -> Bool {
        var first = start
        while bytes[first] == slash { first += 1 }
        if bytes[first] == backslash { return true }
        // A remainder that begins within a segment must keep that segment.
        return lowestLevel(bytes, from: start) < (first == start ? 1 : 0)
    }

    /// The length of the directory that no reading of a path leaves, with its final slash. It also holds for a path
    /// whose readings `ambiguities` can't list.
    static func stableEnd(_ bytes: Span<UInt8>) -> Int {
        let plainEnd = skipPlain(bytes, from: 0)
        var levels = lowestLevel(bytes, from: 0)
        var end = 1
        for at in 0..<min(plainEnd + 1, bytes.count) where at > 0 && bytes[at] == slash && levels > 0 {
            end = at + 1
            levels -= 1
        }
        return end
    }

    /// The fewest segments after `start` that any server has left when it resolves a `..`; `Int.max` if there is none.
    private static func lowestLevel(_ bytes: Span<UInt8>, from start: Int) -> Int {
        var at = start
        var level = 0
        var lowest = Int.max
        // All servers end a segment at a literal slash, so only a name after one certainly adds a level.
        var isAfterSlash = true
        while at < bytes.count {
            var count = 0
            var dots = 0
            var isInName = true
            var endsAtSlash = false
            while at < bytes.count {
                endsAtSlash = bytes[at] == slash
                let byte = next(bytes, &at, decodes: .max)
                if byte == slash || byte == backslash { break }
                isInName = isInName && byte != semicolon && byte != question && byte != 0
                if isInName { count += 1 }
                if isInName, byte == dot { dots += 1 }
            }
            if count == 2, dots == 2 {
                level -= 1
                lowest = min(lowest, level)
            } else if isAfterSlash, count > dots || count > 2 {
                level += 1
            }
            isAfterSlash = endsAtSlash
        }
        return lowest
    }

    /// Writes a path decoded once, with one byte for each of its bytes or escapes. Nothing is merged or dropped.
    static func writeDecoded(_ bytes: Span<UInt8>, _ pool: borrowing BufferPool, into writer: inout HeadWriter) {
        var at = 0
        while at < bytes.count {
            let isEscape = bytes[at] == percent
            let byte = next(bytes, &at, decodes: 1)
            writer.append(pool, byte: isEscape && byte == slash ? nameSlash : byte)
        }
    }

    /// Writes a path without `.` segments, and with one slash at its start. That keeps its usual reading.
    /// - Parameter mergesSlashes: merge all other slashes too, which some servers keep in the names of objects.
    static func writePlain(
        _ bytes: Span<UInt8>, mergesSlashes: Bool = false, _ pool: borrowing BufferPool, into writer: inout HeadWriter
    ) {
        let start = writer.at
        var at = 0
        while at < bytes.count {
            if bytes[at] == slash, bytes[at + 1] == dot, bytes[at + 2] == slash {
                at += 2
                continue
            }
            let isSpare = bytes[at] == slash && bytes[at + 1] == slash && (mergesSlashes || writer.at == start)
            if !isSpare { writer.append(pool, byte: bytes[at]) }
            at += 1
        }
    }

    /// The offset of the last segment's parameters. It is the path's length if there are none, or if a server could find
    /// another segment in them.
    static func parametersStart(_ bytes: Span<UInt8>) -> Int {
        var start = bytes.count
        var at = bytes.count - 1
        while at >= 0, bytes[at] != slash, bytes[at] != backslash, bytes[at] != percent {
            if bytes[at] == semicolon { start = at }
            at -= 1
        }
        return start
    }

    /// The offset in a path that corresponds to an offset in the result of `writeDecoded`.
    static func offset(ofDecoded decoded: Int, in bytes: Span<UInt8>) -> Int {
        var at = 0
        for _ in 0..<decoded { _ = next(bytes, &at, decodes: 1) }
        return at
    }

    /// Whether the last segment of a text has path parameters.
    static func endsInParameters(_ bytes: Span<UInt8>) -> Bool {
        var at = bytes.count - 1
        while at >= 0, bytes[at] != slash, bytes[at] != semicolon { at -= 1 }
        return at >= 0 && bytes[at] == semicolon
    }

    // MARK: bytes

    private static let slash = UInt8(ascii: "/")
    private static let backslash = UInt8(ascii: "\\")
    private static let dot = UInt8(ascii: ".")
    private static let percent = UInt8(ascii: "%")
    private static let question = UInt8(ascii: "?")
    private static let semicolon = UInt8(ascii: ";")

    private static func hexPair(_ bytes: Span<UInt8>, _ at: Int) -> UInt8? {
        guard at + 1 < bytes.count, let high = Bytes.hexValue(bytes[at]), let low = Bytes.hexValue(bytes[at + 1]) else {
            return nil
        }
        return UInt8(truncatingIfNeeded: high << 4 | low)
    }

    /// Reads the next byte, percent-decoded at most `decodes` times.
    @inline(__always)
    static func next(_ bytes: Span<UInt8>, _ at: inout Int, decodes: Int) -> UInt8 {
        var (byte, left) = (bytes[at], decodes)
        at += 1
        while byte == percent, left > 0, let value = hexPair(bytes, at) {
            byte = value
            at += 2
            left -= 1
        }
        return byte
    }

    private static func segmentEnd(_ bytes: Span<UInt8>, _ start: Int, _ habits: PathHabits) -> Int {
        var end = start
        while end < bytes.count {
            var after = end
            let byte = next(bytes, &after, decodes: habits.contains(.again) ? .max : 1)
            if byte == slash, after -| end == 1 || habits.contains(.slashes) { break }
            if byte == backslash, habits.contains(.backslashes) { break }
            end = after
        }
        return end
    }

    /// The offset after the host in `//host/path`.
    private static func hostEnd(_ bytes: Span<UInt8>) -> Int {
        var at = 0
        while at < bytes.count, bytes[at] == slash || bytes[at] == backslash { at += 1 }
        while at < bytes.count, bytes[at] != slash, bytes[at] != backslash { at += 1 }
        return at
    }

    /// Removes a final `.` segment, or a final `..` segment together with the one before it.
    private static func removeDotSegment(_ bytes: borrowing MutableSpan<UInt8>, _ end: Int) -> Int {
        var start = end
        while start > 0, bytes[start - 1] != slash { start -= 1 }
        let count = end -| start
        guard count == 1 || count == 2, bytes[start] == dot, bytes[end - 1] == dot else { return end }
        if count == 1 || start < 2 { return start }
        start -= 1
        while start > 0, bytes[start - 1] != slash { start -= 1 }
        return start
    }
}
