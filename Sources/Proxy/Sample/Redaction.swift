// Redaction: writes a request head for the traffic sample, without anything that may be a secret. Pure; it does not
// allocate.
//
// The result has the method, the path, the host, and the names of query parameters, header fields and cookies. A value
// stays only if its field is on the list below, or if it is a switch such as `1` or `true`. Any other value becomes
// `SampledRequest.withheld`.

struct Redaction {
    private static let pathBytesMax = 256
    private static let targetBytesMax = 384
    private static let valueBytesMax = 160
    private static let hostBytesMax = 255
    /// A longer name of a parameter or cookie may be a token. So may a shorter parameter that has no value.
    private static let nameBytesMax = 40
    private static let bareNameBytesMax = 12

    private(set) var writer: HeadWriter
    /// Some field was omitted for lack of room.
    private(set) var isTruncated = false
    private let from: BufferRange

    /// - Parameters:
    ///   - from: the received head.
    ///   - writer: may hold a server name already.
    init(_ from: BufferRange, into writer: HeadWriter) { (self.from, self.writer) = (from, writer) }

    /// Writes the lines of the head, each with LF. The writer ends with at most `SampleTable.textBytesMax` bytes.
    mutating func write(_ head: RequestHead, _ fields: FieldTable, _ pool: borrowing BufferPool) {
        pool.bytes(from) { bytes in
            writer.append(pool, from, 0..<head.methodEnd + 1)
            writeTarget(bytes, head.path, pool)
            writer.append(pool, head.minorVersion == 0 ? " HTTP/1.0\n" : " HTTP/1.1\n")
            var start = writer.at
            writer.append(pool, "Host: ")
            let host = head.authority.isEmpty ? head.host : head.authority
            writer.append(pool, from, host.prefix(Self.hostBytesMax))
            endLine(from: start, pool)
            // The fields that identify the client come first, so that they always fit.
            for pass in 0..<2 {
                for index in 0..<fields.count where fields[index].name != .host {
                    let field = fields[index]
                    let namesClient =
                        field.name == .xForwardedFor || field.name == .xForwardedProto || field.name == .forwarded
                        || field.name == .credentials
                    guard namesClient == (pass == 0) else { continue }
                    start = writer.at
                    writer.append(pool, from, field.nameRange.prefix(Self.valueBytesMax))
                    writer.append(pool, ": ")
                    writeValue(bytes, field, pool)
                    endLine(from: start, pool)
                }
            }
        }
    }

    private mutating func endLine(from start: Int, _ pool: borrowing BufferPool) {
        writer.append(pool, "\n")
        guard writer.at > SampleTable.textBytesMax else { return }
        writer.rewind(to: start)
        isTruncated = true
    }

    private mutating func writeTarget(_ bytes: Span<UInt8>, _ target: Range<Int>, _ pool: borrowing BufferPool) {
        let start = writer.at
        let pathEnd = Bytes.find(UInt8(ascii: "?"), bytes, target) ?? target.upperBound
        if pathEnd == target.lowerBound { writer.append(pool, "/") }
        // The value of a path parameter is often a session id: `/cart;jsessionid=…`.
        var (isParameter, isValue) = (false, false)
        for at in (target.lowerBound..<pathEnd).prefix(Self.pathBytesMax) where writer.at - start < Self.pathBytesMax {
            let byte = bytes[at]
            if byte == UInt8(ascii: "/") || byte == UInt8(ascii: ";") {
                (isParameter, isValue) = (byte == UInt8(ascii: ";"), false)
            }
            if isValue { continue }
            writer.append(pool, byte: byte)
            isValue = isParameter && byte == UInt8(ascii: "=")
            if isValue { writer.append(pool, "…") }
        }
        var at = pathEnd + 1
        while at < target.upperBound {
            guard writer.at - start < Self.targetBytesMax else { return isTruncated = true }
            let end = Bytes.find(UInt8(ascii: "&"), bytes, at..<target.upperBound) ?? target.upperBound
            let nameEnd = Bytes.find(UInt8(ascii: "="), bytes, at..<end) ?? end
            writer.append(pool, at == pathEnd + 1 ? "?" : "&")
            // Base64 ends with `=`, so a parameter without a value may have one.
            let hasValue = nameEnd + 1 < end && bytes[nameEnd + 1] != UInt8(ascii: "=")
            if nameEnd - at > (hasValue ? Self.nameBytesMax : Self.bareNameBytesMax) {
                writer.append(pool, "…")
            } else {
                writer.append(pool, from, at..<min(nameEnd + 1, end))
                writeIfSwitch(bytes, min(nameEnd + 1, end)..<end, pool)
            }
            at = end + 1
        }
    }

    private mutating func writeValue(_ bytes: Span<UInt8>, _ field: Field, _ pool: borrowing BufferPool) {
        let value = field.value
        if Self.isPublic(bytes, field) {
            writer.append(pool, from, value.prefix(Self.valueBytesMax))
            if value.count > Self.valueBytesMax { writer.append(pool, "…") }
        } else if field.name == .cookie {
            let start = writer.at
            var cursor = value.lowerBound
            while writer.at <= SampleTable.textBytesMax, let pair = Cookies.next(bytes, &cursor, value.upperBound) {
                if writer.at > start { writer.append(pool, "; ") }
                if pair.name.count <= Self.nameBytesMax, !pair.value.isEmpty,
                    bytes[pair.value.lowerBound] != UInt8(ascii: "=")
                {
                    writer.append(pool, from, pair.name)
                    writer.append(pool, "=")
                }
                writer.append(pool, "…")
            }
        } else if field.name == .credentials {
            let scheme = value.lowerBound..<(Bytes.find(Bytes.space, bytes, value) ?? value.lowerBound)
            if Bytes.equal(bytes, scheme, "basic") { writer.append(pool, "Basic ") }
            if Bytes.equal(bytes, scheme, "bearer") { writer.append(pool, "Bearer ") }
            writer.append(pool, "…")
        } else {
            writeIfSwitch(bytes, value, pool)
        }
    }

    private mutating func writeIfSwitch(_ bytes: Span<UInt8>, _ value: Range<Int>, _ pool: borrowing BufferPool) {
        @inline(__always) func equals(_ word: StaticString) -> Bool { Bytes.equal(bytes, value, word) }
        let isSwitch =
            value.count <= 1 || equals("true") || equals("false") || equals("on") || equals("off") || equals("yes")
            || equals("no")
        if isSwitch { writer.append(pool, from, value) } else { writer.append(pool, "…") }
    }

    /// Whether the field describes the client's software, the message or its way here, and so carries no secret.
    private static func isPublic(_ bytes: Span<UInt8>, _ field: Field) -> Bool {
        @inline(__always) func isNamed(_ name: StaticString) -> Bool { Bytes.equal(bytes, field.nameRange, name) }
        switch field.name {
        case .connection, .contentLength, .transferEncoding, .expect, .upgrade, .te, .maxForwards, .accept,
            .xForwardedFor, .xForwardedProto, .xForwardedHost, .forwarded:
            return true
        default:
            return isNamed("user-agent") || isNamed("content-type") || isNamed("origin") || isNamed("accept-language")
                || isNamed("accept-encoding") || isNamed("x-requested-with")
        }
    }
}
