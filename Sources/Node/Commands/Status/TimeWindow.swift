// TimeWindow: the options `--since` and `--until`. They take a duration, or a time in UTC as the tables print it. Pure.

import NodeSupport

struct TimeWindow: Equatable {
    private static let dayMs: Int64 = 86_400_000
    private static let forms = "a duration such as 10m or 3d, or a time in UTC such as 10:03 or \"12-27 10:03\""

    /// Milliseconds since 1970.
    private(set) var sinceMs: Int64?
    private(set) var untilMs: Int64?

    /// A point in time as it was written.
    private struct Moment {
        var ms: Int64
        /// `--until 10:30` includes all of that minute.
        var precisionMs: Int64 = 1
        var isTimeOfDay = false
        var isRelative = false
    }

    /// A time of day in `since` is the latest one that has passed. In `until` it is the first one after that, or today's.
    init(since: String?, until: String?, nowMs: Int64) throws(UsageError) {
        var start = try Self.moment(since, option: "since", nowMs: nowMs)
        if let ms = start?.ms, ms > nowMs {
            guard start?.isTimeOfDay == true else { throw UsageError("--since is in the future; times are in UTC") }
            start?.ms = ms - Self.dayMs
        }
        sinceMs = start?.ms
        guard let end = try Self.moment(until, option: "until", nowMs: nowMs) else { return }
        var endMs = end.ms + end.precisionMs - 1
        if end.isTimeOfDay, let start, !start.isRelative { endMs -= (endMs - start.ms) / Self.dayMs * Self.dayMs }
        if end.isTimeOfDay, endMs < start?.ms ?? 0 { endMs += Self.dayMs }
        guard endMs >= start?.ms ?? 0 else { throw UsageError("--until is before --since, so nothing can match") }
        untilMs = endMs
    }

    init(_ arguments: Arguments, nowMs: Int64) throws(UsageError) {
        if arguments.has("follow"), arguments["until"] != nil {
            throw UsageError("--until can't be combined with --follow")
        }
        try self.init(since: arguments["since"], until: arguments["until"], nowMs: nowMs)
    }

    private static func moment(_ text: String?, option: String, nowMs: Int64) throws(UsageError) -> Moment? {
        guard let text else { return nil }
        if let span = Quantity.duration(text), span >= .milliseconds(1) {
            return Moment(ms: max(0, nowMs - Int64(span.wholeMilliseconds)), isRelative: true)
        }
        if let moment = WallTime.ms(text).map({ Moment(ms: $0) }) ?? written(text, nowMs: nowMs) { return moment }
        throw UsageError("--\(option) must be \(forms), not \"\(text.printable)\"")
    }

    /// `[[YEAR-]MONTH-DAY] [HOUR:MINUTE[:SECOND]]`
    private static func written(_ text: String, nowMs: Int64) -> Moment? {
        let form = #/(?:(?:([0-9]{4})-)?([0-9]{2}-[0-9]{2}))?[ T]?(?:([0-9]{1,2}):([0-9]{2})(?::([0-9]{2}))?)?/#
        guard let (_, year, day, hour, minute, second) = text.wholeMatch(of: form)?.output, day != nil || hour != nil
        else { return nil }
        let today = WallTime.text(ms: nowMs)
        let clock = "\("0\(hour ?? "0")".suffix(2)):\(minute ?? "00"):\(second ?? "00")"
        func ms(inYear year: Int) -> Int64? { WallTime.ms("\(year)-\(day ?? today.dropFirst(5).prefix(5))T\(clock)Z") }
        let number = Int(year ?? today.prefix(4)) ?? 0
        guard let thisYear = ms(inYear: number) else { return nil }
        // In January, December is last year's.
        let isLastYear = year == nil && thisYear > nowMs + 31 * dayMs
        return Moment(
            ms: isLastYear ? ms(inYear: number - 1) ?? thisYear : thisYear,
            precisionMs: hour == nil ? dayMs : second == nil ? 60_000 : 1_000, isTimeOfDay: day == nil)
    }
}
