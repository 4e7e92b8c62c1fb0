// EventLog: this node's events. It keeps the latest for the status, and writes each to stderr and to a syslog receiver.
// Control thread only. It never blocks: a line that stderr has no room for is dropped and counted.

import CLinux
import Glibc
import Gossip
import NodeConfiguration
import NodeStatus
import NodeSupport
import Proxy

struct EventLog {
    static let eventsMax = 200
    /// The limit on an event's text. Every status response repeats the events of all nodes.
    static let textBytesMax = 32 << 10
    /// An event older than this keeps its original time and isn't published.
    private static let oldMs: Int64 = 30_000
    /// The longest line that a pipe takes atomically (PIPE_BUF, less the journal's priority prefix).
    static let lineBytesMax = Int(PIPE_BUF) - 3

    let node: String
    private let clock: any NodeClock
    private let writeLine: (String) -> Bool
    /// Lines below its level aren't written.
    private var settings: Configuration.LogSection
    private var syslog: SyslogSender?
    /// Oldest first.
    private(set) var events: [StatusEvent] = []
    /// Events since the start.
    private var count: UInt64 = 0
    private var counted: [EventKind: UInt64] = [:]
    /// Lines that stderr had no room for.
    private(set) var linesDropped: UInt64 = 0

    init(node: String, _ settings: Configuration.LogSection, _ clock: any NodeClock, write: @escaping (String) -> Bool)
    {
        self.node = node
        self.settings = settings
        self.clock = clock
        writeLine = write
        openSyslog()
    }

    /// Applies reloaded settings.
    mutating func adopt(_ fresh: Configuration.LogSection) {
        let isOther = fresh.receiver != settings.receiver || fresh.syslog != settings.syslog
        settings = fresh
        if isOther || syslog == nil { openSyslog() }
    }

    private mutating func openSyslog() {
        syslog?.stop(waits: false)
        syslog = nil
        guard let receiver = settings.receiver else { return }
        do {
            syslog = try SyslogSender(receiver, settings.syslog)
        } catch {
            log(.error, "can't send events to syslog: \(error)")
        }
    }

    /// Waits until the last lines are sent to the syslog receiver or dropped.
    func finish() { syslog?.stop(waits: true) }

    /// Records and logs an event of the cluster core.
    mutating func record(_ note: LogEvent) -> StatusEvent? {
        add(
            EventKind(note.kind), note.text, about: note.subject, level: note.kind == .forced ? .error : .info,
            atMs: note.atMs)
    }

    /// - Parameter atMs: the original time of an event that happened while this node was down; 0: now.
    /// - Returns: the event, unless it is too old to trigger notifications.
    @discardableResult
    mutating func add(
        _ kind: EventKind, _ text: String, publicText: String? = nil, about subject: EventSubject? = nil,
        level: LogLevel = .info, atMs: Int64 = 0
    ) -> StatusEvent? {
        let text = Printable.lines(text)
        let kept = text.cut(toBytes: Self.textBytesMax)
        let now = clock.wallMs
        let isOld = atMs > 0 && atMs < now - Self.oldMs
        let event = StatusEvent(
            atMs: isOld ? atMs : now, node: node, kind: kind.rawValue,
            text: kept.endIndex == text.endIndex ? text : "\(kept) …", publicText: publicText, about: subject)
        events.append(event)
        count += 1
        counted[kind, default: 0] += 1
        if events.count > Self.eventsMax { events.removeFirst(events.count - Self.eventsMax) }
        write(event, level: level)
        return isOld ? nil : event
    }

    /// The number of events of each kind since the start.
    var counts: [EventCount] { EventKind.allCases.map { EventCount(kind: $0, count: counted[$0] ?? 0) } }

    /// The last `limit` events, numbered from 1, for the other nodes.
    func latest(_ limit: Int) -> [PeerEvent] {
        let latest = events.suffix(limit)
        return latest.enumerated().map { index, event in
            PeerEvent(
                sequence: count - UInt64(latest.count - 1 - index), atMs: UInt64(max(0, event.atMs)), kind: event.kind,
                text: event.text)
        }
    }

    /// Writes a log line that isn't an event.
    mutating func log(_ level: LogLevel, _ text: String) {
        let text = Printable.lines(text)
        write(StatusEvent(atMs: clock.wallMs, node: node, kind: level.rawValue, text: text), level: level)
    }

    private mutating func write(_ event: StatusEvent, level: LogLevel) {
        guard level >= settings.level else { return }
        let priority = Console.isJournal ? "<\(level.severity.rawValue)>" : ""
        for line in Self.lines(event, level: level, settings.format) where !writeLine(priority + line) {
            linesDropped += 1
        }
        let isText = settings.format == .text
        syslog?.send(
            isText ? Self.message(event) : String(Self.line(event, level: level, settings.format).dropLast()),
            level.severity, name: event.kind)
    }

    /// A line break may come from a file's name, and would let the rest pass for a line of its own.
    private static func message(_ event: StatusEvent) -> String {
        "\(event.node) \(event.kind): \(event.text.replacing("\n", with: "\\n"))"
    }

    /// One line, or as many as it takes for each to be no longer than `lineBytesMax`.
    static func lines(
        _ event: StatusEvent, level: LogLevel, _ format: Configuration.LogSection.Format
    ) -> [String] {
        let line = line(event, level: level, format)
        let excess = line.utf8.count - lineBytesMax
        let pieces = excess > 0 ? event.text.pieces(ofBytes: min(lineBytesMax, event.text.utf8.count) * 3 / 4) : []
        guard pieces.count > 1 else { return [line] }
        return pieces.flatMap { piece in
            var part = event
            part.text = String(piece)
            return lines(part, level: level, format)
        }
    }

    /// Formats a log line, including the newline. A line that isn't an event has its level as its kind.
    static func line(
        _ event: StatusEvent, level: LogLevel, _ format: Configuration.LogSection.Format
    ) -> String {
        switch format {
        case .text: return "\(WallTime.text(ms: event.atMs)) \(message(event))\n"
        case .json:
            var writer = JSONWriter(reserving: 256)
            writer.object { writer in
                writer.field("time", WallTime.text(ms: event.atMs))
                writer.field("level", level.rawValue)
                writer.field("node", event.node)
                writer.field("kind", event.kind)
                writer.field("text", event.text)
            }
            return String(decoding: writer.bytes, as: UTF8.self) + "\n"
        }
    }
}

extension LogLevel {
    var severity: SyslogSeverity {
        switch self {
        case .debug: .debug
        case .info: .info
        case .warning: .warning
        case .error: .error
        }
    }
}
