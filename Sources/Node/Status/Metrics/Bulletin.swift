// Bulletin: a datagram in which a node reports its metrics and events, so that every node's status shows the whole
// cluster. Bulletins are never retransmitted on request: a lost one only makes the metrics older.
//
// A bulletin is sealed like any gossip datagram but never reaches the consensus core, because no `Message` has its
// first byte. Each is self-contained. A node sends at most `Limit.datagramsPerSecond` to each peer. With more servers
// than fit, each server is reported less often, and the displayed age grows.

package import Gossip
import Proxy

/// The metrics of one node or server. A value's index defines its meaning, and later versions only append. Values from
/// other nodes are clamped to `RowField.limit`.
package struct MetricRow: Equatable, Sendable {
    /// A server's name, or empty for the node as a whole.
    package var name: String
    var values: [UInt64]

    subscript(rowIndex: Int) -> UInt64 { rowIndex < values.count ? values[rowIndex] : 0 }
}

/// An event of another node's log.
package struct PeerEvent: Equatable, Sendable {
    /// Numbers the events of the sending process, from 1.
    var sequence: UInt64
    var atMs: UInt64
    var kind: String
    var text: String

    package init(sequence: UInt64, atMs: UInt64, kind: String, text: String) {
        self.sequence = sequence
        self.atMs = atMs
        self.kind = kind
        self.text = text
    }
}

/// A message that shares TLS session ticket keys between nodes: see `TicketSharing`.
package struct TicketMessage: Equatable, Sendable {
    package var publicKey: [UInt8]
    /// The ticket keys, encrypted for the recipient; empty if the note carries none.
    package var sealed: [UInt8]

    package init(publicKey: [UInt8], sealed: [UInt8] = []) { (self.publicKey, self.sealed) = (publicKey, sealed) }
}

package enum Bulletin: Equatable, Sendable {
    case metrics([MetricRow])
    /// Addressed to a single node.
    case tickets(TicketMessage)
    /// The latest events, oldest first. They are repeated, so that a lost datagram loses no event.
    case events([PeerEvent])
    /// One of the `count` parts of the list of problems that only the sender can see.
    case problems([Problem], part: Int, count: Int)
    case probes(ProbeReport)
    case paths(PathReport)
    /// The results of the sender's leadership checks.
    case checks([CheckReport])
    /// The sender's health checks of the servers that the nodes disagree about.
    case results([CheckResults])
    /// The sender's use of watched servers.
    case usage([UsageReport])
    /// The sender's connections. Unlike other bulletins, these are acknowledged and paced: see `FlowSender`.
    case flows(FlowMessage)
    /// An encoded `MirrorMessage`. The thread that replicates the kernel's flows decodes it.
    case mirror([UInt8])
    /// New records of the journal with this code, in `JournalFormat`.
    case journal(UInt8, [UInt8])

    enum Limit {
        static let datagramsPerSecond = 16
        static let bytes = Envelope.payloadBytesMax
        static let nameBytes = 2 &* Limits.nameBytesMax + 1
        static let values = 64
        static let kindBytes = 32
        static let textBytes = 300
        static let problemBytes = 700
        static let subjectBytes = 200
        static let problemParts = 8
        static let sealedBytes = 512
    }

    private static let metricsByte: UInt8 = 0x80
    private static let eventsByte: UInt8 = 0x81
    private static let ticketsByte: UInt8 = 0x82
    private static let probesByte: UInt8 = 0x85
    private static let flowsByte: UInt8 = 0x88
    private static let mirrorByte: UInt8 = 0x89
    private static let checksByte: UInt8 = 0x8a
    private static let usageByte: UInt8 = 0x8b
    private static let pathsByte: UInt8 = 0x8c
    private static let journalByte: UInt8 = 0x8d
    private static let problemsByte: UInt8 = 0x8e
    private static let resultsByte: UInt8 = 0x8f

    /// nil when the bytes aren't exactly one well-formed bulletin.
    package static func decode(_ bytes: [UInt8]) -> Bulletin? {
        var reader = ByteReader(bytes)
        let kind = reader.byte()
        var bulletin: Bulletin?
        if kind == metricsByte { bulletin = .metrics(reader.rows { MetricRow(from: &$0) }) }
        if kind == eventsByte { bulletin = .events(reader.rows { PeerEvent(from: &$0) }) }
        if kind == probesByte { bulletin = .probes(ProbeReport(from: &reader)) }
        if kind == pathsByte { bulletin = .paths(PathReport(from: &reader)) }
        if kind == checksByte { bulletin = .checks(reader.rows { CheckReport(from: &$0) }) }
        if kind == resultsByte { bulletin = .results(reader.rows { CheckResults(from: &$0) }) }
        if kind == usageByte { bulletin = .usage(UsageReport.reports(from: reader.rows { UsageReport(from: &$0) })) }
        if kind == flowsByte { bulletin = .flows(FlowMessage(from: &reader)) }
        if kind == mirrorByte { bulletin = .mirror(reader.raw(reader.remaining)) }
        if kind == journalByte { bulletin = .journal(reader.byte(), reader.raw(reader.remaining)) }
        if kind == problemsByte {
            let (part, count) = (reader.count(limit: Limit.problemParts), reader.count(limit: Limit.problemParts))
            bulletin = .problems(reader.rows { Problem(from: &$0) }, part: part, count: count)
        }
        if kind == ticketsByte {
            let publicKey = reader.raw(KeyExchange.keyBytes)
            bulletin = .tickets(TicketMessage(publicKey: publicKey, sealed: reader.block(limit: Limit.sealedBytes)))
        }
        return reader.finished ? bulletin : nil
    }

    package func encode() -> [UInt8] {
        switch self {
        case .metrics(let rows): Self.metricsByte.followed(by: rows.map(\.bytes))
        case .tickets(let message):
            Self.ticketsByte.followed(by: [message.publicKey, ByteWriter.block(message.sealed)])
        case .events(let items): Self.eventsByte.followed(by: items.map(\.bytes))
        case .probes(let report): Self.probesByte.followed(by: [report.bytes])
        case .paths(let report): Self.pathsByte.followed(by: [report.bytes])
        case .checks(let reports):
            Self.checksByte.followed(by: reports.map { $0.bytes(limit: (Limit.bytes - 1) / reports.count) })
        case .results(let results): Self.resultsByte.followed(by: results.map(\.bytes))
        case .usage(let reports): Self.usageByte.followed(by: reports.map(\.bytes))
        case .flows(let message): Self.flowsByte.followed(by: [message.bytes])
        case .mirror(let bytes): Self.mirrorByte.followed(by: [bytes])
        case .journal(let code, let bytes): Self.journalByte.followed(by: [[code], bytes])
        case .problems(let problems, let part, let count):
            Self.problemsByte.followed(by: [
                [UInt8(clamping: part), UInt8(clamping: count)], problems.flatMap(\.bytes),
            ])
        }
    }

    /// Encodes the rows from `start` on, wrapping around, until one second's datagrams are full or every row is
    /// included.
    /// - Returns: the datagrams' payloads, and how many rows they hold.
    static func metrics(of rows: [MetricRow], from start: Int) -> (payloads: [[UInt8]], count: Int) {
        var payloads: [[UInt8]] = []
        var payload = [metricsByte]
        var count = 0
        while count < rows.count {
            let bytes = rows[(start &+ count) % rows.count].bytes
            if payload.count &+ bytes.count > Limit.bytes {
                payloads.append(payload)
                payload = [metricsByte]
                if payloads.count == Limit.datagramsPerSecond { return (payloads, count) }
            }
            payload.append(contentsOf: bytes)
            count += 1
        }
        if payload.count > 1 { payloads.append(payload) }
        return (payloads, count)
    }

    /// Splits a list of problems into datagrams. An empty list gives one datagram, which ends the earlier problems.
    package static func parts(of problems: [Problem]) -> [Bulletin] {
        var parts: [[Problem]] = [[]]
        var room = Limit.bytes - 3
        for problem in problems {
            let size = problem.bytes.count
            if size > room {
                if parts.count == Limit.problemParts - 1 {
                    let text = "this node has more problems than are listed here: see its status"
                    parts.append([Problem(.notice, .listShortened, node: Problem.thisNode, text)])
                    break
                }
                parts.append([])
                room = Limit.bytes - 3
            }
            parts[parts.count - 1].append(problem)
            room &-= size
        }
        return parts.enumerated().map { .problems($1, part: $0, count: parts.count) }
    }

    /// The latest items that fit one datagram; nil when there are none.
    package static func events(latestOf items: [PeerEvent]) -> [UInt8]? {
        var room = Limit.bytes - 1
        var fitting: [[UInt8]] = []
        for item in items.reversed() {
            let bytes = item.bytes
            room &-= bytes.count
            if room < 0 { break }
            fitting.append(bytes)
        }
        return fitting.isEmpty ? nil : eventsByte.followed(by: fitting.reversed())
    }
}

extension ByteWriter {
    fileprivate static func text(_ text: String) -> [UInt8] {
        var writer = ByteWriter(reserving: text.utf8.count + 2)
        writer.string(text)
        return writer.bytes
    }

    fileprivate static func block(_ bytes: [UInt8]) -> [UInt8] {
        var writer = ByteWriter(reserving: bytes.count + 2)
        writer.block(bytes)
        return writer.bytes
    }
}

extension UInt8 {
    fileprivate func followed(by parts: [[UInt8]]) -> [UInt8] {
        parts.reduce(into: [self]) { $0.append(contentsOf: $1) }
    }
}

extension ByteReader {
    /// Reads rows up to the end of the input. The datagram's size bounds their number.
    fileprivate mutating func rows<Row>(_ read: (inout ByteReader) -> Row) -> [Row] {
        var rows: [Row] = []
        while remaining > 0, !failed { rows.append(read(&self)) }
        return rows
    }
}

extension MetricRow {
    fileprivate var bytes: [UInt8] {
        var writer = ByteWriter(reserving: 64)
        writer.string(name)
        // Trailing zeros are omitted: most of a histogram is empty.
        let count = min(values.lastIndex { $0 != 0 }.map { $0 + 1 } ?? 0, Bulletin.Limit.values)
        writer.varint(count)
        for value in values.prefix(count) { writer.varint(value) }
        return writer.bytes
    }

    fileprivate init(from reader: inout ByteReader) {
        name = reader.string(limit: Bulletin.Limit.nameBytes)
        let count = reader.count(limit: Bulletin.Limit.values)
        values = []
        let limit = name.isEmpty ? NodeField.limit : ServerField.limit
        while values.count < count, !reader.failed { values.append(min(reader.ordinal(), limit(values.count))) }
    }
}

extension Problem {
    /// The order is the wire format. A level that only a later version knows is read as a warning.
    private static let levels: [Level] = [.warning, .outage, .notice]

    fileprivate var bytes: [UInt8] {
        var writer = ByteWriter()
        writer.byte(UInt8(clamping: Self.levels.firstIndex(of: level) ?? 0))
        writer.string(String(text.cut(toBytes: Bulletin.Limit.problemBytes)))
        writer.string(id.kind.name)
        writer.string(String(id.node.cut(toBytes: Limits.nameBytesMax)))
        writer.string(String(id.subject.cut(toBytes: Bulletin.Limit.subjectBytes)))
        return writer.bytes
    }

    fileprivate init(from reader: inout ByteReader) {
        let level = Self.levels.dropFirst(Int(clamping: reader.byte())).first ?? .warning
        let text = reader.string(limit: Bulletin.Limit.problemBytes)
        let kind = Kind(name: reader.string(limit: Bulletin.Limit.kindBytes))
        let node = reader.string(limit: Limits.nameBytesMax)
        self.init(level, kind, node: node, of: reader.string(limit: Bulletin.Limit.subjectBytes), text)
        // Keeps the kinds of a later version apart.
        if kind == .other { id.subject = what }
    }
}

extension PeerEvent {
    fileprivate var bytes: [UInt8] {
        var writer = ByteWriter(reserving: 96)
        writer.varint(sequence)
        writer.varint(atMs)
        writer.string(String(kind.cut(toBytes: Bulletin.Limit.kindBytes)))
        writer.string(String(text.cut(toBytes: Bulletin.Limit.textBytes)))
        return writer.bytes
    }

    /// The end of the year 9999.
    private static let latestMs: UInt64 = 253_402_300_799_999

    fileprivate init(from reader: inout ByteReader) {
        sequence = reader.ordinal()
        atMs = min(reader.ordinal(), Self.latestMs)
        kind = reader.string(limit: Bulletin.Limit.kindBytes)
        text = reader.string(limit: Bulletin.Limit.textBytes)
    }
}
