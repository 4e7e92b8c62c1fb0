// ServiceNotifier: notifies systemd (sd_notify(3)) that the process is ready, reloading or stopping, and sends a status
// line and watchdog pings (`WatchdogSec=`). Without NOTIFY_SOCKET it does nothing.
//
// The control thread's loop sends the pings, and only while the workers respond, so systemd kills and restarts a node
// that hangs. Control thread only; sending never blocks.

import CLinux
import Glibc
import Gossip
import NodeSupport
import Proxy

struct ServiceNotifier {
    enum Limit {
        /// The number of messages that are queued while the socket is full.
        static let pending = 8
        static let retry = Duration.milliseconds(100)
    }

    /// -1: there is no notification socket.
    private let descriptor: Int32
    /// The interval between watchdog pings; nil: the watchdog is off.
    let watchdogInterval: Duration?
    private var nextSign: Instant
    private var status = ""
    private var pending: [String] = []

    /// - Parameters:
    ///   - environment: NOTIFY_SOCKET, and WATCHDOG_USEC and WATCHDOG_PID.
    ///   - process: this process's id; a watchdog may be meant for another one.
    init(environment: (String) -> String? = { Environment.variable($0) }, process: Int32 = getpid(), now: Instant) {
        nextSign = now
        guard let path = environment("NOTIFY_SOCKET"), path.hasPrefix("/") || path.hasPrefix("@") else {
            descriptor = -1
            watchdogInterval = nil
            return
        }
        descriptor = clinux_connect_unix_datagram(path)
        let isMine = environment("WATCHDOG_PID").map { $0 == String(process) } ?? true
        let microseconds = environment("WATCHDOG_USEC").flatMap { Int64($0) }
        // Three pings per watchdog timeout.
        watchdogInterval = microseconds.flatMap { isMine && $0 > 0 ? .microseconds($0 / 3) : nil }
    }

    /// When `tick` has something to do; nil: never.
    var deadline: Instant? {
        guard descriptor >= 0, watchdogInterval != nil || !pending.isEmpty else { return nil }
        return nextSign
    }

    /// Call it when the node starts serving, and when a reload has finished or failed.
    mutating func ready() { say("READY=1") }

    mutating func reloading() {
        var now = timespec()
        clock_gettime(CLOCK_MONOTONIC, &now)
        say("RELOADING=1\nMONOTONIC_USEC=\(Int(now.tv_sec) * 1_000_000 + Int(now.tv_nsec) / 1000)")
    }

    /// - Parameter within: how long the stop may take; it extends systemd's timeout.
    mutating func stopping(within: Duration) {
        // Disable the restart after a crash: systemd is waiting for the process to exit.
        clinux_faults_finish()
        say("STOPPING=1\nEXTEND_TIMEOUT_USEC=\(Int(within.milliseconds) * 1000)")
    }

    /// Sends the line for `systemctl status`, if it changed.
    mutating func sendStatus(_ text: String) {
        guard text != status else { return }
        status = text
        say("STATUS=\(text)")
    }

    /// Sends queued messages and the watchdog ping when they are due.
    /// - Parameter isHealthy: false suppresses the ping.
    mutating func tick(now: Instant, isHealthy: Bool) {
        guard let deadline, now >= deadline else { return }
        nextSign = now.advanced(
            by: min(watchdogInterval ?? Limit.retry, pending.isEmpty ? .seconds(3600) : Limit.retry))
        let waiting = pending
        pending = []
        for message in waiting { say(message) }
        if watchdogInterval != nil, isHealthy { send("WATCHDOG=1") }
    }

    private mutating func say(_ message: String) {
        guard descriptor >= 0, !send(message), pending.count < Limit.pending else { return }
        pending.append(message)
    }

    /// False when the socket took nothing.
    @discardableResult
    private func send(_ message: String) -> Bool {
        let bytes = Array(message.utf8)
        return Glibc.send(descriptor, bytes, bytes.count, Int32(MSG_DONTWAIT) | Int32(MSG_NOSIGNAL))
            == bytes.count
    }
}
