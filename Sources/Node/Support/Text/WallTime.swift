// WallTime: parses and formats timestamps, for display and for times that other systems send. The cluster's decisions
// never use it.
//
// Years range from 1970 to 9999. Parsing rejects times outside this range, and formatting clamps them.

import Glibc

package enum WallTime {
    /// The last millisecond of 9999.
    package static let msMax: Int64 = 253_402_300_799_999

    /// `2026-01-01T00:00:00.000Z` (RFC 3339, UTC).
    /// - Parameter ms: milliseconds since 1970.
    package static func text(ms: Int64) -> String {
        let ms = min(max(0, ms), msMax)
        var seconds = time_t(ms / 1000)
        var parts = tm()
        gmtime_r(&seconds, &parts)
        let date = "\(parts.tm_year + 1900)-\(digits(parts.tm_mon + 1, 2))-\(digits(parts.tm_mday, 2))"
        let time = "\(digits(parts.tm_hour, 2)):\(digits(parts.tm_min, 2)):\(digits(parts.tm_sec, 2))"
        return "\(date)T\(time).\(digits(ms % 1000, 3))Z"
    }

    /// Milliseconds since 1970 of a time in RFC 3339, whatever its fraction and offset; nil for anything else.
    package static func ms(_ text: String) -> Int64? {
        let parts = text.prefix(19).split { "-:Tt ".contains($0) }.map { number($0) ?? -1 }
        let fraction = text.dropFirst(19).prefix { $0 == "." || $0.isNumber }
        guard text.utf8.count <= 64, parts.count == 6, let offset = offset(text.dropFirst(19 + fraction.count)),
            fraction.isEmpty || fraction.first == ".",
            let thousandths = number((fraction.dropFirst() + "000").prefix(3)),
            1970...9999 ~= parts[0], 1...12 ~= parts[1], 1...31 ~= parts[2], 0...23 ~= parts[3], 0...59 ~= parts[4],
            0...60 ~= parts[5]
        else { return nil }
        var fields = tm()
        fields.tm_year = Int32(clamping: parts[0] &- 1900)
        fields.tm_mon = Int32(clamping: parts[1] &- 1)
        fields.tm_mday = Int32(clamping: parts[2])
        let minutes = parts[3] &* 60 &+ parts[4] &- offset
        let seconds = Int64(clamping: timegm(&fields)) &+ minutes &* 60 &+ parts[5]
        return min(max(0, seconds &* 1000 &+ thousandths), msMax)
    }

    /// The UTC offset in minutes.
    private static func offset(_ text: Substring) -> Int64? {
        if text == "Z" || text == "z" { return 0 }
        let parts = text.dropFirst().split(separator: ":").map { number($0) ?? -1 }
        guard parts.count == 2, 0...23 ~= parts[0], 0...59 ~= parts[1] else { return nil }
        let minutes = parts[0] &* 60 &+ parts[1]
        return text.first == "+" ? minutes : text.first == "-" ? -minutes : nil
    }

    /// Milliseconds since 1970 of an HTTP date: `Sun, 06 Nov 1994 08:49:37 GMT`.
    package static func ms(http text: String) -> Int64? {
        let parts = text.split(separator: " ")
        let months = ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"]
        guard parts.count == 6, let month = months.firstIndex(of: String(parts[2])) else { return nil }
        return ms("\(parts[3])-\(digits(month + 1, 2))-\(parts[1])T\(parts[4])Z")
    }

    /// Parses a number of digits only, short enough that no sum here overflows.
    private static func number(_ text: some StringProtocol) -> Int64? {
        guard text.utf8.count <= 4, text.utf8.allSatisfy({ 0x30...0x39 ~= $0 }), let number = Int64(text)
        else { return nil }
        return number
    }

    private static func digits(_ number: some BinaryInteger, _ count: Int) -> String {
        let text = String(number)
        return "\(String(repeating: "0", count: max(0, count &- text.count)))\(text)"
    }
}
