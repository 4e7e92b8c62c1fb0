// RecordFraming: tracks record boundaries in a peer's byte stream (RFC 8446, 5.1), and the length of its first message.
// Pure.

struct RecordFraming: BitwiseCopyable {
    /// Header bytes received so far.
    private var header = 0
    /// The length as far as it has been read. After the header: the bytes that remain of the record.
    private var length = 0

    /// Whether the next byte is record content.
    var isInside: Bool { header == TrafficKeys.headerBytes }

    /// The bytes that remain of the current header or record.
    var left: Int { header < TrafficKeys.headerBytes ? TrafficKeys.headerBytes &- header : length }

    /// Advances over at most `left` bytes.
    mutating func advance(over bytes: Span<UInt8>) {
        if header < TrafficKeys.headerBytes {
            for place in bytes.indices { length = (length << 8 | Int(truncatingIfNeeded: bytes[place])) & 0xffff }
            header &+= bytes.count
        } else {
            length &-= bytes.count
        }
        if header == TrafficKeys.headerBytes, length == 0 { header = 0 }
    }

    /// The length of the record at the beginning of `bytes`, header included; nil while that isn't known.
    static func length(_ bytes: Span<UInt8>) -> Int? {
        guard bytes.count >= TrafficKeys.headerBytes else { return nil }
        return TrafficKeys.headerBytes &+ Int(truncatingIfNeeded: bytes[3]) << 8 &+ Int(truncatingIfNeeded: bytes[4])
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
