// PendingChange: the change that a node is coordinating. It is stored in the same agreed document as the revisions, so
// one compare-and-swap decides whether a change is cancelled or committed, and which of two operators goes first. Pure.

import Gossip
import NodeSupport
import Proxy

package struct PendingChange: Sendable, Equatable {
    /// More than the stored form can have.
    static let bytesMax = 1_024
    static let reasonBytesMax = 200

    var id: UInt64
    /// The coordinator and its incarnation. A change ends with that process.
    package var node: String
    var boot: UInt64
    /// The hash of the proposed configuration; empty for the canary of a restart.
    var text: String
    /// The number of the last revision when the change began.
    var base = 0
    package var from = ""
    package var note = ""
    /// Milliseconds since 1970.
    package var atMs: Int64 = 0
    /// The node that serves some clients with the proposed configuration; empty while the nodes check it.
    package var canary = ""
    /// Why the change was stopped; empty while it goes on.
    var stopReason = ""

    var isRestart: Bool { text.isEmpty }

    /// For example `anna on n1 (new shop)`.
    var author: String { "\(from.isEmpty ? "an operator" : from) on \(node)\(note.isEmpty ? "" : " (\(note))")" }
}

extension PendingChange {
    var bytes: [UInt8] {
        var writer = ByteWriter()
        writer.fixed64(id)
        writer.fixed64(boot)
        writer.varint(base)
        writer.varint(UInt64(clamping: atMs))
        for field in [node, text, from, note, canary, stopReason] { writer.string(field) }
        return writer.bytes
    }

    init?(_ bytes: [UInt8]) {
        var reader = ByteReader(bytes)
        (id, boot) = (reader.fixed64(), reader.fixed64())
        base = reader.count(limit: 1 << 40)
        atMs = min(Int64(clamping: reader.varint()), WallTime.msMax)
        node = reader.string(limit: Limits.nameBytesMax)
        text = reader.string(limit: History.hashLength)
        from = reader.string(limit: Revision.Limit.fromBytes)
        note = reader.string(limit: Revision.Limit.noteBytes)
        canary = reader.string(limit: Limits.nameBytesMax)
        stopReason = reader.string(limit: Self.reasonBytesMax)
        if reader.failed { return nil }
    }
}
