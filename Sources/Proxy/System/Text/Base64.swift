// Base64: RFC 4648, section 4, for keys and credentials. Strict: standard alphabet, padding, no stray bits.

public enum Base64 {
    public static func encode(_ bytes: [UInt8]) -> String {
        var text = digits(of: bytes, isURL: false)
        while text.count % 4 != 0 { text.append(UInt8(ascii: "=")) }
        return String(decoding: text, as: UTF8.self)
    }

    /// Encodes with the URL-safe alphabet and without padding (section 5).
    public static func urlText(_ bytes: [UInt8]) -> String {
        String(decoding: digits(of: bytes, isURL: true), as: UTF8.self)
    }

    private static func digits(of bytes: [UInt8], isURL: Bool) -> [UInt8] {
        var text: [UInt8] = []
        // The last `count` bits aren't written yet.
        var (bits, count): (UInt64, Int) = (0, 0)
        for byte in bytes {
            bits = bits << 8 | UInt64(truncatingIfNeeded: byte)
            count += 8
            while count >= 6 {
                count -= 6
                text.append(digit(bits >> count, isURL: isURL))
            }
        }
        if count > 0 { text.append(digit(bits << (6 - count), isURL: isURL)) }
        return text
    }

    /// Decodes base64url. Also accepts padding and the standard alphabet, because users copy keys from web pages.
    public static func decodeURL(_ text: some StringProtocol) -> [UInt8]? {
        var digits = text.map { $0 == "-" ? "+" : $0 == "_" ? "/" : $0 }
        while digits.last == "=" { digits.removeLast() }
        while digits.count % 4 != 0 { digits.append("=") }
        return decode(String(digits))
    }

    /// Decodes strictly: nil unless `encode` could have produced `text`.
    public static func decode(_ text: some StringProtocol) -> [UInt8]? {
        let digits = Array(text.utf8)
        let padding = digits.reversed().prefix { $0 == UInt8(ascii: "=") }.count
        guard digits.count % 4 == 0, padding <= 2 else { return nil }
        var bytes: [UInt8] = []
        // The last `count` bits belong to the next byte.
        var (bits, count): (UInt64, Int) = (0, 0)
        for digit in digits.dropLast(padding) {
            guard let six = value(of: digit, isURL: false) else { return nil }
            bits = bits << 6 | six
            count += 6
            if count >= 8 {
                count -= 8
                bytes.append(UInt8(truncatingIfNeeded: bits >> count))
            }
        }
        return bits.trailingZeroBitCount >= count ? bytes : nil
    }

    // MARK: digits

    /// The digit for the last six bits.
    @inlinable @inline(__always) public static func digit(_ bits: UInt64, isURL: Bool) -> UInt8 {
        let value = UInt8(truncatingIfNeeded: bits & 63)
        switch value {
        case 0..<26: return value + 0x41
        case 26..<52: return value - 26 + 0x61
        case 52..<62: return value - 52 + 0x30
        case 62: return isURL ? UInt8(ascii: "-") : UInt8(ascii: "+")
        default: return isURL ? UInt8(ascii: "_") : UInt8(ascii: "/")
        }
    }

    /// The six bits that a digit stands for.
    @inlinable @inline(__always) public static func value(of digit: UInt8, isURL: Bool) -> UInt64? {
        switch digit {
        case 0x41...0x5a: UInt64(truncatingIfNeeded: digit - 0x41)
        case 0x61...0x7a: UInt64(truncatingIfNeeded: digit - 0x61 + 26)
        case 0x30...0x39: UInt64(truncatingIfNeeded: digit - 0x30 + 52)
        case UInt8(ascii: "-") where isURL, UInt8(ascii: "+") where !isURL: 62
        case UInt8(ascii: "_") where isURL, UInt8(ascii: "/") where !isURL: 63
        default: nil
        }
    }
}
