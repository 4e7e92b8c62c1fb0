// LogFormat: writes a record as a line: JSON, or as haproxy writes its HTTP and TCP logs. Pure.
//
// A line is at most `lineBytesMax` long, so that it can be written atomically. All client data is escaped: bytes below
// 0x20, bytes above 0x7e, and quotes.

import Glibc

/// The names for the slots in log records.
struct LogNames: Sendable, Equatable {
    var frontends: [[UInt8]] = []
    var backends: [[UInt8]] = []
    /// By slot: `backend/server`.
    var servers: [[UInt8]] = []

    /// A slot without a name, which is written as `?`.
    static let unknownSlot = Int32.max
}

public enum LogStyle: String, Sendable, CaseIterable {
    case json
    case haproxy
}

struct LogFormat {
    static let lineBytesMax = 4_096
    /// The room that a truncated header value leaves for the names of the remaining fields.
    private static let lineEndBytes = 64
    /// Longer frontend, backend and server names are truncated.
    private static let nameBytesMax = 128

    let style: LogStyle
    /// The lines written so far.
    private(set) var bytes: [UInt8] = []
    /// The last second written, and its text.
    private var second: Int64 = .min
    private var date: [UInt8] = []

    init(style: LogStyle) {
        self.style = style
        bytes.reserveCapacity(1 << 16)
    }

    mutating func removeAll() { bytes.removeAll(keepingCapacity: true) }

    /// - Parameters:
    ///   - text: begins with the record's text.
    ///   - atMs: when the request began, in milliseconds since 1970.
    mutating func add(_ record: LogRecord, text: [UInt8], atMs: Int64, _ names: LogNames) {
        switch style {
        case .json:
            putFields(record, text, atMs, names)
            put("}\n")
        case .haproxy: addClassic(record, text, atMs, names)
        }
    }

    /// Adds a line that reports how many lines were dropped at this point.
    mutating func addDropped(_ count: Int, atMs: Int64) {
        switch style {
        case .json:
            put("{\"time\":\"")
            putISO(atMs)
            put("\",\"dropped\":")
            put(count)
            put("}\n")
        case .haproxy:
            put("# [")
            putClassicTime(atMs)
            put("] ")
            put(count)
            put(" lines dropped\n")
        }
    }

    // MARK: JSON

    /// A request of the history: the fields of its line, and its attempts.
    static func object(_ record: LogRecord, text: [UInt8], atMs: Int64, _ names: LogNames) -> String {
        var format = LogFormat(style: .json, small: ())
        format.putFields(record, text, atMs, names)
        format.put(",\"attempts\":[")
        for index in 0..<Int(record.failedAttemptCount) {
            let attempt = record.failedAttempts[index]
            format.putAttempt(attempt.server, ms: attempt.ms, attempt.cause, names)
        }
        if record.attemptStartMs >= 0 {
            format.putAttempt(record.server, ms: record.totalMs - record.attemptStartMs, record.error, names)
        }
        format.put("]}")
        return String(decoding: format.bytes, as: UTF8.self)
    }

    private mutating func putAttempt(_ server: Int32, ms: Int32, _ cause: ErrorCause?, _ names: LogNames) {
        if bytes.last != UInt8(ascii: "[") { put(",") }
        put("{\"server\":\"")
        putServer(server, names)
        putSpan("\",\"ms\":", ms)
        putCause(cause)
        put("}")
    }

    /// Writes an object without its closing brace.
    private mutating func putFields(_ record: LogRecord, _ text: [UInt8], _ atMs: Int64, _ names: LogNames) {
        let limit = bytes.count + Self.lineBytesMax - Self.lineEndBytes
        putRequest(record, text, atMs, names)
        putResult(record)
        if record.isConnection { return }
        putValue(",\"host\":", text, record.host, limit: limit)
        putValue(",\"userAgent\":", text, record.agent, limit: limit)
        putValue(",\"referer\":", text, record.referer, limit: limit)
    }

    private mutating func putRequest(_ record: LogRecord, _ text: [UInt8], _ atMs: Int64, _ names: LogNames) {
        put("{\"time\":\"")
        putISO(atMs)
        put("\",\"client\":\"")
        putAddress(record.client)
        put("\",\"port\":")
        put(Int(record.client.port))
        put(",\"frontend\":\"")
        putName(record.frontend, names.frontends)
        if record.backend >= 0 {
            put("\",\"backend\":\"")
            putName(record.backend, names.backends)
            put("\",\"server\":")
        } else {
            put("\",\"backend\":null,\"server\":")
        }
        if record.server >= 0 {
            put("\"")
            putServer(record.server, names)
            put("\"")
        } else {
            put("null")
        }
        if !record.isConnection {
            let method = Int(record.methodBytes)
            put(",\"method\":\"")
            putEscaped(text, 0..<method)
            put("\",\"target\":\"")
            let target = min(method + 1, record.lineBytes)..<record.lineBytes
            let isWhole = putEscaped(text, target, limit: bytes.count + 2 * LogRecord.lineBytesMax)
            put(record.isCut || !isWhole ? "…\",\"version\":\"" : "\",\"version\":\"")
            put(record.version)
            put("\",\"status\":")
            if record.status > 0 { put(Int(record.status)) } else { put("null") }
            if record.isWrongPassword { put(",\"wrongPassword\":true") }
        }
        if record.cipher != 0 {
            put(record.isTLS12 ? ",\"tls\":{\"version\":\"TLSv1.2\"" : ",\"tls\":{\"version\":\"TLSv1.3\"")
            put(",\"cipher\":\"")
            put(TLSCipher.name(record.cipher))
            put("\",\"name\":\"")
            putEscaped(text, record.name)
            put("\"}")
        }
        if record.rule > 0 {
            put(record.isBackendRule ? ",\"backendRule\":" : ",\"rule\":")
            put(Int(record.rule))
        }
        putText(",\"requestId\":\"", text, record.id)
        putText(",\"traceparent\":\"", text, record.trace)
    }

    private mutating func putResult(_ record: LogRecord) {
        put(",\"bytesIn\":")
        put(Int(clamping: record.bytesIn))
        put(",\"bytesOut\":")
        put(Int(clamping: record.bytesOut))
        put(",\"ms\":{")
        if !record.isConnection { putSpan("\"head\":", record.headMs) }
        if record.authMs >= 0 { putSpan(",\"auth\":", record.authMs) }
        putSpan(record.isConnection ? "\"queue\":" : ",\"queue\":", record.queueMs)
        putSpan(",\"connect\":", record.connectMs)
        if !record.isConnection { putSpan(",\"response\":", record.responseMs) }
        putSpan(",\"total\":", record.totalMs)
        put("},\"retries\":")
        put(Int(record.retries))
        put(",\"end\":\"")
        bytes.append(record.cause.rawValue)
        bytes.append(record.phase.rawValue)
        put("\"")
        putCause(record.error)
    }

    private mutating func putCause(_ cause: ErrorCause?) {
        guard let cause else { return put(",\"cause\":null") }
        put(",\"cause\":\"")
        bytes += cause.name.utf8
        put("\"")
    }

    /// Writes a header's value, or null if it is empty.
    private mutating func putValue(_ name: StaticString, _ text: [UInt8], _ range: Range<Int>, limit: Int) {
        put(name)
        guard !range.isEmpty else { return put("null") }
        put("\"")
        putEscaped(text, range, limit: limit)
        put("\"")
    }

    /// Writes a JSON string field, unless the value is empty.
    private mutating func putText(_ start: StaticString, _ text: [UInt8], _ range: Range<Int>) {
        guard !range.isEmpty else { return }
        put(start)
        putEscaped(text, range)
        put("\"")
    }

    private mutating func putSpan(_ name: StaticString, _ ms: Int32) {
        put(name)
        if ms >= 0 { put(Int(ms)) } else { put("null") }
    }

    // MARK: haproxy

    /// Writes the fields of haproxy's `option httplog` or `option tcplog`, in the same positions. Fields that Triad
    /// does not track are `-` or 0.
    private mutating func addClassic(_ record: LogRecord, _ text: [UInt8], _ atMs: Int64, _ names: LogNames) {
        putAddress(record.client)
        put(":")
        put(Int(record.client.port))
        put(" [")
        putClassicTime(atMs)
        put("] ")
        putName(record.frontend, names.frontends)
        put(" ")
        // Without a backend, haproxy repeats the frontend.
        if record.backend >= 0 {
            putName(record.backend, names.backends)
        } else {
            putName(record.frontend, names.frontends)
        }
        put("/")
        if record.server >= 0 { putServer(record.server, names) } else { put("<NOSRV>") }
        put(" ")
        if record.isConnection {
            putSlashed([record.queueMs, record.connectMs, record.totalMs])
        } else {
            putSlashed([record.headMs, record.queueMs, record.connectMs, record.responseMs, record.totalMs])
            put(" ")
            put(record.status > 0 ? Int(record.status) : -1)
        }
        put(" ")
        put(Int(clamping: record.bytesOut))
        put(record.isConnection ? " " : " - - ")
        bytes.append(record.cause.rawValue)
        bytes.append(record.phase.rawValue)
        put(record.isConnection ? " 0/0/0/0/" : "-- 0/0/0/0/")
        put(Int(record.retries))
        put(" 0/0")
        if !record.isConnection {
            put(" \"")
            if record.lineBytes == 0 || record.headMs < 0 {
                put("<BADREQ>")
            } else {
                putEscaped(text, 0..<record.lineBytes)
                put(record.isCut ? "... HTTP/" : " HTTP/")
                put(record.version)
            }
            put("\"")
        }
        put("\n")
    }

    private mutating func putSlashed(_ spans: [Int32]) {
        for (index, span) in spans.enumerated() {
            if index > 0 { put("/") }
            put(Int(span))
        }
    }

    // MARK: names and addresses

    private mutating func putName(_ index: Int32, _ names: [[UInt8]]) {
        guard names.indices.contains(Int(index)) else { return put("?") }
        put(names[Int(index)], 0)
    }

    /// Writes a server's name without the `backend/` prefix.
    private mutating func putServer(_ slot: Int32, _ names: LogNames) {
        guard names.servers.indices.contains(Int(slot)) else { return put("?") }
        let name = names.servers[Int(slot)]
        put(name, name.firstIndex(of: UInt8(ascii: "/")).map { $0 + 1 } ?? 0)
    }

    private mutating func put(_ name: [UInt8], _ from: Int) { bytes += name[from...].prefix(Self.nameBytesMax) }

    private mutating func putAddress(_ address: SocketAddress) {
        guard !address.isIPv6 else {
            bytes += Array(address.host.utf8)
            return
        }
        for part in UInt64(0)..<4 {
            if part > 0 { put(".") }
            put(Int(address.high >> (56 - 8 * part) & 0xff))
        }
    }

    // MARK: text

    private mutating func put(_ text: StaticString) {
        text.withUTF8Buffer { bytes.append(contentsOf: $0) }
    }

    private mutating func put(_ number: Int) {
        if number < 0 { put("-") }
        var rest = number.magnitude
        var digits: UInt64 = 0
        var count = 0
        // Collect digits from last to first. Seven bytes hold the last seven digits, which is nearly always all of
        // them.
        while count < 7 {
            digits = digits << 8 | UInt64(rest % 10 + 0x30)
            rest /= 10
            count += 1
            if rest == 0 { break }
        }
        if rest > 0 { put(Int(rest)) }
        for _ in 0..<count {
            bytes.append(UInt8(truncatingIfNeeded: digits))
            digits >>= 8
        }
    }

    /// Returns false if it stopped early, because `bytes` had grown to `limit`.
    @discardableResult private mutating func putEscaped(_ text: [UInt8], _ range: Range<Int>, limit: Int = .max) -> Bool
    {
        for byte in text[range] {
            guard bytes.count < limit else { return false }
            switch byte {
            case UInt8(ascii: "\""), UInt8(ascii: "\\"):
                put(style == .json ? "\\" : "#")
                if style == .json { bytes.append(byte) } else { putHex(byte) }
            case 0x20...0x7e: bytes.append(byte)
            default:
                put(style == .json ? "\\u00" : "#")
                putHex(byte)
            }
        }
        return true
    }

    private mutating func putHex(_ byte: UInt8) {
        for nibble in [byte >> 4, byte & 15] { bytes.append(nibble < 10 ? nibble + 0x30 : nibble + 0x37) }
    }

    // MARK: time

    /// 2026-11-25T03:28:41.123Z
    private mutating func putISO(_ atMs: Int64) {
        setSecond(atMs)
        bytes += date
        putMilliseconds(atMs)
        put("Z")
    }

    /// 25/Nov/2026:03:28:41.123, in UTC.
    private mutating func putClassicTime(_ atMs: Int64) {
        setSecond(atMs)
        bytes += date
        putMilliseconds(atMs)
    }

    private mutating func putMilliseconds(_ atMs: Int64) {
        put(".")
        let ms = Int(atMs - second * 1_000)
        putPadded(ms, 3)
    }

    private mutating func putPadded(_ number: Int, _ width: Int) {
        var scale = 1
        for _ in 1..<width { scale *= 10 }
        while scale > 0 {
            bytes.append(UInt8(number / scale % 10 + 0x30))
            scale /= 10
        }
    }

    private mutating func setSecond(_ atMs: Int64) {
        let now = atMs >= 0 ? atMs / 1_000 : (atMs - 999) / 1_000
        guard now != second else { return }
        second = now
        var writer = LogFormat(style: style, small: ())
        writer.writeSecond(now)
        date = writer.bytes
    }

    private init(style: LogStyle, small: Void) { self.style = style }

    private mutating func writeSecond(_ now: Int64) {
        var moment = time_t(now)
        var parts = tm()
        gmtime_r(&moment, &parts)
        let (year, month, day) = (Int(parts.tm_year) + 1900, Int(parts.tm_mon) + 1, Int(parts.tm_mday))
        switch style {
        case .json:
            putPadded(year, 4)
            put("-")
            putPadded(month, 2)
            put("-")
            putPadded(day, 2)
            put("T")
        case .haproxy:
            putPadded(day, 2)
            put("/")
            put(Self.months[month - 1], 0)
            put("/")
            putPadded(year, 4)
            put(":")
        }
        for (index, part) in [parts.tm_hour, parts.tm_min, parts.tm_sec].enumerated() {
            if index > 0 { put(":") }
            putPadded(Int(part), 2)
        }
    }

    private static let months = [
        "Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec",
    ].map { Array($0.utf8) }
}
