// BodyMemoryTests: uploads that need more than the node's body memory all arrive, and no backend takes all of it.

import Testing

@testable import Proxy

@Suite struct BodyMemoryTests {
    private static let half = (0..<100_000).map { UInt8($0 % 251) }

    /// A plane with 4 MiB for bodies. Its server says how a body came, and whether it is two halves.
    private func site(workers: Int, adjust: (inout ProxySettings) -> Void = { _ in }) throws -> (TestServer, TestPlane)
    {
        let server = try TestServer.answering { request in
            let text = "\(request["content-length"].count) \(request.body == Self.half + Self.half ? 1 : 0)"
            return "HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\n\(text)"
        }
        let plane = try TestPlane([server.route], workers: workers) {
            $0.limits.bodyMemoryBytes = 4 << 20
            $0.backends[0].keptBodies.bufferedBytesMax = 256 << 10
            adjust(&$0)
        }
        return (server, plane)
    }

    private func begin(_ plane: TestPlane, hasLength: Bool) throws -> Wire {
        let client = try plane.connect()
        let framing = hasLength ? "Content-Length: 200000\r\n\r\n" : "Transfer-Encoding: chunked\r\n\r\n30d40\r\n"
        try client.send("POST / HTTP/1.1\r\nHost: a\r\n" + framing)
        try client.send(Self.half)
        return client
    }

    @Test(arguments: [true, false], [1, 4]) func moreUploadsThanFitAllArriveWithALength(hasLength: Bool, workers: Int)
        throws
    {
        let (server, plane) = try site(workers: workers)
        let clients = try (0..<40).map { _ in try begin(plane, hasLength: hasLength) }
        #expect(plane.metrics { $0[.inFlight] == 40 && $0[.bytesIn] > 2_000_000 }[.inFlight] == 40)
        #expect(hasLength ? eventually { server.connections > 0 } : server.connections == 0)
        for client in clients { try client.send(Self.half + (hasLength ? [] : Array("\r\n0\r\n\r\n".utf8))) }
        #expect(try clients.map { try $0.readMessage().text } == Array(repeating: "1 1", count: 40))
    }

    @Test func anAnnouncedLengthTakesNoMemoryBeforeItsBytesArrive() throws {
        let (server, plane) = try site(workers: 1) { $0.backends[0].keptBodies.bufferedBytesMax = 16 << 20 }
        let clients = try (0..<10).map { _ in
            let client = try plane.connect()
            try client.send("POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 16000000\r\n\r\n")
            try client.send(Self.half)
            return client
        }
        #expect(plane.metrics { $0[.bytesIn] > 1_000_000 }[.inFlight] == clients.count && server.connections == 0)
    }

    @Test func clientsThatHardlySendMakeRoomForOneThatWaits() throws {
        let (server, plane) = try site(workers: 4) { $0.limits.slowBodyMs = 2_000 }
        let slow = try (0..<40).map { _ in try begin(plane, hasLength: false) }
        #expect(plane.metrics { $0[.inFlight] == 40 && $0[.bytesIn] > 2_000_000 }[.inFlight] == 40)
        let visitor = try begin(plane, hasLength: false)
        try visitor.send(Self.half + Array("\r\n0\r\n\r\n".utf8))
        _ = eventually {
            for client in slow where !client.hasArrivals(within: 0) { try? client.send("x") }
            return visitor.hasArrivals(within: 100)
        }
        #expect(try visitor.readMessage().text == "1 1" && server.requests.count == 1)
    }

    @Test func aSmallBodyWaitsForNoLargeOne() throws {
        let (server, plane) = try site(workers: 1) {
            $0.limits.bodyMemoryBytes = 64 << 20
            $0.limits.slowBodyMs = 3_600_000
            $0.backends[0].keptBodies.bufferedBytesMax = 16 << 20
        }
        let large = try (0..<10).map { _ in try plane.connect() }
        for client in large {
            try client.send("POST / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\nffffff\r\n")
        }
        // Three of them get the memory for their whole size.
        for client in large.prefix(3) { try client.send([UInt8](repeating: 0, count: 15 << 20)) }
        #expect(plane.metrics { $0[.bytesIn] > 45 << 20 }[.bytesIn] > 45 << 20)
        for client in large.dropFirst(3) { try client.send(Self.half) }
        for _ in 0..<100 {
            let client = try plane.connect()
            try client.send("POST / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n9c40\r\n")
            try client.send(Array(Self.half.prefix(40_000)) + Array("\r\n0\r\n\r\n".utf8))
            #expect(try client.readMessage().text == "1 0")
        }
        #expect(server.requests.count == 100)
        withExtendedLifetime(large) {}
    }

    @Test(arguments: UInt64(1)...20) func someBodyCanAlwaysBeCompletedAndOneBackendLocksNoOtherOut(seed: UInt64) {
        let table = BodyMemoryTable(bytesMax: ProxyLimits().bodyMemoryBytes)
        let largest = BackendRules.bufferedBytesLimit + ProxyLimits().bufferBytes
        var dice = Dice(seed: seed)
        let backends = 1 + dice.below(5)
        for _ in 0..<5_000 { _ = table.memory.take(dice.below(1 << 20), for: .growth, backend: dice.below(backends)) }
        for backend in 0..<backends {
            #expect(table.memory.take(largest, for: .completion, backend: backend))
            table.memory.give(largest, backend: backend)
        }
        while table.memory.take(largest, for: .completion, backend: 0) {}
        #expect(table.memory.take(largest, for: .completion, backend: 9))
        withExtendedLifetime(table) {}
    }

    @Test(arguments: [0, 100, 1 << 20]) func theLimitOnABodyCountsNoChunkFraming(bufferedBytesMax: Int) throws {
        let (server, plane) = try site(workers: 1) {
            $0.limits.requestBodyBytesMax = 1_000
            $0.backends[0].keptBodies.bufferedBytesMax = bufferedBytesMax
        }
        for (chunks, status) in [(1_000, 200), (1_001, 413)] {
            let client = try plane.connect()
            let body = String(repeating: "1\r\nx\r\n", count: chunks) + "0\r\n\r\n"
            try client.send("POST / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n" + body)
            #expect(try client.readMessage().status == status)
        }
        #expect(server.requests.count == 1)
    }
}
