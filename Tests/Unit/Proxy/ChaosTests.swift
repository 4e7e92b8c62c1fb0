// ChaosTests: clients and servers that do everything wrong at random for a while. Whatever happened, nothing may be left
// behind: no connection, no request in flight, no session counted at a server; and the next request is served.

import Foundation
import Glibc
import Synchronization
import Testing

@testable import Proxy

@Suite("Chaos") struct ChaosTests {
    struct Random: Sendable {
        var state: UInt64
        mutating func next(_ bound: Int) -> Int {
            state = state &* 6_364_136_223_846_793_005 &+ 1_442_695_040_888_963_407
            return Int((state >> 33) % UInt64(bound))
        }
        mutating func percent(_ share: Int) -> Bool { next(100) < share }
        /// Sends `bytes` in one or two parts.
        mutating func send(_ bytes: [UInt8], _ wire: Wire) throws {
            guard percent(30) else { return try wire.send(bytes) }
            let cut = next(bytes.count + 1)
            try wire.send(Array(bytes[..<cut]))
            usleep(UInt32(next(3_000)))
            try wire.send(Array(bytes[cut...]))
        }
    }

    private static func serve(_ wire: Wire, _ random: inout Random) throws {
        while true {
            let head = try wire.readHead()
            if random.percent(5) { return wire.resetOnClose() }
            if random.percent(5) { return }
            if random.percent(10) { try wire.send("HTTP/1.1 100 Continue\r\n\r\n") }
            let length = head["content-length"].first.flatMap { Int($0) } ?? 0
            if length > 0, random.percent(10) {
                return try wire.send("HTTP/1.1 413 Content Too Large\r\nContent-Length: 0\r\n\r\n")
            }
            _ = try wire.read(length)
            if !head["transfer-encoding"].isEmpty { while try wire.readLine() != "0" {} }
            if !head["transfer-encoding"].isEmpty { _ = try wire.readLine() }
            let body = ForwardingTests.pattern([0, 1, 300, 40_000][random.next(4)])
            let isHead = head.startLine.hasPrefix("HEAD")
            switch random.next(20) {
            case 0..<8:
                let text = Array("HTTP/1.1 200 OK\r\nServer: x\r\nContent-Length: \(body.count)\r\n\r\n".utf8)
                try random.send(text + (isHead ? [] : body), wire)
            case 8..<14:
                let text = Array("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n".utf8)
                let size = String(max(body.count, 1), radix: 16)
                let chunk = Array("\(size)\r\n".utf8) + (body.isEmpty ? [65] : body) + Array("\r\n0\r\n\r\n".utf8)
                try random.send(text + (isHead ? [] : chunk), wire)
            case 14: return try random.send(Array("HTTP/1.1 200 OK\r\n\r\n".utf8) + body, wire)
            case 15: return try wire.send("HTTP/1.1 200 OK\r\nContent-Length: 100000\r\n\r\nshort")
            case 16: return try wire.send("nonsense\r\n\r\n")
            case 17: usleep(UInt32(random.next(150_000)))
            default: try wire.send("HTTP/1.1 204 No Content\r\n\r\n")
            }
        }
    }

    private static let requests = [
        "GET / HTTP/1.1\r\nHost: a\r\n\r\n", "GET / HTTP/1.1\r\nHost: a\r\n\r\nGET / HTTP/1.1\r\nHost: a\r\n\r\n",
        "HEAD / HTTP/1.1\r\nHost: a\r\n\r\n", "GET / HTTP/1.0\r\nConnection: keep-alive\r\n\r\n",
        "POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 50000\r\n\r\n" + String(repeating: "z", count: 50_000),
        "PUT / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n0\r\n\r\n",
        "POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 5000\r\n\r\nshort", "\u{1}\u{2}\r\n\r\n", "GET / HTTP/1.1\r\nHo",
    ]

    private static func use(_ wire: Wire, _ random: inout Random) throws {
        for _ in 0...random.next(5) {
            try random.send(Array(requests[random.next(requests.count)].utf8), wire)
            switch random.next(10) {
            case 0: return wire.resetOnClose()
            case 1: return
            case 2: wire.shutdownWrite()
            default: break
            }
            _ = try wire.read(1 + random.next(100))
        }
    }

    @Test("random client and server failures leak nothing", arguments: [UInt64(1), 2]) func chaos(seed: UInt64) throws {
        let servers = try (0..<3).map { index in
            try TestServer { wire, number, _ in
                var random = Random(state: seed &* 1_000_003 &+ UInt64(index * 100_000 + number))
                try Self.serve(wire, &random)
            }
        }
        let plane = try TestPlane(servers.map(\.route), workers: 2) {
            $0.timeouts.serverMs = 100
            $0.timeouts.clientMs = 100
            $0.timeouts.requestMs = 100
            $0.timeouts.keepAliveMs = 200
            $0.timeouts.idleServerMs = 200
        }
        let port = plane.port
        let done = Mutex(0)
        for client in 0..<6 {
            Thread.detachNewThread {
                var random = Random(state: seed &* 7_919 &+ UInt64(client))
                for _ in 0..<60 {
                    guard let wire = try? Wire(port: port) else { continue }
                    try? Self.use(wire, &random)
                }
                done.withLock { $0 += 1 }
            }
        }
        while done.withLock({ $0 < 6 }) { usleep(10_000) }
        // A reset of ours that overtakes the kernel's accept is no session, so only what is left counts.
        let metrics = plane.metrics { metrics in
            metrics[.connections] == 0 && metrics.servers.values.allSatisfy { $0[.connections] == 0 }
        }
        #expect(metrics[.connections] == 0 && metrics[.idle] == 0 && metrics[.inFlight] == 0, "seed \(seed)")
        for server in metrics.servers.values { #expect(server[.connections] == 0 && server[.sessions] == 0) }
        #expect(metrics[.requests] > 300 && metrics[.refused] > 0 && metrics[.aborted] > 0 && metrics[.errors] > 0)
        let calm = try TestServer.saying("calm")
        plane.publish([calm.route])
        // The workers take the new table a moment later, and a busy machine may miss a timeout of 100 ms.
        #expect((0..<50).contains { _ in (try? plane.get().text) == "calm" }, "seed \(seed)")
    }
}
