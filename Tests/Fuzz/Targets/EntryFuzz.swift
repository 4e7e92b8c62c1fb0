// EntryFuzz: access log entries with arbitrary client data. Each entry must fit its reserved space and produce one
// printable line that fits a single write.

@testable import Proxy

enum EntryFuzz {
    static func run(_ input: [UInt8]) throws {
        var rest = input[...]
        func take(_ most: Int) -> ArraySlice<UInt8> {
            let count = min(most, Int(rest.popFirst() ?? 0) * 8)
            defer { rest = rest.dropFirst(count) }
            return rest.prefix(count)
        }
        // Input: ten numbers, a method, a target, then other request fields. The target appears up to four times.
        let numbers = (0..<10).map { _ in rest.popFirst() ?? 0 }
        let (method, target) = (take(RequestHead.methodBytesMax).map(visible), take(2_048).map(visible))
        let (name, id, trace) = (Array(take(400)), Array(take(80)), Array(take(80)))

        let line = method + [Bytes.space] + Array(repeatElement(target, count: 1 + Int(numbers[0] & 3)).joined())
        let text = line + trace + rest
        var head = RequestHead()
        head.methodEnd = method.count
        head.targetEnd = line.count
        head.path = method.count + 1..<line.count
        head.trace = line.count..<line.count + trace.count
        head.host = head.trace.upperBound..<text.count
        head.agent = head.host
        head.referer = head.host
        let ring = LogRing(capacity: 8_192)
        var log = RequestLog(ring: ring, capacity: 2)
        (log.isOn, log.keepsQuery) = (true, numbers[0] & 4 == 0)
        // Use the last slot, so that an overflow leaves the allocation.
        _ = log.begin(record(numbers))
        let entry = log.begin(record(numbers))
        if numbers[0] & 8 == 0 { log.keepLine(entry, head, text.span) }
        log.keepName(entry) { room in
            room.copyBytes(from: name.prefix(room.count))
            return min(name.count, room.count)
        }
        log.keepFields(entry, RequestID(id.span, id.indices), head, text.span)
        log.end(entry)
        try check(ring)
    }

    private static func visible(_ byte: UInt8) -> UInt8 { byte % 94 + 0x21 }

    private static func record(_ numbers: [UInt8]) -> LogRecord {
        let wide = numbers.reduce(UInt64(0)) { $0 << 7 ^ UInt64($1) &* 0x0101_0101_0101_0101 }
        let client = SocketAddress(high: wide, low: ~wide, port: .max, isIPv6: numbers[1] & 1 == 0)
        var record = LogRecord(
            startMs: wide >> 20, client: client, frontend: Int32(numbers[2]) - 1, backend: Int32(numbers[3]) - 1,
            isConnection: numbers[1] & 2 != 0)
        record.server = Int32(numbers[4]) - 1
        (record.bytesIn, record.bytesOut) = (wide, ~wide)
        (record.headMs, record.queueMs, record.connectMs) = (.max, Int32(truncatingIfNeeded: wide), -1)
        (record.responseMs, record.totalMs) = (Int32(numbers[5]), .max)
        (record.status, record.cipher) = (UInt16(numbers[6]) * 256, UInt16(numbers[7]) + 0x1300)
        (record.retries, record.isVersion2) = (numbers[8], numbers[9] & 1 == 0)
        return record
    }

    private static func check(_ ring: LogRing) throws {
        var text = [UInt8](repeating: 0, count: LogRecord.textBytesMax)
        guard let record = ring.popFirst(text: &text) else { return try require(false, "the entry was dropped") }
        let long = [UInt8](repeating: 0x6e, count: 300)
        let names = LogNames(frontends: [long], backends: [long], servers: [[0x2f] + long])
        for style in LogStyle.allCases {
            var format = LogFormat(style: style)
            format.add(record, text: text, atMs: Int64(record.startMs), names)
            try require(format.bytes.count <= LogFormat.lineBytesMax, "a line of \(format.bytes.count) bytes")
            try require(format.bytes.last == Bytes.lf, "a line doesn't end with LF")
            let isPlain = format.bytes.dropLast().allSatisfy { 0x20...0x7e ~= $0 || $0 > 0x7f && record.isCut }
            try require(isPlain, "a line with other bytes: \(String(decoding: format.bytes, as: UTF8.self))")
        }
    }
}
