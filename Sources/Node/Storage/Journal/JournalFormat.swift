// JournalFormat: a journal's records as bytes, in its file and between nodes. Pure.
//
//     frame:  f7 4a | length (2 bytes) | the inverted length (2) | CRC-32C of the body (4) | body
//
// Frames are independent. After damage, the reader looks for the next valid frame. UTF-8 never has the byte f7, so a
// client's text can't pass for a frame. Later versions may append fields to a body.

import Gossip
import NodeSupport

package enum JournalFormat {
    private static let mark: [UInt8] = [0xf7, 0x4a]
    private static let headBytes = 10
    private static let keyBytesMax = 512
    private static let groupsMax = 4

    /// Leaves out a record that doesn't fit a frame.
    package static func encode(_ records: [Journal.Record]) -> [UInt8] {
        var bytes: [UInt8] = []
        for record in records {
            let body = body(of: record)
            guard let length = UInt16(exactly: body.count) else { continue }
            var head = ByteWriter(reserving: headBytes)
            head.raw(mark)
            head.fixed64(summary(length: length, checksum: CRC32C.checksum(body)))
            bytes.append(contentsOf: head.bytes)
            bytes.append(contentsOf: body)
        }
        return bytes
    }

    /// - Returns: the intact records, and the number of bytes that belong to none.
    package static func decode(_ bytes: ArraySlice<UInt8>) -> (records: [Journal.Record], damagedBytes: Int) {
        var records: [Journal.Record] = []
        var damagedBytes = 0
        var rest = bytes
        while !rest.isEmpty {
            guard let body = firstBody(in: rest), let record = record(from: body) else {
                rest = rest.dropFirst()
                damagedBytes += 1
                continue
            }
            records.append(record)
            rest = rest.dropFirst(headBytes).dropFirst(body.count)
        }
        return (records, damagedBytes)
    }

    private static func summary(length: UInt16, checksum: UInt32) -> UInt64 {
        UInt64(clamping: length) << 48 | UInt64(clamping: ~length) << 32 | UInt64(clamping: checksum)
    }

    private static func firstBody(in bytes: ArraySlice<UInt8>) -> ArraySlice<UInt8>? {
        guard bytes.starts(with: mark) else { return nil }
        var head = ByteReader(bytes.dropFirst(mark.count))
        let found = head.fixed64()
        let length = UInt16(truncatingIfNeeded: found >> 48)
        guard UInt16(truncatingIfNeeded: found >> 32) == ~length else { return nil }
        let body = bytes.dropFirst(headBytes).prefix(Int(clamping: length))
        let isIntact = body.count == length && found == summary(length: length, checksum: CRC32C.checksum(body))
        return isIntact ? body : nil
    }

    private static func body(of record: Journal.Record) -> [UInt8] {
        var writer = ByteWriter(reserving: record.size)
        writer.string(record.key)
        writer.varint(record.rank)
        writer.string(record.origin)
        writer.varint(UInt64(clamping: record.atMs))
        writer.list(record.groups) { $0.varint(UInt64(clamping: $1)) }
        writer.block(record.payload)
        return writer.bytes
    }

    static func record(from body: ArraySlice<UInt8>) -> Journal.Record? {
        var reader = ByteReader(body)
        var record = Journal.Record(
            key: reader.string(limit: keyBytesMax), origin: "", atMs: 0, groups: [], payload: [])
        record.rank = reader.ordinal()
        record.origin = reader.string(limit: Limits.nameBytesMax)
        record.atMs = min(Int64(clamping: reader.varint()), WallTime.msMax)
        record.groups = reader.list(limit: groupsMax) { UInt16(clamping: $0.varint()) }
        record.payload = reader.block(limit: body.count)
        return reader.failed ? nil : record
    }
}

/// A position in another node's journal. A response begins with the position of its end.
package struct JournalCursor: Sendable, Equatable {
    package static let length = 16

    /// A node numbers its records anew in each run.
    package var boot: UInt64 = 0
    package var number: UInt64 = 0

    package init(boot: UInt64 = 0, number: UInt64 = 0) {
        self.boot = boot
        self.number = number
    }

    /// Truncated bytes stand for the start.
    package init(_ bytes: [UInt8]) {
        var reader = ByteReader(bytes)
        boot = reader.fixed64()
        number = reader.fixed64()
    }

    package var bytes: [UInt8] {
        var writer = ByteWriter(reserving: Self.length)
        writer.fixed64(boot)
        writer.fixed64(number)
        return writer.bytes
    }
}
