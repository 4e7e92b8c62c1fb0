// AdaptiveTests: what clients get from real workers when a server fails, hangs or is found down.

import Glibc
import Testing

@testable import Proxy

@Suite struct AdaptiveTests {
    private static func failing(_ fields: String = "") throws -> TestServer {
        try TestServer.answering { _ in "HTTP/1.1 503 Sick\r\n\(fields)Content-Length: 4\r\n\r\nsick" }
    }

    private static func holding(_ valve: Valve) throws -> TestServer {
        try TestServer.answering { _ in
            valve.pass()
            return "HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\nheld"
        }
    }

    private func adaptive(_ routes: [ServerEntry], balance: Balance = .roundRobin, workers: Int = 1) throws -> TestPlane
    {
        try TestPlane(routes, balance: balance, workers: workers) { $0.backends[0].isAdaptive = true }
    }

    private func send(_ method: String, _ path: String = "/", to plane: TestPlane) throws -> Wire {
        let wire = try plane.connect()
        try wire.send("\(method) \(path) HTTP/1.1\r\nHost: a\r\nContent-Length: 0\r\n\r\n")
        return wire
    }

    /// The bodies of one turn of two servers.
    private func turn(_ method: String, _ plane: TestPlane) throws -> [String] {
        try (0..<2).map { _ in try send(method, to: plane).readMessage().text }.sorted()
    }

    private func down(_ route: ServerEntry, lastResortSinceMs: Int64? = nil) -> ServerEntry {
        var route = route
        route.usable = false
        route.failsCheck = true
        route.lastResortSinceMs = lastResortSinceMs
        return route
    }

    @Test(arguments: ["GET", "POST", "PUT", "DELETE"]) func onlyAGETIsRetriedAfterAnError(method: String) throws {
        let bad = try Self.failing()
        let good = try TestServer.saying("good")
        let plane = try adaptive([bad.route, good.route])
        #expect(try turn(method, plane) == ["good", method == "GET" ? "good" : "sick"])
        #expect(good.requests.count == (method == "GET" ? 2 : 1))
        // Deploys read these counters.
        #expect(plane.plane.traffic(of: [bad.route.id])[0].failures == bad.requests.count && !bad.requests.isEmpty)
    }

    @Test(arguments: [1, 3]) func theClientGetsTheServersOwnErrorAfterAtMostOneRetry(count: Int) throws {
        let servers = try (0..<count).map { _ in try Self.failing() }
        #expect(try adaptive(servers.map(\.route)).get().text == "sick")
        #expect(servers.flatMap(\.requests).count == min(count, 2))
    }

    @Test func someErrorsAreNotRetried() throws {
        let bad = try Self.failing()
        let shedding = try Self.failing("Retry-After: 1\r\n")
        let good = try TestServer.saying("good")
        var canary = bad.route
        canary.isCanary = true
        var backup = good.route
        backup.isBackup = true
        let withoutRetries = try TestPlane([bad.route, good.route]) {
            $0.backends[0].isAdaptive = true
            $0.backends[0].retries.max = 0
        }
        #expect(try turn("GET", withoutRetries) == ["good", "sick"])
        #expect(try turn("GET", adaptive([shedding.route, good.route])) == ["good", "sick"])
        #expect(try turn("GET", adaptive([canary, good.route])) == ["good", "sick"])
        #expect(try turn("GET", adaptive([bad.route, backup])) == ["sick", "sick"])
        #expect(try turn("GET", adaptive([bad.route, good.route], balance: .first)) == ["sick", "sick"])
        withExtendedLifetime((bad, shedding, good)) {}
    }

    @Test func anErrorAfterLongWorkIsNotRetried() throws {
        let valve = Valve()
        let servers = try (0..<2).map { _ in
            try TestServer.answering { _ in
                valve.pass()
                return "HTTP/1.1 500 Timeout\r\nContent-Length: 0\r\n\r\n"
            }
        }
        let plane = try adaptive(servers.map(\.route))
        let client = try send("GET", to: plane)
        #expect(eventually { servers.flatMap(\.requests).count == 1 })
        let arrivedMs = System.bootNanoseconds() / 1_000_000
        #expect(eventually { System.bootNanoseconds() / 1_000_000 > arrivedMs + Adaptive.quickMs })
        valve.open(2)
        #expect(try client.readMessage().status == 500 && servers.flatMap(\.requests).count == 1)
    }

    @Test func aServerLosesItsTurnsOnlyWhileItsBodiesLag() throws {
        let valve = Valve()
        let slow = try TestServer { wire, _, log in
            while true {
                try log.record(wire.readMessage())
                try wire.send("HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\nsl")
                valve.pass()
                try wire.send("ow")
            }
        }
        let fast = try TestServer.saying("fast")
        let plane = try adaptive([slow.route, fast.route], workers: 2)
        var clients: [Wire] = []
        let isPassedOver = try eventually {
            let before = slow.requests.count
            for _ in 0..<6 { clients.append(try send("POST", to: plane)) }
            _ = eventually { slow.requests.count + fast.requests.count == clients.count }
            usleep(50_000)
            return slow.requests.count == before
        }
        #expect(isPassedOver && plane.plane.metrics.servers[slow.route.id]?.avoidance == nil)
        // Requests cease to lag whether their clients leave or wait.
        clients.removeLast(clients.count / 2)
        valve.open(1_000_000)
        for client in clients { _ = try client.readMessage() }
        #expect(try eventually { try turn("POST", plane).contains("slow") })
    }

    @Test func theNewServersOfADeployAreNeverAvoided() throws {
        let bad = try Self.failing()
        let old = try (0..<2).map { _ in try TestServer.saying("good") }
        var routes = ([bad] + old).map(\.route)
        for index in routes.indices {
            routes[index].cohort = index == 0 ? .new : .old
            routes[index].newPercent = 100
        }
        let plane = try adaptive(routes)
        for _ in 0..<10 { #expect(try plane.get().text == "good") }
        #expect(bad.requests.count == 10 && old.flatMap(\.requests).count == 10)
    }

    @Test func aRequestLeavesADownServerOnceAndAPOSTStays() throws {
        let valve = Valve()
        let first = try Self.holding(valve)
        let second = try Self.holding(valve)
        let third = try TestServer.saying("third")
        let plane = try TestPlane([first.route])
        let clients = try ["GET", "POST"].map { try send($0, to: plane) }
        #expect(eventually { first.requests.count == 2 })
        plane.publish([down(first.route), second.route])
        #expect(eventually { second.requests.count == 1 })
        plane.publish([down(first.route), down(second.route), third.route])
        #expect(try plane.get().text == "third")
        valve.open(3)
        #expect(try clients.map { try $0.readMessage().text } == ["held", "held"])
        #expect(second.requests.map(\.startLine) == ["GET / HTTP/1.1"] && third.requests.count == 1)
    }

    @Test(arguments: [true, false], ["close", "keep-alive"])
    func aSlowPageDoesNotBlockTheLastServerToo(mayBeBusy: Bool, connection: String) throws {
        let valve = Valve()
        let first = try TestServer.answering { request in
            if request.startLine != "GET / HTTP/1.1" { valve.pass() }
            return "HTTP/1.1 200 OK\r\nConnection: \(connection)\r\nContent-Length: 5\r\n\r\nfirst"
        }
        let last = try TestServer.saying("last")
        let plane = try TestPlane([first.route])
        #expect(try plane.get().text == "first")
        let report = try send("GET", "/report", to: plane)
        #expect(eventually { first.requests.count == 2 })
        let visitor = try send("GET", "/page", to: plane)
        #expect(eventually { first.requests.count == 3 })
        var blocked = down(first.route)
        blocked.mayBeBusy = mayBeBusy
        plane.publish([blocked, last.route])
        #expect(try visitor.readMessage().text == "last")
        valve.open(2)
        let stays = mayBeBusy && connection == "close"
        #expect(try report.readMessage().text == (stays ? "first" : "last"))
        #expect(last.requests.count == (stays ? 1 : 2))
    }

    @Test func goodReadsHideNoServerThatFailsItsWrites() throws {
        let full = try TestServer.answering {
            "HTTP/1.1 \($0.startLine.hasPrefix("POST") ? 500 : 200) -\r\nContent-Length: 0\r\n\r\n"
        }
        let good = try TestServer.saying("good")
        let plane = try adaptive([full.route, good.route])
        let isAvoided = try eventually {
            for _ in 0..<10 { _ = try turn("GET", plane) }
            _ = try turn("POST", plane)
            return plane.plane.metrics.servers[full.route.id]?.avoidance == .errors
        }
        #expect(isAvoided && !good.requests.isEmpty)
    }

    @Test func aRequestStaysOnTheLastServer() throws {
        let valve = Valve()
        let server = try Self.holding(valve)
        let plane = try TestPlane([server.route])
        let client = try send("GET", to: plane)
        #expect(eventually { server.requests.count == 1 })
        plane.publish([down(server.route)])
        #expect(try plane.get().status == 503)
        valve.open()
        #expect(try client.readMessage().text == "held" && server.requests.count == 1)
    }

    @Test func aServerThatSaysNoLeavesNoLastResortFromAnEarlierIncident() throws {
        let early = try TestServer.saying("early")
        let last = try TestServer.saying("last")
        var migrating = down(last.route, lastResortSinceMs: 900_000)
        migrating.isUnavailable = true
        let plane = try adaptive([down(early.route, lastResortSinceMs: 1), migrating])
        #expect(try plane.get().status == 503 && early.requests.isEmpty && last.requests.isEmpty)
    }

    @Test func theServersThatFailedLastServeUntilAnotherIsUsable() throws {
        let early = try TestServer.saying("early")
        let last = try TestServer.saying("last")
        let failed = [down(early.route, lastResortSinceMs: 1), down(last.route, lastResortSinceMs: 900_000)]
        let plane = try adaptive(failed)
        #expect(try turn("POST", plane) == ["last", "last"])
        #expect(plane.plane.metrics.servers[last.route.id]?.servesAsLastResort == true)
        plane.publish([early.route, failed[1]])
        #expect(try turn("POST", plane) == ["early", "early"])
        plane.publish(failed)
        last.stop()
        #expect(try plane.get().status == 503 && early.requests.count == 2)
    }

    @Test func aLastResortThatRefusesConnectionsIsNotSilent() throws {
        let stopped = TestServer.route(port: closedPort())
        let plane = try adaptive([down(stopped, lastResortSinceMs: 1)])
        // On a busy machine, the worker may notice a refusal too late.
        let owesNoResponse = eventually {
            (try? plane.get().status) == 503 && plane.plane.adaptive.handle.ratings.lastResort(0).firstSentMs == 0
        }
        #expect(owesNoResponse)
        #expect(plane.plane.metrics.servers[stopped.id]?[.errors] ?? 0 > 0)
    }

    @Test func aLastResortKeepsItsWorkWhenAnotherServerRecovers() throws {
        let valve = Valve()
        let working = try Self.holding(valve)
        let other = try TestServer.saying("other")
        let lastResort = down(working.route, lastResortSinceMs: 1)
        let plane = try adaptive([lastResort, down(other.route)])
        let client = try send("GET", "/cron", to: plane)
        #expect(eventually { working.requests.count == 1 })
        plane.publish([lastResort, other.route])
        #expect(try plane.get().text == "other")
        valve.open()
        #expect(try client.readMessage().text == "held" && other.requests.count == 1)
    }

    @Test func aLastResortIsBusyAndNotSilentUntilTheServerTimeout() {
        let resort = LastResort(firstSentMs: 1_000, lastSentMs: 30_500)
        #expect(resort.admits(silenceMs: 30_000, nowMs: 30_999) && !resort.admits(silenceMs: 30_000, nowMs: 31_000))
    }

    @Test func aBackendThatWaitsForARestartFailsOpenWhenNoneComes() throws {
        let server = try TestServer.saying("page")
        let begun = System.bootNanoseconds()
        let plane = try TestPlane([down(server.route, lastResortSinceMs: 1)]) {
            $0.backends[0].isAdaptive = true
            $0.backends[0].serverWaitMs = 600
        }
        #expect(try eventually { try plane.get().text == "page" })
        #expect(elapsedMs(since: begun) >= 490)
    }

    @Test func aWaitingRequestTriesARestartedLastResortAgain() throws {
        let port = try freePort()
        let route = down(TestServer.route(port: port), lastResortSinceMs: 1)
        func settings(waitMs: Int) -> ProxySettings {
            let address = SocketAddress(high: 0x7f00_0001 << 32, low: 0, port: 0, isIPv6: false)
            var settings = ProxySettings(
                frontends: [FrontendSettings(name: "http", address: address, backend: 0)],
                backends: [BackendSettings(name: "api")], timeouts: .endless)
            settings.backends[0].isAdaptive = true
            settings.backends[0].serverWaitMs = waitMs
            return settings
        }
        let plane = try TestPlane([TestServer.route(port: port)]) { $0 = settings(waitMs: 600_000) }
        let client = try send("POST", to: plane)
        #expect(eventually { plane.plane.metrics.backends["api"]?[.queued] == 1 })
        plane.publish([route])
        // The request keeps its long wait, and the backend fails open at once.
        try plane.plane.apply(settings(waitMs: 1))
        let server = try TestServer.saying("page", port: port)
        #expect(try client.readMessage().text == "page" && server.requests.count == 1)
    }

    @Test func aServerThatMayBeStartingGetsNoRequestBeforeItPassesItsCheck() throws {
        let server = try TestServer.saying("page")
        let plane = try TestPlane([down(server.route, lastResortSinceMs: 1)]) {
            $0.backends[0].isAdaptive = true
            $0.backends[0].serverWaitMs = 600_000
        }
        let client = try send("POST", to: plane)
        #expect(eventually { plane.plane.metrics.backends["api"]?[.queued] == 1 } && server.connections == 0)
        plane.publish([server.route])
        #expect(try client.readMessage().text == "page")
    }

    @Test func aTCPFrontendNeverFailsOpen() throws {
        let server = try TestServer.saying("replica")
        let plane = try TestPlane([down(server.route, lastResortSinceMs: 1)]) { $0.frontends[0].mode = .tcp }
        #expect(throws: WireFailure.self) { try plane.get() }
        #expect(server.connections == 0)
    }

    @Test func aQueueStaysInOrderWhileNoClientGivesUp() throws {
        let valve = Valve()
        let server = try Self.holding(valve)
        var route = server.route
        route.connectionsMax = 1
        let plane = try adaptive([route])
        var clients: [Wire] = []
        for number in 0..<4 {
            clients.append(try send("GET", "/\(number)", to: plane))
            #expect(
                eventually { server.requests.count == 1 && plane.plane.metrics.backends["api"]?[.queued] == number })
        }
        #expect(eventually { plane.plane.metrics.backends["api"]?.longestWaitMs ?? 0 > 200 })
        valve.open(4)
        for client in clients { _ = try client.readMessage() }
        #expect(server.requests.map(\.startLine) == (0..<4).map { "GET /\($0) HTTP/1.1" })
    }

    @Test(arguments: [(false, false), (true, true), (true, false), (false, true)])
    func eachQueueServesItsNewestFirstOnceTheServerWorksInVain(isOldSticky: Bool, isNewSticky: Bool) throws {
        let valve = Valve()
        let server = try Self.holding(valve)
        var route = server.route
        route.connectionsMax = 1
        let plane = try TestPlane([route]) {
            $0.backends[0].isAdaptive = true
            $0.backends[0].stickCookie = StickCookie(name: "srv", keys: [StickCookieTests.key(3)])
            $0.timeouts.queueMs = 60_000
        }
        let value = StickCookieTests.key(3).value(for: StableHash.of(route.id.utf8), nonce: 42)
        let cookie = String(decoding: (0..<StickValue.characters).map(value.character), as: UTF8.self)
        func enqueue(_ path: String, position: Int, isSticky: Bool) throws -> Wire {
            let client = try plane.connect()
            try client.send("GET \(path) HTTP/1.1\r\nHost: a\r\n\(isSticky ? "Cookie: srv=\(cookie)\r\n" : "")\r\n")
            #expect(eventually { plane.plane.metrics.backends["api"]?[.queued] == position })
            return client
        }
        var served = try send("GET", to: plane)
        #expect(eventually { server.requests.count == 1 })
        for number in 2...24 {
            let next = try enqueue("/", position: 1, isSticky: false)
            served.shutdownWrite()
            valve.open()
            #expect(eventually { server.requests.count == number })
            served = next
        }
        let clients = [
            try enqueue("/old", position: 1, isSticky: isOldSticky),
            try enqueue("/new", position: 2, isSticky: isNewSticky),
        ]
        served.shutdownWrite()
        #expect(eventually { plane.plane.metrics.backends["api"]?.longestWaitMs ?? 0 > 200 })
        valve.open(3)
        for client in clients { _ = try client.readMessage() }
        // Between two queues, age decides, so that a crowd in one doesn't starve the other.
        let paths = isOldSticky == isNewSticky ? ["/new", "/old"] : ["/old", "/new"]
        #expect(server.requests.suffix(2).map(\.startLine) == paths.map { "GET \($0) HTTP/1.1" })
    }
}
