// SyslogSender: sends lines to a syslog receiver from its own thread, so that callers never block.

import Glibc

public final class SyslogSender: Sendable {
    private struct Line {
        let text: String
        let severity: SyslogSeverity
        let name: String
    }

    private struct Shared {
        var lines: [Line] = []
        var dropped = 0
        var stops = false
        var thread: BackgroundThread?
    }

    /// The most queued lines. Further lines are dropped.
    private static let waitingMax = 1_000
    /// The timeout for sending one message, in milliseconds.
    private static let retryMs: Int32 = 1_000

    private let target: LogTarget
    private let options: SyslogOptions
    private let shared: SignaledState<Shared>

    /// - Throws: if the thread or its eventfd cannot be created.
    public init(_ receiver: SyslogReceiver, _ options: SyslogOptions) throws(SystemError) {
        target = .syslog(receiver)
        self.options = options
        shared = try SignaledState(Shared())
        let thread = try BackgroundThread(name: "syslog") { [self] in run() }
        shared.withLock { $0.thread = thread }
    }

    /// - Parameter name: the syslog message ID, a single word.
    public func send(_ text: String, _ severity: SyslogSeverity, name: String) {
        let isQueued = shared.withLock { shared in
            guard shared.lines.count < Self.waitingMax else {
                shared.dropped += 1
                return false
            }
            shared.lines.append(Line(text: text, severity: severity, name: name))
            return true
        }
        if isQueued { shared.signal() }
    }

    /// The number of lines that were not delivered.
    public var dropped: Int { shared.withLock { $0.dropped } }

    /// Stops the thread after it has sent the queued lines.
    /// - Parameter waits: block until the thread has ended, which can take seconds if the receiver does not respond.
    public func stop(waits: Bool) {
        let thread = shared.post { shared in
            shared.stops = true
            return shared.thread.take()
        }
        if waits { thread?.join() }
    }

    private func run() {
        System.blockBrokenPipes()
        var output = LogOutput()
        while true {
            let (lines, stops) = shared.take { shared in
                defer { shared.lines = [] }
                return (shared.lines, shared.stops)
            }
            if !lines.isEmpty, !output.isOpen { try? output.open(target, options) }
            var lost = 0
            for line in lines {
                guard output.isOpen else {
                    lost += 1
                    continue
                }
                let timeout = LogOutput.Wait(wake: -1, ms: Self.retryMs) { true }
                lost +=
                    output.write(Array("\(line.text)\n".utf8), timeout: timeout, line.severity, name: line.name).lost
            }
            if lost > 0 { shared.withLock { $0.dropped += lost } }
            if stops { return }
            shared.wait()
        }
    }
}
