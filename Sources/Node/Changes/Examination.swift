// Examination: a proposed configuration, and one node's findings about it, as they travel between nodes. Pure.

import Gossip
import NodeBase
import Proxy

/// A text that the cluster is to run by.
struct Proposal: Sendable, Equatable {
    /// Hashes.
    var text: String
    var files: String?
    /// The node that has both.
    var asker: String
    /// What messages call the text.
    var name: String
    /// Hashes of texts that whoever asks has: a node whose file says something else sends that.
    var known: [String]
    /// Nobody asks servers first.
    var isAtOnce = false
    /// Whoever wants it is on a node, and so may name programs for nodes to run.
    var isLocal = false
}

/// What a node says of one.
struct Examination: Sendable, Equatable {
    /// Why it can't run by it; empty: it can.
    var objection = ""
    /// Servers that don't work yet, and why.
    var note = ""
    /// What of it waits for a restart there, as paths in the file.
    var awaitsRestart: [String] = []
    /// What its file says, if nobody knows that.
    var ownText: [UInt8] = []
    /// The last revision that it took.
    var taken = 0
    /// The hash of the text that it runs by.
    var running = ""

    init() {}

    var bytes: [UInt8] {
        var writer = ByteWriter(reserving: 512)
        writer.string(objection)
        writer.string(note)
        writer.strings(awaitsRestart)
        writer.block(ownText)
        writer.varint(taken)
        writer.string(running)
        return writer.bytes
    }

    init?(_ bytes: [UInt8]) {
        var reader = ByteReader(bytes)
        objection = reader.string(limit: 1 << 20)
        note = reader.string(limit: 1 << 20)
        awaitsRestart = reader.strings(countMax: 1_024)
        ownText = reader.block(limit: History.bytesMax)
        taken = reader.count(limit: 1 << 40)
        running = reader.string(limit: History.hashLength)
        if reader.failed { return nil }
    }
}
