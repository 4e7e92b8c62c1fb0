// SavedAlerts: the file `open-alerts` in the data directory, without which a restart would lose the message that a problem
// is over. Pure.
//
// The files of versions up to 0.2.1660 end before the identities, and those up to 0.2.1881 before the time of the last message.

import Gossip
import NodeStatus

package struct SavedAlerts: Sendable, Equatable {
    package static let bytesMax = 16 << 20
    private static let format: UInt64 = 1
    private static let latestMs: UInt64 = 1 << 47

    /// A problem whose end has yet to be delivered.
    struct Open: Sendable, Hashable {
        var key: RecentProblems.Key
        var headline: String
        var sinceMs: Int64?
    }

    var open: Set<Open> = []
    /// Those that weren't delivered.
    var failovers: Set<String> = []
    /// By `AlertDestination.bit`: the destination has got the last message, and lacks no failover.
    var upToDate: UInt64 = 0
    /// When the last message was sent, in milliseconds since 1970. Of several destinations, the earliest counts.
    var sentAtMs: Int64?

    package static let empty = SavedAlerts()

    package var bytes: [UInt8] {
        let open = Array(open)
        var writer = ByteWriter()
        writer.varint(Self.format)
        writer.list(open) { writer, open in
            writer.string(open.headline)
            writer.string(open.key.part)
            writer.flag(open.key.isOutage)
        }
        writer.flag(self != .empty)
        for texts in [[], Array(failovers)] { writer.list(texts) { $0.string($1) } }
        for problem in open {
            for text in [problem.key.id.kind.name, problem.key.id.node, problem.key.id.subject] { writer.string(text) }
            writer.varint(UInt64(clamping: problem.sinceMs ?? 0))
            writer.string(problem.headline)
        }
        writer.varint(upToDate)
        writer.varint(UInt64(clamping: sentAtMs ?? 0))
        return writer.bytes
    }
}

extension SavedAlerts {
    /// A damaged file counts as empty: problems that still last open again. Later versions may append to the format.
    package init(_ bytes: [UInt8]) {
        func text(_ reader: inout ByteReader) -> String { reader.string(limit: Self.bytesMax) }
        func time(_ reader: inout ByteReader) -> Int64? {
            let ms = Int64(clamping: min(reader.varint(), Self.latestMs))
            return ms > 0 ? ms : nil
        }
        self.init()
        var reader = ByteReader(bytes)
        guard reader.varint() == Self.format else { return }
        var problems = reader.list { Open(formerHeadline: text(&$0), part: text(&$0), isOutage: $0.flag()) }
        let owesMessage = reader.flag()
        let resolved = reader.list { Open(formerHeadline: text(&$0)) }
        failovers = Set(reader.list(text))
        let hasIDs = reader.remaining > 0
        for index in problems.indices where hasIDs {
            problems[index].key.id = Problem.ID(
                Problem.Kind(name: text(&reader)), node: text(&reader), of: text(&reader))
            problems[index].sinceMs = time(&reader)
            problems[index].headline = text(&reader)
        }
        if reader.remaining > 0 { upToDate = reader.varint() }
        if reader.remaining > 0 { sentAtMs = time(&reader) }
        open = Set(problems).union(resolved)
        if reader.failed || !owesMessage { self = .empty }
    }
}

extension SavedAlerts.Open {
    /// Words of the saved headlines that change while their problem lasts.
    private static let marks: [(words: String, kind: Problem.Kind)] = [
        (" isn't used here", .revisionUnused), (" no longer use", .revisionDrift),
        ("the DNS credentials of ", .dnsCredentialsDiffer), ("this new cluster waits for ", .foundersAwaited),
        ("certificate orders are on hold until ", .ordersOnHold),
    ]

    fileprivate init(formerHeadline headline: String, part: String = "", isOutage: Bool = false) {
        let id = Self.marks.first { headline.contains($0.words) }.map { Problem.ID($0.kind) }
        let key = RecentProblems.Key(id: id ?? Problem.ID(.other, of: headline), part: part, isOutage: isOutage)
        self.init(key: key, headline: headline)
    }
}

extension Problem {
    /// The identity that this problem has if it was saved without its kind.
    var formerID: ID {
        ID(.other, of: id.kind == .backendFails ? "clients of backend \(id.subject) aren't served" : what)
    }
}
