// Timeline: the rows of `triad events` and of the status page, one for each happening in the cluster. Pure. The files
// beside this one derive them from the events of all nodes: see DESIGN.md.

import NodeConfiguration
package import NodeSupport
import Proxy

package struct Timeline: Sendable, Equatable {
    package static let lifetimeMs: Int64 = 30 * 86_400_000

    package struct Row: Sendable, Equatable {
        /// The names are a public interface: add, never rename.
        package enum Kind: String, Sendable, CaseIterable {
            case failover, handover, start, outage, change, deploy, flapping
            case nodeDown = "node-down"
            case nodeUp = "node-up"
            case serverDown = "server-down"
            case serverUp = "server-up"
        }

        package var kind: Kind
        /// Milliseconds since 1970. The end is `Int64.max` while the happening lasts.
        package var atMs: Int64
        package var endMs: Int64
        /// For a move of the VIP, what follows the two owners.
        package var text: String
        /// Empty for a row that concerns all backends.
        package var backend = ""
        /// The former and the new owner of the VIP.
        package var from: String?
        package var to: String?
        package var reason: Reason?
        package var durationMs: Int64?
        package var failures: UInt64?
        var note = ""
        /// A running owner lost the VIP for a moment, and took it again.
        var isLapse = false
        /// The rows that this one stands for, if it sums up repetitions.
        var occurrences: [Row] = []

        package init(_ kind: Kind, _ text: String, atMs: Int64) {
            self.kind = kind
            self.text = text
            self.atMs = atMs
            endMs = atMs
        }

        /// The owners, if the VIP has gone from one node to another.
        package var move: (from: String, to: String)? {
            guard let from, let to, from != to else { return nil }
            return (from, to)
        }

        /// A fault took the VIP from its owner. The kind doesn't tell: the restart of a single node is a planned `outage`.
        package var isUnplanned: Bool { from != nil && kind != .handover && reason?.isPlanned != true }

        /// A move is dated by the VIP's arrival, but also covers the time without an owner.
        var startMs: Int64 { move == nil ? atMs : atMs - (durationMs ?? 0) }

        package var details: String { move.map { "\($0.from) → \($0.to), \(text)" } ?? text }
    }

    /// A period that has only so many of a row's occurrences shows them one by one.
    private static let unfoldedMax = 12

    /// Oldest first.
    private let rows: [Row]
    /// The control thread reads it for each status, so it must not search.
    private let latestMove: Row?
    /// The latest time that a node's process ended.
    private let latestEnd: Row?
    private var crashLoops: [CrashLoop] = []
    /// Set for anonymous readers. Only the rows that are read get redacted, because there may be thousands.
    var isRedacted = false
    /// Older rows are hidden.
    package var expiryMs: Int64 = 0

    package init(rows: [Row] = []) {
        self.rows = rows
        latestMove = rows.last { $0.from != nil && !$0.isLapse }
        latestEnd = rows.last { ($0.kind == .nodeDown || $0.kind == .flapping) && $0.reason?.endsProcess == true }
    }

    /// - Parameter events: those of all nodes, oldest first.
    package init(_ events: [KeptEvent]) {
        let all = Self.presence(events) + Self.changes(events) + Self.outages(events) + Self.moves(events)
        self.init(rows: all.sorted { $0.atMs < $1.atMs })
        crashLoops = CrashLoop.all(in: events)
    }

    package func crashLoop(of node: String, atMs: Int64) -> CrashLoop? {
        crashLoops.first { $0.node == node && $0.lasts(atMs: atMs) }
    }

    /// The latest rows that overlap a period, oldest first.
    package func rows(sinceMs: Int64 = 0, untilMs: Int64 = .max, limit: Int = .max) -> [Row] {
        func isWithin(_ row: Row) -> Bool { row.endMs >= max(sinceMs, expiryMs) && row.startMs <= untilMs }
        let found = rows.filter(isWithin).flatMap { row in
            let within = row.occurrences.filter(isWithin)
            let isFewer = within.count < row.occurrences.count && within.count <= Self.unfoldedMax
            return isFewer ? within : [row]
        }
        return found.sorted { $0.atMs < $1.atMs }.suffix(limit).map(shown)
    }

    package var lastMove: Row? { latestMove.flatMap { $0.endMs >= expiryMs ? shown($0) : nil } }

    /// For a cluster of one node: its start as a move to itself, if its previous run has ended.
    package func recovery(of node: String, atMs: Int64) -> Row? {
        guard let end = latestEnd, end.atMs <= atMs else { return nil }
        // The text of a series has its own times.
        let time = end.occurrences.isEmpty ? " at \(StatusText.date(end.atMs)) UTC, and came back" : ""
        var row = Row(.outage, shown(end).text + time, atMs: atMs)
        row.from = node
        row.to = node
        row.reason = end.reason
        return row
    }

    private func shown(_ row: Row) -> Row {
        var shown = row
        let text = isRedacted ? WireText.redacted(row.text) : row.text + row.note
        shown.text = text.replacing("\n", with: "; ").printable
        shown.note = ""
        return shown
    }

    /// The response of `/timeline`.
    /// - Parameter problems: why the timeline may be incomplete.
    package func json(sinceMs: Int64, untilMs: Int64 = .max, problems: [String]) -> [UInt8] {
        var writer = JSONWriter()
        writer.object { writer in
            writer.array("events") { writer in
                for row in rows(sinceMs: sinceMs, untilMs: untilMs) { row.write(to: &writer) }
            }
            writer.array("problems") { writer in for text in problems { writer.element(text) } }
        }
        return writer.bytes
    }
}

extension Timeline.Row {
    func write(as name: String? = nil, to writer: inout JSONWriter) {
        writer.object(name) { writer in
            writer.field("at", WallTime.text(ms: atMs))
            writer.field("kind", kind.rawValue)
            writer.field("text", details)
            writer.field("from", from?.printable)
            writer.field("to", to?.printable)
            writer.field("reason", reason?.rawValue)
            writer.field("durationMs", durationMs)
            writer.field("backend", backend.isEmpty ? nil : backend.printable)
            writer.field("failedRequests", failures)
            writer.field("lastAt", occurrences.last.map { WallTime.text(ms: $0.atMs) })
        }
    }

    /// A row for display: its text is complete. nil if the value is no row, or of a kind that only a later version has.
    package init?(_ json: JSONValue) {
        guard let kind = json["kind"].text.flatMap(Kind.init), let atMs = WallTime.ms(json["at"].text ?? "") else {
            return nil
        }
        self.init(kind, json["text"].text ?? "", atMs: atMs)
    }
}

extension StatusText {
    static func age(_ milliseconds: Int64) -> String { age(Int(clamping: milliseconds)) }
}
