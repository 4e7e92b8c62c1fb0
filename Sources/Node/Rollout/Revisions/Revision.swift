// Revision: one agreed change of the cluster's configuration, and its stored form. Pure.

import Gossip
import NodeSupport
import Proxy

/// One change of the configuration.
package struct Revision: Sendable, Equatable {
    enum Limit {
        static let noteBytes = 200
        static let fromBytes = 100
        static let sections = 16
        static let fileNames = 32
        static let fileNameBytes = 128
    }

    /// Grows by one with each change.
    package var number: Int
    /// The hash of the configuration.
    package var text: String
    /// The hash of the files that came with it; nil if there are none. When the next revision has files, this becomes
    /// the hash of the files that it replaced on the node that was asked. Nodes that don't know `sentFiles` roll back
    /// with those.
    var files: String?
    /// The original value of `files`, or empty for nil. It is nil in revisions that an older version stored.
    var sentFiles: String?
    /// The files that it replaced, added or removed on any node.
    package var fileNames: [String] = []
    /// When it was committed, in milliseconds since 1970.
    package var atMs: Int64 = 0
    /// The coordinator, and the author.
    package var node = ""
    package var from = ""
    package var note = ""
    /// The top-level sections that it changed.
    package var sections: [String] = []
    /// The revision is rolled back unless it is confirmed within this time; 0: no confirmation is needed.
    package var confirmSeconds = 0
    var isConfirmed = false
    /// The earlier revision whose configuration this one restores; 0: the configuration is new.
    package var origin = 0

    /// The revision that first had this configuration.
    var textNumber: Int { origin > 0 ? origin : number }

    package var awaitsConfirmation: Bool { confirmSeconds > 0 && !isConfirmed }

    /// The hash of the files that came with it, as far as the log still knows; nil if there are none.
    var ownFiles: String? { sentFiles == "" ? nil : sentFiles ?? files }

    var fileHashes: [String] { [files, ownFiles].compactMap(\.self) }
}

extension Revision {
    private static let numberMax = 1 << 40
    private static let secondsMax = 1 << 30

    var bytes: [UInt8] {
        var writer = ByteWriter(reserving: 512)
        writer.varint(number)
        writer.string(text)
        writer.string(files ?? "")
        writer.varint(UInt64(clamping: atMs))
        for text in [node, from, note] { writer.string(text) }
        writer.strings(sections)
        writer.varint(confirmSeconds)
        writer.flag(isConfirmed)
        writer.varint(origin)
        // Older versions ignore the rest.
        writer.strings(fileNames)
        if let sentFiles { writer.string(sentFiles) }
        return writer.bytes
    }

    package init?(_ bytes: [UInt8]) {
        var reader = ByteReader(bytes)
        number = reader.count(limit: Self.numberMax)
        text = reader.string(limit: History.hashLength)
        let files = reader.string(limit: History.hashLength)
        self.files = files.isEmpty ? nil : files
        atMs = min(Int64(clamping: reader.varint()), WallTime.msMax)
        node = reader.string(limit: Limits.nameBytesMax)
        from = reader.string(limit: Limit.fromBytes)
        note = reader.string(limit: Limit.noteBytes)
        sections = reader.strings(countMax: Limit.sections)
        confirmSeconds = reader.count(limit: Self.secondsMax)
        isConfirmed = reader.flag()
        origin = reader.count(limit: Self.numberMax)
        if reader.remaining > 0 { fileNames = reader.strings(countMax: Limit.fileNames) }
        if reader.remaining > 0 { sentFiles = reader.string(limit: History.hashLength) }
        // The hashes become file names.
        if reader.failed || !History.isHash(text) || !fileHashes.allSatisfy(History.isHash) { return nil }
    }
}
