// StorageFormat: encodes the log file and recovers it at start. Pure.
//
//   file     = "triad log 1\n" frame(base) frame(changes)*
//   frame    = "TRFR" length(4) sequence(8) checksum of the payload(4) checksum of these 20 bytes(4) payload
//   base     = identity boot term vote snapshot? entries changes   the full state when the file was rewritten
//   changes  = (vote | entries | joined | boot)*                      what one group commit added
//
// Big-endian; checksums are CRC-32C. A frame is written in one piece and made durable before the next one begins.
// So a bad frame is classified as follows:
//
//   a good frame follows it         it was durable once: the file is damaged
//   the file ends within it, or a
//   sector of it was never written  a crash interrupted the write, which was never acknowledged: it is discarded
//   otherwise                       it is complete and wrong: the file is damaged
//
// An unwritten sector reads as zeros. To make that unambiguous, a payload ends with 8 to 15 padding bytes (255) that
// align the frame's end to 8 bytes. So every sector holds at least 8 bytes of a frame that touches it. The first part
// (with the magic) and the last have too many nonzero bytes for one corrupted byte to hide. The base has more padding
// when it overwrites a longer file.
//
// A damaged file is refused and never repaired by guessing, because the lost data may be a vote or an acknowledged
// change.

import Gossip
import ProxySystem

enum StorageFormat {
    static let preamble = Array("triad log 1\n".utf8)
    static let headerBytes = 24
    /// Disks write at least this much at once.
    static let sectorBytes = 512
    /// Frames end at a multiple of this, so no sector holds fewer bytes of a frame.
    static let alignment = 8
    /// Payload of a frame: a snapshot and the entries after it, with room to spare.
    static let payloadBytesMax = 128 << 20
    static let identityBytesMax = 160
    private static let magic = Array("TRFR".utf8)
    private static let entryBytesMax = 4096

    /// Why a file can't be read: corruption of data that was once durable, unless `isNewer`.
    struct Damage: Error, Equatable {
        var offset: Int
        var text: String
        /// The data is intact, but has a format that this version doesn't know.
        var isNewer = false
    }

    struct Recovery: Equatable {
        var image: StorageImage
        /// The sequence number of the next frame.
        var sequence: UInt64
        /// Where the next frame goes.
        var end: Int
        /// The bytes after `end`, left by a write that a crash interrupted.
        var tornBytes: Int
    }

    // MARK: Writing

    /// A new file that holds all of `image`.
    /// - Parameter bytesMin: the length of the file being overwritten. The result is padded to cover it.
    static func file(_ image: StorageImage, bytesMin: Int = 0) -> [UInt8] {
        [preamble, frame(base(image), sequence: 0, at: preamble.count, endMin: bytesMin)].flatMap(\.self)
    }

    /// - Parameters:
    ///   - offset: the frame's position in the file.
    ///   - endMin: the frame is padded to end at or after this position.
    static func frame(_ content: [UInt8], sequence: UInt64, at offset: Int, endMin: Int = 0) -> [UInt8] {
        let start = offset +| headerBytes +| content.count
        let end = max(start, endMin -| alignment)
        let padding = (end -| start) +| alignment +| (alignment &- end % alignment) % alignment
        let payload = content + [UInt8](repeating: Tag.padding, count: padding)
        var header = ByteWriter(reserving: headerBytes +| payload.count)
        header.raw(magic)
        header.fixed32(UInt32(clamping: payload.count))
        header.fixed64(sequence)
        header.fixed32(CRC32C.checksum(payload))
        header.fixed32(CRC32C.checksum(header.bytes))
        header.raw(payload)
        return header.bytes
    }

    /// The payload of a group commit. nil if an operation, such as a snapshot, requires rewriting the file.
    static func changes(_ operations: [StorageOperation]) -> [UInt8]? {
        var writer = ByteWriter()
        for operation in operations {
            switch operation {
            case .vote(let term, let votedFor):
                writer.byte(Tag.vote)
                write(term: term, votedFor: votedFor, to: &writer)
            case .append(let entries):
                writer.byte(Tag.entries)
                write(entries, to: &writer)
            case .joined(let votesFromTerm): write(votesFromTerm: votesFromTerm, to: &writer)
            case .snapshot, .forgotten: return nil
            }
        }
        return writer.bytes
    }

    private enum Tag {
        static let vote: UInt8 = 1
        static let entries: UInt8 = 2
        /// Only older versions write this tag. The current format has the boot id in the base frame.
        static let boot: UInt8 = 3
        static let joined: UInt8 = 4
        static let padding: UInt8 = 255
    }

    private static func base(_ image: StorageImage) -> [UInt8] {
        var writer = ByteWriter(reserving: 4096)
        writer.string(image.identity)
        writer.fixed64(image.boot)
        write(term: image.state.term, votedFor: image.state.votedFor, to: &writer)
        writer.flag(image.state.snapshot != nil)
        if let snapshot = image.state.snapshot {
            writer.varint(snapshot.lastIndex)
            writer.varint(snapshot.lastTerm)
            writer.block(snapshot.bytes)
        }
        write(image.state.entries, to: &writer)
        if let term = image.state.votesFromTerm { write(votesFromTerm: term, to: &writer) }
        return writer.bytes
    }

    private static func write(votesFromTerm: UInt64, to writer: inout ByteWriter) {
        writer.byte(Tag.joined)
        writer.varint(votesFromTerm)
    }

    private static func write(term: UInt64, votedFor: String?, to writer: inout ByteWriter) {
        writer.varint(term)
        writer.flag(votedFor != nil)
        if let votedFor { writer.string(votedFor) }
    }

    private static func write(_ entries: [Entry], to writer: inout ByteWriter) {
        writer.varint(entries.count)
        for entry in entries { writer.block(entry.encode()) }
    }

    // MARK: Reading

    static func recover(_ bytes: [UInt8]) throws(Damage) -> Recovery {
        guard bytes.starts(with: preamble) else {
            // A later format has a higher number. In front of this format's frames, such a number is a changed byte.
            var isOther = bytes.starts(with: Array("triad log ".utf8)) && (50...57).contains(bytes.byte(10) ?? 0)
            if case .good = read(bytes, at: preamble.count, sequence: 0) { isOther = false }
            throw Damage(
                offset: 0, text: isOther ? "it has an unsupported format version" : "it is not a Triad log file",
                isNewer: isOther)
        }
        var offset = preamble.count
        // A file gets its name only once its first frame is durable, so that one can't be torn.
        guard case .good(let base, let next) = read(bytes, at: offset, sequence: 0) else {
            throw Damage(offset: offset, text: "its first record fails its checksum")
        }
        var reader = ByteReader(base)
        var image = StorageImage(from: &reader)
        try apply(&reader, at: offset, to: &image)
        var sequence: UInt64 = 1
        offset = next
        while offset < bytes.count {
            switch read(bytes, at: offset, sequence: sequence) {
            case .good(let payload, let next):
                var reader = ByteReader(payload)
                try apply(&reader, at: offset, to: &image)
                offset = next
                sequence += 1
            case .bad(let end):
                if hasFrame(bytes, after: offset, sequence: sequence) || !isTorn(bytes, from: offset, to: end) {
                    throw Damage(offset: offset, text: "the record there fails its checksum")
                }
                return Recovery(
                    image: image, sequence: sequence, end: offset, tornBytes: bytes.count -| offset)
            }
        }
        return Recovery(image: image, sequence: sequence, end: offset, tornBytes: 0)
    }

    private enum Frame {
        case good(payload: ArraySlice<UInt8>, next: Int)
        /// - Parameter end: where it would end; nil when the file ends first.
        case bad(end: Int?)
    }

    private static func read(_ bytes: [UInt8], at offset: Int, sequence: UInt64) -> Frame {
        let header = bytes.part(offset, count: headerBytes)
        guard header.count == headerBytes else { return .bad(end: nil) }
        var reader = ByteReader(header)
        let found = reader.raw(4)
        let length = Int(clamping: reader.fixed32())
        let number = reader.fixed64()
        let checksum = reader.fixed32()
        guard found == magic, reader.fixed32() == CRC32C.checksum(header.dropLast(4)), length <= payloadBytesMax else {
            return .bad(end: bytes.count)
        }
        let payload = bytes.part(header.endIndex, count: length)
        guard payload.count == length else { return .bad(end: nil) }
        guard number == sequence, CRC32C.checksum(payload) == checksum else { return .bad(end: payload.endIndex) }
        return .good(payload: payload, next: payload.endIndex)
    }

    /// Whether a valid frame with a higher sequence number follows a bad one.
    private static func hasFrame(_ bytes: [UInt8], after offset: Int, sequence: UInt64) -> Bool {
        var position = offset + 1
        while position < bytes.count {
            if bytes[position] == magic[0], bytes.part(position, count: 4).elementsEqual(magic) {
                var reader = ByteReader(bytes.part(position + 8, count: 8))
                let number = reader.fixed64()
                if number > sequence, case .good = read(bytes, at: position, sequence: number) { return true }
            }
            position += 1
        }
        return false
    }

    /// Whether a crash can explain these bytes: the file ends early, or their part of some sector is all zeros.
    private static func isTorn(_ bytes: [UInt8], from start: Int, to end: Int?) -> Bool {
        guard let end else { return true }
        // A write torn within a sector, on a medium whose sector writes aren't atomic.
        if bytes.prefix(end).dropFirst(start).suffix(alignment).allSatisfy({ $0 == 0 }) { return true }
        var piece = start
        while piece < end {
            let share = bytes.prefix(end).part(piece, count: sectorBytes &- piece % sectorBytes)
            // Only files of older versions have shorter parts. A few zeros may be real content, so refusing is safer.
            if share.count >= alignment, share.allSatisfy({ $0 == 0 }) { return true }
            piece = share.endIndex
        }
        return false
    }

    private static func apply(
        _ reader: inout ByteReader, at offset: Int, to image: inout StorageImage
    ) throws(Damage) {
        while reader.remaining > 0, !reader.failed {
            switch reader.byte() {
            case Tag.boot: image.boot = readBoot(&reader)
            case Tag.vote:
                let vote = readVote(&reader)
                try apply(.vote(term: vote.term, votedFor: vote.votedFor), at: offset, to: &image)
            case Tag.entries: try apply(.append(readEntries(&reader)), at: offset, to: &image)
            case Tag.joined: try apply(.joined(votesFromTerm: reader.ordinal()), at: offset, to: &image)
            case Tag.padding: if !isPadding(&reader) { reader.fail() }
            default: reader.fail()
            }
        }
        // The record has passed its checksum, so it is what some version wrote.
        if reader.failed { throw Damage(offset: offset, text: "the record there has an unknown format", isNewer: true) }
    }

    private static func apply(
        _ operation: StorageOperation, at offset: Int, to image: inout StorageImage
    ) throws(Damage) {
        do {
            try image.apply(operation)
        } catch {
            throw Damage(offset: offset, text: "the record there holds \(error)")
        }
    }

    /// Consumes the rest of the payload, and returns whether it was all padding.
    private static func isPadding(_ reader: inout ByteReader) -> Bool {
        !reader.failed && reader.raw(reader.remaining).allSatisfy { $0 == Tag.padding }
    }

    /// Reads a boot id, which must be below 2^63 so that incrementing it can't overflow.
    fileprivate static func readBoot(_ reader: inout ByteReader) -> UInt64 {
        let boot = reader.fixed64()
        if boot >= 1 << 63 { reader.fail() }
        return boot
    }

    fileprivate static func readVote(_ reader: inout ByteReader) -> (term: UInt64, votedFor: String?) {
        let term = reader.ordinal()
        return (term, reader.flag() ? reader.string(limit: Limits.nameBytesMax) : nil)
    }

    fileprivate static func readEntries(_ reader: inout ByteReader) -> [Entry] {
        let count = reader.count(limit: 1 << 24)
        var entries: [Entry] = []
        for _ in 0..<count {
            guard let entry = Entry.decode(reader.block(limit: entryBytesMax)) else {
                reader.fail()
                return []
            }
            entries.append(entry)
        }
        return entries
    }
}

extension StorageImage {
    fileprivate init(from reader: inout ByteReader) {
        identity = reader.string(limit: StorageFormat.identityBytesMax)
        boot = StorageFormat.readBoot(&reader)
        let vote = StorageFormat.readVote(&reader)
        var snapshot: Snapshot?
        if reader.flag() {
            snapshot = Snapshot(
                lastIndex: reader.ordinal(), lastTerm: reader.ordinal(),
                bytes: reader.block(limit: Limits.snapshotBytesMax))
        }
        let entries = StorageFormat.readEntries(&reader)
        state = RecoveredState(term: vote.term, votedFor: vote.votedFor, snapshot: snapshot)
        do {
            try apply(.append(entries))
        } catch {
            reader.fail()
        }
    }
}

extension ByteWriter {
    mutating func fixed32(_ value: UInt32) {
        for shift in stride(from: UInt32(24), through: 0, by: -8) { byte(UInt8(truncatingIfNeeded: value >> shift)) }
    }
}

extension ByteReader {
    mutating func fixed32() -> UInt32 {
        var value: UInt32 = 0
        for _ in 0..<4 { value = value << 8 | UInt32(truncatingIfNeeded: byte()) }
        return value
    }
}
