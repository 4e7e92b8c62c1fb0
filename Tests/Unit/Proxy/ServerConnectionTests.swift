// ServerConnectionTests: whom a connection to a server serves, and when it ends: signed-in connections, idle ones, those of a server
// that is down. Real sockets.

import Glibc
import Testing

@testable import Proxy

@Suite("Connections to servers") struct ServerConnectionTests {
    private static func get(_ path: String = "/", _ fields: String = "") -> String {
        "GET \(path) HTTP/1.1\r\nHost: a\r\n\(fields)\r\n"
    }

    private static func answer(_ text: String, _ fields: String = "", status: String = "200 OK") -> String {
        "HTTP/1.1 \(status)\r\n\(fields)Content-Length: \(text.utf8.count)\r\n\r\n\(text)"
    }

    /// Signs in connections, as servers with NTLM do: who gave credentials once is known for as long as the connection lasts.
    /// - Parameter scheme: of the challenge.
    private static func signingIn(_ scheme: String) throws -> TestServer {
        try TestServer { wire, _, log in
            var user: String?
            while true {
                let request = try log.record(wire.readMessage())
                user = request["authorization"].first.map { String($0.split(separator: " ")[1]) } ?? user
                if let user {
                    try wire.send(answer(user))
                } else {
                    try wire.send(answer("", "WWW-Authenticate: \(scheme)\r\n", status: "401 Unauthorized"))
                }
            }
        }
    }

    @Test(
        "an authenticated server connection serves only its client, and closes with it",
        arguments: ["NTLM", "Negotiate", "Basic realm=\"a\", Negotiate"])
    func signedIn(scheme: String) throws {
        let server = try Self.signingIn(scheme)
        let plane = try TestPlane([server.route])
        var alice: Wire? = try plane.connect()
        func ask(_ wire: Wire?, _ fields: String = "") throws -> WireMessage {
            let wire = try #require(wire)
            try wire.send(Self.get("/", fields))
            return try wire.readMessage()
        }
        #expect(try ask(alice).status == 401)
        #expect(try ask(alice, "Authorization: NTLM alice\r\n").text == "alice")
        #expect(try ask(alice).text == "alice", "the handshake's connection is kept for its client")
        let stranger = try plane.connect()
        for _ in 0..<3 { #expect(try ask(stranger).status == 401) }
        #expect(server.connections == 2)
        alice = nil
        let id = server.route.id
        #expect(plane.metrics { $0.servers[id]?[.connections] == 1 }.servers[id]?[.connections] == 1)
        #expect(try ask(plane.connect()).status == 401)
    }

    @Test("idle clients give up their descriptors to active ones, and no client is refused")
    func descriptors() throws {
        let server = try TestServer { wire, _, _ in
            while true {
                _ = try wire.readMessage()
                // So that several are under way together.
                usleep(20_000)
                try wire.send(Self.answer("a"))
            }
        }
        let plane = try TestPlane([server.route]) { $0.limits.descriptorsMax = 12 }
        func ask(_ wires: [Wire]) throws {
            for wire in wires { try wire.send(Self.get()) }
            for wire in wires { #expect(try wire.readMessage().status == 200) }
        }
        let idle = try (0..<9).map { _ in try plane.connect() }
        for wire in idle { try ask([wire]) }
        #expect(plane.metrics { $0[.idle] == 9 }[.idle] == 9)
        try ask((0..<8).map { _ in try plane.connect() })
        #expect(plane.metrics { $0[.idle] < 9 }[.idle] < 9)
    }

    @Test("credentials sent without a challenge also bind a connection to its client") func preemptive() throws {
        let server = try Self.signingIn("Negotiate")
        let plane = try TestPlane([server.route])
        let (alice, stranger) = (try plane.connect(), try plane.connect())
        try alice.send(Self.get("/", "Authorization: Negotiate alice\r\n"))
        #expect(try alice.readMessage().text == "alice")
        try stranger.send(Self.get())
        #expect(try stranger.readMessage().status == 401)
    }

    @Test("with reuse never, each client has its own connections and stays with the server that authenticated it")
    func neverReused() throws {
        let servers = try ["a", "b"].map { try TestServer.saying($0) }
        let plane = try TestPlane(servers.map(\.route)) { $0.backends[0].reuse = .never }
        let clients = try (0..<3).map { _ in try plane.connect() }
        for _ in 0..<3 {
            for client in clients {
                try client.send(Self.get())
                _ = try client.readMessage()
            }
        }
        #expect(servers.reduce(0) { $0 + $1.connections } == 3)
    }

    @Test(
        "an idle server connection closes before the server's Keep-Alive timeout, or the configured one",
        arguments: [true, false])
    func idle(isAnnounced: Bool) throws {
        let hint = isAnnounced ? "Keep-Alive: max=9, timeout=1\r\n" : ""
        let server = try TestServer.answering { _ in Self.answer("ok", hint) }
        let plane = try TestPlane([server.route]) { if !isAnnounced { $0.timeouts.idleServerMs = 400 } }
        let client = try plane.connect()
        for count in 1...2 {
            try client.send("POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 0\r\n\r\n")
            #expect(try client.readMessage().text == "ok")
            #expect(server.connections == count)
            usleep(600_000)
        }
    }

    @Test("when a server goes down, its unanswered GET is retried elsewhere, with or without onDown reset")
    func down() throws {
        let silent = try TestServer { wire, _, log in
            while true { log.record(try wire.readMessage()) }
        }
        let other = try TestServer.saying("other")
        for resets in [false, true] {
            let plane = try TestPlane([silent.route, TestServer.route(port: other.port, usable: false)]) {
                $0.backends[0].resetsWhenDown = resets
            }
            let client = try plane.connect()
            let before = silent.requests.count
            try client.send(Self.get())
            #expect(eventually { silent.requests.count == before + 1 })
            var gone = TestServer.route(port: silent.port, usable: false)
            gone.isDown = true
            gone.failsCheck = true
            plane.publish([gone, other.route])
            #expect(try client.readMessage().text == "other")
        }
    }

    @Test("a stream to a server that is found down is reset, or left alone") func streamDown() throws {
        let echo = try TestServer { wire, _, _ in
            while true { try wire.send(try wire.read(1)) }
        }
        for resets in [false, true] {
            let plane = try TestPlane([echo.route]) {
                $0.frontends[0].mode = .tcp
                $0.backends[0].resetsWhenDown = resets
            }
            let client = try plane.connect()
            try client.send("a")
            #expect(try client.read(1) == [97])
            var gone = TestServer.route(port: echo.port, usable: false)
            gone.isDown = true
            plane.publish([gone])
            if resets {
                #expect(throws: WireFailure.reset) { try client.read(1) }
            } else {
                try client.send("b")
                #expect(try client.read(1) == [98])
            }
        }
    }

    @Test("with abortOnClose a client's close aborts its request; without it, the request continues")
    func leaving() throws {
        for aborts in [false, true] {
            let server = try TestServer { wire, _, log in
                log.record(try wire.readMessage())
                // What comes next is the end, when the client has left.
                if (try? wire.readToEnd()) != nil { log.record(WireMessage(startLine: "taken back")) }
            }
            let plane = try TestPlane([server.route]) { $0.backends[0].abortsOnClose = aborts }
            let client = try plane.connect()
            try client.send(Self.get())
            #expect(eventually { server.requests.count == 1 })
            client.shutdownWrite()
            if aborts {
                #expect(eventually { server.requests.last?.startLine == "taken back" })
            } else {
                usleep(300_000)
                #expect(server.requests.count == 1)
            }
        }
    }

    @Test("frontends and backends have their own timeouts") func timeouts() throws {
        let silent = try TestServer { wire, _, _ in _ = try wire.readToEnd() }
        let plane = try TestPlane([silent.route]) {
            var short = $0.timeouts
            short.serverMs = 200
            short.keepAliveMs = 200
            $0.backends[0].timeouts = short
            $0.frontends[0].timeouts = short
        }
        let client = try plane.connect()
        try client.send(Self.get())
        #expect(try client.readMessage().status == 504)
        #expect(client.isClosed())
    }
}
