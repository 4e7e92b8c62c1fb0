// Bytes: which bytes HTTP allows where, and comparing bytes with literals. Pure; no table, no allocation.
// RFC 9110, 5.5 (field values) and 5.6.2 (tokens); RFC 9112, 2.2 (line ends).

enum Bytes {
    static let cr = UInt8(ascii: "\r")
    static let lf = UInt8(ascii: "\n")
    static let space = UInt8(ascii: " ")
    static let tab = UInt8(ascii: "\t")
    static let colon = UInt8(ascii: ":")
    static let comma = UInt8(ascii: ",")

    // Bit n of the pair stands for byte n.
    // WHY: two constants in registers; a table in memory would be a global that is initialised on first use.
    private static func isIn(_ byte: UInt8, _ low: UInt64, _ high: UInt64) -> Bool {
        byte < 128 && (byte < 64 ? low : high) >> UInt64(truncatingIfNeeded: byte & 63) & 1 == 1
    }

    /// tchar: letters, digits and !#$%&'*+-.^_`|~
    @inline(__always) static func isToken(_ byte: UInt8) -> Bool {
        isIn(byte, 0x03ff_6cfa_0000_0000, 0x57ff_ffff_c7ff_fffe)
    }

    /// field-vchar, SP and HTAB, bytes above 127 included (obs-text).
    @inline(__always) static func isValue(_ byte: UInt8) -> Bool { byte >= 0x20 && byte != 0x7f || byte == tab }

    /// Any byte but NUL, CR and LF. Other control characters are allowed, because servers send them (RFC 9110, 5.5).
    @inline(__always) static func isText(_ byte: UInt8) -> Bool { byte != 0 && byte != cr && byte != lf }

    @inline(__always) static func isSpace(_ byte: UInt8) -> Bool { byte == space || byte == tab }

    /// The bytes of a request-target: visible ASCII, and bytes above 127, which some clients don't percent-encode.
    /// Fragments aren't sent (RFC 9110, 4.2.5).
    @inline(__always) static func isTarget(_ byte: UInt8) -> Bool {
        byte > 0x20 && byte != 0x7f && byte != UInt8(ascii: "#")
    }

    @inline(__always) static func endsPath(_ byte: UInt8) -> Bool {
        byte == UInt8(ascii: "?") || byte == UInt8(ascii: ";") || byte == UInt8(ascii: "#")
    }

    /// Whether a URL has an `@` before its path, and so may contain a password.
    static func hasUserinfo(_ bytes: Span<UInt8>, _ url: Range<Int>) -> Bool {
        let slash = UInt8(ascii: "/")
        guard let sign = find(UInt8(ascii: "@"), bytes, url) else { return false }
        guard let first = find(slash, bytes, url.lowerBound..<sign) else { return true }
        return bytes[first &+ 1] == slash && find(slash, bytes, first &+ 2..<sign) == nil
    }

    /// The bytes of an authority without userinfo: letters, digits and -._~!$&'()*+;=:[]%. RFC 3986 also allows a
    /// comma, but then two joined Host headers would pass as one name.
    @inline(__always) static func isAuthority(_ byte: UInt8) -> Bool {
        isIn(byte, 0x2fff_6ff2_0000_0000, 0x47ff_fffe_afff_fffe)
    }

    /// `host [":" port]`, the host not empty (RFC 9110, 4.2.1; RFC 3986, 3.2.2 and 3.2.3).
    static func isAuthority(_ bytes: Span<UInt8>, _ range: Range<Int>) -> Bool {
        var at = range.lowerBound
        let end = range.upperBound
        guard at < end else { return false }
        if bytes[at] == UInt8(ascii: "[") {
            at += 1
            let start = at
            while at < end, hexValue(bytes[at]) != nil || bytes[at] == colon || bytes[at] == UInt8(ascii: ".") {
                at += 1
            }
            guard at >= start + 2, at < end, bytes[at] == UInt8(ascii: "]") else { return false }
            at += 1
        } else {
            while true {
                at = skipPlain(bytes, at..<end)
                if at == end || bytes[at] == colon { break }
                guard isAuthority(bytes[at]), bytes[at] != UInt8(ascii: "["), bytes[at] != UInt8(ascii: "]") else {
                    return false
                }
                if bytes[at] == UInt8(ascii: "%") {
                    guard at + 2 < end, hexValue(bytes[at + 1]) != nil, hexValue(bytes[at + 2]) != nil else {
                        return false
                    }
                    at += 2
                }
                at += 1
            }
            guard at > range.lowerBound else { return false }
        }
        return at == end || bytes[at] == colon && isPort(bytes, at + 1..<end)
    }

    /// Whether the range is empty or a number up to 65535.
    private static func isPort(_ bytes: Span<UInt8>, _ range: Range<Int>) -> Bool {
        guard range.count <= 5 else { return false }
        var port = 0
        for at in range {
            guard isDigit(bytes[at]) else { return false }
            port = port *| 10 + Int(truncatingIfNeeded: bytes[at] - 0x30)
        }
        return port <= 65_535
    }

    @inline(__always) static func lowercased(_ byte: UInt8) -> UInt8 {
        byte >= 0x41 && byte <= 0x5a ? byte | 0x20 : byte
    }

    @inline(__always) static func isDigit(_ byte: UInt8) -> Bool { byte >= 0x30 && byte <= 0x39 }

    /// Parses a decimal number; nil for invalid input or more than `digitsMax` digits.
    /// - Parameter digitsMax: at most 18.
    static func number(_ bytes: Span<UInt8>, _ range: Range<Int>, digitsMax: Int) -> Int? {
        guard 1...digitsMax ~= range.count else { return nil }
        var value = 0
        for at in range {
            guard isDigit(bytes[at]) else { return nil }
            value = value *| 10 + Int(truncatingIfNeeded: bytes[at] - 0x30)
        }
        return value
    }

    /// The value of a hexadecimal digit.
    @inline(__always) static func hexValue(_ byte: UInt8) -> UInt64? {
        switch byte {
        case 0x30...0x39: UInt64(truncatingIfNeeded: byte - 0x30)
        case 0x41...0x46: UInt64(truncatingIfNeeded: byte - 0x41 + 10)
        case 0x61...0x66: UInt64(truncatingIfNeeded: byte - 0x61 + 10)
        default: nil
        }
    }

    /// Whether two ranges of `bytes` are equal, ignoring case.
    static func equal(_ bytes: Span<UInt8>, _ left: Range<Int>, _ right: Range<Int>) -> Bool {
        guard left.count == right.count else { return false }
        for offset in 0..<left.count {
            let a = bytes[left.lowerBound &+ offset]
            let b = bytes[right.lowerBound &+ offset]
            if lowercased(a) != lowercased(b) { return false }
        }
        return true
    }

    /// The range without spaces and tabs at its ends.
    @inline(__always) static func trimmed(_ bytes: Span<UInt8>, _ range: Range<Int>) -> Range<Int> {
        var start = range.lowerBound
        var end = range.upperBound
        while start < end, isSpace(bytes[start]) { start += 1 }
        while end > start, isSpace(bytes[end - 1]) { end -= 1 }
        return start..<end
    }

    /// The next element of a comma-separated list in `bytes[cursor ..< end]`, trimmed; moves `cursor` past it.
    /// Empty elements are skipped (RFC 9110, 5.6.1.2). Nil at the end.
    @inline(__always) static func nextElement(_ bytes: Span<UInt8>, _ cursor: inout Int, _ end: Int)
        -> Range<Int>?
    {
        while cursor < end {
            let start = cursor
            cursor = find(comma, bytes, start..<end) ?? end
            let element = trimmed(bytes, start..<cursor)
            if cursor < end { cursor += 1 }
            if !element.isEmpty { return element }
        }
        return nil
    }

    /// Whether a comma-separated list contains `literal`, ignoring case. `literal` must be in lower case.
    static func hasElement(_ bytes: Span<UInt8>, _ list: Range<Int>, _ literal: StaticString) -> Bool {
        var cursor = list.lowerBound
        while let element = nextElement(bytes, &cursor, list.upperBound) {
            if equal(bytes, element, literal) { return true }
        }
        return false
    }
}
