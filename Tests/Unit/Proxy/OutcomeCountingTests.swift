// OutcomeCountingTests: each request to a backend has exactly one outcome, through real connections.

import Testing

@testable import Proxy

@Suite struct OutcomeCountingTests {
    private static let request = "GET / HTTP/1.1\r\nHost: a\r\n\r\n"
    private static let ok = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok"

    private func hasOnly(_ outcome: BackendMetric, _ plane: TestPlane, inFlight: Int = 0) -> Bool {
        eventually {
            guard let counted = plane.plane.metrics.backends["api"], counted[.inFlight] == inFlight else {
                return false
            }
            let outcomes: [BackendMetric] = [.served, .refused, .failed, .abandoned, .waiting]
            let grouped: [(BackendMetric, ClientEvent)] = [(.served, .served), (.failed, .failed), (.gaveUp, .gaveUp)]
            return outcomes.allSatisfy { counted[$0] == ($0 == outcome ? 1 : 0) }
                && grouped.allSatisfy { metric, event in
                    counted[metric] == (0..<ClientGroups.count).reduce(0) { $0 + counted.clients[event, group: $1] }
                }
        }
    }

    @Test(arguments: [
        (ok, BackendMetric.served), ("HTTP/1.1 404 No\r\nContent-Length: 0\r\n\r\n", .served),
        ("HTTP/1.1 500 No\r\nContent-Length: 0\r\n\r\n", .failed), (String(ok.dropLast()), .failed),
        ("nonsense\r\n\r\n", .failed),
    ])
    func theLastAttemptDecides(response: String, outcome: BackendMetric) throws {
        let server = try TestServer { wire, _, _ in
            _ = try wire.readMessage()
            try wire.send(response)
        }
        let plane = try TestPlane([TestServer.route(port: closedPort()), server.route], balance: .first)
        _ = try? plane.get()
        #expect(hasOnly(outcome, plane) && plane.plane.metrics[.retries] == 1)
        server.stop()
    }

    @Test(arguments: [false, true]) func status503IsAFailureUnlessARuleAsksForIt(hasRule: Bool) throws {
        var rule = RequestRule()
        rule.answer = .status(503)
        let plane = try TestPlane([]) { $0.frontends[0].requestRules = hasRule ? [rule] : [] }
        #expect(try plane.get().status == 503)
        #expect(hasOnly(hasRule ? .refused : .failed, plane))
    }

    @Test func aResponseAfterTheClientHasLeftServesNobody() throws {
        let valve = Valve()
        let server = try TestServer { wire, _, _ in
            _ = try wire.readMessage()
            valve.pass()
            try wire.send(Self.ok)
        }
        let plane = try TestPlane([server.route])
        let wire = try plane.connect()
        try wire.send(Self.request)
        #expect(hasOnly(.waiting, plane, inFlight: 1))
        #expect(!wire.hasArrivals(within: 2 * Int(WaitLimits.cancelMs)))
        wire.shutdownWrite()
        #expect(hasOnly(.abandoned, plane, inFlight: 1))
        valve.open()
        #expect(hasOnly(.abandoned, plane))
        server.stop()
    }

    @Test func aStreamDoesNotWaitAndIsServedWhenItsClientLeaves() throws {
        let server = try TestServer { wire, _, _ in
            _ = try wire.readMessage()
            try wire.send("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n")
            _ = try wire.readToEnd()
        }
        let plane = try TestPlane([server.route])
        let wire = try plane.connect()
        try wire.send(Self.request)
        _ = try wire.readHead()
        #expect(plane.plane.metrics.backends["api"]?[.waiting] == 0)
        wire.shutdownWrite()
        #expect(hasOnly(.served, plane, inFlight: 1))
        server.stop()
    }
}
