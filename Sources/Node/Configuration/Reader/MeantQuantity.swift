// MeantQuantity: suggests the correct form of a malformed duration, size, rate or percentage ("5 s", "5sec", 5, "16K",
// "100r/s"). Only error messages use the guesses; the value itself is still rejected.

import NodeSupport

extension Quantity {
    /// `"5s"`, or `"30s" or "30ms"` if the unit is ambiguous; nil if there is no guess within the range.
    static func meantDuration(_ value: JSON5.Content, in range: ClosedRange<Duration>) -> String? {
        let parts = parts(value)
        guard !parts.isEmpty else { return nil }
        let spans: [Duration?]
        if parts.count == 1, parts[0].unit.isEmpty {
            // A bare number in the thousands means milliseconds.
            let units = parts[0].number.count > 3 ? ["ms"] : ["s", "ms"]
            spans = units.map { duration("\(parts[0].number)\($0)") }
        } else {
            // `1m30s` is a sum.
            let spelled = parts.compactMap { part in unit(part.unit).flatMap { duration("\(part.number)\($0)") } }
            spans = [spelled.count < parts.count ? nil : spelled.reduce(Duration.zero, +)]
        }
        return list(spans.compactMap { $0 }.filter(range.contains).map { text($0) })
    }

    /// Such as `"16KiB"`; nil if there is no guess within the range.
    static func meantBytes(_ value: JSON5.Content, in range: ClosedRange<Int>) -> String? {
        let parts = parts(value)
        guard parts.count == 1 else { return nil }
        let unit: String
        switch parts[0].unit {
        case "", "b", "byte", "bytes": unit = "B"
        case "k", "kb", "kib", "ki": unit = "KiB"
        case "m", "mb", "mib", "mi": unit = "MiB"
        case "g", "gb", "gib", "gi": unit = "GiB"
        default: return nil
        }
        return list(
            [bytes("\(parts[0].number)\(unit)")].compactMap { $0 }.filter(range.contains).map { text(bytes: $0) })
    }

    /// `"100/s"`.
    static func meantRate(_ value: JSON5.Content) -> String? {
        guard let words = words(value) else { return nil }
        let sides = words.replacing("per", with: "/").split(separator: "/")
        guard let events = sides.first.map({ $0.prefix { $0.isNumber } }), !events.isEmpty, sides.count <= 2 else {
            return nil
        }
        let unit = sides.count == 2 ? unit(String(sides[1])) : "s"
        return unit.flatMap { Configuration.Rate("\(events)/\($0)") }.flatMap { list([$0.description]) }
    }

    /// `"20%"`, from `20`, `"20 %"` or 0.2.
    static func meantPercent(_ value: JSON5.Content, in range: ClosedRange<Int>) -> String? {
        let number: Int?
        switch value {
        case .integer(let whole): number = whole
        case .number(let share): number = share < 1 ? Int(exactly: (share / 0.01).rounded()) : nil
        default: number = words(value).flatMap { Int($0.last == "%" ? String($0.dropLast()) : $0) }
        }
        return number.flatMap { range.contains($0) ? list(["\($0)%"]) : nil }
    }

    private static func list(_ texts: [String]) -> String? {
        texts.isEmpty ? nil : texts.map { "\"\($0)\"" }.joined(separator: " or ")
    }

    private static func unit(_ word: String) -> String? {
        switch word {
        case "us", "µs", "usec", "microsecond", "microseconds": "us"
        case "ms", "msec", "msecs", "millis", "millisecond", "milliseconds": "ms"
        case "s", "sec", "secs", "second", "seconds": "s"
        case "m", "min", "mins", "minute", "minutes": "m"
        case "h", "hr", "hrs", "hour", "hours": "h"
        case "d", "day", "days": "d"
        default: nil
        }
    }

    /// The value in lower case, without spaces, and with decimal points for commas; nil unless it is a string or
    /// number.
    private static func words(_ value: JSON5.Content) -> String? {
        switch value {
        case .integer(let number): String(number)
        case .number(let number): String(number)
        case .string(let text) where text.utf8.count <= 64:
            text.lowercased().filter { !$0.isWhitespace }.replacing(",", with: ".")
        default: nil
        }
    }

    /// Numbers with what follows each: `[("1", "m"), ("30", "s")]`; empty when it doesn't begin with one.
    private static func parts(_ value: JSON5.Content) -> [(number: String, unit: String)] {
        guard var rest = words(value)?[...] else { return [] }
        var parts: [(number: String, unit: String)] = []
        while !rest.isEmpty {
            let number = rest.prefix { $0.isASCII && $0.isNumber || $0 == "." }
            if number.isEmpty { return [] }
            let unit = rest.suffix(from: number.endIndex).prefix { !$0.isNumber }
            parts.append((String(number), String(unit)))
            rest = rest.suffix(from: unit.endIndex)
        }
        return parts
    }
}
