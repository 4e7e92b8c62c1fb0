// Frame: the HTTP/2 frame header, and the error codes for streams and connections. Pure.
// RFC 9113, 4.1 (layout), 6 (kinds), 7 (codes).

enum FrameKind: UInt8 {
    case data, headers, priority, reset, settings, pushPromise, ping, goAway, windowUpdate, continuation
}

enum FrameFlags {
    /// For DATA and HEADERS. The same bit is ACK in SETTINGS and PING.
    static let endStream: UInt8 = 0x1
    static let acknowledges: UInt8 = 0x1
    static let endHeaders: UInt8 = 0x4
    static let padded: UInt8 = 0x8
    static let priority: UInt8 = 0x20
}

struct FrameHeader: BitwiseCopyable, Equatable {
    static let bytes = 9

    /// The length of the payload.
    var length = 0
    /// nil for an unknown frame type, which is ignored (5.5).
    var kind: FrameKind?
    var flags: UInt8 = 0
    /// 0: the connection as a whole.
    var stream: UInt32 = 0

    init(length: Int, kind: FrameKind, flags: UInt8 = 0, stream: UInt32) {
        self.length = length
        self.kind = kind
        self.flags = flags
        self.stream = stream
    }

    /// - Parameter at: the offset of the nine header bytes.
    init(_ bytes: Span<UInt8>, at: Int) {
        length = Int(truncatingIfNeeded: Self.number(bytes, at: at) >> 8)
        kind = FrameKind(rawValue: bytes[at + 3])
        flags = bytes[at + 4]
        // The first bit is reserved.
        stream = Self.number(bytes, at: at + 5) & 0x7fff_ffff
    }

    init() {}

    @inline(__always) func has(_ flag: UInt8) -> Bool { flags & flag != 0 }

    /// Reads a big-endian 32-bit number.
    static func number(_ bytes: Span<UInt8>, at: Int) -> UInt32 {
        func part(_ position: Int) -> UInt32 { UInt32(truncatingIfNeeded: bytes[at &+ position]) }
        return part(0) << 24 | part(1) << 16 | part(2) << 8 | part(3)
    }
}

/// Error codes (RFC 9113, 7).
enum HTTP2Code: UInt32 {
    case none, protocolError, internalError, flowControl, settingsTimeout, streamClosed, frameSize, refusedStream
    case cancel, compression, connect, enhanceYourCalm, inadequateSecurity, http11Required
}

/// The identifiers in a SETTINGS frame (6.5.2; RFC 8441, 3).
enum HTTP2Setting {
    static let push: UInt16 = 2
    static let streams: UInt16 = 3
    static let window: UInt16 = 4
    static let frameSize: UInt16 = 5
    static let headBytes: UInt16 = 6
    static let connectProtocol: UInt16 = 8
}
