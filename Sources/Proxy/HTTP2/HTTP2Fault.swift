// HTTP2Fault: why an HTTP/2 stream or connection is terminated, with one case for each rule that a peer can violate.
// Pure. Section numbers refer to RFC 9113 unless another RFC is named.

enum HTTP2Fault: UInt8, Error, CaseIterable {
    // Connection errors.
    case preface, frameSize, frameStream, frameOrder, streamNumber, idleStream, headerCode, settings, push
    case connectionWindow
    // Connection errors for exceeding a resource limit.
    case headBytes, continuations, controlFrames, resets
    // Stream errors; other streams continue.
    case closedStream, streamWindow, dependency, windowUpdate
    case fieldName, fieldValue, hopField, pseudoField, authority, contentLength, trailers
    case interims, tunnelProtocol
    /// The connection's stream limit, or the node's limit on connections and requests, is reached. The request can be
    /// retried.
    case streamCount, places

    var endsConnection: Bool { rawValue < Self.closedStream.rawValue }

    /// The error code sent to the peer.
    var code: HTTP2Code {
        switch self {
        case .preface, .frameStream, .frameOrder, .streamNumber, .idleStream, .settings, .push, .dependency:
            .protocolError
        case .windowUpdate, .fieldName, .fieldValue, .hopField, .pseudoField, .authority: .protocolError
        case .contentLength, .trailers, .tunnelProtocol: .protocolError
        case .frameSize: .frameSize
        case .headerCode: .compression
        case .connectionWindow, .streamWindow: .flowControl
        case .headBytes, .continuations, .controlFrames, .resets, .interims: .enhanceYourCalm
        case .closedStream: .streamClosed
        case .streamCount, .places: .refusedStream
        }
    }

    /// The log text, with the RFC section.
    var text: String {
        switch self {
        case .preface: "the connection doesn't begin with HTTP/2's preface (RFC 9113, 3.4)"
        case .frameSize: "a frame's length is invalid for its type, or exceeds 16384 bytes (RFC 9113, 4.2)"
        case .frameStream: "a frame has an invalid stream ID, padding or window increment (RFC 9113, 6)"
        case .frameOrder: "a header block is interrupted, or a CONTINUATION frame is unexpected (RFC 9113, 6.10)"
        case .streamNumber: "a new stream's ID is even, or lower than an earlier one (RFC 9113, 5.1.1)"
        case .idleStream: "a frame is for a stream that wasn't opened (RFC 9113, 5.1)"
        case .headerCode: "a header block has invalid HPACK encoding (RFC 7541)"
        case .settings: "a SETTINGS frame has an invalid value (RFC 9113, 6.5.2)"
        case .push: "the peer sent PUSH_PROMISE, but server push is disabled (RFC 9113, 8.4)"
        case .connectionWindow: "the connection's flow-control window was exceeded (RFC 9113, 6.9)"
        case .headBytes: "a header block is several times larger than limits.requestHead allows"
        case .continuations: "a header block has more than \(HTTP2Limits.continuationsMax) CONTINUATION frames"
        case .controlFrames: "too many PING, SETTINGS, PRIORITY or empty frames for the amount of data"
        case .resets: "streams were cancelled or broken faster than \(HTTP2Limits.resetsPerSecond) a second"
        case .closedStream: "a frame is for a stream that has ended (RFC 9113, 5.1)"
        case .streamWindow: "a stream's flow-control window was exceeded (RFC 9113, 6.9)"
        case .dependency: "a stream depends on itself (RFC 7540, 5.3.1)"
        case .windowUpdate: "a WINDOW_UPDATE has an increment of 0, or overflows the window (RFC 9113, 6.9)"
        case .fieldName:
            "a header's name is empty, or has an upper-case letter or a byte that isn't allowed (RFC 9113, 8.2.1)"
        case .fieldValue: "a header's value has a byte that isn't allowed (RFC 9113, 8.2.1)"
        case .hopField: "the message has a header that HTTP/2 forbids, such as Connection (RFC 9113, 8.2.2)"
        case .pseudoField:
            "a pseudo-header such as :path is missing, unknown, malformed, repeated or out of order (RFC 9113, 8.3)"
        case .tunnelProtocol: "CONNECT asks for a :protocol other than websocket, which isn't supported (RFC 8441, 4)"
        case .authority: "Host and :authority differ (RFC 9113, 8.3.1)"
        case .contentLength: "the body isn't as long as its Content-Length says (RFC 9113, 8.1.1)"
        case .trailers: "headers after the body don't end the stream (RFC 9113, 8.1)"
        case .interims: "interim responses (1xx) came faster than they could be passed on"
        case .streamCount: "more than \(HTTP2Limits.streamsMax) concurrent streams on one connection"
        case .places: "this node is full: its connections and requests have reached limits.connections"
        }
    }
}

/// Limits on the memory and work that a peer can cause.
enum HTTP2Limits {
    /// Concurrent requests per connection.
    static let streamsMax = 100
    /// With this many requests in flight, responses are batched (`Worker.gathers`).
    static let gatheringStreams = 4
    /// The largest frame payload, received or sent: the size that every peer must accept.
    static let frameBytesMax = 16_384
    /// A stream's initial and maximum receive window. The window grows if the body is consumed promptly.
    static let windowBytes = 65_535
    static let windowBytesMax = 1 << 20
    /// The total by which a connection's streams may grow beyond `windowBytes`.
    static let extraWindowBytesMax = 4 << 20
    /// The connection's receive window. It is replenished on receipt, so it never blocks a stream.
    static let connectionWindowBytes = 16 << 20
    /// The most request body that is read and discarded after the response was sent.
    static let forgottenBytesMax = 64 << 20
    /// The size of the HPACK dynamic table for a peer's headers (RFC 7541, 4.2).
    static let tableBytes = 4_096
    static let continuationsMax = 8
    static let fieldsMax = 1_024
    /// The burst and rate limit for frames other than headers and data. Each DATA frame sent raises the budget, because
    /// gRPC clients answer it with two WINDOW_UPDATEs and a PING.
    static let controlFramesMax = 1_000
    static let controlFramesPerSecond = 100
    /// Rapid reset protection: the burst and rate limit for streams that a peer cancels within `rapidMs` of opening
    /// them, or that are reset because it violates the protocol.
    static let rapidMs: UInt64 = 100
    static let resetsMax = 200
    static let resetsPerSecond = 50
    static let controlFramesPerData = 4
    /// A smaller WINDOW_UPDATE is charged as a control frame, as is an empty DATA frame.
    static let tinyBytes = 256
    /// Limits on output for a peer that doesn't read. Above the first, streams wait; above the second, reading stops
    /// too.
    static let outputBytesMax = 64 << 10
    static let outputBytesLast = 512 << 10
}
