// QueueTests: servers with a limit, the queue before them, and frontends with a limit: real sockets, several workers.

import Dispatch
import Glibc
import Synchronization
import Testing

@testable import Proxy

/// Releases a test server's responses one by one.
final class Valve: Sendable {
    private let state = Mutex((open: 0, inside: 0, mostInside: 0))

    func open(_ count: Int = 1) { state.withLock { $0.open += count } }

    /// Waits for its turn.
    func pass() {
        state.withLock {
            $0.inside += 1
            $0.mostInside = max($0.mostInside, $0.inside)
        }
        _ = eventually {
            state.withLock { state in
                guard state.open > 0 else { return false }
                state.open -= 1
                return true
            }
        }
        state.withLock { $0.inside -= 1 }
    }

    /// How many waited at one time, at most.
    var mostInside: Int { state.withLock { $0.mostInside } }
}

@Suite("Queues") struct QueueTests {
    private static let ok = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok"

    private static func get(_ path: String) -> String { "GET \(path) HTTP/1.1\r\nHost: a\r\n\r\n" }

    private static func limited(_ server: TestServer, to limit: Int) -> ServerEntry {
        var route = server.route
        route.connectionsMax = limit
        return route
    }

    private static func holding(_ valve: Valve) throws -> TestServer {
        try TestServer { wire, _, log in
            while true {
                log.record(try wire.readMessage())
                valve.pass()
                try wire.send(ok)
            }
        }
    }

    private static func path(_ message: WireMessage) -> String {
        String(message.startLine.split(separator: " ").dropFirst().first ?? "")
    }

    private static func queued(_ plane: TestPlane, _ count: Int) -> Bool {
        plane.metrics { $0.backends["api"]?[.queued] == count }.backends["api"]?[.queued] == count
    }

    @Test("requests beyond a server's limit wait, and are served in the order in which they came") func order() throws {
        let valve = Valve()
        let server = try Self.holding(valve)
        let plane = try TestPlane([Self.limited(server, to: 1)])
        var wires: [Wire] = []
        for number in 0..<4 {
            wires.append(try plane.connect())
            try wires[number].send(Self.get("/\(number)"))
            if number == 0 { #expect(eventually { server.requests.count == 1 }) }
            #expect(Self.queued(plane, number))
        }
        #expect(plane.plane.metrics[.inFlight] == 4 && server.requests.count == 1)
        #expect(eventually { plane.plane.metrics.backends["api"]?.longestWaitMs ?? 0 > 0 })
        for number in 0..<4 {
            valve.open()
            #expect(try wires[number].readMessage().text == "ok")
        }
        #expect(server.requests.map(Self.path) == ["/0", "/1", "/2", "/3"] && valve.mostInside == 1)
        let metrics = plane.metrics { $0[.inFlight] == 0 }
        #expect(metrics.backends["api"]?[.everQueued] == 3 && metrics.backends["api"]?[.queued] == 0)
        #expect(metrics.backends["api"]?.longestWaitMs == 0)
    }

    @Test func aFullBackupDoesNotEndTheWaitForARestart() throws {
        let (valve, port) = (Valve(), try freePort())
        let server = try Self.holding(valve)
        var backup = Self.limited(server, to: 1)
        backup.isBackup = true
        let plane = try TestPlane([TestServer.route(port: port), backup]) { $0.backends[0].serverWaitMs = 600_000 }
        let (first, second) = (try plane.connect(), try plane.connect())
        try first.send(Self.get("/"))
        #expect(eventually { server.requests.count == 1 })
        try second.send(Self.get("/"))
        #expect(Self.queued(plane, 1))
        let restarted = try TestServer.saying("page", port: port)
        #expect(try second.readMessage().text == "page" && restarted.requests.count == 1)
        valve.open()
    }

    @Test func aRetryWaitsForAFullBackup() throws {
        let valve = Valve()
        let server = try Self.holding(valve)
        var backup = Self.limited(server, to: 1)
        backup.isBackup = true
        let plane = try TestPlane([TestServer.route(port: closedPort()), backup])
        let wires = [try plane.connect(), try plane.connect()]
        for wire in wires { try wire.send(Self.get("/")) }
        #expect(Self.queued(plane, 1))
        valve.open(2)
        #expect(try wires.map { try $0.readMessage().status } == [200, 200])
    }

    @Test("the limit is shared by all workers, and a slot freed in one is usable in another") func workers()
        throws
    {
        let valve = Valve()
        let (one, two) = (try Self.holding(valve), try Self.holding(valve))
        let plane = try TestPlane([Self.limited(one, to: 2), Self.limited(two, to: 1)], workers: 3) {
            // Nobody looks by itself: a place gets there by a wake.
            $0.limits.queueTickMs = 60_000
            $0.timeouts.queueMs = 60_000
        }
        let wires = try (0..<24).map { number in
            let wire = try plane.connect()
            try wire.send(Self.get("/\(number)"))
            return wire
        }
        #expect(Self.queued(plane, 21))
        #expect(eventually { one.requests.count == 2 && two.requests.count == 1 })
        valve.open(24)
        for wire in wires { #expect(try wire.readMessage().text == "ok") }
        #expect(valve.mostInside <= 3 && one.requests.count + two.requests.count == 24)
        #expect(plane.metrics { $0[.inFlight] == 0 }.backends["api"]?[.queueTimeouts] == 0)
    }

    @Test("a request that is queued too long gets 503 with Retry-After, and the connection stays open") func timeout()
        throws
    {
        let valve = Valve()
        let server = try Self.holding(valve)
        let plane = try TestPlane([Self.limited(server, to: 1)]) { $0.timeouts.queueMs = 100 }
        let (first, second) = (try plane.connect(), try plane.connect())
        try first.send(Self.get("/1"))
        #expect(eventually { server.requests.count == 1 })
        try second.send(Self.get("/2"))
        let answer = try second.readMessage()
        #expect(answer.status == 503 && answer["Retry-After"] == ["1"] && answer["Connection"].isEmpty)
        #expect(answer["Content-Type"] == ["application/json"])
        try second.send("GET /3 HTTP/1.1\r\nHost: a\r\nAccept: text/html\r\n\r\n")
        let page = try second.readMessage()
        #expect(page.status == 503 && page["Content-Type"] == ["text/html; charset=utf-8"])
        valve.open(2)
        #expect(try first.readMessage().text == "ok")
        try second.send(Self.get("/4"))
        #expect(try second.readMessage().text == "ok")
        #expect(plane.plane.metrics.backends["api"]?[.queueTimeouts] == 2)
        #expect(server.requests.map(Self.path) == ["/1", "/4"])
    }

    @Test("a full queue returns 503 at once, as does a queue of size zero") func full() throws {
        for queueMax in [0, 1] {
            let valve = Valve()
            let server = try Self.holding(valve)
            let plane = try TestPlane([Self.limited(server, to: 1)]) {
                $0.backends[0].queueMax = queueMax
                $0.frontends[0].errorPages = [
                    ErrorPage(status: 503, contentType: "text/plain", body: Array("busy".utf8))
                ]
            }
            let wires = try (0...queueMax).map { _ in try plane.connect() }
            for (number, wire) in wires.enumerated() {
                try wire.send(Self.get("/"))
                #expect(eventually { server.requests.count == 1 } && Self.queued(plane, number))
            }
            let refused = try plane.get()
            #expect(refused.status == 503 && refused["Retry-After"] == ["1"] && refused.text == "busy")
            #expect(plane.plane.metrics.backends["api"]?[.queueFull] == 1)
            valve.open(wires.count)
            for wire in wires { #expect(try wire.readMessage().text == "ok") }
        }
    }

    @Test("a client that resets or closes its connection leaves the queue")
    func leaving() throws {
        let valve = Valve()
        let server = try Self.holding(valve)
        let plane = try TestPlane([Self.limited(server, to: 1)])
        let first = try plane.connect()
        try first.send(Self.get("/first"))
        #expect(eventually { server.requests.count == 1 })
        var broken: Wire? = try plane.connect()
        try broken?.send(Self.get("/broken"))
        #expect(Self.queued(plane, 1))
        let patient = try plane.connect()
        // Two requests at once.
        try patient.send(Self.get("/patient") + Self.get("/more"))
        #expect(Self.queued(plane, 2))
        let gone = try plane.connect()
        try gone.send(Self.get("/gone"))
        #expect(Self.queued(plane, 3))
        gone.shutdownWrite()
        #expect(Self.queued(plane, 2))
        broken?.resetOnClose()
        broken = nil
        #expect(Self.queued(plane, 1))
        #expect(plane.metrics { $0[.aborted] == 2 }[.aborted] == 2)
        valve.open(3)
        #expect(try first.readMessage().text == "ok")
        for _ in 0..<2 { #expect(try patient.readMessage().text == "ok") }
        #expect(server.requests.map(Self.path) == ["/first", "/patient", "/more"])
        #expect(plane.metrics { $0[.inFlight] == 0 && $0[.connections] == 2 }[.connections] == 2)
    }

    @Test("TCP connections are queued with their data, and closed if the queue is full or times out")
    func streams() throws {
        let server = try TestServer { wire, _, log in
            let text = String(decoding: try wire.readToEnd(), as: UTF8.self)
            log.record(WireMessage(startLine: text))
            try wire.send("got \(text)")
        }
        let plane = try TestPlane([Self.limited(server, to: 1)]) {
            $0.frontends[0].mode = .tcp
            $0.backends[0].queueMax = 1
        }
        let (first, second) = (try plane.connect(), try plane.connect())
        try first.send("one")
        #expect(eventually { server.connections == 1 })
        try second.send("two")
        second.shutdownWrite()
        #expect(Self.queued(plane, 1))
        let third = try plane.connect()
        #expect(third.hasArrivals())
        #expect(throws: WireFailure.ended) { try third.read(1) }
        #expect(plane.plane.metrics.backends["api"]?[.queueFull] == 1 && server.connections == 1)
        first.shutdownWrite()
        #expect(try first.readToEnd() == Array("got one".utf8))
        #expect(try second.readToEnd() == Array("got two".utf8))
        #expect(plane.metrics { $0[.connections] == 0 }[.idle] == 0)

        let hasty = try TestPlane([Self.limited(server, to: 1)]) {
            $0.frontends[0].mode = .tcp
            $0.timeouts.queueMs = 50
        }
        let (kept, late) = (try hasty.connect(), try hasty.connect())
        #expect(hasty.metrics { $0.backends["api"]?[.queueTimeouts] == 1 }.backends["api"]?[.queueTimeouts] == 1)
        // Counted first, and told then.
        #expect(eventually { late.hasArrivals(within: 0) || kept.hasArrivals(within: 0) })
        let refused = late.hasArrivals(within: 0) ? late : kept
        #expect(throws: WireFailure.ended) { try refused.read(1) }
    }

    @Test("after a failed connect, a request queues for the other server, which is full") func retry() throws {
        let valve = Valve()
        let server = try Self.holding(valve)
        let plane = try TestPlane([Self.limited(server, to: 1), TestServer.route(port: closedPort())])
        let wires = try (0..<3).map { _ in try plane.connect() }
        for wire in wires { try wire.send(Self.get("/")) }
        #expect(Self.queued(plane, 2))
        valve.open(3)
        for wire in wires { #expect(try wire.readMessage().text == "ok") }
        #expect(valve.mostInside == 1)
    }

    @Test("a new limit counts active requests, and removing the limit releases the queue") func reload() throws {
        let valve = Valve()
        let server = try Self.holding(valve)
        let plane = try TestPlane([server.route], workers: 2)
        let wires = try (0..<4).map { _ in try plane.connect() }
        for wire in wires[0..<2] { try wire.send(Self.get("/")) }
        #expect(eventually { server.requests.count == 2 })
        plane.publish([Self.limited(server, to: 2)])
        // The workers may not have heard of it yet; when they have, nothing else gets through.
        for wire in wires[2...] { try wire.send(Self.get("/")) }
        let through = plane.metrics { ($0.backends["api"]?[.queued] ?? 0) + server.requests.count == 4 }
        #expect((through.backends["api"]?[.queued] ?? 0) + server.requests.count == 4)
        plane.publish([server.route])
        #expect(eventually { server.requests.count == 4 })
        valve.open(4)
        for wire in wires { #expect(try wire.readMessage().text == "ok") }
        #expect(plane.metrics { $0[.inFlight] == 0 }.backends["api"]?[.queued] == 0)
        // Nothing stayed counted: there is a place again.
        plane.publish([Self.limited(server, to: 1)])
        valve.open()
        #expect(try plane.get().text == "ok")
    }

    @Test("queued requests get 503 when no server is left") func gone() throws {
        let valve = Valve()
        let server = try Self.holding(valve)
        let plane = try TestPlane([Self.limited(server, to: 1)])
        let (first, second) = (try plane.connect(), try plane.connect())
        try first.send(Self.get("/1"))
        #expect(eventually { server.requests.count == 1 })
        try second.send(Self.get("/2"))
        #expect(Self.queued(plane, 1))
        plane.publish([])
        #expect(try second.readMessage().status == 503)
        valve.open()
        #expect(try first.readMessage().text == "ok")
    }

    // MARK: frontends

    @Test("a full frontend stops accepting; the next client waits in the backlog until one leaves")
    func frontend() throws {
        let server = try TestServer.saying("ok")
        let plane = try TestPlane([server.route], workers: 2) {
            $0.frontends[0].connectionsMax = 2
            $0.limits.queueTickMs = 60_000
        }
        var served: [Wire] = []
        for _ in 0..<2 {
            let wire = try plane.connect()
            try wire.send(Self.get("/"))
            #expect(try wire.readMessage().text == "ok")
            served.append(wire)
        }
        var waiting: [Wire] = []
        for _ in 0..<6 {
            let wire = try plane.connect()
            try wire.send(Self.get("/"))
            waiting.append(wire)
        }
        let full = plane.metrics { $0.frontends["http"]?[.paused] ?? 0 > 0 }
        #expect(full.frontends["http"]?[.paused] ?? 0 > 0 && full.frontends["http"]?[.connections] == 2)
        #expect(waiting.allSatisfy { !$0.hasArrivals(within: 20) } && plane.plane.metrics[.accepted] == 2)
        served.removeAll()
        // Each that is answered goes, and makes room for another, in whichever worker's queue that is.
        while !waiting.isEmpty {
            var ready: Int?
            _ = eventually {
                ready = waiting.firstIndex { $0.hasArrivals(within: 0) }
                return ready != nil
            }
            #expect(try waiting.remove(at: #require(ready)).readMessage().text == "ok")
        }
        let metrics = plane.plane.metrics
        #expect(metrics[.accepted] == 8 && metrics.frontends["http"]?[.accepted] == 8)
        let calm = plane.metrics { $0.frontends["http"]?[.paused] == 0 && $0[.connections] == 0 }
        #expect(calm.frontends["http"]?[.paused] == 0 && calm.frontends["http"]?[.pauses] ?? 0 > 0)
    }

    @Test("a new frontend limit counts existing clients, and removing it admits the waiting ones")
    func frontendReload() throws {
        let server = try TestServer.saying("ok")
        var settings: ProxySettings?
        let plane = try TestPlane([server.route], workers: 2) { settings = $0 }
        var applied = try #require(settings)
        let wires = try (0..<3).map { _ in
            let wire = try plane.connect()
            try wire.send(Self.get("/"))
            #expect(try wire.readMessage().text == "ok")
            return wire
        }
        applied.frontends[0].connectionsMax = 3
        try plane.plane.apply(applied)
        // Until each worker has heard of it: then no client gets in.
        var late: [Wire] = []
        let isClosed = try eventually {
            let wire = try plane.connect()
            try wire.send(Self.get("/"))
            if wire.hasArrivals(within: 100) { return false }
            late.append(wire)
            return true
        }
        #expect(isClosed && plane.metrics { $0.frontends["http"]?[.paused] ?? 0 > 0 }[.connections] >= 3)
        applied.frontends[0].connectionsMax = nil
        try plane.plane.apply(applied)
        for wire in late { #expect(try wire.readMessage().text == "ok") }
        #expect(wires.count == 3)
    }
}

@Suite("Concurrency limits") struct ConcurrencyLimitsTests {
    @Test("no more slots are granted than the limit allows") func limit() throws {
        let table = ConcurrencyTable(workers: 2)
        let limits = table.limits
        let counts = Mutex((given: 0, most: 0))
        limits.limit(.server(3), to: 5)
        #expect(!limits.isFull(.server(3)) && !limits.isFull(.server(4)))
        DispatchQueue.concurrentPerform(iterations: 8) { _ in
            for _ in 0..<5_000 where table.limits.acquire(.server(3)) {
                counts.withLock {
                    $0.given += 1
                    $0.most = max($0.most, $0.given)
                }
                counts.withLock { $0.given -= 1 }
                table.limits.release(.server(3))
            }
        }
        #expect(counts.withLock { $0.most } <= 5 && counts.withLock { $0.given } == 0)
        for _ in 0..<5 { #expect(limits.acquire(.server(3))) }
        #expect(!limits.acquire(.server(3)) && limits.isFull(.server(3)))
        limits.limit(.server(3), to: 0)
        #expect(limits.acquire(.server(3)))
        withExtendedLifetime(table) {}
    }

    @Test("the worker with the longest-waiting request is served first") func lines() {
        let table = ConcurrencyTable(workers: 3)
        let limits = table.limits
        #expect(!limits.isAwaited(.backend(7)) && limits.first(.backend(7)) == nil)
        limits.announce(.backend(7), worker: 2, sinceUs: 30)
        limits.announce(.backend(7), worker: 0, sinceUs: 20)
        #expect(limits.first(.backend(7))?.worker == 0 && !limits.isAwaited(.frontend(7)))
        limits.announce(.backend(7), worker: 0, sinceUs: 40)
        #expect(limits.first(.backend(7))?.worker == 2)
        limits.announce(.backend(7), worker: 2, sinceUs: 0)
        #expect(limits.first(.backend(7))?.worker == 0)
        limits.announce(.backend(7), worker: 0, sinceUs: 0)
        limits.announce(.backend(7), worker: 0, sinceUs: 0)
        #expect(!limits.isAwaited(.backend(7)))
        withExtendedLifetime(table) {}
    }

    @Test func aQueueStaysSortedByAge() {
        var waiting = WaitingRequests()
        waiting.addQueue()
        var expected: [(slot: Int, sinceUs: UInt64)] = []
        for slot in 0..<500 {
            let sinceUs = UInt64(1 + slot * slot % 97)
            waiting.insert(RequestSlot(slot), into: 0, sinceUs: sinceUs)
            expected.insert((slot, sinceUs), at: expected.firstIndex { $0.sinceUs > sinceUs } ?? expected.count)
            if slot % 3 == 0 {
                waiting.remove(RequestSlot(expected.remove(at: slot * 7 % expected.count).slot), from: 0)
            }
        }
        let forward = sequence(first: waiting.end(of: 0, newest: false)) { waiting.next(after: $0) }.prefix {
            $0.isThere
        }
        let backward = sequence(first: waiting.end(of: 0, newest: true)) { waiting.previous(before: $0) }.prefix {
            $0.isThere
        }
        #expect(
            forward.map(\.index) == expected.map(\.slot) && backward.reversed().map(\.index) == expected.map(\.slot))
    }

    @Test("a queued request keeps its position when others leave") func table() {
        var waiting = WaitingRequests()
        for _ in 0..<2 { waiting.addQueue() }
        for (slot, sinceUs) in [(4, 4), (1, 6), (9, 6), (2, 7)] {
            waiting.insert(RequestSlot(slot), into: 0, sinceUs: UInt64(sinceUs))
        }
        waiting.insert(RequestSlot(3), into: 1, sinceUs: 5)
        func order() -> [Int] {
            var (order, slot) = ([Int](), waiting.end(of: 0, newest: false))
            while slot.isThere {
                order.append(slot.index)
                slot = waiting.next(after: slot)
            }
            return order
        }
        func since(_ backend: Int) -> UInt64 { waiting.sinceUs(waiting.end(of: backend, newest: false)) }
        #expect(order() == [4, 1, 9, 2] && since(0) == 4 && waiting.count == 5)
        waiting.remove(RequestSlot(9), from: 0)
        #expect(order() == [4, 1, 2])
        waiting.remove(RequestSlot(4), from: 0)
        #expect(order() == [1, 2] && since(0) == 6)
        waiting.remove(RequestSlot(2), from: 0)
        waiting.insert(RequestSlot(7), into: 0, sinceUs: 8)
        #expect(order() == [1, 7] && waiting.count(of: 0) == 2)
        for slot in order() { waiting.remove(RequestSlot(slot), from: 0) }
        #expect(order() == [] && since(0) == 0 && since(1) == 5 && waiting.count == 1)
        let oldest: [UInt64?] = [7, 7, 7, 7, nil, nil, 7, 7, 7, 7, 7, 8]
        #expect(oldest.indices.filter { waiting.isHeldUp(1, byRequestSince: oldest[$0]) } == [10])
        for backend in [1, 0, 1] { waiting.markDue(backend) }
        #expect((0..<3).map { _ in waiting.takeDue() } == [1, 0, nil])
    }
}
