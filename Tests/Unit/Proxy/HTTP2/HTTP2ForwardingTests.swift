// HTTP2ForwardingTests: what must survive, or be verified, when a message is converted between HTTP/2 and HTTP/1.1.

import Synchronization
import Testing

@testable import Proxy

@Suite("HTTP/2: forwarding") struct HTTP2ForwardingTests {
    private static let connect = [(":method", "CONNECT"), (":protocol", "websocket")] + TestFrame.get.dropFirst()

    /// RFC 6455, 4.1; RFC 8441, 5.
    @Test(arguments: [
        ("101 Go", "upgrade connection right", true), ("101 Go", "upgrade connection wrong", false),
        ("101 Go", "upgrade connection", false), ("200 OK", "upgrade connection right", false),
        ("101 Go", "upgrade right", false), ("101 Go", "connection right", false),
        ("101 Go", "upgrade connection right wrong", false),
    ])
    func onlyACompleteHandshakeOpensAWebSocket(status: String, fields: String, opens: Bool) throws {
        let server = try TestServer { wire, _, _ in
            let request = try wire.readMessage()
            let right = SHA1.webSocketAccept(Array((request["sec-websocket-key"].first ?? "").utf8))
            let lines = [
                "upgrade": "Upgrade: WebSocket", "connection": "Connection: keep-alive, Upgrade",
                "right": "Sec-WebSocket-Accept: \(right)", "wrong": "Sec-WebSocket-Accept: eA==",
            ]
            let head = fields.split(separator: " ").compactMap { lines[String($0)] }.joined(separator: "\r\n")
            try wire.send("HTTP/1.1 \(status)\r\n\(head)\r\n\r\n")
            _ = try wire.readSome()
        }
        let plane = try TestPlane([server.route]) { $0.frontends[0].speaksClearHTTP2 = true }
        let wire = try plane.connect()
        // The client's own key must not reach the server.
        let request = TestFrame.headers(1, Self.connect + [("sec-websocket-key", "eA==")], ends: false)
        try wire.send(Array("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".utf8) + TestFrame.settings().bytes + request.bytes)
        // The first header block begins with a table size update. Then comes status 200 or 502.
        let (opened, refused): ([UInt8], [UInt8]) = ([0x20, 0x88], [0x20, 8, 3] + Array("502".utf8))
        var received: [UInt8] = []
        while !received.contains(opened), !received.contains(refused) { received += try wire.readSome() }
        #expect(received.contains(opened) == opens)
    }

    @Test func dataThatArrivesTogetherWithAResetReachesTheServer() throws {
        let received = Mutex<[UInt8]>([])
        let server = try TestServer { wire, _, _ in
            while true {
                let bytes = try wire.readSome()
                received.withLock { $0 += bytes }
            }
        }
        let plane = try TestPlane([server.route]) { $0.frontends[0].speaksClearHTTP2 = true }
        let wire = try plane.connect()
        let head = TestFrame.headers(1, TestFrame.post, ends: false)
        try wire.send(Array("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".utf8) + TestFrame.settings().bytes + head.bytes)
        try #require(eventually { received.withLock { $0.contains("\r\n\r\n".utf8) } })
        let data = TestFrame(kind: 0, flags: 0, stream: 1, payload: Array("last".utf8))
        try wire.send(data.bytes + TestFrame(kind: 3, flags: 0, stream: 1, payload: [0, 0, 0, 8]).bytes)
        #expect(eventually { received.withLock { $0.contains("last".utf8) } })
    }

    /// RFC 6455, 4.1.
    @Test func aWebSocketKeyHasSixteenRandomBytes() throws {
        let keys = try (0..<2).map { _ -> [UInt8] in
            let peer = FramePeer()
            peer.send(.headers(1, Self.connect, ends: false))
            // The key is the last field, and CRLF is one character.
            let digits = String(peer.text().dropLast(2).suffix(24))
            return try #require(Base64.decode(digits))
        }
        #expect(keys[0].count == 16)
        #expect(keys[0].prefix(8) != keys[1].prefix(8))
        #expect(keys[0].suffix(8) != keys[1].suffix(8))
    }

    /// RFC 7541, 6.2.3.
    @Test(arguments: [UInt8(0), 0x10]) func neverIndexedFieldsStaySo(representation: UInt8) throws {
        let (frontend, backend) = (FramePeer(), FramePeer(isServer: false))
        let field = [representation] + TestFrame.block([("x-key", "secret")]).dropFirst()
        let agent: [UInt8] = [0x0f, 58 - 15, 1, 0x61]
        frontend.send(TestFrame(kind: 1, flags: 5, stream: 1, payload: TestFrame.block(TestFrame.get) + field + agent))
        let stream = try #require(backend.session.open())
        stream.inheritMarks(from: frontend.streams[0])
        _ = stream.send(Array(frontend.text().utf8))
        let block = try #require(backend.receive().first { $0.kind == 1 }).payload
        #expect(Array(block.suffix(field.count + agent.count)) == field + agent)
    }

    /// RFC 9113, 6.1.
    @Test func invalidPaddingEndsTheConnectionAfterAReset() {
        let peer = FramePeer()
        peer.send(.headers(1, TestFrame.post, ends: false))
        peer.close()
        peer.send(TestFrame(kind: 0, flags: 8, stream: 1, payload: [9, 1, 2]))
        #expect(peer.faults == [.frameStream])
    }

    @Test func framesWithOnlyPaddingCountAsEmpty() {
        let peer = FramePeer()
        peer.send(.headers(1, TestFrame.post, ends: false))
        for _ in 0...HTTP2Limits.controlFramesMax {
            peer.send(TestFrame(kind: 0, flags: 8, stream: 1, payload: [1, 0]))
        }
        #expect(peer.faults == [.controlFrames])
    }
}
