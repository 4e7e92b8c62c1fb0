// HTTP2ConformanceTests: what a peer may not do, rule by rule (RFC 9113, 3 to 8), and what becomes of it: the connection ends with a code, or
// one stream does while others go on.

import Testing

@testable import Proxy

/// A rule and how it is broken.
struct BrokenRule: Sendable, CustomStringConvertible {
    let section: String
    let fault: HTTP2Fault
    let frames: [TestFrame]

    init(_ section: String, _ fault: HTTP2Fault, _ frames: TestFrame...) {
        self.section = section
        self.fault = fault
        self.frames = frames
    }

    var description: String { section }
}

@Suite("HTTP/2: broken rules") struct HTTP2ConformanceTests {
    private static let get = TestFrame.get
    private static func with(_ fields: [(String, String)]) -> TestFrame { .headers(1, get + fields) }
    private static let open = TestFrame.headers(1, TestFrame.post, ends: false)
    private static let done = TestFrame.headers(1, get)

    static let rules: [BrokenRule] = [
        BrokenRule(
            "4.1 a frame is longer than allowed", .frameSize,
            TestFrame(kind: 0, stream: 1, payload: [UInt8](repeating: 0, count: 16_385))),
        BrokenRule(
            "4.3 a header block that can't be read", .headerCode,
            TestFrame(kind: 1, flags: 5, stream: 1, payload: [0x80])),
        BrokenRule("5.1 DATA for a stream that wasn't opened", .idleStream, .data(1, "x")),
        BrokenRule("5.1 RST_STREAM for one that wasn't opened", .idleStream, .reset(1)),
        BrokenRule("5.1 WINDOW_UPDATE for one that wasn't opened", .idleStream, .window(1, 100)),
        BrokenRule("5.1 DATA behind the stream's end", .closedStream, done, .data(1, "x")),
        BrokenRule("5.1 HEADERS behind the stream's end", .closedStream, done, done),
        BrokenRule("5.1 DATA behind RST_STREAM", .closedStream, open, .reset(1), .data(1, "x")),
        BrokenRule("5.1.1 an even number", .streamNumber, .headers(2, get)),
        BrokenRule("5.1.1 a lower number than before", .streamNumber, .headers(5, get), .headers(3, get)),
        BrokenRule("6.1 DATA without a stream", .frameStream, .data(0, "x")),
        BrokenRule(
            "6.1 more padding than payload", .frameStream, open,
            TestFrame(kind: 0, flags: 8, stream: 1, payload: [9, 1, 2])),
        BrokenRule("6.2 HEADERS without a stream", .frameStream, .headers(0, get)),
        BrokenRule(
            "6.2 more padding than payload", .frameStream,
            TestFrame(kind: 1, flags: 12, stream: 1, payload: [200, 0x82])),
        BrokenRule("6.2 another frame before CONTINUATION", .frameOrder, .headers(1, get, flags: 0), .data(1)),
        BrokenRule(
            "6.2 CONTINUATION for another stream", .frameOrder, .headers(1, get, flags: 0),
            TestFrame(kind: 9, flags: 4, stream: 3)),
        BrokenRule("6.3 PRIORITY without a stream", .frameStream, TestFrame(kind: 2, payload: [0, 0, 0, 0, 1])),
        BrokenRule("6.4 RST_STREAM without a stream", .frameStream, .reset(0)),
        BrokenRule(
            "6.4 RST_STREAM of three bytes", .frameSize, done, TestFrame(kind: 3, stream: 1, payload: [0, 0, 0])),
        BrokenRule("6.5 SETTINGS with a stream", .frameStream, TestFrame(kind: 4, stream: 1)),
        BrokenRule(
            "6.5 an acknowledgement with content", .frameSize,
            TestFrame(kind: 4, flags: 1, payload: [0, 1, 0, 0, 0, 0])),
        BrokenRule("6.5 SETTINGS of five bytes", .frameSize, TestFrame(kind: 4, payload: [0, 1, 0, 0, 0])),
        BrokenRule("6.5.2 ENABLE_PUSH of 2", .settings, .settings([(2, 2)])),
        BrokenRule("6.5.2 a window beyond 2^31-1", .connectionWindow, .settings([(4, 0x8000_0000)])),
        BrokenRule("6.5.2 frames smaller than 16384", .settings, .settings([(5, 16_383)])),
        BrokenRule("6.5.2 frames larger than 2^24-1", .settings, .settings([(5, 0x0100_0000)])),
        BrokenRule(
            "6.6 PUSH_PROMISE of a client", .push, TestFrame(kind: 5, flags: 4, stream: 1, payload: [0, 0, 0, 2])),
        BrokenRule(
            "6.7 PING with a stream", .frameStream,
            TestFrame(kind: 6, stream: 1, payload: [UInt8](repeating: 0, count: 8))),
        BrokenRule("6.7 PING of six bytes", .frameSize, TestFrame(kind: 6, payload: [UInt8](repeating: 0, count: 6))),
        BrokenRule(
            "6.8 GOAWAY with a stream", .frameStream,
            TestFrame(kind: 7, stream: 1, payload: [UInt8](repeating: 0, count: 8))),
        BrokenRule("6.9 the connection's window grows by nothing", .frameStream, .window(0, 0)),
        BrokenRule("6.9 a stream's window grows by nothing", .windowUpdate, open, .window(1, 0)),
        BrokenRule("6.9 WINDOW_UPDATE of three bytes", .frameSize, TestFrame(kind: 8, payload: [0, 0, 1])),
        BrokenRule("6.9.1 the connection's window outgrows 2^31-1", .connectionWindow, .window(0, 0x7fff_ffff)),
        BrokenRule("6.9.1 a stream's window outgrows 2^31-1", .streamWindow, open, .window(1, 0x7fff_ffff)),
        BrokenRule("6.10 CONTINUATION without HEADERS", .frameOrder, TestFrame(kind: 9, flags: 4, stream: 1)),
        BrokenRule(
            "6.10 CONTINUATION behind a whole header", .frameOrder, done, TestFrame(kind: 9, flags: 4, stream: 1)),
        BrokenRule("8.1 trailers that don't end the stream", .trailers, open, .headers(1, [("a", "b")], ends: false)),
        BrokenRule(
            "8.1.1 a body longer than its length", .contentLength,
            .headers(1, TestFrame.post + [("content-length", "1")], ends: false), .data(1, "ab")),
        BrokenRule(
            "8.1.1 a body shorter than its length", .contentLength,
            .headers(1, TestFrame.post + [("content-length", "3")], ends: false), .data(1, "ab", ends: true)),
        BrokenRule("8.1.1 no body, but a length", .contentLength, with([("content-length", "3")])),
        BrokenRule("8.2.1 an upper-case name", .fieldName, with([("X-Own", "1")])),
        BrokenRule("8.2.1 a space in a name", .fieldName, with([("x own", "1")])),
        BrokenRule("8.2.1 a colon in a name", .fieldName, with([("x:own", "1")])),
        BrokenRule("8.2.1 an empty name", .fieldName, with([("", "1")])),
        BrokenRule("8.2.1 a line end in a value", .fieldValue, with([("x-own", "1\r\nx-other: 2")])),
        BrokenRule("8.2.1 a zero byte in a value", .fieldValue, with([("x-own", "1\0")])),
        BrokenRule("8.2.2 Connection", .hopField, with([("connection", "close")])),
        BrokenRule("8.2.2 Transfer-Encoding", .hopField, with([("transfer-encoding", "chunked")])),
        BrokenRule("8.2.2 Upgrade", .hopField, with([("upgrade", "h2c")])),
        BrokenRule("8.2.2 Keep-Alive", .hopField, with([("keep-alive", "1")])),
        BrokenRule("8.2.2 Proxy-Connection", .hopField, with([("proxy-connection", "1")])),
        BrokenRule("8.2.2 TE with more than trailers", .hopField, with([("te", "trailers, deflate")])),
        BrokenRule("8.3 an unknown pseudo-header", .pseudoField, .headers(1, [(":own", "1")] + get)),
        BrokenRule("8.3 a response's pseudo-header", .pseudoField, .headers(1, get + [(":status", "200")])),
        BrokenRule("8.3 a pseudo-header behind others", .pseudoField, .headers(1, [("a", "b")] + get)),
        BrokenRule("8.2.1 an empty name in trailers", .fieldName, open, .headers(1, [("", "")])),
        BrokenRule("8.3 a pseudo-header in trailers", .pseudoField, open, .headers(1, [(":path", "/")])),
        BrokenRule("8.3 a pseudo-header twice", .pseudoField, .headers(1, get + [(":path", "/")])),
        BrokenRule(
            "RFC 8441, 4 an unsupported protocol", .tunnelProtocol,
            .headers(1, [(":method", "CONNECT"), (":protocol", "bytestream")] + Array(get.dropFirst()), ends: false)),
        BrokenRule("8.3.1 no method", .pseudoField, .headers(1, Array(get.dropFirst()))),
        BrokenRule("8.3.1 no scheme", .pseudoField, .headers(1, get.filter { $0.0 != ":scheme" })),
        BrokenRule(
            "8.3.1 a scheme with a host behind it", .pseudoField,
            .headers(1, get.map { ($0.0, $0.0 == ":scheme" ? "http://other/?" : $0.1) })),
        BrokenRule("8.3.1 no path", .pseudoField, .headers(1, get.filter { $0.0 != ":path" })),
        BrokenRule("8.3.1 an empty path", .pseudoField, .headers(1, get.map { ($0.0, $0.0 == ":path" ? "" : $0.1) })),
        BrokenRule(
            "8.3.1 a path that names a host", .pseudoField,
            .headers(1, get.map { ($0.0, $0.0 == ":path" ? "http://other/x" : $0.1) })),
        BrokenRule("8.3.1 Host and :authority differ", .authority, with([("host", "b.example")])),
        BrokenRule("8.4 a promise", .push, TestFrame(kind: 5, flags: 4, stream: 1, payload: [0, 0, 0, 2, 0x82])),
        BrokenRule(
            "RFC 7540, 5.3.1 a stream that depends on itself", .dependency,
            TestFrame(kind: 2, stream: 1, payload: [0, 0, 0, 1, 1])),
    ]

    /// In one piece and byte by byte, since bytes arrive as they like.
    @Test(arguments: rules) func isRefused(_ rule: BrokenRule) throws {
        for pieces in [Int.max, 1] {
            let peer = FramePeer()

            peer.send(bytes: rule.frames.flatMap(\.bytes), pieces: pieces)
            #expect(peer.faults == [rule.fault])
            let answers = peer.receive()
            let last = try #require(answers.last { $0.kind == (rule.fault.endsConnection ? 7 : 3) })
            #expect(last.payload.suffix(4) == TestFrame.big(rule.fault.code.rawValue)[...])
            if rule.fault.endsConnection {
                #expect(peer.session.fault == rule.fault)
                continue
            }
            // Everybody else goes on.
            peer.send(.headers(99, Self.get + [("x-next", "1")]))
            #expect(peer.faults.count == 1 && peer.text(peer.streams.count - 1).contains("x-next: 1"))
        }
    }

    @Test func anotherProtocolIsRefused() {
        let shared = HTTP2Shared(headBytesMax: 16 << 10)
        let session = HTTP2Session(shared, isServer: true, isSecure: true, owner: 0)
        let event = session.read(Array("GET / HTTP/1.1\r\n\r\n".utf8).span, nowMs: 0).event
        #expect(event == .failed && session.fault == .preface)
        session.free()
        shared.free()
    }

    /// What nobody knows is ignored (4.1, 5.5), and so is what only says something about other streams.
    @Test func unknownThingsAreIgnored() {
        let peer = FramePeer()
        peer.send(
            TestFrame(kind: 0x16, flags: 0xff, stream: 7, payload: [1, 2, 3]), .settings([(0x99, 5)]),
            TestFrame(kind: 2, stream: 9, payload: [0, 0, 0, 1, 1]), TestFrame(kind: 0x10, payload: [0, 0, 0, 1, 117]),
            .headers(1, Self.get, flags: 4))
        #expect(peer.faults.isEmpty && peer.streams.count == 1)
    }
}
