// LongRequestTests: streams and pauses that the minimum rate must not end, and the log line when a limit ends a request.

import Glibc
import Testing

@testable import Proxy

@Suite("Long requests") struct LongRequestTests {
    private static let post = "POST /talk HTTP/1.1\r\nHost: a\r\nContent-Length: 2\r\n\r\na"

    /// A plane whose minimum rate allows a pause of 50 ms.
    private func plane(_ server: TestServer, adjust: (inout ProxySettings) -> Void = { _ in }) throws -> TestPlane {
        try TestPlane([server.route]) {
            $0.timeouts.clientMs = ProxyTimeouts().clientMs
            $0.limits.minimumRateSpanMs = 50
            adjust(&$0)
        }
    }

    /// Begins its response at once, and echoes a body of two bytes.
    private func echoing() throws -> TestServer {
        try TestServer { wire, _, _ in
            _ = try wire.readHead()
            try wire.send("HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n")
            for _ in 0..<2 { try wire.send(wire.read(1)) }
        }
    }

    private func reasons(_ plane: TestPlane) -> [String] {
        var notices: [ProxyNotice] = []
        _ = eventually {
            notices += plane.plane.drainNotices()
            return !notices.isEmpty
        }
        return notices.map(\.reason)
    }

    @Test func aTwoWayStreamHasNoMinimumRateAndTheLongerTimeout() throws {
        let server = try echoing()
        // Until the response has begun, the limits apply; so a stalled machine needs another attempt.
        let plane = try plane(server) { $0.timeouts.clientMs = 100 }
        let isOpen = try eventually {
            let wire = try plane.connect()
            try wire.send(Self.post)
            guard try wire.readHead().status == 200 else { return false }
            usleep(400_000)
            try wire.send("b")
            let body = try wire.read(2)
            #expect(body == Array("ab".utf8))
            return true
        }
        #expect(isOpen)
    }

    @Test(arguments: [true, false]) func aFrontendMayAllowPauses(byTimeout: Bool) throws {
        let server = try TestServer.saying("good")
        let plane = try plane(server) {
            if byTimeout { $0.timeouts.clientMs = 600_000 } else { $0.frontends[0].minimumRate = 0 }
        }
        let wire = try plane.connect()
        try wire.send(Self.post)
        usleep(400_000)
        try wire.send("b")
        #expect(try wire.readMessage().text == "good")
    }

    @Test(arguments: [ExpiredLimit.rate, .client, .server, .stream]) func theLogNamesTheKey(limit: ExpiredLimit) throws
    {
        let server = try limit == .stream ? echoing() : TestServer { wire, _, _ in _ = try wire.readToEnd() }
        let plane = try plane(server) {
            guard limit != .rate else { return }
            $0.frontends[0].minimumRate = 0
            ($0.timeouts.clientMs, $0.timeouts.serverMs) = (200, 200)
        }
        let isNamed = try eventually {
            let wire = try plane.connect()
            try wire.send(Self.post + (limit == .server ? "b" : ""))
            return withExtendedLifetime(wire) { reasons(plane) } == [limit.text]
        }
        #expect(isNamed)
    }
}
