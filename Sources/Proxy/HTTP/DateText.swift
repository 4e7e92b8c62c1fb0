// DateText: formats an HTTP date, such as `Sun, 06 Nov 1994 08:49:37 GMT` (RFC 9110, 5.6.7). Pure except for the
// buffer.

import Glibc

enum DateText {
    static let bytes = 29

    /// - Parameter seconds: since 1970, UTC, not negative.
    static func write(_ seconds: Int, _ pool: borrowing BufferPool, into range: BufferRange) {
        var moment = time_t(seconds)
        var parts = tm()
        gmtime_r(&moment, &parts)
        let year = parts.tm_year + 1900
        var at = Int(range.start)
        func put(_ text: StaticString) {
            pool.store(text, range.buffer, at)
            at += text.utf8CodeUnitCount
        }
        func put(_ value: Int32) {
            pool.store(UInt8(0x30 + value / 10 % 10), range.buffer, at)
            pool.store(UInt8(0x30 + value % 10), range.buffer, at + 1)
            at += 2
        }
        put(weekday(parts.tm_wday))
        put(parts.tm_mday)
        put(month(parts.tm_mon))
        put(year / 100)
        put(year % 100)
        put(" ")
        put(parts.tm_hour)
        put(":")
        put(parts.tm_min)
        put(":")
        put(parts.tm_sec)
        put(" GMT")
    }

    private static func weekday(_ day: Int32) -> StaticString {
        switch day {
        case 0: "Sun, "
        case 1: "Mon, "
        case 2: "Tue, "
        case 3: "Wed, "
        case 4: "Thu, "
        case 5: "Fri, "
        default: "Sat, "
        }
    }

    private static func month(_ month: Int32) -> StaticString {
        switch month {
        case 0: " Jan "
        case 1: " Feb "
        case 2: " Mar "
        case 3: " Apr "
        case 4: " May "
        case 5: " Jun "
        case 6: " Jul "
        case 7: " Aug "
        case 8: " Sep "
        case 9: " Oct "
        case 10: " Nov "
        default: " Dec "
        }
    }
}
