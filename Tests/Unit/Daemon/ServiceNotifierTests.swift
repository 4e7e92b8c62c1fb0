// ServiceNotifierTests: what a node sends to systemd on NOTIFY_SOCKET, a real datagram socket.

import CLinux
import Glibc
import Gossip
import Proxy
import Testing

@testable import NodeDaemon
@testable import NodeDemo

/// The receiving end of sd_notify.
final class NotifySocket {
    let path: String
    private let descriptor: Int32
    private(set) var heard: [String] = []

    init(_ path: String) throws {
        self.path = path
        descriptor = socket(AF_UNIX, Int32(SOCK_DGRAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
        var address = sockaddr_un()
        address.sun_family = sa_family_t(AF_UNIX)
        withUnsafeMutableBytes(of: &address.sun_path) { $0.copyBytes(from: path.utf8) }
        let code = withUnsafePointer(to: &address) {
            $0.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                bind(descriptor, $0, socklen_t(MemoryLayout<sockaddr_un>.size))
            }
        }
        try #require(code == 0)
    }

    deinit {
        close(descriptor)
        unlink(path)
    }

    /// The next message; nil when none comes in time.
    func next(withinMs: Int32) -> String? {
        guard LabSystem.isReadable(descriptor, withinMs: withinMs) else { return nil }
        var bytes = [UInt8](repeating: 0, count: 4096)
        let count = recv(descriptor, &bytes, bytes.count, 0)
        guard count > 0 else { return nil }
        let message = String(decoding: bytes[..<count], as: UTF8.self)
        heard.append(message)
        return message
    }

    /// Reads until a message begins with `start`.
    func wait(for start: String, seconds: Double = 20) throws -> String {
        let deadline = System.bootNanoseconds() + UInt64(seconds * 1e9)
        while System.bootNanoseconds() < deadline {
            if let message = next(withinMs: 100), message.hasPrefix(start) { return message }
        }
        throw LabError("\(start) was never said; heard: \(heard)")
    }
}

@Suite("ServiceNotifier") struct ServiceNotifierTests {
    private static let start = Instant(nanoseconds: 1_000_000_000)

    private func socket() throws -> NotifySocket {
        try NotifySocket("/tmp/triad-notify-\(getpid())-\(UInt32.random(in: 0 ... .max))")
    }

    @Test func saysWhatHappens() throws {
        let socket = try socket()
        var notifier = ServiceNotifier(environment: { $0 == "NOTIFY_SOCKET" ? socket.path : nil }, now: Self.start)
        notifier.ready()
        notifier.sendStatus("leads")
        notifier.sendStatus("leads")
        notifier.reloading()
        notifier.stopping(within: .seconds(7))
        #expect(socket.next(withinMs: 1000) == "READY=1")
        #expect(socket.next(withinMs: 1000) == "STATUS=leads")
        #expect(socket.next(withinMs: 1000)?.hasPrefix("RELOADING=1\nMONOTONIC_USEC=") == true)
        #expect(socket.next(withinMs: 1000) == "STOPPING=1\nEXTEND_TIMEOUT_USEC=7000000")
        #expect(notifier.deadline == nil, "no watchdog was asked for")
    }

    @Test func signsOfLifeOnlyWhileHealthy() throws {
        let socket = try socket()
        let variables = ["NOTIFY_SOCKET": socket.path, "WATCHDOG_USEC": "3000000", "WATCHDOG_PID": "77"]
        var notifier = ServiceNotifier(environment: { variables[$0] }, process: 77, now: Self.start)
        #expect(notifier.watchdogInterval == .seconds(1))
        notifier.tick(now: Self.start, isHealthy: true)
        #expect(socket.next(withinMs: 1000) == "WATCHDOG=1")
        notifier.tick(now: Self.start.advanced(by: .milliseconds(500)), isHealthy: true)
        notifier.tick(now: Self.start.advanced(by: .seconds(1)), isHealthy: false)
        #expect(socket.next(withinMs: 0) == nil, "too early, then not healthy")
        let next = try #require(notifier.deadline)
        #expect(next == Self.start.advanced(by: .seconds(2)))
        notifier.tick(now: next, isHealthy: true)
        #expect(socket.next(withinMs: 1000) == "WATCHDOG=1")
    }

    @Test func aWatchdogForAnotherProcess() throws {
        let socket = try socket()
        let variables = ["NOTIFY_SOCKET": socket.path, "WATCHDOG_USEC": "3000000", "WATCHDOG_PID": "76"]
        let notifier = ServiceNotifier(environment: { variables[$0] }, process: 77, now: Self.start)
        #expect(notifier.watchdogInterval == nil)
    }

    @Test func aMessageIsResentIfTheQueueWasFull() throws {
        let socket = try socket()
        var notifier = ServiceNotifier(environment: { $0 == "NOTIFY_SOCKET" ? socket.path : nil }, now: Self.start)
        // The receiver's queue is some hundred messages long at most (net.unix.max_dgram_qlen).
        for number in 0..<2000 where notifier.deadline == nil { notifier.sendStatus("\(number)") }
        let waits = notifier.deadline
        notifier.ready()
        while socket.next(withinMs: 0) != nil {}
        notifier.tick(now: try #require(waits), isHealthy: true)
        var last: String?
        while let message = socket.next(withinMs: 100) { last = message }
        #expect(last == "READY=1")
        #expect(notifier.deadline == nil)
    }

    @Test(arguments: [nil, "", "relative", "/nonexistent/socket"]) func nobodyToTell(_ path: String?) {
        var notifier = ServiceNotifier(
            environment: { ["NOTIFY_SOCKET": path, "WATCHDOG_USEC": "3000000"][$0] ?? nil }, now: Self.start)
        notifier.ready()
        notifier.tick(now: Self.start, isHealthy: true)
        #expect(notifier.deadline == nil)
    }
}
