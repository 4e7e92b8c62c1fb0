// FailureTests: what clients see when servers refuse, close, freeze or vanish, and when clients themselves misbehave.

import Glibc
import Synchronization
import Testing

@testable import Proxy

@Suite("Failures") struct FailureTests {
    private static let ok = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok"

    /// A request with a body that can't be repeated once a server got it.
    private static let post = "POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 5\r\n\r\nhello"

    @Test("a server that refuses connections costs no request, whatever the method, and is reported") func refusing()
        throws
    {
        let good = try TestServer.saying("good")
        let dead = TestServer.route(port: closedPort())
        let plane = try TestPlane([dead, good.route])
        let begun = System.bootNanoseconds()
        for _ in 0..<4 {
            let wire = try plane.connect()
            try wire.send(Self.post)
            #expect(try wire.readMessage().text == "good")
        }
        let metrics = plane.plane.metrics
        // Avoided for a while after each failure, as long as another server is left.
        #expect(metrics[.retries] >= 1 && metrics[.retries] <= 1 + avoidanceEnds(since: begun))
        #expect(metrics.servers[dead.id]?[.errors] == metrics[.retries] && metrics[.errors] == 0)
        #expect(plane.plane.drainSuspicions().map(\.id) == [dead.id])
        #expect(plane.plane.drainSuspicions().map(\.id) == [])
    }

    @Test("if a server closes before responding, idempotent requests are retried and others get 502") func closing()
        throws
    {
        let good = try TestServer.saying("good")
        let bad = try TestServer { wire, _, log in log.record(try wire.readMessage()) }
        let plane = try TestPlane([bad.route])
        let first = try plane.connect()
        try first.send(Self.post)
        #expect(try first.readMessage().status == 502)
        #expect(bad.requests.count == 1)
        // Its own failure is over for the balancer when it is the only one, and it is tried again.
        plane.publish([bad.route])
        #expect(try plane.get().status == 502)
        plane.publish([good.route, bad.route])
        for _ in 0..<4 { #expect(try plane.get().text == "good") }
        #expect(plane.plane.drainSuspicions().map(\.id) == [bad.route.id])
    }

    @Test("a repeated request arrives whole, body included") func replay() throws {
        let good = try TestServer.saying("good")
        let bad = try TestServer { wire, _, log in log.record(try wire.readMessage()) }
        let plane = try TestPlane([good.route, bad.route])
        for _ in 0..<2 {
            let wire = try plane.connect()
            try wire.send("PUT / HTTP/1.1\r\nHost: a\r\nContent-Length: 5\r\n\r\n")
            usleep(20_000)
            try wire.send("hello")
            #expect(try wire.readMessage().text == "good")
        }
        #expect(bad.requests.map(\.text) == ["hello"])
        #expect(good.requests.map(\.text) == ["hello", "hello"])
    }

    @Test("if a server dies mid-response, the client immediately sees a truncated response")
    func dyingWithin() throws {
        for head in ["Content-Length: 10", "Transfer-Encoding: chunked"] {
            let server = try TestServer { wire, _, _ in
                _ = try wire.readMessage()
                try wire.send("HTTP/1.1 200 OK\r\n\(head)\r\n\r\n5\r\nh")
            }
            let plane = try TestPlane([server.route])
            let wire = try plane.connect()
            try wire.send("GET / HTTP/1.1\r\nHost: a\r\n\r\n")
            #expect(throws: WireFailure.ended) { try wire.readMessage() }
            #expect(plane.metrics { $0[.errors] == 1 }[.errors] == 1)
        }
    }

    @Test("a reset during a close-delimited response reaches the client as a reset")
    func resetUntilClose()
        throws
    {
        let latch = Mutex(false)
        let server = try TestServer { wire, _, _ in
            _ = try wire.readMessage()
            try wire.send("HTTP/1.1 200 OK\r\n\r\npart")
            while !latch.withLock({ $0 }) { usleep(1_000) }
            wire.resetOnClose()
        }
        let plane = try TestPlane([server.route])
        let wire = try plane.connect()
        try wire.send("GET / HTTP/1.1\r\nHost: a\r\n\r\n")
        _ = try wire.readHead()
        #expect(try wire.read(4) == Array("part".utf8))
        latch.withLock { $0 = true }
        #expect(throws: WireFailure.reset) { try wire.readToEnd() }
    }

    @Test("a frozen server: 504 after the server timeout, and the client keeps its connection") func frozen() throws {
        let server = try TestServer { wire, number, log in
            log.record(try wire.readMessage())
            if number == 1 { _ = try? wire.readToEnd() } else { try wire.send(Self.ok) }
        }
        var settings: ProxySettings?
        let plane = try TestPlane([server.route]) {
            $0.timeouts.serverMs = 400
            settings = $0
        }
        let wire = try plane.connect()
        try wire.send("GET / HTTP/1.1\r\nHost: a\r\n\r\n")
        let response = try wire.readMessage()
        #expect(response.status == 504 && response["connection"] == [])
        #expect(plane.plane.drainSuspicions().map(\.id) == [server.route.id])
        // The next answer may take the server longer than that on a busy machine.
        settings?.timeouts = .endless
        try plane.plane.apply(try #require(settings))
        try wire.send("GET / HTTP/1.1\r\nHost: a\r\n\r\n")
        #expect(try wire.readMessage().text == "ok")
        #expect(server.requests.count == 2)
    }

    @Test("an unresponsive host hits the connect timeout; another server is tried, or the same one until 504")
    func blackHole() throws {
        // A full backlog drops SYNs, as a dead host does.
        let listener = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
        defer { close(listener) }
        var timeout = timeval(tv_sec: waitMsMax / 1_000, tv_usec: 0)
        setsockopt(listener, SOL_SOCKET, SO_RCVTIMEO, &timeout, socklen_t(MemoryLayout<timeval>.size))
        let local = SocketAddress(high: 0x7f00_0001 << 32, low: 0, port: 0, isIPv6: false)
        try #require(local.withSockaddr { bind(listener, $0, $1) } == 0 && listen(listener, 0) == 0)
        let hole = TestServer.route(port: System.localPort(listener))
        var fillers = try (0..<3).map { _ in
            let descriptor = try System.socket(AF_INET, SOCK_STREAM.rawValue)
            _ = System.connect(descriptor, hole.address)
            return Wire(descriptor: descriptor)
        }
        let plane = try TestPlane([hole]) { ($0.timeouts.connectMs, $0.limits.retriesMax) = (200, 7) }
        #expect(try plane.get().status == 504)
        #expect(plane.plane.metrics[.retries] == 7)
        let good = try TestServer.saying("good")
        plane.publish([hole, good.route])
        for _ in 0..<2 { #expect(try plane.get().text == "good") }

        // Only the first packets get lost: the request takes longer, and is served.
        plane.publish([hole])
        let retries = plane.plane.metrics[.retries]
        let wire = try plane.connect()
        try wire.send("GET /late HTTP/1.1\r\nHost: a\r\n\r\n")
        #expect(plane.metrics { $0[.retries] > retries }[.retries] > retries)
        fillers.removeAll()
        var server: Wire
        repeat { server = Wire(descriptor: uninterrupted { accept(listener, nil, nil) }) } while server.isClosed()
        #expect(try server.readMessage().startLine == "GET /late HTTP/1.1")
        try server.send(Self.ok)
        #expect(try wire.readMessage().text == "ok")
    }

    @Test("without a usable server clients get 503 with Retry-After, until a server recovers") func noServer() throws {
        let server = try TestServer.saying("hello")
        let plane = try TestPlane([])
        let wire = try plane.connect()
        try wire.send("GET / HTTP/1.1\r\nHost: a\r\n\r\n")
        var response = try wire.readMessage()
        #expect(response.status == 503 && response["retry-after"] == ["1"] && response["connection"] == [])
        #expect(response.text.contains("No server is available"))
        plane.publish([TestServer.route(port: server.port, usable: false)])
        try wire.send("HEAD / HTTP/1.1\r\nHost: a\r\n\r\n")
        #expect(try wire.readMessage(hasBody: false).status == 503)
        plane.publish([TestServer.route(port: server.port, weight: 0)])
        try wire.send("GET / HTTP/1.1\r\nHost: a\r\n\r\n")
        #expect(try wire.readMessage().status == 503)
        plane.publish([server.route])
        try wire.send("GET / HTTP/1.1\r\nHost: a\r\n\r\n")
        response = try wire.readMessage()
        #expect(response.text == "hello")
        #expect(plane.plane.metrics[.errors] == 3)
    }

    @Test("every server refuses: 502 after as many attempts as allowed") func allRefuse() throws {
        let dead = (0..<5).map { _ in TestServer.route(port: closedPort()) }
        let plane = try TestPlane(dead)
        #expect(try plane.get().status == 502)
        #expect(plane.plane.metrics[.retries] == 2)
    }

    @Test("a pooled connection that the server has closed doesn't fail a request") func stale() throws {
        let server = try TestServer { wire, _, log in
            log.record(try wire.readMessage())
            try wire.send(Self.ok)
            // Closes without saying so, as servers do that restart or run out of patience.
        }
        let plane = try TestPlane([server.route])
        let wire = try plane.connect()
        for method in ["GET", "POST", "PUT", "POST", "GET"] {
            _ = plane.metrics { $0.servers[server.route.id]?[.connections] == 0 }
            try wire.send("\(method) / HTTP/1.1\r\nHost: a\r\nContent-Length: 2\r\n\r\nhi")
            #expect(try wire.readMessage().text == "ok")
        }
        #expect(server.requests.count == 5)
        #expect(plane.plane.metrics[.errors] == 0)
        #expect(plane.plane.drainSuspicions().map(\.id) == [])
    }

    @Test("a request is retried on a fresh connection if the pooled one closes as it arrives") func staleInFlight()
        throws
    {
        let server = try TestServer { wire, number, log in
            log.record(try wire.readMessage())
            try wire.send(Self.ok)
            if number == 1 { log.record(try wire.readMessage()) }
        }
        let plane = try TestPlane([server.route])
        let wire = try plane.connect()
        for _ in 0..<2 {
            try wire.send("GET / HTTP/1.1\r\nHost: a\r\n\r\n")
            #expect(try wire.readMessage().text == "ok")
        }
        #expect(server.requests.count == 3 && server.connections == 2)
        let metrics = plane.plane.metrics
        #expect(metrics[.retries] == 0 && metrics.servers[server.route.id]?[.retries] == 1)
    }

    @Test("a killed server: idle connections are dropped and no request fails") func killed() throws {
        let servers = try ["a", "b"].map { try TestServer.saying($0) }
        let plane = try TestPlane(servers.map(\.route))
        let wires = try (0..<8).map { _ in try plane.connect() }
        for round in 0..<6 {
            for wire in wires { try wire.send("GET / HTTP/1.1\r\nHost: a\r\n\r\n") }
            if round == 2 { servers[0].stop() }
            for wire in wires { #expect(try wire.readMessage().status == 200) }
        }
        plane.publish([TestServer.route(port: servers[0].port, usable: false), servers[1].route])
        #expect(plane.metrics { $0.servers[servers[0].route.id]?[.connections] == 0 }[.errors] == 0)
    }

    @Test("a server that becomes unusable loses its idle connections, not its requests in flight") func unusable()
        throws
    {
        let latch = Mutex(false)
        let server = try TestServer { wire, number, log in
            while true {
                let request = try wire.readMessage()
                while request.startLine.contains("slow"), !latch.withLock({ $0 }) { usleep(1_000) }
                try wire.send(Self.ok)
            }
        }
        let plane = try TestPlane([server.route])
        _ = try plane.get()
        let slow = try plane.connect()
        try slow.send("GET /slow HTTP/1.1\r\nHost: a\r\n\r\n")
        _ = try plane.get()
        let id = server.route.id
        // The client may hear its response before the worker has counted it.
        let before = plane.metrics { $0.servers[id]?[.connections] == 2 && $0.servers[id]?[.sessions] == 1 }.servers[id]
        #expect(before?[.connections] == 2 && before?[.sessions] == 1)
        plane.publish([TestServer.route(port: server.port, usable: false)])
        #expect(plane.metrics { $0.servers[id]?[.connections] == 1 }.servers[id]?[.connections] == 1)
        latch.withLock { $0 = true }
        #expect(try slow.readMessage().text == "ok")
        #expect(plane.metrics { $0.servers[id]?[.connections] == 0 }.servers[id]?[.connections] == 0)
    }

    @Test("a client's disconnect aborts its request to the server") func clientGone() throws {
        let ended = Mutex(0)
        let server = try TestServer { wire, _, log in
            log.record(try wire.readHead())
            defer { ended.withLock { $0 += 1 } }
            _ = try wire.readToEnd()
        }
        let plane = try TestPlane([server.route])
        var wire: Wire? = try plane.connect()
        try wire?.send("GET / HTTP/1.1\r\nHost: a\r\n\r\n")
        #expect(eventually { server.requests.count == 1 })
        wire?.resetOnClose()
        wire = nil
        let metrics = plane.metrics {
            $0[.aborted] == 1 && $0[.connections] == 0 && $0.servers[server.route.id]?[.connections] == 0
        }
        #expect(metrics[.aborted] == 1 && metrics[.connections] == 0 && metrics[.inFlight] == 0)
        // A body that ends early must not look complete to the server.
        wire = try plane.connect()
        try wire?.send("POST / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n")
        #expect(eventually { server.requests.count == 2 })
        wire?.shutdownWrite()
        #expect(wire?.isClosed() == true)
        #expect(plane.metrics { $0[.aborted] == 2 }[.aborted] == 2)
    }

    @Test("retries stop when their budget is used up") func budget() throws {
        let dead = (0..<3).map { _ in TestServer.route(port: closedPort()) }
        let plane = try TestPlane(dead)
        let begun = System.bootNanoseconds()
        let wire = try plane.connect()
        for _ in 0..<60 {
            try wire.send("GET / HTTP/1.1\r\nHost: a\r\n\r\n")
            #expect(try wire.readMessage().status == 502)
        }
        let metrics = plane.plane.metrics
        // 30 to begin with, a fifth of a retry for each request, three a second: of the two that each request wants.
        #expect(metrics[.retries] >= 42 && metrics[.retries] <= 42 + 3 * (1 + elapsedMs(since: begun) / 1_000))
        #expect(metrics[.retriesDenied] > 0 || metrics[.retries] == 120)
    }
}
