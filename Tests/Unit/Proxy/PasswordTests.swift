// PasswordTests: rules that ask for a password, through real connections.

import Testing

@testable import Proxy

@Suite("Passwords") struct PasswordTests {
    /// Of "secret" (SHA-512).
    private static let hash =
        "$6$abcdefgh$ltjgWl6579NluT/Vi1nwEvcil.G5Nbc4NiXZaNGStk8PSwGfQv72N2CKPPrVACtLtip/cZ/1GM/O6IND4WQhG."

    private func plane(_ server: TestServer) throws -> TestPlane {
        try TestPlane([server.route]) {
            var open = RequestRule()
            open.conditions = [.text(.path, [TextPattern("/open", .segments)])]
            open.backend = 0
            var asks = RequestRule()
            asks.users = UserList(realm: "staff", hashes: ["ann": Self.hash])
            asks.exceptions = [open.conditions]
            var marks = RequestRule()
            marks.requestFields = [FieldChange(.set, "X-Seen", RuleText([.text("yes")]))]
            $0.frontends[0].requestRules = [open, asks, marks]
        }
    }

    private func ask(_ wire: Wire, _ path: String, _ credentials: String?) throws -> WireMessage {
        let field = credentials.map { "Authorization: \($0)\r\n" } ?? ""
        try wire.send("GET \(path) HTTP/1.1\r\nHost: a\r\n\(field)\r\n")
        return try wire.readMessage()
    }

    private func basic(_ text: String) -> String { "Basic \(Base64.encode(Array(text.utf8)))" }

    @Test("a client with a valid password passes, and others are challenged") func rule() throws {
        let server = try TestServer.saying("served")
        let plane = try plane(server)
        let wire = try plane.connect()
        for (credentials, isAdmitted) in [
            (nil, false), (basic("ann:secret"), true), (basic("ann:secret"), true), (basic("ann:wrong"), false),
            (basic("bob:secret"), false), ("Basic !!!", false), ("Bearer x", false),
            ("basic   " + Base64.encode(Array("ann:secret".utf8)), true), (basic("ann"), false),
        ] as [(String?, Bool)] {
            let answer = try ask(wire, "/", credentials)
            #expect(answer.status == (isAdmitted ? 200 : 401), "\(credentials ?? "none")")
            #expect(answer["www-authenticate"] == (isAdmitted ? [] : ["Basic realm=\"staff\", charset=\"UTF-8\""]))
        }
        #expect(try ask(wire, "/open/x", nil).status == 200)
        // A server may go by the other one.
        let two = "\(basic("ann:secret"))\r\nAuthorization: \(basic("boss:x"))"
        #expect(try ask(plane.connect(), "/", two).status == 400)
        #expect(try ask(plane.connect(), "/open/x", two).status == 200)
        #expect(server.requests.map { $0["x-seen"] }.allSatisfy { $0 == ["yes"] })
    }

    @Test("a request that waits for its password check blocks no others and loses no data") func waiting() throws {
        let server = try TestServer.answering {
            "HTTP/1.1 200 OK\r\nContent-Length: \($0.body.count)\r\n\r\n\($0.text)"
        }
        let plane = try plane(server)
        let wires = try (0..<8).map { _ in try plane.connect() }
        for (index, wire) in wires.enumerated() {
            let credentials = basic(index % 2 == 0 ? "ann:secret" : "ann:wrong\(index)")
            try wire.send("POST / HTTP/1.1\r\nHost: a\r\nAuthorization: \(credentials)\r\nContent-Length: 6\r\n\r\nbo")
            try wire.send("dy 1")
            if index % 2 == 0 { try wire.send("GET /open HTTP/1.1\r\nHost: a\r\n\r\n") }
        }
        for (index, wire) in wires.enumerated() {
            let answer = try wire.readMessage()
            #expect(answer.status == (index % 2 == 0 ? 200 : 401))
            if index % 2 == 0 { #expect(try answer.text == "body 1" && wire.readMessage().status == 200) }
        }
    }

    @Test("password checks are queued per client") func turns() {
        var turns = PasswordTurns<String>()
        let ann = Array("ann".utf8)
        for guess in 0..<PasswordTurns<String>.waitingMax {
            #expect(turns.add("guess \(guess)", source: 1, user: ann) == nil)
        }
        // Others take the places of the latest guesses, from the same address, too.
        #expect(turns.add("bob", source: 1, user: Array("bob".utf8)) == "guess 63")
        #expect(turns.add("ann", source: 2, user: ann) == "guess 62")
        #expect(turns.add("guess 64", source: 1, user: ann) == "guess 64")
        let order = (0..<12).map { _ in turns.next() ?? "" }
        #expect(order.contains("bob") && order.prefix(2).contains("ann"))
        while turns.next() != nil {}
        #expect(turns.add("later", source: 1, user: ann) == nil && turns.next() == "later" && turns.next() == nil)
    }

    @Test("user names are compared byte by byte") func spelling() {
        let users = UserList(realm: "a", hashes: ["jos\u{e9}": Self.hash])
        func admits(_ text: String) -> Bool { users.admits(Array(Base64.encode(Array(text.utf8)).utf8)) }
        #expect(admits("jos\u{e9}:secret") && !admits("jose\u{301}:secret"))
    }

    @Test(
        "hashes from `openssl passwd -apr1` are verified",
        arguments: [
            ("myPassword", "$apr1$r31.....$HqJZimcKQFAMYayBlzkrA/"), ("", "$apr1$ab$S8K6Sgp3W8c9Jb6LxgywZ."),
            (
                "a long password that has more than sixteen bytes, \u{fc}mlauts too",
                "$apr1$12345678$0mGrWrjzgVO8p/WYfBLDP1"
            ),
        ]) func apache(password: String, hash: String)
    {
        let users = UserList(realm: "a", hashes: ["ann": hash])
        func admits(_ text: String) -> Bool { users.admits(Array(Base64.encode(Array(text.utf8)).utf8)) }
        #expect(admits("ann:\(password)") && !admits("ann:\(password)x") && !admits("bob:\(password)"))
    }

    @Test(arguments: [
        ("$2b$04$abcdefghijklmnopqrstuu2r9OfJnfCsdneAXAGHnS4UpFFP8WIrW", true), ("$apr1$abcdefgh$x", false),
        ("$apr1$r31.....$HqJZimcKQFAMYayBlzkrA/", true),
        ("secret", false), ("$2y$31$abcdefghijklmnopqrstuu2r9OfJnfCsdneAXAGHnS4UpFFP8WIrW", false),
        ("$6$rounds=999999999$abcdefgh$x", false),
        ("{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ=", true), ("", false),
    ]) func knownHashes(hash: String, isKnown: Bool) { #expect((PasswordHash(hash) != nil) == isKnown) }

    @Test func aFileIsReadAsNginxReadsIt() {
        let file = UserFile(
            """
            # staff\r
            ann:\(Self.hash):Ann Smith, sales\r
            ann:{PLAIN}second

            bob:!
            bob:{PLAIN}secret
            no colon
            root:\(Self.hash):19000:0:99999:7:::
            sha:{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ=
            plain:{PLAIN}secret
            """)
        func admits(_ text: String) -> Bool { file.users.admits(Array(Base64.encode(Array(text.utf8)).utf8)) }
        #expect(file.users.names == ["ann", "plain", "sha"] && file.unusableLines == [5, 7, 8])
        #expect(file.users.names.allSatisfy { admits("\($0):secret") && !admits("\($0):second") })
    }
}
