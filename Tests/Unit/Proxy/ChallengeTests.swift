// ChallengeTests: ACME HTTP-01 challenges are answered before any rule is evaluated.

import Testing

@testable import Proxy

@Suite("Authorities' questions over HTTP") struct ChallengeTests {
    @Test func answered() throws {
        let server = try TestServer.saying("served")
        let plane = try TestPlane([server.route]) { $0.frontends[0].requestRules = [.toHTTPS(port: 443)] }
        plane.plane.answer([HTTPChallenge(token: "a_b-1", text: "a_b-1.thumb")])
        let wire = try plane.connect()
        func get(_ path: String) throws -> (status: Int, body: String) {
            try wire.send("GET /.well-known/acme-challenge/\(path) HTTP/1.1\r\nHost: shop.example\r\n\r\n")
            let message = try wire.readMessage()
            return (message.status, String(decoding: message.body, as: UTF8.self))
        }
        #expect(try get("a_b-1") == (200, "a_b-1.thumb"))
        // An unknown token is redirected like any other request.
        #expect(try get("a_b-2").status == 308)
        plane.plane.answer([])
        #expect(try get("a_b-1").status == 308)
    }
}
