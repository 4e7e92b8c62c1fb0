// KeptEvent+Records: events and their authors as records of the journal. Pure.

import Gossip
import NodeConfiguration
import NodeStatus
import NodeStorage
import NodeSupport

extension KeptEvent {
    init?(_ record: Journal.Record) { self.init(payload: record.payload, node: record.origin, atMs: record.atMs) }

    /// The events of a journal, each with its author.
    static func all(in records: some Collection<Journal.Record>) -> [KeptEvent] {
        let authors = Dictionary(records.compactMap(\.authorship)) { first, _ in first }
        return records.compactMap { record in
            var event = KeptEvent(record)
            if let author = authors[record.key] { event?.note += ", by \(author)" }
            return event
        }
    }

    func record(key: String?, rank: UInt64 = 0) -> Journal.Record {
        Journal.Record(
            key: key ?? "\(node) \(atMs) \(kind.rawValue) \((subject.isEmpty ? text : subject).cut(toBytes: 200))",
            rank: rank, origin: node, atMs: atMs, groups: [family.rawValue, subject.isEmpty ? backend : subject],
            payload: payload)
    }

    /// The start and the end of something share their room, so that both are dropped at about the same time.
    private var family: EventKind {
        switch kind {
        case .serverUp: .serverDown
        case .nodeUp: .nodeDown
        case .problemOver: .problem
        case .vipReleased: .vipAcquired
        default: kind
        }
    }
}

// Every node records a change, but only the one that took the request knows its author. So the author is a record of its own.
extension Journal.Record {
    /// Begins the key, and stands in the payload where an event has its kind, so that earlier versions skip the record.
    private static let authorTag = "author "

    init(author: String, of key: String, origin: String, atMs: Int64) {
        var writer = ByteWriter()
        for text in [Self.authorTag, author] { writer.string(text) }
        self.init(
            key: Self.authorTag + key, origin: origin, atMs: atMs, groups: [Self.authorTag, ""], payload: writer.bytes)
    }

    /// The key of an event's record, and the event's author.
    fileprivate var authorship: (String, String)? {
        var reader = ByteReader(payload)
        guard key.hasPrefix(Self.authorTag), reader.string(limit: payload.count) == Self.authorTag else { return nil }
        let author = reader.string(limit: payload.count)
        return reader.failed ? nil : (String(key.dropFirst(Self.authorTag.count)), author)
    }
}
