// TLSServersTests: servers that speak TLS (another data plane here), connections that are routed by name, and checks.

import Glibc
import Testing

@testable import CommonTestSupport
@testable import Proxy

@Suite("Servers over TLS") struct TLSServersTests {
    /// A plane whose clients speak TLS, in front of `server`.
    private static func secure(
        _ server: TestServer, adjust: (inout TLSServerSettings) -> Void = { _ in }
    ) throws -> TestPlane {
        var tls = TLSServerSettings(certificates: [try TestCertificates.shared().shop])
        tls.tickets = TLSTicketRing()
        tls.defaultCertificates = tls.certificates
        adjust(&tls)
        return try TestPlane([server.route]) { $0.frontends[0].tls = tls }
    }

    private static func client(name: String? = "shop.example") throws -> TLSClientSettings {
        var settings = TLSClientSettings(name: name)
        settings.trust = .bundle(try TestCertificates.shared().authority)
        return settings
    }

    @Test func requests() throws {
        let server = try TestServer.saying("ok")
        let back = try Self.secure(server)
        let tls = try Self.client()
        let front = try TestPlane([TestServer.route(port: back.port)]) { $0.backends[0].tls = tls }
        let wire = try front.connect()
        for _ in 0..<3 {
            try wire.send("GET / HTTP/1.1\r\nHost: a\r\n\r\n")
            #expect(try wire.readMessage().text == "ok")
        }
        // One connection for all, and it came over TLS.
        #expect(back.metrics { $0[.accepted] == 1 }[.accepted] == 1)
        #expect(server.requests.last?["x-forwarded-proto"] == ["https"])
        // A connection more goes on with the session.
        let other = try front.connect()
        try other.send("POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 9\r\n\r\n")
        #expect(back.metrics { $0[.accepted] == 1 }[.accepted] == 1)
        try wire.send("GET / HTTP/1.1\r\nHost: a\r\n\r\n")
        #expect(try wire.readMessage().text == "ok")
        let resumed = back.metrics { ($0.frontends["http"]?[.resumedTLS13] ?? 0) == 1 }
        #expect(resumed.frontends["http"]?[.newTLS13] == 1 && resumed.frontends["http"]?[.resumedTLS13] == 1)
    }

    @Test("a server without a name is verified by its address") func addresses() throws {
        let server = try TestServer.saying("ok")
        let back = try Self.secure(server)
        let tls = try Self.client(name: nil)
        let front = try TestPlane([TestServer.route(port: back.port)]) { $0.backends[0].tls = tls }
        #expect(try front.get().text == "ok")
    }

    @Test(arguments: [
        (18, "signed certificate; set tls.caFile"), (20, "local issuer certificate; set tls.caFile"),
        (64, "IP address mismatch; set tls.name"), (10, "has expired"),
    ]) func aRefusedCertificateNamesTheKey(code: Int, ending: String) throws {
        // Loads OpenSSL.
        _ = try Self.client()
        #expect(TLSFailure.certificateRefused(code).serverDescription.hasSuffix(ending))
    }

    @Test("a server with the wrong certificate gets no request; another one does") func strangers() throws {
        let server = try TestServer.saying("ok")
        let back = try Self.secure(server)
        let wrong = try Self.client(name: "blog.example")
        let alone = try TestPlane([TestServer.route(port: back.port)]) { $0.backends[0].tls = wrong }
        #expect(try alone.get().status == 502)
        #expect(server.requests.isEmpty)
        let notices = alone.plane.drainNotices().filter { $0.kind == .serverHandshake }
        #expect(notices.first?.reason.contains("hostname mismatch; set tls.name") == true, "\(notices)")

        // One that speaks clear text, and one that is right.
        let plain = try TestServer { wire, _, _ in try wire.send("HTTP/1.1 400 Bad Request\r\n\r\n") }
        let tls = try Self.client()
        let both = try TestPlane([plain.route, TestServer.route(port: back.port)]) { $0.backends[0].tls = tls }
        for _ in 0..<4 { #expect(try both.get().text == "ok") }
    }

    @Test("a PROXY header precedes TLS, on both sides", arguments: [ProxyVersion.v1, .v2])
    func headers(version: ProxyVersion) throws {
        let server = try TestServer.saying("ok")
        var tls = TLSServerSettings(certificates: [try TestCertificates.shared().shop])
        tls.protocols = ["http/1.1"]
        let loopback = Network(SocketAddress(high: 0x7f00_0000 << 32, low: 0, port: 0, isIPv6: false), prefix: 8)
        let back = try TestPlane([server.route]) {
            $0.frontends[0].tls = tls
            $0.frontends[0].acceptProxy = [loopback]
        }
        let client = try Self.client()
        for mode in FrontendSettings.Mode.allCases {
            let front = try TestPlane([TestServer.route(port: back.port)]) {
                $0.frontends[0].mode = mode
                $0.backends[0].tls = client
                $0.backends[0].sendProxy = version
            }
            #expect(try front.get().text == "ok")
            #expect(server.requests.last?["x-forwarded-for"].last == "127.0.0.1")
        }
    }

    /// The header and the first bytes of TLS arrive together.
    @Test func aHeaderWithTheHello() throws {
        let server = try TestServer.saying("ok")
        let certificate = try TestCertificates.shared().shop
        let loopback = Network(SocketAddress(high: 0x7f00_0000 << 32, low: 0, port: 0, isIPv6: false), prefix: 8)
        let plane = try TestPlane([server.route]) {
            $0.frontends[0].tls = TLSServerSettings(certificates: [certificate])
            $0.frontends[0].acceptProxy = [loopback]
        }
        let wire = try plane.connect()
        let header = Array("PROXY TCP4 192.0.2.7 10.0.0.1 5000 443\r\n".utf8)
        #expect(Glibc.send(wire.descriptor, header, header.count, Int32(MSG_MORE)) == header.count)
        let answer = try Self.ask(wire, TLSClient(Self.client()))
        #expect(answer.text.hasPrefix("HTTP/1.1 200") && answer.text.hasSuffix("ok"))
        #expect(server.requests.first?["x-forwarded-for"] == ["192.0.2.7"])
    }

    /// One request on a connection that the proxy closes then.
    /// - Returns: what came before the end, how it ended, and whether a session was resumed for it.
    private static func ask(_ wire: Wire, _ client: TLSClient) throws -> (text: String, end: Transfer, isResumed: Bool)
    {
        let session = try #require(client.open(wire.descriptor))
        defer { session.free() }
        #expect(fcntl(wire.descriptor, F_SETFL, O_NONBLOCK) == 0)
        while session.handshake() == .pending { try #require(wire.hasArrivals()) }
        let request = "GET / HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n"
        #expect(session.send(request) == .moved(request.utf8.count))
        var text = ""
        while true {
            let piece = session.receive()
            switch piece.transfer {
            case .moved: text += piece.text
            case .wouldBlock: try #require(wire.hasArrivals())
            case .ended, .failed: return (text, piece.transfer, session.isResumed)
            }
        }
    }

    /// A client whose connection seems to be cut doesn't resume its session, and may take the answer for a part.
    @Test func connectionsEndInOrder() throws {
        let server = try TestServer.saying("ok")
        let plane = try Self.secure(server)
        let client = try TLSClient(Self.client())
        for isResumed in [false, true, true] {
            let answer = try Self.ask(plane.connect(), client)
            #expect(answer.text.hasSuffix("ok") && answer.end == .ended && answer.isResumed == isResumed, "\(answer)")
        }
    }

    // MARK: by name

    /// A TCP frontend with two backends: `blog.example` goes to the second.
    private static func routed(_ first: UInt16, _ second: UInt16, tls: TLSServerSettings? = nil) throws -> TestPlane {
        let plane = try TestPlane([]) {
            $0.frontends[0].mode = .tcp
            $0.frontends[0].tls = tls
            $0.backends.append(BackendSettings(name: "blog"))
            $0.frontends[0].routes = [RouteRule(host: "blog.example", backend: 1)]
        }
        func servers(_ name: String, _ port: UInt16) -> BackendServers {
            var server = TestServer.route(port: port)
            server.id = "\(name)/a"
            return BackendServers(name: name, servers: [server])
        }
        plane.plane.publish(ServerTable(version: 9, backends: [servers("api", first), servers("blog", second)]))
        return plane
    }

    private static func curl(_ port: UInt16, _ name: String) throws -> String {
        let files = try ScratchFiles()
        _ = try files.write("ca.pem", TestCertificates.shared().text("ca.pem"))
        return try files.run(
            "curl -sS -m 60 --cacert ca.pem --resolve \(name):\(port):127.0.0.1 https://\(name):\(port)/"
        ).output
    }

    @Test("TLS is passed through to a backend by SNI, or terminated where configured", .needs("curl"))
    func names() throws {
        let certificates = try TestCertificates.shared()
        let (shop, blog) = (try TestServer.saying("shop"), try TestServer.saying("blog"))
        let back = try [shop, blog].map { server in
            try Self.secure(server) { $0.certificates = [certificates.shop, certificates.blog] }
        }
        let through = try Self.routed(back[0].port, back[1].port)
        #expect(try Self.curl(through.port, "shop.example") == "shop")
        #expect(try Self.curl(through.port, "blog.example") == "blog")
        let tls = TLSServerSettings(certificates: [certificates.shop, certificates.blog])
        let ended = try Self.routed(shop.port, blog.port, tls: tls)
        #expect(try Self.curl(ended.port, "shop.example") == "shop")
        #expect(try Self.curl(ended.port, "blog.example") == "blog")
        // No TLS, and nothing at all while the server speaks first: the frontend's own backend.
        let plain = try Self.routed(shop.port, blog.port)
        #expect(try plain.get().text == "shop")
        let greeting = try TestServer { wire, _, _ in
            try wire.send("220 ready\r\n")
            _ = try wire.readLine()
        }
        let silent = try Self.routed(greeting.port, blog.port)
        #expect(try silent.connect().readLine() == "220 ready")
    }
}

@Suite("Redirections to HTTPS") struct RedirectTests {
    private func location(
        _ request: String, port: UInt16 = 443, _ adjust: (inout ProxySettings) -> Void = { _ in }
    ) throws -> WireMessage {
        let plane = try TestPlane([]) {
            $0.frontends[0].requestRules = [.toHTTPS(port: port)]
            adjust(&$0)
        }
        let wire = try plane.connect()
        try wire.send("\(request)\r\n\r\n")
        return try wire.readMessage(hasBody: !request.hasPrefix("HEAD"))
    }

    @Test(arguments: [
        ("GET /a/b?c=d&e HTTP/1.1\r\nHost: Shop.example", "https://Shop.example/a/b?c=d&e"),
        ("POST / HTTP/1.1\r\nHost: shop.example:80\r\nContent-Length: 0", "https://shop.example/"),
        ("HEAD http://other.example HTTP/1.1\r\nHost: shop.example", "https://other.example/"),
        ("GET http://other.example?q HTTP/1.1\r\nHost: shop.example", "https://other.example/?q"),
        ("OPTIONS * HTTP/1.1\r\nHost: shop.example.", "https://shop.example/"),
        ("GET // HTTP/1.1\r\nHost: [::1]:8080", "https://[::1]//"),
    ])
    func locations(request: String, expected: String) throws {
        let answer = try location(request)
        #expect(answer.status == 308 && answer["location"] == [expected])
    }

    @Test func otherPort() throws {
        #expect(
            try location("GET / HTTP/1.1\r\nHost: a:80", port: 8443)["location"] == ["https://a:8443/"])
    }

    /// Nothing of a client's gets into the answer but a host and a path.
    @Test(arguments: [
        "GET / HTTP/1.0", "GET / HTTP/1.1\r\nHost:", "GET / HTTP/1.1\r\nHost: a/b", "GET / HTTP/1.1\r\nHost: a b",
        "GET / HTTP/1.1\r\nHost: user@a", "GET / HTTP/1.1\r\nHost: a\\b",
    ])
    func oddHosts(request: String) throws {
        let answer = try location(request)
        #expect(answer.status == 400 && answer["location"].isEmpty)
    }

    @Test func transportSecurity() throws {
        let server = try TestServer.answering { _ in
            "HTTP/1.1 200 OK\r\nStrict-Transport-Security: max-age=0\r\nContent-Length: 0\r\n\r\n"
        }
        let plane = try TestPlane([server.route]) { $0.frontends[0].hstsSeconds = 86_400 }
        #expect(try plane.get()["strict-transport-security"] == ["max-age=86400"])
        server.stop()
        let answer = try plane.get()
        #expect(answer.status >= 502 && answer["strict-transport-security"] == ["max-age=86400"])
        // Without it the server's own word passes.
        let other = try TestServer.answering { _ in
            "HTTP/1.1 200 OK\r\nStrict-Transport-Security: max-age=7\r\nContent-Length: 0\r\n\r\n"
        }
        #expect(try TestPlane([other.route]).get()["strict-transport-security"] == ["max-age=7"])
    }
}
