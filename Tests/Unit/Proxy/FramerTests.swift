// FramerTests: the body framer and small pure pieces of HTTP, on bytes in every division.

import Testing

@testable import Proxy

@Suite("Body framer") struct FramerTests {
    /// Where the framer says the body ends, fed in pieces of `step` bytes; nil when broken or not done.
    private func end(_ framer: BodyFramer, _ text: String, step: Int) -> Int? {
        var framer = framer
        let bytes = Array(text.utf8)
        var at = 0
        while at < bytes.count, !framer.isDone, !framer.isBroken {
            let piece = Array(bytes[at..<min(at + step, bytes.count)])
            at += framer.consume(piece.span)
        }
        return framer.isDone ? at : nil
    }

    @Test(
        "the end of a chunked body is found however the body is split (RFC 9112, 7.1)",
        arguments: [
            "0\r\n\r\n", "5\r\nhello\r\n0\r\n\r\n", "1\r\na\r\n2\r\nbc\r\n000\r\n\r\n", "A\r\n0123456789\r\n0\r\n\r\n",
            "a;x\r\n0123456789\r\n0;y=\"z\"\r\n\r\n", "1 ;x\r\na\r\n0\r\n\r\n", "1\r\na\r\n0\r\nT: v\r\nU:\r\n\r\n",
            "2\r\n\r\n\r\n0\r\n\r\n",
        ])
    func chunked(text: String) {
        for step in 1...8 { #expect(end(.chunked, text + "GET / ", step: step) == text.utf8.count) }
    }

    @Test(
        "a request's trailers can't carry header-only fields (RFC 9110, 6.5.1)",
        arguments: ["Content-Length: 2", "transfer-encoding: chunked", "HOST: a", "A: b\r\nX-Forwarded-For: c"])
    func trailers(text: String) {
        var framer = BodyFramer.chunked
        framer.trailers = .ofRequest
        for step in 1...8 { #expect(end(framer, "2\r\nok\r\n0\r\n\(text)\r\n\r\n", step: step) == nil) }
    }

    @Test("a body with a length ends after that many bytes") func length() {
        for step in 1...8 { #expect(end(.length(5), "helloGET", step: step) == 5) }
        #expect(BodyFramer.length(0).isDone)
        #expect(end(.length(9), "hello", step: 2) == nil)
    }

    @Test("a close-delimited body never ends by itself") func untilClose() {
        #expect(end(.untilClose, String(repeating: "a", count: 100), step: 7) == nil)
    }

    /// What a strict reader finds in a chunked body; nil unless that ends with the text.
    private func content(_ text: String) -> String? {
        var framer = BodyFramer.chunked
        let bytes = Array(text.utf8)
        var content: [UInt8] = []
        var at = 0
        while at < bytes.count, !framer.isDone, !framer.isBroken {
            let piece = framer.step(bytes.span, from: at)
            if piece.kind == .data { content += bytes[at..<piece.end] }
            at = piece.end
        }
        return framer.isDone && at == bytes.count ? String(decoding: content, as: UTF8.self) : nil
    }

    @Test("pieces distinguish content from framing") func pieces() {
        #expect(content("3;x\r\nabc\r\n2\r\nde\r\n0\r\nT: v\r\n\r\n") == "abcde")
    }

    /// What is forwarded of a body that arrives in pieces of `step` bytes.
    private func forwarded(_ framer: BodyFramer, _ text: String, step: Int) -> String {
        let pool = BufferPool(smallBytes: 4_096, smallMax: 1)
        var (framer, forwarded) = (framer, "")
        var rest = Array(text.utf8)[...]
        while !rest.isEmpty, !framer.isDone, !framer.isBroken {
            let piece = ContiguousArray(rest.prefix(step))
            rest = rest.dropFirst(step)
            let (buffer, start) = (pool.acquire(), BodyFramer.roomBytes)
            pool.store(piece, buffer, Int(start))
            var range = BufferRange(buffer: buffer, start: start, end: start + Int32(piece.count))
            var end = pool.bytes(range) { framer.advance($0) }
            if end < piece.count, !framer.isDone {
                end = framer.sift(pool, &range, from: end, keepsFraming: true).kept
            }
            forwarded += pool.bytes(range.part(0..<end)) { bytes in
                String(decoding: (0..<bytes.count).map { bytes[$0] }, as: UTF8.self)
            }
            pool.release(buffer)
        }
        return forwarded
    }

    @Test(
        "extensions, spaces and needless zeros are left out, however they arrive (RFC 9112, 7.1.1)",
        arguments: [
            "3;x\r\nabc\r\n0\r\n\r\nGET", "3 ; a = b ;c=\"d;e\" \r\nabc\r\n0\t;x\r\n\r\nGET",
            "3  \r\nabc\r\n000 \r\n\r\nGET",
        ])
    func extensions(text: String) {
        for step in 1...text.utf8.count {
            #expect(forwarded(.chunked, text, step: step) == "3\r\nabc\r\n0\r\n\r\n", "in pieces of \(step) bytes")
        }
    }

    @Test(
        "lines that end with LF alone are forwarded with CR LF, however they arrive (RFC 9112, 2.2)",
        arguments: [
            "5\nhello\n2\n w\n0\n\n", "5  \nhello\r\n2;x\r\n w\n000\nT: v\n\n", "5\r\nhello\n2\n w\r\n0\r\n\r\n",
            "5\r\nhello\r\n2\r\n w\r\n0\r\nT: v\nU: w\r\n\r\n", "5\r\nhello\r\n2\r\n w\r\n0\r\n\n",
        ])
    func bareEnds(text: String) {
        for step in 1...text.utf8.count {
            let sent = forwarded(.looselyChunked, text + "GET / ", step: step)
            #expect(content(sent) == "hello w", "in pieces of \(step) bytes: \(sent)")
        }
        #expect(end(.chunked, text, step: 100) == nil)
        // As many as fit a buffer.
        let many = String(repeating: "1\na\n", count: 1_000) + "0\n\n"
        #expect(content(forwarded(.looselyChunked, many, step: 4_000)) == String(repeating: "a", count: 1_000))
    }

    @Test("extensions and trailers are limited, and content offsets the overhead") func limits() {
        func text(_ count: UInt32) -> String { String(repeating: "a", count: Int(count)) }
        #expect(end(.chunked, "1;\(text(BodyFramer.needlessBytesMax))\r\na\r\n0\r\n\r\n", step: 100) == nil)
        let trailers = text(BodyFramer.chunked.trailerBytesMax)
        #expect(end(.chunked, "0\r\nT: \(trailers)\r\n\r\n", step: 100) == nil)
        let body = String(repeating: "64;\(text(90))\r\n\(text(100))\r\n", count: 200) + "0\r\n\r\n"
        #expect(end(.chunked, body, step: 1_000) == body.utf8.count)
        let padded = String(repeating: "1       \r\n.\r\n", count: 5_000) + "0       \r\n\r\n"
        #expect(end(.chunked, padded, step: 1_000) == padded.utf8.count)
    }

    @Test("byte classes are those of the RFCs") func classes() {
        let letters = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789"
        for byte in UInt8.min...UInt8.max {
            let character = Character(Unicode.Scalar(byte))
            #expect(Bytes.isToken(byte) == (letters + "!#$%&'*+-.^_`|~").contains(character))
            #expect(Bytes.isAuthority(byte) == (letters + "-._~!$&'()*+;=:[]%").contains(character))
            #expect(Bytes.isValue(byte) == (byte == 9 || byte >= 32 && byte != 127))
        }
    }

    @Test(
        "addresses in X-Forwarded-For are in their shortest form (RFC 5952)",
        arguments: [
            "127.0.0.1", "10.20.30.255", "::", "::1", "2001:db8::1", "2001:db8:0:1:1:1:1:1", "1:0:0:2::3",
            "fe80::a:0:0",
            "1:2:3:4:5:6:7:8", "ff02::",
        ])
    func addresses(text: String) throws {
        let address = try #require(SocketAddress(address: text, port: 1))
        let pool = BufferPool(smallBytes: 4_096, smallMax: 1)
        let buffer = pool.acquire()
        var writer = HeadWriter(pool, buffer)
        writer.append(pool, address)
        let written = pool.bytes(BufferRange(buffer: buffer, start: 0, end: Int32(writer.at))) { span in
            (0..<span.count).map { span[$0] }
        }
        #expect(String(decoding: written, as: UTF8.self) == address.host)
    }

    @Test("a writer stops at the end of its buffer and reports the overflow") func overflow() {
        let pool = BufferPool(smallBytes: 4_096, smallMax: 1)
        let buffer = pool.acquire()
        var writer = HeadWriter(pool, buffer, at: 4_090)
        writer.append(pool, "12345")
        #expect(!writer.overflowed && writer.at == 4_095)
        writer.append(pool, "67")
        #expect(writer.overflowed && writer.at == 4_095)
        writer.append(pool, "8")
        #expect(writer.at == 4_095)
    }
}

extension BodyFramer {
    /// Moves over all of the body's bytes, extensions included; returns where it ends, or what there is of it.
    mutating func consume(_ bytes: Span<UInt8>) -> Int {
        var at = advance(bytes)
        while at < bytes.count, !isDone, !isBroken { at = step(bytes, from: at).end }
        return at
    }

    /// How it delimits a body, however its lines may end.
    var outline: String { "\(kind) \(remaining)" }
}
