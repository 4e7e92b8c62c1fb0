// HTTP2StreamTests: messages go through a stream and come out as HTTP/1.1, and back: heads, lengths, chunks, trailers, windows.

import Testing

@testable import Proxy

@Suite("HTTP/2: messages") struct HTTP2StreamTests {
    private let head = "GET / HTTP/1.1\r\nhost: a.example\r\n"

    private func request(_ fields: [(String, String)], _ more: TestFrame..., ends: Bool = true) -> String {
        let peer = FramePeer()
        peer.send(.headers(1, fields, ends: ends))
        peer.send(bytes: more.flatMap(\.bytes))
        #expect(peer.faults.isEmpty)
        return peer.streams.isEmpty ? "" : peer.text()
    }

    @Test func requests() {
        #expect(request(TestFrame.get) == head + "\r\n")
        #expect(
            request(TestFrame.get + [("accept", "a/b"), ("te", "trailers")]) == head
                + "accept: a/b\r\nte: trailers\r\n\r\n")
        // Spaces at a value's ends (8.2.1) are as ordinary as over HTTP/1.1.
        #expect(
            request(TestFrame.get + [("x", " y z\t"), ("cookie", "a=1; "), ("z", " ")]) == head
                + "x: y z\r\nz: \r\ncookie: a=1;\r\n\r\n")
        // A cookie may come in pieces (8.2.3), Host in place of :authority (8.3.1).
        #expect(
            request(TestFrame.get + [("cookie", "a=1"), ("x", "y"), ("cookie", "b=2")])
                == head + "x: y\r\ncookie: a=1; b=2\r\n\r\n")
        #expect(
            request(TestFrame.get.dropLast() + [("host", "b.example")]) == "GET / HTTP/1.1\r\nhost: b.example\r\n\r\n")
        #expect(request(TestFrame.post) == "POST / HTTP/1.1\r\nhost: a.example\r\ncontent-length: 0\r\n\r\n")
        // Another scheme is shown, so that the rules for it apply.
        let other = TestFrame.get.map { ($0.0, $0.0 == ":scheme" ? "ftp" : $0.1) }
        #expect(request(other).hasPrefix("GET ftp://a.example/ HTTP/1.1\r\n"))
    }

    @Test func bodies() {
        let post = "POST / HTTP/1.1\r\nhost: a.example\r\n"
        #expect(
            request(TestFrame.post + [("content-length", "4")], .data(1, "ab"), .data(1, "cd", ends: true), ends: false)
                == post + "content-length: 4\r\n\r\nabcd")
        #expect(
            request(TestFrame.post, .data(1, "ab"), .data(1, "cd", ends: true), ends: false)
                == post + "transfer-encoding: chunked\r\n\r\n4\r\nabcd\r\n0\r\n\r\n")
        #expect(
            request(TestFrame.post, .data(1, "ab"), .headers(1, [("x-sum", "7")]), ends: false)
                == post + "transfer-encoding: chunked\r\n\r\n2\r\nab\r\n0\r\nx-sum: 7\r\n\r\n")
        let padded = TestFrame(kind: 0, flags: 9, stream: 1, payload: [3] + Array("ab".utf8) + [0, 0, 0])
        #expect(request(TestFrame.post, padded, ends: false).hasSuffix("\r\n\r\n2\r\nab\r\n0\r\n\r\n"))
    }

    /// A header in several frames, with padding and a priority.
    @Test func headersInPieces() {
        let block = TestFrame.block(TestFrame.get + [("x", "y")])
        for cut in [0, 1, 20, block.count] {
            for pieces in [1, 7, Int.max] {
                let peer = FramePeer()
                let first = TestFrame(
                    kind: 1, flags: 0x29, stream: 1, payload: [2, 0, 0, 0, 9, 5] + block[..<cut] + [0, 0])
                peer.send(first, TestFrame(kind: 9, flags: 4, stream: 1, payload: Array(block[cut...])), pieces: pieces)
                #expect(peer.faults.isEmpty && peer.text() == head + "x: y\r\n\r\n")
            }
        }
    }

    // MARK: responses

    /// What the peer gets for a response, sent in pieces.
    private func respond(_ text: String, method: String = "GET", pieces: Int = .max) -> [TestFrame] {
        let peer = FramePeer()
        peer.send(.headers(1, TestFrame.get.map { ($0.0, $0.0 == ":method" ? method : $0.1) }))
        let bytes = Array(text.utf8)
        let headEnd = bytes.indices.first { bytes[$0...].starts(with: "\r\n\r\n".utf8) }
        let first = (headEnd ?? bytes.count) + 4
        var at = 0
        while at < bytes.count {
            let end = at == 0 ? max(first, min(pieces, bytes.count)) : min(bytes.count, at + min(pieces, bytes.count))
            guard case .moved(let count) = peer.streams[0].send(Array(bytes[at..<end])) else { return [] }
            at += count
        }
        let isComplete = !text.contains("Connection: close")
        if !isComplete { peer.streams[0].endSending() }
        peer.close()
        return peer.receive().filter { $0.stream == 1 }
    }

    private func body(_ frames: [TestFrame]) -> String {
        String(decoding: frames.filter { $0.kind == 0 }.flatMap(\.payload), as: UTF8.self)
    }

    @Test(arguments: [1, 2, 3, Int.max]) func responses(pieces: Int) {
        let cases = [
            "HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nhello",
            "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nhel\r\n2\r\nlo\r\n0\r\n\r\n",
            "HTTP/1.1 200 OK\r\nConnection: close\r\n\r\nhello",
        ]
        for text in cases {
            let frames = respond(text, pieces: pieces)
            #expect(frames.first?.kind == 1 && frames.first?.flags == 4, "\(text)")
            #expect(body(frames) == "hello")
            #expect(frames.last?.kind == 0 && frames.last?.flags == 1, "the last one ends the stream")
            #expect(frames.count(where: { $0.flags & 1 == 1 }) == 1)
        }
    }

    @Test func responsesWithoutABody() {
        for text in [
            "HTTP/1.1 204 No\r\n\r\n", "HTTP/1.1 304 Same\r\nContent-Length: 5\r\n\r\n",
            "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n",
        ] {
            #expect(respond(text).map(\.flags) == [5], "\(text)")
        }
        #expect(respond("HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\n", method: "HEAD").map(\.flags) == [5])
    }

    @Test(arguments: [1, Int.max]) func trailers(pieces: Int) {
        let frames = respond(
            "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nhi\r\n0\r\nGrpc-Status: 0\r\n\r\n",
            pieces: pieces)
        #expect(body(frames) == "hi" && frames.last?.kind == 1 && frames.last?.flags == 5)
        let block = String(decoding: frames.last?.payload ?? [], as: UTF8.self)
        #expect(block.contains("grpc-status"))
    }

    @Test(
        "a server's trailers are forwarded even if the response has a length", arguments: ["trailer", "content-type"])
    func trailersBehindALength(name: String) throws {
        let peer = FramePeer(isServer: false)
        let stream = try #require(peer.session.open())
        _ = stream.send(Array("GET / HTTP/1.1\r\nHost: a\r\n\r\n".utf8))
        let value = name == "trailer" ? "x-sum" : "application/grpc+proto"
        peer.send(
            .headers(1, [(":status", "200"), ("content-length", "2"), (name, value)], ends: false), .data(1, "hi"),
            .headers(1, [("x-sum", "7")]))
        let text = String(decoding: stream.readAll(), as: UTF8.self)
        #expect(text.hasPrefix("HTTP/1.1 200 \r\n\(name): \(value)\r\ntransfer-encoding: chunked\r\n\r\n"))
        #expect(text.hasSuffix("\r\n\r\n2\r\nhi\r\n0\r\nx-sum: 7\r\n\r\n"))
    }

    /// One that is cut must not pass for a whole one.
    @Test func cutResponses() {
        let peer = FramePeer()
        peer.send(.headers(1, TestFrame.get))
        _ = peer.streams[0].send(Array("HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nhel".utf8))
        peer.close()
        #expect(peer.receive().last == .reset(1, HTTP2Code.internalError.rawValue))
    }

    /// Before the request's end: the response is whole, and the rest isn't wanted (8.1).
    @Test func earlyResponses() {
        let peer = FramePeer()
        peer.send(.headers(1, TestFrame.post, ends: false), .data(1, "ab"))
        _ = peer.streams[0].send(Array("HTTP/1.1 413 Large\r\nContent-Length: 0\r\n\r\n".utf8))
        peer.close()
        // The client reads no answer before it has sent everything: it isn't interrupted, and gets room for all of it.
        #expect(peer.receive().last?.stream == 1 && peer.session.usedCount == 0 && peer.session.streamCount == 1)
        var room = 0
        for _ in 0..<20 {
            peer.send(.data(1, String(repeating: "x", count: 16_000)))
            for frame in peer.receive() where frame.kind == 8 && frame.stream == 1 {
                room += Int(frame.payload.reduce(0) { $0 << 8 | UInt32($1) })
            }
        }
        #expect(room > 250_000)
        peer.send(.data(1, "cd", ends: true))
        #expect(peer.session.streamCount == 0 && peer.faults == [] && peer.session.fault == nil)
    }

    @Test("after a complete response, a request ends by trailers, a reset, an error or excess data")
    func forgottenRequests() {
        let ends: [(TestFrame, Int)] = [
            (.headers(1, [("x-sum", "1")], ends: true), 0), (.reset(1, 8), 0), (.window(1, 0), 1),
        ]
        for (end, faults) in ends {
            let peer = FramePeer()
            peer.send(.headers(1, TestFrame.post, ends: false))
            _ = peer.streams[0].send(Array("HTTP/1.1 413 Large\r\nContent-Length: 0\r\n\r\n".utf8))
            peer.close()
            peer.send(end)
            #expect(peer.session.streamCount == 0 && peer.faults.count == faults && peer.session.fault == nil)
        }
        let peer = FramePeer()
        peer.send(.headers(1, TestFrame.post, ends: false))
        _ = peer.streams[0].send(Array("HTTP/1.1 413 Large\r\nContent-Length: 0\r\n\r\n".utf8))
        peer.close()
        var sentFrames: [TestFrame] = []
        for _ in 0...(HTTP2Limits.forgottenBytesMax / 16_000) where peer.session.streamCount > 0 {
            peer.send(.data(1, String(repeating: "x", count: 16_000)))
            sentFrames = peer.receive()
        }
        #expect(sentFrames.last == .reset(1, HTTP2Code.none.rawValue) && peer.session.streamCount == 0)
    }

    // MARK: windows

    @Test func theirWindowsAreKept() {
        let peer = FramePeer()
        peer.send(.settings([(4, 3)]), .headers(1, TestFrame.get), .headers(3, TestFrame.get))
        _ = peer.receive()
        let text = Array("HTTP/1.1 200 OK\r\nContent-Length: 10\r\n\r\n0123456789".utf8)
        #expect(peer.streams[0].send(text) == .moved(text.count - 7))
        #expect(body(peer.receive()) == "012" && peer.session.nextUnblocked() == nil)
        // The other one isn't held up; a smaller window counts for both, also below zero (6.9.2).
        #expect(peer.streams[1].send(text) == .moved(text.count - 7))
        peer.send(.settings([(4, 1)]), .window(1, 4))
        #expect(peer.session.nextUnblocked() == peer.streams[0])
        #expect(peer.streams[0].send(Array("3456789".utf8)) == .moved(2))
        peer.send(.window(0, 1_000_000), .window(1, 5))
        #expect(peer.streams[0].send(Array("56789".utf8)) == .moved(5))
        #expect(peer.receive().last?.flags == 1)
    }

    /// A body that is read at once gets more room than others.
    @Test func ourWindowsGrow() {
        let peer = FramePeer()
        peer.send(.headers(1, TestFrame.post, ends: false))
        var allowed = HTTP2Limits.windowBytes
        for _ in 0..<400 {
            peer.send(.data(1, String(repeating: "x", count: 16_000)))
            allowed -= 16_000
            _ = peer.text()
            for frame in peer.receive() where frame.kind == 8 && frame.stream == 1 {
                allowed += Int(frame.payload.reduce(0) { $0 << 8 | UInt32($1) })
            }
        }
        #expect(
            peer.faults.isEmpty && allowed > HTTP2Limits.windowBytesMax / 2 && allowed <= HTTP2Limits.windowBytesMax)
    }

    // MARK: WebSocket and our own requests

    /// RFC 8441.
    @Test func webSocket() {
        let peer = FramePeer()
        let fields = [(":method", "CONNECT"), (":protocol", "websocket")] + TestFrame.get.dropFirst()
        peer.send(.headers(1, fields + [("sec-websocket-version", "13")], ends: false))
        let text = peer.text()
        #expect(text.hasPrefix(head) && text.contains("upgrade: websocket\r\n") && text.hasSuffix("==\r\n\r\n"))
        _ = peer.streams[0].send(Array("HTTP/1.1 101 Go\r\nUpgrade: websocket\r\nConnection: upgrade\r\n\r\nhi".utf8))
        peer.send(.data(1, "yes"))
        #expect(peer.text() == "yes")
        let frames = peer.receive().filter { $0.stream == 1 && $0.kind < 2 }
        #expect(frames.map(\.kind) == [1, 0] && frames[0].payload.suffix(1) == [0x88] && body(frames) == "hi")
    }

    /// The same to servers, if they take it; the answer is the one of RFC 6455, 1.3.
    @Test(arguments: [true, false]) func webSocketToServers(isTaken: Bool) throws {
        let (client, server) = (FramePeer(isServer: false), FramePeer())
        client.send(.settings([(8, isTaken ? 1 : 0)]))
        let stream = try #require(client.session.open())
        stream.mayUpgrade()
        let request = """
            GET /chat HTTP/1.1\r\nHost: b.example\r\nUpgrade: websocket\r\n\
            Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\nConnection: upgrade\r\n\r\n
            """
        #expect(stream.send(Array(request.utf8)) == .moved(request.utf8.count))
        server.send(bytes: client.receive().filter { $0.kind < 2 }.flatMap(\.bytes))
        let asked = server.text()
        #expect(asked.hasPrefix("GET /chat HTTP/1.1\r\nhost: b.example\r\n"))
        #expect(asked.contains("upgrade: websocket\r\n") == isTaken && server.faults.isEmpty)
        guard isTaken else { return }
        let answer = "HTTP/1.1 101 Go\r\nUpgrade: websocket\r\nConnection: upgrade\r\n\r\nhi"
        _ = server.streams[0].send(Array(answer.utf8))
        client.send(bytes: server.receive().filter { $0.kind < 2 }.flatMap(\.bytes))
        let received = String(decoding: stream.readAll(), as: UTF8.self)
        #expect(received.hasPrefix("HTTP/1.1 101 ") && received.hasSuffix("\r\n\r\nhi"))
        #expect(received.contains("sec-websocket-accept: s3pPLMBiTxaQ9kYGzzhZRbK+xOo=\r\n"))
        #expect(stream.send(Array("yes".utf8)) == .moved(3))
        server.send(bytes: client.receive().filter { $0.kind < 2 }.flatMap(\.bytes))
        #expect(server.text() == "yes")
    }

    /// Our side of a server's connection talks to our side of a client's.
    @Test func bothSides() throws {
        let (client, server) = (FramePeer(isServer: false), FramePeer())
        let stream = try #require(client.session.open())
        let sent =
            "POST /a HTTP/1.1\r\nHost: b.example\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nab\r\n0\r\nx-sum: 7\r\n\r\n"
        #expect(stream.send(Array(sent.utf8)) == .moved(sent.utf8.count))
        server.send(bytes: client.receive().filter { $0.kind < 2 }.flatMap(\.bytes))
        #expect(
            server.text()
                == "POST /a HTTP/1.1\r\nhost: b.example\r\ntransfer-encoding: chunked\r\n\r\n2\r\nab\r\n0\r\nx-sum: 7\r\n\r\n"
        )
        let answer = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nhi\r\n0\r\ngrpc-status: 0\r\n\r\n"
        _ = server.streams[0].send(Array(answer.utf8))
        client.send(bytes: server.receive().filter { $0.kind < 2 }.flatMap(\.bytes))
        #expect(
            String(decoding: stream.readAll(), as: UTF8.self)
                == "HTTP/1.1 200 \r\ntransfer-encoding: chunked\r\n\r\n2\r\nhi\r\n0\r\ngrpc-status: 0\r\n\r\n")
    }
}
