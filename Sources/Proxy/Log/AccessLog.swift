// AccessLog: the thread that writes the access log, and the control thread's interface to it.
//
// Workers append records to their ring buffers (`LogRing`). This thread reads, formats and writes them. No other thread
// touches the log file, so a slow disk or an unread pipe loses lines but never delays a request. While the thread
// cannot keep up, the rings fill and workers drop and count records. Afterwards, one line reports how many are missing.
// Lines are also dropped if the file would fill a disk that the node needs. The thread reads the boot clock and the
// wall clock once per round, to convert the workers' timestamps.

import Glibc
import Synchronization

/// How requests are logged.
public struct AccessLogSettings: Sendable, Equatable {
    public var target: LogTarget
    public var style: LogStyle
    /// Targets are logged with their query.
    public var keepsQuery: Bool
    /// For a syslog receiver.
    public var syslog = SyslogOptions()
    /// A directory whose disk the log file must not fill; nil: none.
    public var sparedFolder: String?

    public init(target: LogTarget, style: LogStyle = .json, keepsQuery: Bool = true) {
        self.target = target
        self.style = style
        self.keepsQuery = keepsQuery
    }
}

/// Counts of written and dropped access log lines.
public struct AccessLogMetrics: Sendable, Equatable {
    public var written: UInt64 = 0
    /// Lines not written because a ring was full or the output failed.
    public var dropped: UInt64 = 0
    /// Why lines are being lost now; nil when none are.
    public var problem: String?

    public init() {}
}

final class AccessLog: Sendable {
    let rings: [LogRing]
    /// The eventfd that wakes the thread, for a worker's record or for a command from the control thread.
    var wake: Int32 { shared.descriptor }
    private let shared: SignaledState<Shared>
    /// Incremented with every command from the control thread.
    private let orders = Atomic<Int>(0)

    private struct Shared {
        var settings: AccessLogSettings?
        var names = LogNames()
        var reopens = false
        var stops = false
        var hasEnded = false
        var thread: BackgroundThread?
        var metrics = AccessLogMetrics()
        /// Records of the kernel's flows, and the number of those that didn't fit.
        var forwarded: [ForwardedRecord] = []
        var overflow = 0
    }

    private static let forwardedMax = 16_384
    /// The most records written from one ring before the thread checks for commands again.
    private static let recordsPerRound = 4_096
    /// How long the thread sleeps after writing, so that the next records are written as a batch.
    private static let dozeMs: Int32 = 20
    /// The interval between attempts to open the output.
    private static let retryMs: Int32 = 1_000
    /// How long shutdown waits for the last lines to be written.
    private static let lastLinesMs: Int32 = 1_000

    init(workers: Int) throws(SystemError) {
        shared = try SignaledState(Shared())
        rings = (0..<workers).map { _ in LogRing() }
    }

    // MARK: the control thread's side

    /// Starts the log thread unless it is already running.
    func begin() throws(SystemError) {
        guard shared.withLock({ $0.thread == nil }) else { return }
        let thread = try BackgroundThread(name: "access log") { [self] in run() }
        shared.withLock { $0.thread = thread }
    }

    /// Applies new settings; nil turns logging off. `begin` must be called before logging is turned on.
    func set(_ settings: AccessLogSettings?) {
        shared.withLock { $0.settings = settings }
        order()
    }

    var names: LogNames { shared.withLock { $0.names } }

    func setNames(_ names: LogNames) { shared.withLock { $0.names = names } }

    func add(_ records: [ForwardedRecord]) {
        shared.post { shared in
            guard shared.settings != nil else { return }
            let kept = records.prefix(Self.forwardedMax - shared.forwarded.count)
            shared.forwarded += kept
            shared.overflow += records.count - kept.count
        }
    }

    /// Reopens the file by name, after log rotation.
    func reopen() {
        shared.withLock { $0.reopens = true }
        order()
    }

    private func order() {
        orders.wrappingAdd(1, ordering: .sequentiallyConsistent)
        shared.signal()
    }

    var metrics: AccessLogMetrics {
        var metrics = shared.withLock { $0.metrics }
        metrics.dropped += UInt64(rings.reduce(0) { $0 + $1.dropped })
        return metrics
    }

    /// Writes the remaining records and stops the thread. If the thread is blocked on its reader, gives up after a
    /// second.
    func stop() {
        let thread = shared.withLock { shared in
            shared.stops = true
            return shared.thread
        }
        guard let thread else { return }
        order()
        for _ in 0..<Self.lastLinesMs {
            if shared.withLock({ $0.hasEnded }) { return thread.join() }
            usleep(1_000)
        }
    }

    // MARK: the thread

    /// The log thread's private state.
    private struct Work: ~Copyable {
        var settings: AccessLogSettings?
        var output = LogOutput()
        var format = LogFormat(style: .json)
        var text = [UInt8](repeating: 0, count: LogRecord.textBytesMax)
        /// The value of `orders` when commands were last processed.
        var orders = 0
        var written = 0
        /// Lines that weren't written although they were taken from a ring.
        var lost = 0
        /// The number of lost and dropped lines that the log itself has already reported.
        var reported = 0
        var problem: String?
        var isStopping = false
    }

    private func run() {
        var work = Work()
        System.blockBrokenPipes()
        while true {
            obey(&work)
            // Leave records in the rings until there are settings: workers may start logging before this thread has a
            // target.
            let drained = work.settings == nil && !work.isStopping ? 0 : drain(&work)
            publish(work)
            if work.isStopping, drained == 0 { break }
            if !work.isStopping, drained < Self.recordsPerRound { rest(work, afterRecords: drained) }
        }
        shared.withLock { $0.hasEnded = true }
    }

    /// Processes the control thread's commands.
    private func obey(_ work: inout Work) {
        work.orders = orders.load(ordering: .sequentiallyConsistent)
        let (settings, reopens, stops) = shared.take { shared in
            defer { shared.reopens = false }
            return (shared.settings, shared.reopens, shared.stops)
        }
        let isNew = settings != work.settings
        if isNew || reopens {
            // Write earlier records to the previous target.
            if work.settings != nil { _ = drain(&work) }
            let hasMoved =
                settings?.target != work.settings?.target || settings?.syslog != work.settings?.syslog
            work.settings = settings
            if let settings {
                if isNew { work.format = LogFormat(style: settings.style) }
                if hasMoved { work.output.close() }
                open(&work)
            } else {
                work.output.close()
                work.problem = nil
            }
        } else if settings != nil, !work.output.isOpen {
            open(&work)
        }
        work.isStopping = stops
    }

    private func open(_ work: inout Work) {
        guard let settings = work.settings else { return }
        let target = settings.target
        do {
            try work.output.open(target, settings.syslog, sparing: settings.sparedFolder)
            work.problem = nil
        } catch {
            work.problem = "\(Self.name(target)) can't be opened: \(System.explain(error.code))"
        }
    }

    private static func name(_ target: LogTarget) -> String {
        switch target {
        case .stderr: "stderr"
        case .stdout: "stdout"
        case .file(let path): path
        case .syslog(.local): SyslogReceiver.localPath
        case .syslog(.udp(let address)), .syslog(.tcp(let address)): "the syslog receiver \(address)"
        }
    }

    /// Writes up to `recordsPerRound` records from each ring. Returns the number of records read.
    private func drain(_ work: inout Work) -> Int {
        let (names, forwarded, overflow) = shared.withLock {
            ($0.names, exchange(&$0.forwarded, with: []), exchange(&$0.overflow, with: 0))
        }
        work.lost += overflow
        for record in forwarded {
            record.add(to: &work.format)
            if work.format.bytes.count > 1 << 16 { write(&work) }
        }
        let offset = System.wallMilliseconds() - Int64(System.bootNanoseconds() / 1_000_000)
        // Counted first: a ring may fill up and drop records while this round writes.
        let dropped = rings.reduce(0) { $0 + $1.dropped }
        var drained = 0
        for ring in rings {
            for _ in 0..<Self.recordsPerRound {
                guard let record = ring.popFirst(text: &work.text) else { break }
                drained += 1
                work.format.add(record, text: work.text, atMs: offset + Int64(record.startMs), names)
                if work.format.bytes.count > 1 << 16 { write(&work) }
            }
        }
        write(&work)
        // Report drops only after the records that preceded them.
        if drained < Self.recordsPerRound { reportDropped(&work, byRings: dropped, atMs: System.wallMilliseconds()) }
        return drained
    }

    private func write(_ work: inout Work) {
        guard !work.format.bytes.isEmpty else { return }
        defer { work.format.removeAll() }
        guard work.output.isOpen else {
            work.lost += work.format.bytes.count { $0 == Bytes.lf }
            return
        }
        guard work.output.hasRoom() else {
            work.lost += work.format.bytes.count { $0 == Bytes.lf }
            work.problem = work.settings.map {
                "\(Self.name($0.target)) is paused because the disk that it shares with \($0.sparedFolder ?? "") is almost full: free some space"
            }
            return
        }
        let known = work.orders
        let timeout = LogOutput.Wait(wake: wake, ms: work.isStopping ? Self.lastLinesMs / 4 : -1) { [self] in
            orders.load(ordering: .sequentiallyConsistent) == known
        }
        let outcome = work.output.write(work.format.bytes, timeout: timeout)
        work.written += outcome.written
        work.lost += outcome.lost
        if let code = outcome.code, let target = work.settings?.target {
            work.problem =
                code == 0
                ? "\(Self.name(target)) isn't being read"
                : "\(Self.name(target)) can't be written: \(System.explain(code))"
        } else {
            work.problem = nil
        }
    }

    /// Writes a line with the number of missing lines. Without traffic, this write also detects that the output works
    /// again.
    private func reportDropped(_ work: inout Work, byRings dropped: Int, atMs: Int64) {
        let missing = work.lost + dropped
        guard missing > work.reported, work.output.isOpen else { return }
        work.format.addDropped(missing - work.reported, atMs: atMs)
        let (written, lost) = (work.written, work.lost)
        write(&work)
        // The report itself does not count as a log line.
        (work.written, work.lost) = (written, lost)
        if work.problem == nil { work.reported = missing }
    }

    private func publish(_ work: borrowing Work) {
        let (written, lost, problem) = (work.written, work.lost, work.problem)
        shared.withLock {
            $0.metrics.written = UInt64(written)
            $0.metrics.dropped = UInt64(lost)
            $0.metrics.problem = problem
        }
    }

    private func rest(_ work: borrowing Work, afterRecords drained: Int) {
        let rest: LogRing.Rest = drained > 0 ? .dozing : .asleep
        for ring in rings { ring.announce(rest) }
        defer { for ring in rings { ring.announce(.awake) } }
        if rest == .asleep, work.settings != nil, rings.contains(where: { !$0.isEmpty }) { return }
        let isBroken = work.settings != nil && work.problem != nil
        shared.wait(timeoutMs: rest == .dozing ? Self.dozeMs : isBroken ? Self.retryMs : -1)
    }
}
