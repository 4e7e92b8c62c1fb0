// StatusEvent: one entry of a node's event log, as it appears in reports and streams.

package import Gossip
import NodeSupport

/// Something that happened, for the event list, the event stream and the log.
package struct StatusEvent: Sendable, Equatable {
    /// Wall clock, milliseconds since 1970.
    package var atMs: Int64
    /// The node it happened on.
    package var node: String
    /// One of a small vocabulary: `vip-acquired`, `leader-elected`, `server-down`, …
    package var kind: String
    package var text: String
    /// The text without what its writer has marked as private. nil if nothing is marked, as in events of other nodes.
    var publicText: String?
    /// Only this node's own events have one.
    package var subject: EventSubject?

    package init(
        atMs: Int64, node: String, kind: String, text: String, publicText: String? = nil,
        about subject: EventSubject? = nil
    ) {
        self.atMs = atMs
        self.node = node
        self.kind = kind
        self.text = text
        self.publicText = publicText
        self.subject = subject
    }
}

extension StatusEvent {
    /// As one JSON object.
    package func json() -> [UInt8] {
        var writer = JSONWriter(reserving: 256)
        write(to: &writer)
        return writer.bytes
    }

    func write(to writer: inout JSONWriter) {
        writer.object { writer in
            writer.field("at", WallTime.text(ms: atMs))
            writer.field("node", node)
            writer.field("kind", kind)
            writer.field("text", text)
        }
    }
}
