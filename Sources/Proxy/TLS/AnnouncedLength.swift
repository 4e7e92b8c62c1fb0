// AnnouncedLength: reads the length of a peer's first handshake message, so that an oversized one is refused before
// OpenSSL allocates memory for it. Pure.

/// Tracks record boundaries in a peer's byte stream (RFC 8446, 5.1).
private struct RecordFraming: BitwiseCopyable {
    private static let headerBytes = 5

    /// Header bytes received so far.
    private var header = 0
    /// The length as far as it has been read. After the header: the bytes that remain of the record.
    private var length = 0

    /// Whether the next byte is record content.
    var isInside: Bool { header == Self.headerBytes }

    /// The bytes that remain of the current header or record.
    var left: Int { header < Self.headerBytes ? Self.headerBytes &- header : length }

    /// Advances over at most `left` bytes.
    mutating func advance(over bytes: Span<UInt8>) {
        if header < Self.headerBytes {
            for position in bytes.indices { length = (length << 8 | Int(truncatingIfNeeded: bytes[position])) & 0xffff }
            header &+= bytes.count
        } else {
            length &-= bytes.count
        }
        if header == Self.headerBytes, length == 0 { header = 0 }
    }
}

/// The length that the first message of a handshake announces. It may be divided among records anywhere.
struct AnnouncedLength: BitwiseCopyable {
    /// Bytes of the message's type and length received so far.
    private var count = 0
    private(set) var value = 0
    private var framing = RecordFraming()

    mutating func read(_ bytes: Span<UInt8>) {
        var rest = bytes
        while count < 4, !rest.isEmpty {
            // Read the four content bytes one at a time.
            let piece = rest.extracting(first: framing.isInside ? 1 : framing.left)
            if framing.isInside {
                if count > 0 { value = value << 8 | Int(truncatingIfNeeded: piece[0]) }
                count += 1
            }
            framing.advance(over: piece)
            rest = rest.extracting(droppingFirst: piece.count)
        }
    }
}
