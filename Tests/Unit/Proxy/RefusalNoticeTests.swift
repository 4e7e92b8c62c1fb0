// RefusalNoticeTests: how rejected messages are reported, and how early responses reach clients.

import Glibc
import Testing

@testable import Proxy

@Suite("Refusals and early answers") struct RefusalNoticeTests {
    private func firstNotice(_ plane: TestPlane) -> ProxyNotice? {
        var taken: [ProxyNotice] = []
        _ = eventually {
            taken += plane.plane.drainNotices()
            return !taken.isEmpty
        }
        return taken.first
    }

    @Test("a refused request is reported once, with the rule, the client and the request") func request() throws {
        let server = try TestServer.saying("a")
        let plane = try TestPlane([server.route])
        for _ in 0..<20 {
            let wire = try plane.connect()
            try wire.send("GET /a?secret=1 HTTP/1.1\r\nHost: a\r\nHost: b\r\n\r\n")
            #expect(try wire.readMessage().status == 400)
        }
        let notice = try #require(firstNotice(plane))
        #expect(notice.kind == .requestRefused && notice.reason == Refusal.hostCount.text)
        #expect(notice.request == "GET /a" && notice.frontend == "http" && notice.client.host == "127.0.0.1")
        #expect(plane.plane.drainNotices().count < 3)
    }

    @Test("a refused response names its server") func response() throws {
        let server = try TestServer.answering { _ in
            "HTTP/1.1 200 OK\r\nContent-Length: 1\r\nContent-Length: 2\r\n\r\nok"
        }
        let plane = try TestPlane([server.route])
        #expect(try plane.get("/b").status == 502)
        let notice = try #require(firstNotice(plane))
        #expect(notice.kind == .responseRefused && notice.reason == Refusal.lengthCount.text)
        #expect(notice.request == "GET /b" && notice.server == server.route.id && notice.backend == "api")
    }

    @Test("bytes that aren't text are shown as numbers") func bytes() {
        let notice = RawNotice(
            cause: .request(.method), request: [71, 0, 200],
            client: SocketAddress(high: 0, low: 0, port: 0, isIPv6: false), frontend: 0, backend: 0, server: -1)
        #expect(notice.requestText == "G\\x00\\xc8")
    }

    @Test("every refusal has a unique text, an error status and a bit in a 64-bit set") func rules() {
        let all = Refusal.allCases
        #expect(Set(all.map(\.text)).count == all.count && all.count <= 64)
        #expect(all.allSatisfy { [400, 413, 414, 421, 431, 500, 501, 505].contains($0.status) })
    }

    /// Sends a whole body before it looks for an answer, as http.client and Java's client do.
    private func upload(_ plane: TestPlane, bytes: Int) throws -> WireMessage {
        let wire = try plane.connect()
        try wire.send("POST / HTTP/1.1\r\nHost: a\r\nContent-Length: \(bytes)\r\n\r\n")
        let piece = [UInt8](repeating: 97, count: 1 << 16)
        for sent in stride(from: 0, to: bytes, by: piece.count) {
            try wire.send(Array(piece.prefix(bytes - sent)))
            // Longer than a closing connection is read when nothing is under way.
            if sent == 0 { usleep(1_500_000) }
        }
        return try wire.readMessage()
    }

    @Test("an early response reaches a client that finishes its upload before reading")
    func early() throws {
        let server = try TestServer { wire, _, _ in
            _ = try wire.readHead()
            try wire.send("HTTP/1.1 401 Unauthorized\r\nContent-Length: 2\r\n\r\nno")
            _ = try wire.readToEnd()
        }
        let plane = try TestPlane([server.route])
        #expect(try upload(plane, bytes: 4 << 20).status == 401)
    }

    @Test("the proxy's own early response reaches a client that finishes its upload before reading") func ownAnswer()
        throws
    {
        let server = try TestServer.saying("a")
        let plane = try TestPlane([server.route]) { $0.limits.requestBodyBytesMax = 1 << 20 }
        #expect(try upload(plane, bytes: 4 << 20).status == 413)
    }

    @Test("the descriptor budget leaves enough to serve the accepted clients") func descriptors() {
        for (limit, workers) in [(256, 1), (1_024, 2), (4_096, 4), (20_000, 2), (1 << 20, 2)] {
            let budget = DescriptorBudget(descriptors: limit, workers: workers)
            let used = workers * (budget.connections + 2 * budget.pipes)
            #expect(used <= limit - 64 && used > limit / 2)
            #expect(budget.clients < budget.connections && budget.clients > budget.connections * 7 / 8)
        }
        #expect(DescriptorBudget(descriptors: 20, workers: 4).clients == 1)
        // One for each idle client, not two.
        #expect(2 * DescriptorBudget(descriptors: 20_000, workers: 2).clients > 17_500)
    }
}
