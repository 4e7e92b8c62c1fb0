// WallTime: parses and formats timestamps, for display and for times that other systems send. The cluster's decisions
// never use it.
//
// Years range from 1970 to 9999. Parsing rejects times outside this range, and formatting clamps them.

package enum WallTime {
    /// The last millisecond of 9999.
    package static let msMax: Int64 = 253_402_300_799_999

    /// `2026-01-01T00:00:00.000Z` (RFC 3339, UTC).
    /// - Parameter ms: milliseconds since 1970.
    package static func text(ms: Int64) -> String {
        let ms = min(max(0, ms), msMax)
        let seconds = ms / 1000
        let (year, month, day) = civil(days: seconds / 86_400)
        let inDay = seconds % 86_400
        let date = "\(digits(year, 4))-\(digits(month, 2))-\(digits(day, 2))"
        let time = "\(digits(inDay / 3600, 2)):\(digits(inDay / 60 % 60, 2)):\(digits(inDay % 60, 2))"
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
        let minutes = (days(parts[0], parts[1], parts[2]) &* 24 &+ parts[3]) &* 60 &+ parts[4] &- offset
        return min(max(0, (minutes &* 60 &+ parts[5]) &* 1000 &+ thousandths), msMax)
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
        return ms("\(parts[3])-\(digits(Int64(clamping: month + 1), 2))-\(parts[1])T\(parts[4])Z")
    }

    /// Parses a number of digits only, short enough that no sum here overflows.
    private static func number(_ text: some StringProtocol) -> Int64? {
        guard text.utf8.count <= 4, text.utf8.allSatisfy({ 0x30...0x39 ~= $0 }), let number = Int64(text)
        else { return nil }
        return number
    }

    // MARK: dates

    // Days are counted from 1970-01-01, in eras of 400 years that begin on 1 March, so that the leap day comes last.
    private static let before1970: Int64 = 719_468

    private static func days(_ year: Int64, _ month: Int64, _ day: Int64) -> Int64 {
        let (year, month) = month > 2 ? (year, month &- 3) : (year &- 1, month &+ 9)
        let leapDays = year / 4 &- year / 100 &+ year / 400
        return 365 &* year &+ leapDays &+ (153 &* month &+ 2) / 5 &+ day &- 1 &- before1970
    }

    private static func civil(days: Int64) -> (year: Int64, month: Int64, day: Int64) {
        let shifted = days &+ before1970
        let era = shifted / 146_097
        let dayOfEra = shifted % 146_097
        let yearOfEra = (dayOfEra &- dayOfEra / 1460 &+ dayOfEra / 36_524 &- dayOfEra / 146_096) / 365
        let dayOfYear = dayOfEra &- (365 &* yearOfEra &+ yearOfEra / 4 &- yearOfEra / 100)
        let marchMonth = (5 &* dayOfYear &+ 2) / 153
        let month = marchMonth < 10 ? marchMonth &+ 3 : marchMonth &- 9
        let year = yearOfEra &+ era &* 400 &+ (month <= 2 ? 1 : 0)
        return (year, month, dayOfYear &- (153 &* marchMonth &+ 2) / 5 &+ 1)
    }

    private static func digits(_ number: Int64, _ count: Int) -> String {
        let text = String(number)
        return "\(String(repeating: "0", count: max(0, count &- text.count)))\(text)"
    }
}
