// StatusText: formats durations, counts and times for the status page, commands and messages.

import ProxySystem

package enum StatusText {
    /// A duration in the units of the configuration, with at most two of them: `4.2s`, `2m`, `3m20s`, `5h12m`, `3d4h`.
    package static func span(_ seconds: Double) -> String {
        guard seconds.isFinite, seconds >= 0, seconds < 1e12 else { return "–" }
        func rest(_ count: Int, _ unit: String) -> String { count == 0 ? "" : "\(count)\(unit)" }
        let whole = Int(seconds)
        switch whole {
        case ..<10: return JSONWriter.text(seconds, decimals: 1) + "s"
        case ..<60: return "\(whole)s"
        case ..<3600: return "\(whole / 60)m" + rest(whole % 60, "s")
        case ..<86_400: return "\(whole / 3600)h" + rest(whole / 60 % 60, "m")
        default: return "\(whole / 86_400)d" + rest(whole / 3600 % 24, "h")
        }
    }

    /// Like `span`, but in milliseconds below one second: `85ms`, `15s`.
    package static func age(_ milliseconds: Int) -> String {
        milliseconds < 1000 ? "\(milliseconds)ms" : span(Double(milliseconds) / 1000)
    }

    /// Like `span`, but in whole seconds, for table columns.
    package static func shortSpan(_ seconds: Double) -> String { span(seconds.rounded(.down)) }

    /// `1 client`, `3 clients`, `1234k requests`: a count with a noun whose plural ends in "s".
    package static func count(_ number: some BinaryInteger, _ noun: String) -> String {
        "\(short(number)) \(noun)\(number == 1 ? "" : "s")"
    }

    /// `12 of the last 40`, `all of the last 40`: how often something happened.
    package static func part(_ count: some BinaryInteger, of all: some BinaryInteger) -> String {
        "\(count == all ? "all" : String(count)) of the last \(all)"
    }

    /// A response or round-trip time: `0.42ms`, `8.5ms`, `210ms`, `2.1s`.
    package static func latency(_ seconds: Double) -> String {
        if seconds >= 0.9995 { return JSONWriter.text(seconds, decimals: 1) + "s" }
        let ms = seconds * 1000
        return JSONWriter.text(ms, decimals: ms < 1 ? 2 : ms < 10 ? 1 : 0) + "ms"
    }

    /// A fraction as a percentage: `3%`, `0.4%`.
    package static func share(_ part: Double) -> String {
        JSONWriter.text(100 * part, decimals: part > 0 && part < 0.095 ? 1 : 0) + "%"
    }

    /// `512 B`, `1.5 MiB`.
    package static func size(_ bytes: Int) -> String {
        for (unit, shift) in [("GiB", 30), ("MiB", 20), ("KiB", 10)] where bytes >> shift > 0 {
            return "\(JSONWriter.text(Double(bytes) / Double(1 << shift), decimals: 1)) \(unit)"
        }
        return "\(bytes) B"
    }

    /// `12345`, `1234k`: at most five characters or so.
    package static func short(_ number: some BinaryInteger) -> String {
        let count = UInt64(clamping: number)
        return switch count {
        case ..<100_000: String(count)
        case ..<10_000_000: "\(count / 1000)k"
        case ..<10_000_000_000: "\(count / 1_000_000)M"
        default: "\(count / 1_000_000_000)G"
        }
    }

    /// `2026-01-31 12:34:56`, in UTC.
    package static func date(_ ms: Int64) -> String {
        let text = WallTime.text(ms: ms)
        return "\(text.prefix(10)) \(text.dropFirst(11).prefix(8))"
    }

    /// `12:34:56.789`
    package static func time(_ ms: Int64) -> String { String(WallTime.text(ms: ms).dropFirst(11).dropLast()) }

    package static func firstLine(_ text: String) -> String {
        (text.split(whereSeparator: \.isNewline).first ?? "").prefix(200).printable
    }

    package static func rate(_ value: Double) -> String { JSONWriter.text(value, decimals: value < 10 ? 1 : 0) }
}

extension StringProtocol {
    /// The text without control characters, so that untrusted input is safe to display.
    package var printable: String { Printable.text(self) }
}
