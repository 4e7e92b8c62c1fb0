// WorkerCountTests: clients and servers see the same whether a node has 1, 4 or 32 workers.

import Glibc
import Synchronization
import Testing

@testable import CommonTestSupport
@testable import Proxy

/// Servers that hold each request until the test releases it, and a plane in front of them.
private final class HeldSite {
    /// What the servers and the clients have seen.
    struct Record: Equatable {
        /// By request, the server that has responded.
        var servers: [Int: Int] = [:]
        /// By server, the connections that it has accepted.
        var connections: [Int] = []
    }

    private let valves: [Valve]
    private let servers: [TestServer]
    private let plane: TestPlane
    private var clients: [Int: Wire] = [:]
    private var record = Record()

    init(weights: [Int], limit: Int, _ balance: Balance, workers: Int, requests: Int) throws {
        let valves = (0..<requests).map { _ in Valve() }
        self.valves = valves
        servers = try weights.indices.map { number in
            try TestServer.answering { request in
                valves[Self.number(of: request)].pass()
                return "HTTP/1.1 200 OK\r\nContent-Length: 1\r\n\r\n\(number)"
            }
        }
        let routes = zip(servers, weights).enumerated().map { number, pair in
            ServerEntry(id: "api/\(number)", address: pair.0.route.address, weight: pair.1, connectionsMax: limit)
        }
        plane = try TestPlane(routes, balance: balance, workers: workers) {
            $0.backends[0].hashOn = .uri
            // The load bound begins later with more workers.
            $0.backends[0].hashBoundPercent = 0
            // A worker that stalls for a second must not count as hung.
            $0.limits.queueTickMs = 1_000
        }
        try plane.awaitWorkers()
    }

    private static func number(of request: WireMessage) -> Int {
        request.startLine.split(whereSeparator: { !$0.isNumber }).dropFirst().first.flatMap { Int($0) } ?? 0
    }

    /// By server, the requests that it holds.
    var held: [[Int]] { servers.map { $0.requests.map(Self.number).filter { clients[$0] != nil } } }

    func start(_ number: Int, path: Int) throws {
        let client = try plane.connect()
        try client.send("GET /\(path)?\(number) HTTP/1.1\r\nHost: a\r\n\r\n")
        clients[number] = client
    }

    func finish(_ number: Int) throws {
        valves[number].open()
        record.servers[number] = Int(try #require(clients[number]).readMessage().text)
        clients[number] = nil
    }

    /// Waits until every request is at a server or, if all servers are full, in the queue.
    func settle(capacity: Int) throws {
        let served = min(clients.count, capacity)
        let hasSettled = eventually {
            let metrics = plane.plane.metrics
            return held.joined().count == served && metrics[.inFlight] == clients.count
                && metrics.backends["api"]?[.queued] == clients.count - served
        }
        try #require(hasSettled)
    }

    func result() -> Record { Record(servers: record.servers, connections: servers.map(\.connections)) }
}

extension TestPlane {
    /// Waits until all workers have read their mail.
    func awaitWorkers() throws {
        let number = plane.acknowledgedLease + 1
        plane.renew(SessionLease(number: number))
        try #require(eventually { plane.acknowledgedLease == number })
    }
}

extension Wire {
    fileprivate var hasPeerClosed: Bool {
        var byte: UInt8 = 0
        return recv(descriptor, &byte, 1, Int32(MSG_PEEK | MSG_DONTWAIT)) == 0
    }
}

@Suite(.serialized) struct WorkerCountTests {
    private static let requests = 40

    private func run(_ balance: Balance, limit: Int, workers: Int, seed: UInt64) throws -> HeldSite.Record {
        var dice = Dice(seed: seed)
        let weights = (0..<2 + dice.below(3)).map { _ in dice.pick(1, 1, 3) }
        let capacity = limit == 0 ? Int.max : limit * weights.count
        let site = try HeldSite(weights: weights, limit: limit, balance, workers: workers, requests: Self.requests)
        var started = 0
        while started < Self.requests || site.held.joined().count > 0 {
            let before = site.held
            let open = before.joined().sorted()
            guard started < Self.requests, open.isEmpty || dice.chance(0.7) else {
                try site.finish(open[dice.below(open.count)])
                try site.settle(capacity: capacity)
                continue
            }
            // Most requests have one path, so that its server fills up.
            try site.start(started, path: dice.chance(0.9) ? 0 : dice.below(9))
            try site.settle(capacity: capacity)
            if balance == .random, limit == 0, let chosen = site.held.firstIndex(where: { $0.contains(started) }) {
                let loads = zip(before, weights).map { Double($0.count) / Double($1) }
                #expect(loads.count { $0 >= loads[chosen] } > 1, "the most loaded server got a request")
            }
            started += 1
        }
        return site.result()
    }

    @Test(arguments: [Balance.roundRobin, .leastConnections, .random, .hash, .first], [0, 2])
    func eachMethodAndLimitActsAsWithOneWorker(balance: Balance, limit: Int) throws {
        for seed in Seeds.requested ?? [1, 2] {
            let records = try [1, 4, 32].map { try run(balance, limit: limit, workers: $0, seed: seed) }
            for record in records {
                #expect(record.servers.count == Self.requests, "TRIAD_SEED=\(seed)")
                #expect(limit == 0 || record.connections.allSatisfy { $0 <= limit }, "TRIAD_SEED=\(seed)")
                #expect(balance == .random || record == records[0], "TRIAD_SEED=\(seed)")
            }
        }
    }

    @Test func racingWorkersNeverExceedAServersConnections() throws {
        final class Open: Sendable {
            let state = Mutex((wires: [Wire](), most: 0))
        }
        let open = Open()
        let server = try TestServer { wire, _, _ in
            open.state.withLock { state in
                state.wires.removeAll { $0.hasPeerClosed }
                state.wires.append(wire)
                state.most = max(state.most, state.wires.count)
            }
            while true {
                _ = try wire.readMessage()
                try wire.send("HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")
            }
        }
        var route = server.route
        route.connectionsMax = 3
        let plane = try TestPlane([route], workers: 16)
        try plane.awaitWorkers()
        let clients = try (0..<24).map { _ in try plane.connect() }
        for _ in 0..<40 {
            for client in clients { try client.send("GET / HTTP/1.1\r\nHost: a\r\n\r\n") }
            #expect(try clients.allSatisfy { try $0.readMessage().status == 200 })
        }
        #expect(open.state.withLock { $0.most } <= 3)
        route.connectionsMax = 1
        plane.publish([route])
        // Workers that see the excess at the same moment each close an idle connection, so none may be left.
        let lowered = plane.metrics { $0.servers[route.id]?[.connections] ?? .max <= 1 }
        let left = lowered.servers[route.id]?[.connections]
        #expect(left == 0 || left == 1)
    }

    @Test func theConnectionsOfAPeakExpireWhileAllWorkersGetFewRequests() throws {
        let valve = Valve()
        let server = try TestServer.answering { request in
            if request.startLine.hasPrefix("GET /peak") { valve.pass() }
            return "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n"
        }
        let plane = try TestPlane([server.route], workers: 8) { $0.timeouts.idleServerMs = 2_000 }
        let clients = try (0..<24).map { _ in try plane.connect() }
        for client in clients { try client.send("GET /peak HTTP/1.1\r\nHost: a\r\n\r\n") }
        try #require(eventually { server.requests.count == clients.count })
        valve.open(clients.count)
        let haveExpired = try eventually {
            // Sets the rate of requests.
            usleep(40_000)
            return try plane.get().status == 200
                && plane.plane.metrics.servers[server.route.id]?[.connections] ?? 9 <= 2
        }
        #expect(haveExpired)
    }

    @Test func noWorkerTakesOverAConnectionToAServersFormerAddress() throws {
        let servers = try ["former", "present"].map { try TestServer.saying($0) }
        let plane = try TestPlane([ServerEntry(id: "api/a", address: servers[0].route.address)], workers: 8)
        for round in 1...20 {
            plane.publish([ServerEntry(id: "api/a", address: servers[round % 2].route.address)])
            try plane.awaitWorkers()
            for _ in 0..<3 { #expect(try plane.get().text == ["former", "present"][round % 2]) }
        }
    }

    @Test func onlyTheOldestRequestOfAllWorkersStaysOnABlockedServer() throws {
        let valve = Valve()
        let blocked = try TestServer.answering { _ in
            valve.pass()
            return "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 7\r\n\r\nblocked"
        }
        let last = try TestServer.answering { _ in
            "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 4\r\n\r\nlast"
        }
        let plane = try TestPlane([blocked.route], workers: 8)
        let clients = try (1...8).map { count in
            let client = try plane.connect()
            try client.send("GET / HTTP/1.1\r\nHost: a\r\n\r\n")
            try #require(eventually { blocked.requests.count == count })
            return client
        }
        var down = blocked.route
        down.usable = false
        down.failsCheck = true
        down.mayBeBusy = true
        plane.publish([down, last.route])
        // Usually all seven move. A worker that stalls reports too late, and then another keeps a request too.
        #expect(eventually { last.requests.count >= 5 })
        valve.open(8)
        #expect(try clients[0].readMessage().text == "blocked")
    }
}
