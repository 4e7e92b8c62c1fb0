// CrashMemory: records that survive a crash, for the next run of this process (CLinux, Faults.c). Each has a checksum,
// so a partly written record is ignored. Control thread only.

import CLinux
import Gossip

package enum CrashMemory {
    /// The offset of each record. Records are `recordBytesMax` apart.
    package enum Slot: UInt32 {
        case promises = 0
        case laterPromises = 0x1000
        case quarantine = 0x2000
    }

    private static let recordBytesMax = 0x1000

    /// Returns false if the write fails or the record is too long.
    package static func write(_ bytes: [UInt8], at slot: Slot) -> Bool {
        var writer = ByteWriter()
        writer.block(bytes)
        let record = writer.bytes + checksum(writer.bytes)
        return record.count <= recordBytesMax
            && clinux_faults_write(record, record.count, slot.rawValue) == record.count
    }

    /// Returns nil if there is no valid record.
    package static func read(_ slot: Slot) -> [UInt8]? {
        var record = [UInt8](repeating: 0, count: recordBytesMax)
        guard clinux_faults_read(&record, record.count, slot.rawValue) > 0 else { return nil }
        var reader = ByteReader(record)
        let bytes = reader.block(limit: recordBytesMax)
        let end = record.count - reader.remaining
        return reader.raw(4) == checksum(Array(record[..<end])) && !reader.failed ? bytes : nil
    }

    private static func checksum(_ bytes: [UInt8]) -> [UInt8] {
        let sum = CRC32C.checksum(bytes)
        return [24, 16, 8, 0].map { UInt8(truncatingIfNeeded: sum >> $0) }
    }
}
