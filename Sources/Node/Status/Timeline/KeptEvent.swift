// KeptEvent: an event as the journal keeps it for the timeline, with the values that rows are made of. Pure.

import Gossip
package import NodeConfiguration
import NodeSupport
import Proxy

package struct KeptEvent: Sendable, Equatable {
    private static let textBytesMax = 600

    package var kind: EventKind
    /// Milliseconds since 1970.
    package var atMs: Int64
    /// The node that saw it.
    package var node: String
    /// The node, server or problem that the text is about; empty if the text is complete.
    package var subject: String
    /// After a subject, the rest of a sentence in the past tense.
    package var text: String
    package var backend = ""
    package var reason: Reason?
    /// For `vipAcquired`: the term, the former owner as far as this node saw it, and the time since it was last heard.
    /// A `nodeDown` has that time too, if this node has heard the other one.
    package var term: UInt64 = 0
    package var former = ""
    package var gapMs: Int64 = 0
    /// For `problemOver`: the requests that failed on this node, and those that it served meanwhile. Older versions
    /// don't record the latter.
    package var failures: UInt64 = 0
    package var served: UInt64 = 0
    /// Only readers with credentials see it.
    package var note = ""

    package init(_ kind: EventKind, _ text: String, about subject: String = "", node: String, atMs: Int64) {
        self.kind = kind
        self.text = text
        self.subject = subject
        self.node = node
        self.atMs = atMs
    }

    package var payload: [UInt8] {
        var writer = ByteWriter()
        for text in [kind.rawValue, subject, text, backend, reason?.rawValue ?? "", former, note] {
            let isWhole = text.utf8.count <= Self.textBytesMax
            writer.string(isWhole ? text : "\(text.cut(toBytes: Self.textBytesMax -| "…".utf8.count))…")
        }
        writer.varint(term)
        writer.varint(UInt64(clamping: gapMs))
        writer.varint(failures)
        if served > 0 { writer.varint(served) }
        return writer.bytes
    }

    /// nil if the payload is malformed, or of a kind that only a later version knows. Later versions may append to it.
    package init?(payload: [UInt8], node: String, atMs: Int64) {
        var reader = ByteReader(payload)
        func next() -> String { reader.string(limit: Self.textBytesMax) }
        guard let kind = EventKind(rawValue: next()) else { return nil }
        self.init(kind, "", about: next(), node: node, atMs: atMs)
        text = next()
        backend = next()
        let reasonName = next()
        reason = reasonName.isEmpty ? nil : Reason(rawValue: reasonName) ?? .unknown
        former = next()
        note = next()
        term = reader.ordinal()
        gapMs = min(Int64(clamping: reader.varint()), WallTime.msMax)
        failures = reader.ordinal()
        if reader.remaining > 0 { served = reader.ordinal() }
        if reader.failed { return nil }
    }
}
