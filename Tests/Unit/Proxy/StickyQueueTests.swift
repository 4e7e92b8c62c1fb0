// StickyQueueTests: clients whose cookie names a full server, over real sockets: when they wait, and when they move.

import Testing

@testable import Proxy

@Suite("Sticky queues") struct StickyQueueTests {
    /// Two servers that take one request each. They hold a request for `/hold` until its client leaves, and `s1` closes
    /// the connection of one for `/close`. The response to `/login` sets a cookie.
    private final class FullSite {
        let servers: [TestServer]
        let plane: TestPlane

        init(_ balance: Balance = .roundRobin, workers: Int = 4, adjust: (inout ProxySettings) -> Void = { _ in })
            throws
        {
            let servers = try (0..<2).map { number in
                try TestServer { wire, _, log in
                    while true {
                        let line = try log.record(wire.readMessage()).startLine
                        if line.contains("/hold") { _ = wire.isClosed(within: 4 * waitMsMax) }
                        if line.contains("/close"), number == 1 { return }
                        let fields =
                            "X-Server: s\(number)\r\n" + (line.contains("/login") ? "Set-Cookie: id=1\r\n" : "")
                        try wire.send("HTTP/1.1 200 OK\r\n\(fields)Content-Length: 2\r\n\r\nok")
                    }
                }
            }
            var routes = StickingTests.routes(servers)
            for number in routes.indices { routes[number].connectionsMax = 1 }
            self.servers = servers
            plane = try StickingTests.plane(routes, balance, workers: workers, adjust: adjust)
        }

        var longestWaitMs: Int { plane.plane.metrics.backends["api"]?.longestWaitMs ?? 0 }

        func send(_ path: String, stuckTo number: Int?) throws -> Wire {
            let wire = try plane.connect()
            let cookie = number.map { "Cookie: srv=\(StickingTests.jar("api/s\($0)"))\r\n" } ?? ""
            try wire.send("GET \(path) HTTP/1.1\r\nHost: a\r\n\(cookie)\r\n")
            return wire
        }

        /// The server is full until the result is released.
        func hold(_ number: Int) throws -> Wire {
            let wire = try send("/hold", stuckTo: number)
            wire.resetOnClose()
            #expect(eventually { self.servers[number].requests.contains { $0.startLine.contains("/hold") } })
            return wire
        }

        func queue(_ path: String, stuckTo number: Int?, asNumber count: Int) throws -> Wire {
            let wire = try send(path, stuckTo: number)
            #expect(eventually { self.plane.plane.metrics.backends["api"]?[.queued] == count })
            return wire
        }
    }

    @Test func aClientWaitsForItsFullServerAndHoldsUpNoOther() throws {
        // Without ticks, a request that queued behind the waiting ones would never be served.
        let site = try FullSite { $0.limits.queueTickMs = 3_600_000 }
        var held = [try site.hold(0)]
        let waiting = try (1...5).map { try site.queue("/", stuckTo: 0, asNumber: $0) }
        for _ in 0..<10 { #expect(try Visitor(site.plane).ask() == "s1") }
        held.removeAll()
        for answer in try waiting.map({ try $0.readMessage() }) {
            #expect(answer["X-Server"] == ["s0"] && answer["Set-Cookie"].isEmpty)
        }
    }

    @Test(arguments: [false, true]) func aRetryThatWaitsHoldsUpNoOtherRequest(waitsForBackup: Bool) throws {
        let site = try FullSite { $0.limits.queueTickMs = 3_600_000 }
        var held = [try site.hold(0)]
        var routes = StickingTests.routes(site.servers)
        for number in routes.indices { routes[number].connectionsMax = 1 }
        routes[0].isBackup = waitsForBackup
        site.plane.publish(routes)
        let retry = try site.queue("/close", stuckTo: 1, asNumber: 1)
        for _ in 0..<10 { #expect(try Visitor(site.plane, jar: StickingTests.jar("api/s1")).ask() == "s1") }
        held.removeAll()
        #expect(try retry.readMessage()["X-Server"] == ["s0"])
    }

    @Test func aFreePermitGoesToTheOlderOfBothQueues() throws {
        let site = try FullSite(workers: 1)
        var held = [try site.hold(0), try site.hold(1)]
        let cookies: [Int?] = [nil, 0, nil, 0, 0, nil]
        let waiting = try cookies.enumerated().map { try site.queue("/\($0)", stuckTo: $1, asNumber: $0 + 1) }
        held.removeFirst()
        for wire in waiting { #expect(try wire.readMessage()["X-Server"] == ["s0"]) }
        #expect(site.servers[0].requests.dropFirst().map(\.startLine) == cookies.indices.map { "GET /\($0) HTTP/1.1" })
        withExtendedLifetime(held) {}
    }

    @Test(arguments: ["/image", "/login"], [0, 10])
    func onlyANewSessionMovesAClientDuringABurst(path: String, queueMax: Int) throws {
        let site = try FullSite(.first) {
            $0.backends[0].rules.queueMax = queueMax
            $0.timeouts.queueMs = 20_000
        }
        let held = try site.send("/hold", stuckTo: nil)
        #expect(eventually { site.servers[0].requests.count == 1 })
        let response = try site.send(path, stuckTo: 0).readMessage()
        #expect(response["X-Server"] == ["s1"])
        #expect(response["Set-Cookie"].contains { $0.hasPrefix("srv=") } == (path == "/login"))
        withExtendedLifetime(held) {}
    }

    @Test(arguments: [(0, 4_000), (10, 4_000), (10, 1)])
    func aClientLeavesAServerThatStaysFullOnlyOnce(queueMax: Int, queueMs: Int) throws {
        let site = try FullSite {
            $0.backends[0].rules.queueMax = queueMax
            $0.timeouts.queueMs = queueMs
        }
        let held = try site.hold(0)
        let user = Visitor(site.plane, jar: StickingTests.jar("api/s0"))
        #expect(try eventually { try user.ask() == "s1" && user.given == 1 })
        #expect(eventually { site.plane.plane.metrics.servers["api/s1"]?[.sessions] == 0 })
        #expect(try user.ask() == "s1" && user.given == 1)
        withExtendedLifetime(held) {}
    }

    @Test func clientsAlsoWaitForAServerThatHasBeenBlockedForTheQueueTimeout() throws {
        let site = try FullSite { $0.timeouts.queueMs = 2_000 }
        let held = try site.hold(0)
        // Each request moves after half of the timeout, so the last one arrives after all of it.
        for _ in 0..<4 {
            let sent = ContinuousClock.now
            #expect(try site.send("/", stuckTo: 0).readMessage()["X-Server"] == ["s1"])
            #expect(sent.duration(to: .now) > .milliseconds(900))
        }
        withExtendedLifetime(held) {}
    }

    @Test func aRequestStaysInAQueueThatMoves() throws {
        let site = try FullSite { $0.timeouts.queueMs = 28_000 }
        var held = [try site.hold(0), try site.queue("/hold", stuckTo: 0, asNumber: 1)]
        held[1].resetOnClose()
        let bystander = try site.queue("/", stuckTo: 0, asNumber: 2)
        #expect(eventually { site.longestWaitMs > 10_000 })
        held.removeFirst()
        #expect(eventually { site.longestWaitMs > 19_000 })
        held.removeAll()
        #expect(try bystander.readMessage()["X-Server"] == ["s0"] && site.servers[1].requests.isEmpty)
    }

    @Test func aRequestLeavesAQueueThatMovesIfTheServerStaysFull() throws {
        let site = try FullSite { $0.timeouts.queueMs = 12_000 }
        var held = [try site.hold(0)]
        // Each second, the server ends one request and begins the next, so it is neither stuck nor ever has room.
        func advanceQueue() throws {
            let begun = site.servers[0].requests.count
            held.append(try site.send("/hold", stuckTo: 0))
            held[held.count - 1].resetOnClose()
            #expect(eventually { site.longestWaitMs > 1_000 })
            held.removeFirst()
            #expect(eventually { site.servers[0].requests.count > begun })
        }
        for _ in 1...12 { try advanceQueue() }
        held += try (1...9).map { try site.queue("/hold", stuckTo: 0, asNumber: $0) }
        for wire in held { wire.resetOnClose() }
        for second in 1...8 where site.servers[1].requests.isEmpty {
            #expect(eventually { site.longestWaitMs > second * 1_000 || !site.servers[1].requests.isEmpty })
            held.removeFirst()
        }
        #expect(!site.servers[1].requests.isEmpty)
    }

    @Test func aReloadThatExtendsTheTimeoutFailsNoWaitingRequest() throws {
        let site = try FullSite { $0.timeouts.queueMs = 6_000 }
        let held = try site.hold(0)
        let waiting = try site.queue("/", stuckTo: 0, asNumber: 1)
        let loopback = try #require(SocketAddress(address: "127.0.0.1", port: 0))
        var settings = ProxySettings(
            frontends: [FrontendSettings(name: "http", address: loopback, backend: 0)],
            backends: [BackendSettings(name: "api")], timeouts: .endless)
        settings.backends[0].stickCookie = StickingTests.cookie
        settings.timeouts.queueMs = 600_000
        try site.plane.plane.apply(settings)
        #expect(try waiting.readMessage()["X-Server"] == ["s1"])
        withExtendedLifetime(held) {}
    }

    @Test func aRequestKeepsItsServerWhileAllQueuesAreEquallyLong() throws {
        let site = try FullSite { $0.timeouts.queueMs = 28_000 }
        var held = [try site.hold(0), try site.hold(1)]
        let oldest = try site.queue("/", stuckTo: 0, asNumber: 1)
        let others = try (2...3).map { try site.queue("/hold", stuckTo: 1, asNumber: $0) }
        #expect(eventually { site.longestWaitMs > 20_000 })
        held.removeLast()
        #expect(eventually { site.servers[1].requests.count == 2 })
        held.removeAll()
        #expect(try oldest.readMessage()["X-Server"] == ["s0"])
        withExtendedLifetime(others) {}
    }

    @Test func halfOfTheTimeoutIsTooEarlyForAShorterQueue() throws {
        let site = try FullSite { $0.timeouts.queueMs = 40_000 }
        var held = [try site.hold(0), try site.hold(1)]
        let old = try site.queue("/old", stuckTo: 0, asNumber: 1)
        #expect(eventually { site.longestWaitMs > 20_500 })
        let younger = try site.queue("/hold", stuckTo: 1, asNumber: 2)
        held.removeLast()
        #expect(eventually { site.servers[1].requests.count == 2 })
        held.removeAll()
        #expect(try old.readMessage()["X-Server"] == ["s0"])
        withExtendedLifetime(younger) {}
    }

    @Test func aRequestLeavesAStuckServerForAShorterQueueAndKeepsItsCookie() throws {
        let site = try FullSite { $0.timeouts.queueMs = 25_000 }
        var held = [try site.hold(0), try site.hold(1)]
        let old = try site.queue("/old", stuckTo: 0, asNumber: 1)
        #expect(eventually { site.longestWaitMs > 5_000 })
        let younger = try site.queue("/hold", stuckTo: 1, asNumber: 2)
        #expect(eventually { site.longestWaitMs > 20_000 })
        held.removeLast()
        let response = try old.readMessage()
        #expect(response["X-Server"] == ["s1"] && response["Set-Cookie"].isEmpty)
        withExtendedLifetime((held, younger)) {}
    }

    @Test func aRequestJoinsAReversedQueueAsItsNewest() throws {
        let site = try FullSite { $0.timeouts.queueMs = 20_000 }
        var held = [try site.hold(0), try site.hold(1)]
        site.plane.plane.adaptive.handle.ratings.updateQueueOrder(of: 0) { order in
            for _ in 0..<32 { order.noteResponse(isInVain: true, nowMs: .max / 2_000) }
        }
        let user = try site.queue("/", stuckTo: 0, asNumber: 1)
        let queuedAt = ContinuousClock.now
        #expect(eventually { site.longestWaitMs > 6_000 })
        let stranger = try site.queue("/hold", stuckTo: nil, asNumber: 2)
        // The user's move resets its age, which leaves the stranger's as the longest.
        #expect(eventually { queuedAt.duration(to: .now) > .milliseconds(site.longestWaitMs + 4_000) })
        held.removeLast()
        #expect(try user.readMessage()["X-Server"] == ["s1"])
        withExtendedLifetime((held, stranger)) {}
    }

    @Test func aWaitingClientLeavesAServerThatIsDrained() throws {
        let site = try FullSite()
        let held = try site.hold(0)
        let waiting = try site.queue("/", stuckTo: 0, asNumber: 1)
        var routes = StickingTests.routes(site.servers)
        routes[0].usable = false
        routes[0].connectionsMax = 1
        site.plane.publish(routes)
        let answer = try waiting.readMessage()
        #expect(answer["X-Server"] == ["s1"] && answer["Set-Cookie"].count == 1)
        withExtendedLifetime(held) {}
    }
}
