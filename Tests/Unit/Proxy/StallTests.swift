// StallTests: a stalled worker must not time out clients and servers that met their deadlines.

import Glibc
import Synchronization
import Testing

@testable import Proxy

private let stalls = Atomic(0)
private let releases = Atomic(0)

@Suite("Standing still", .serialized) struct StallTests {
    /// Runs `work` while a worker is stalled in its event wait, as on a busy machine. The wait is interrupted and
    /// returns no events.
    private func stall(_ plane: TestPlane, _ work: () -> Void) throws {
        let worker = try #require(plane.plane.threads.first?.thread)
        signal(SIGUSR2) { _ in
            let number = stalls.wrappingAdd(1, ordering: .sequentiallyConsistent).newValue
            while releases.load(ordering: .sequentiallyConsistent) < number { usleep(1_000) }
        }
        let before = stalls.load(ordering: .sequentiallyConsistent)
        #expect(pthread_kill(worker, SIGUSR2) == 0)
        #expect(eventually { stalls.load(ordering: .sequentiallyConsistent) > before })
        work()
        releases.wrappingAdd(1, ordering: .sequentiallyConsistent)
    }

    private static let timeoutMs = 500

    /// A plane whose worker can be interrupted: threads of the test's kind have signals blocked, and those they start have, too.
    private func plane(_ server: TestServer, _ change: (inout ProxyTimeouts) -> Void) throws -> TestPlane {
        var (signals, before) = (sigset_t(), sigset_t())
        sigemptyset(&signals)
        sigaddset(&signals, SIGUSR2)
        pthread_sigmask(SIG_UNBLOCK, &signals, &before)
        defer { pthread_sigmask(SIG_SETMASK, &before, nil) }
        return try TestPlane([server.route]) { change(&$0.timeouts) }
    }

    /// - Parameter late: what comes during the stall.
    private func status(
        _ plane: TestPlane, _ first: String, late: (Wire) -> Void, until isThere: () -> Bool
    ) throws -> Int {
        var status = 0
        // Retry until the stall begins before the deadline, since this thread may stall too.
        let isShown = try eventually {
            let begun = System.bootNanoseconds()
            let wire = try plane.connect()
            try wire.send(first)
            let isReady = eventually(isThere)
            #expect(isReady)
            var isEarly = false
            try stall(plane) {
                isEarly = elapsedMs(since: begun) < Self.timeoutMs - 50
                late(wire)
                usleep(UInt32(Self.timeoutMs + 50) * 1_000)
            }
            status = (try? wire.readMessage().status) ?? 0
            return isEarly
        }
        #expect(isShown)
        return status
    }

    @Test("the rest of a head that arrives during a stall doesn't time out") func head() throws {
        let server = try TestServer.saying("hello")
        let plane = try plane(server) { $0.requestMs = Self.timeoutMs }
        var accepted = 0
        let status = try status(plane, "GET / HTTP/1.1\r\n") {
            try? $0.send("Host: a\r\n\r\n")
            accepted = plane.plane.metrics[.accepted]
        } until: {
            plane.plane.metrics[.accepted] > accepted
        }
        #expect(status == 200)
    }

    @Test("a response that arrives during a stall doesn't time out") func answer() throws {
        let latch = Atomic(0)
        let server = try TestServer { wire, number, log in
            log.record(try wire.readMessage())
            while latch.load(ordering: .relaxed) < number { usleep(1_000) }
            try wire.send("HTTP/1.1 200 OK\r\nContent-Length: 2\r\nConnection: close\r\n\r\nok")
        }
        let plane = try plane(server) { $0.serverMs = Self.timeoutMs }
        let status = try status(plane, "GET / HTTP/1.1\r\nHost: a\r\n\r\n") { _ in
            latch.store(server.connections, ordering: .relaxed)
        } until: {
            server.requests.count > latch.load(ordering: .relaxed)
        }
        #expect(status == 200)
    }

    @Test("ready events are handled before timeouts, over any number of polls, and no deadline is deferred forever")
    func seen() {
        var seen = SeenTime(nowMs: 100)
        #expect(seen.ms == 100)
        seen.took(3, askedMs: 200, isAll: true, most: 600)
        #expect(seen.ms == 200)
        for (askedMs, ms) in [(300, 200), (310, 200), (320, 300), (330, 300), (340, 300), (350, 330)]
            as [(UInt64, UInt64)]
        {
            seen.took(256, askedMs: askedMs, isAll: false, most: 600)
            #expect(seen.ms == ms, "\(askedMs)")
        }
        seen.took(256, askedMs: 360, isAll: false, most: 600)
        seen.took(0, askedMs: 370, isAll: true, most: 600)
        #expect(seen.ms == 370)
        seen.took(256, askedMs: 380, isAll: false, most: 600)
        #expect(seen.ms == 370)
    }
}
