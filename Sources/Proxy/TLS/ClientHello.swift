// ClientHello: reads the server name (SNI) from a client's first bytes without answering them (RFC 8446, 4.1.2 and 5.1;
// RFC 6066, 3). Pure. The message may span many records and arrive a few bytes at a time.

enum ClientHello: Equatable {
    /// Parse again when this many bytes have arrived in total.
    case needMore(Int)
    /// The server name in lower case. Empty if the client sent none or doesn't speak TLS.
    case name([UInt8])

    /// Includes the expansion that old TLS versions allow for compression.
    private static let recordBytesMax = 18 << 10

    static func parse(_ bytes: Span<UInt8>) -> ClientHello {
        var message: [UInt8] = []
        var at = 0
        while true {
            // Expect a handshake record of any version. Records of other types may follow the message.
            let isHandshake = at >= bytes.count || bytes[at] == 22 && (at + 1 == bytes.count || bytes[at + 1] == 3)
            let length = Int(clamping: bytes[at + 3]) << 8 | Int(clamping: bytes[at + 4])
            let isWhole = at + 5 <= bytes.count
            guard isHandshake, !isWhole || 1...recordBytesMax ~= length else {
                return .name(serverName(message) ?? [])
            }
            let end = isWhole ? at &+ 5 &+ length : at + 5
            for index in min(at + 5, bytes.count)..<min(end, bytes.count) { message.append(bytes[index]) }
            guard end < bytes.count else {
                let needed = end == bytes.count ? end + 5 : end
                return serverName(message).map { .name($0) } ?? .needMore(needed)
            }
            at = end
        }
    }

    /// Returns nil while the message is incomplete, and an empty name if it has no SNI or is not a ClientHello.
    private static func serverName(_ message: [UInt8]) -> [UInt8]? {
        var reader = Reader(bytes: message[...])
        guard let kind = reader.number(1) else { return nil }
        guard kind == 1 else { return [] }
        guard let length = reader.number(3) else { return nil }
        let isWhole = reader.bytes.count >= length
        reader.bytes = reader.bytes.prefix(length)
        return name(&reader) ?? (isWhole ? [] : nil)
    }

    /// Returns nil if the bytes end before the name is found.
    private static func name(_ reader: inout Reader) -> [UInt8]? {
        // Skip the version, random, session ID, cipher suites and compression methods.
        guard reader.skip(34), reader.skip(reader.number(1)), reader.skip(reader.number(2)),
            reader.skip(reader.number(1)), reader.number(2) != nil
        else { return nil }
        while let kind = reader.number(2), let count = reader.number(2) {
            guard kind == 0 else {
                guard reader.skip(count) else { return nil }
                continue
            }
            // The server_name extension holds one entry, of type host_name.
            guard reader.number(2) != nil, reader.number(1) == 0, let length = reader.number(2),
                length <= reader.bytes.count
            else { return nil }
            let name = reader.bytes.prefix(length).map { 0x41...0x5a ~= $0 ? $0 | 0x20 : $0 }
            return name.last == UInt8(ascii: ".") ? name.dropLast() : name
        }
        return nil
    }

    private struct Reader {
        var bytes: ArraySlice<UInt8>

        /// Reads a big-endian number of `count` bytes; nil if fewer remain.
        mutating func number(_ count: Int) -> Int? {
            guard bytes.count >= count else { return nil }
            defer { bytes = bytes.dropFirst(count) }
            return bytes.prefix(count).reduce(0) { $0 << 8 | Int(clamping: $1) }
        }

        mutating func skip(_ count: Int?) -> Bool {
            guard let count, bytes.count >= count else { return false }
            bytes = bytes.dropFirst(count)
            return true
        }
    }
}
