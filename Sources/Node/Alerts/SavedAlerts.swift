// SavedAlerts: the file `open-alerts` in the data directory, without which a restart would lose the message that a problem
// is over. Pure.

import Gossip

package struct SavedAlerts: Sendable, Equatable {
    package static let bytesMax = 16 << 20
    private static let format: UInt64 = 1

    var open: Set<OpenProblems.Key> = []
    var owesMessage = false
    /// The texts of the notes that weren't delivered.
    var resolved: Set<String> = []
    var failovers: Set<String> = []

    package static let empty = SavedAlerts()

    package var bytes: [UInt8] {
        var writer = ByteWriter()
        writer.varint(Self.format)
        writer.list(Array(open)) { writer, key in
            writer.string(key.what)
            writer.string(key.subject)
            writer.flag(key.isOutage)
        }
        writer.flag(owesMessage)
        for texts in [resolved, failovers] { writer.list(Array(texts)) { $0.string($1) } }
        return writer.bytes
    }

    func notes(at now: Instant) -> [AlertNote] {
        var notes = resolved.sorted().map { AlertNote(kind: .resolved, text: $0, at: now) }
        for text in failovers.sorted() { notes.append(AlertNote(kind: .failover, text: text, at: now, isOwn: true)) }
        return notes
    }
}

extension SavedAlerts {
    /// A damaged file counts as empty: problems that still last open again. Later versions may append to the format.
    package init(_ bytes: [UInt8]) {
        func text(_ reader: inout ByteReader) -> String { reader.string(limit: Self.bytesMax) }
        self.init()
        var reader = ByteReader(bytes)
        guard reader.varint() == Self.format else { return }
        open = Set(reader.list { OpenProblems.Key(what: text(&$0), subject: text(&$0), isOutage: $0.flag()) })
        owesMessage = reader.flag()
        resolved = Set(reader.list(text))
        failovers = Set(reader.list(text))
        if reader.failed { self = .empty }
    }
}
