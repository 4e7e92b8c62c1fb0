// HTTP2WorkerTests: clients and servers that speak HTTP/2 with a whole data plane.

import Glibc
import Testing

@testable import Proxy

@Suite("HTTP/2: whole workers") struct HTTP2WorkerTests {
    private func plane(_ server: TestServer, _ adjust: (inout ProxySettings) -> Void = { _ in }) throws -> TestPlane {
        try TestPlane([server.route]) {
            $0.frontends[0].speaksClearHTTP2 = true
            adjust(&$0)
        }
    }

    @Test("an oversized head is refused as in HTTP/1.1, and the other streams continue") func longHeads() throws {
        let server = try TestServer.saying("ok")
        let plane = try plane(server)
        let heads = [
            (414, "GET /" + String(repeating: "a", count: 17_000) + " HTTP/1.1\r\nHost: a\r\n\r\n"),
            (414, "GET /" + String(repeating: "a", count: 60_000) + " HTTP/1.1\r\nHost: a\r\n\r\n"),
            (431, "GET / HTTP/1.1\r\nHost: a\r\nX: " + String(repeating: "a", count: 17_000) + "\r\n\r\n"),
        ]
        let client = try HTTP2Wire(plane.connect())
        for (status, head) in heads {
            let (refused, served) = (try client.send(head), try client.send("GET /b HTTP/1.1\r\nHost: a\r\n\r\n"))
            #expect(try client.response(refused).hasPrefix("HTTP/1.1 \(status) "))
            #expect(try client.response(served).hasPrefix("HTTP/1.1 200 "))
            let wire = try plane.connect()
            try wire.send(head)
            #expect(try wire.readMessage().status == status)
        }
        #expect(plane.metrics { $0.totals[.refused] == 6 }.totals[.refused] == 6)
        #expect(plane.plane.drainNotices().map(\.reason).contains(Refusal.targetLength.text))
    }

    @Test("a reload changes the limit of heads, also for open connections") func reloadedLimit() throws {
        let server = try TestServer.saying("ok")
        var reloaded: ProxySettings?
        let plane = try plane(server) {
            reloaded = $0
            $0.limits.headBytesMax = 2 << 10
        }
        let client = try HTTP2Wire(plane.connect())
        #expect(try client.response(client.send("GET / HTTP/1.1\r\nHost: a\r\n\r\n")).hasPrefix("HTTP/1.1 200 "))
        try plane.plane.apply(#require(reloaded))
        #expect(eventually { (try? plane.get("/" + String(repeating: "a", count: 3_000)))?.status == 200 })
        let head = "GET / HTTP/1.1\r\nHost: a\r\nX: " + String(repeating: "a", count: 12_000) + "\r\n\r\n"
        #expect(try client.response(client.send(head)).hasPrefix("HTTP/1.1 200 "))
    }

    /// The largest setting there is, and a head that unpacks to several times as much.
    @Test("heads beyond the largest block are refused, too") func largeHeads() throws {
        let server = try TestServer.saying("ok")
        let plane = try plane(server) { ($0.limits.headBytesMax, $0.limits.bufferBytes) = (1 << 20, 1 << 20) }
        let wire = try plane.connect()
        try wire.send(Array("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".utf8) + TestFrame.settings().bytes)
        // A field of 3,900 bytes once, and then a byte for each repetition.
        let field = TestFrame.block([("x", String(repeating: "v", count: 3_900))]).dropFirst()
        let block = TestFrame.block(TestFrame.get) + [0x40] + field + [UInt8](repeating: 0xbe, count: 900)
        try wire.send(TestFrame(kind: 1, flags: 5, stream: 1, payload: block).bytes)
        #expect(plane.metrics { $0.totals[.refused] == 1 }.totals[.refused] == 1)
        #expect(try plane.get().status == 200)
    }

    @Test("a body shorter than its length gets 400, and no server receives it as complete") func shortBody() throws {
        let server = try TestServer { wire, _, log in log.record(try wire.readMessage()) }
        let plane = try plane(server)
        let client = try HTTP2Wire(plane.connect())
        let request = try client.send("POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 5\r\n\r\nab")
        #expect(eventually { server.connections == 1 })
        try client.wire.send(TestFrame.data(1, "c", ends: true).bytes)
        #expect(try client.response(request).hasPrefix("HTTP/1.1 400 "))
        // Its connection is over, and so is the server's turn.
        let id = server.route.id
        #expect(plane.metrics { $0.servers[id]?[.connections] == 0 }.servers[id]?[.connections] == 0)
        #expect(server.requests.isEmpty)
    }

    @Test("a slow client gets the end of its response although it has no active request") func slowReader()
        throws
    {
        let server = try TestServer.saying(String(repeating: "x", count: 60_000))
        let plane = try plane(server) { $0.timeouts.keepAliveMs = 50 }
        let wire = try plane.connect(receiveBytes: 4_096)
        let frames = TestFrame.settings().bytes + TestFrame.headers(1, TestFrame.get).bytes
        try wire.send(Array("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".utf8) + frames)
        #expect(eventually { server.requests.count == 1 })
        // The connection would be closed by now, and reset by what follows.
        usleep(300_000)
        try wire.send(TestFrame.ping().bytes)
        #expect(try wire.read(60_000).count == 60_000)
    }
}
