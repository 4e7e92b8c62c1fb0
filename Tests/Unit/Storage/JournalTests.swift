// JournalTests: a journal stays within its size, copies merge in any order, and damage loses only the damaged records.

import Foundation
import Synchronization
import Testing

@testable import NodeStorage
@testable import NodeSupport

@Suite struct JournalTests {
    private func record(_ number: Int, group: String = "a", bytes: Int = 20) -> Journal.Record {
        let payload = [UInt8](repeating: UInt8(truncatingIfNeeded: number), count: bytes)
        return Journal.Record(key: "\(number)", origin: "n1", atMs: Int64(number), groups: [group], payload: payload)
    }

    private func withFolder(_ body: (String) throws -> Void) throws {
        let folder = "\(NSTemporaryDirectory())/triad-journal-\(UUID())"
        _ = try Disk().makeDirectory(folder)
        defer { try? FileManager.default.removeItem(atPath: folder) }
        try body(folder)
    }

    @Test func aFloodDisplacesOnlyItsOwnRecordsAndTheFileStaysBounded() throws {
        try withFolder { folder in
            var journal = Journal(.events)
            var file = JournalFile(.events, on: JournalFolder(folder))
            journal.add([record(0, group: "quiet")], expiryMs: 0)
            for batch in 0..<12 {
                journal.add((1...10).map { record(batch * 10 + $0, bytes: 40_000) }, expiryMs: 0)
                file.save(journal, overdueMs: 0)
                #expect(journal.size <= Journal.Kind.events.bytesMax && file.error == nil)
                _ = try Disk().read("\(folder)/events", limit: 2 * Journal.Kind.events.bytesMax)
            }
            #expect([journal.records.first?.key, journal.records.last?.key] == ["0", "120"])
        }
    }

    @Test func theHighestRankAndThenTheEarliestCopyWins() {
        var copies = [record(5), record(5), record(5)]
        copies[0].atMs = 1
        copies[1].rank = 1
        copies[2].rank = 1
        copies[2].atMs = 9
        for order in [[0, 1, 2], [2, 1, 0], [1, 0, 2, 1]] {
            var journal = Journal(.events)
            journal.add(order.map { copies[$0] }, expiryMs: 0)
            #expect(journal.records == [copies[1]] && journal.size == copies[1].size)
        }
    }

    @Test func anyDamagedByteLosesOneRecord() {
        let records = (1...3).map { record($0) }
        let bytes = JournalFormat.encode(records)
        let length = bytes.count / 3
        for position in bytes.indices {
            var damaged = bytes
            damaged[position] ^= 0x10
            var intact = records
            intact.remove(at: position / length)
            #expect(JournalFormat.decode(damaged[...]).records == intact)
            // A torn write, and what the next run appends.
            let torn = bytes.prefix(position) + bytes.suffix(length)
            #expect(JournalFormat.decode(torn[...]).records == records.prefix(position / length) + [records[2]])
        }
    }

    @Test func aPowerLossLeavesTheOldFileOrTheNewOne() throws {
        let old = [UInt8](repeating: 1, count: 700)
        let new = [UInt8](repeating: 2, count: 1_100)
        func contents(afterPowerLossIn state: ModelState) -> Set<[UInt8]?> {
            Set(state.remains(fine: false, watched: "/data/events").map { $0.bytes("/data/events") })
        }
        let before = ModelFiles()
        _ = try before.disk.makeDirectory("/data")
        try before.disk.syncDirectory("/")
        _ = try JournalFolder("/data", on: before.disk).append(old, to: "events")
        #expect(contents(afterPowerLossIn: before.state) == [old])

        let moments = Mutex<[ModelState]>([])
        let files = ModelFiles(before.state, observe: { state in moments.withLock { $0.append(state) } })
        try JournalFolder("/data", on: files.disk).replace("events", with: new)
        #expect(Set(moments.withLock { $0 }.flatMap(contents)) == [old, new])
        #expect(contents(afterPowerLossIn: files.state) == [new])
    }

    @Test func erasedAndOverdueRecordsLeaveTheFile() throws {
        try withFolder { folder in
            func stored() -> [String] {
                var file = JournalFile(.requests, on: JournalFolder(folder))
                return file.load().records.map(\.key)
            }
            var journal = Journal(.requests)
            var file = JournalFile(.requests, on: JournalFolder(folder))
            journal.add((1...3).map { record($0) }, expiryMs: 0)
            file.save(journal, overdueMs: 0)
            #expect(!file.isBehind(journal, overdueMs: 1) && file.isBehind(journal, overdueMs: 2))
            file.save(journal, overdueMs: 2)
            #expect(stored() == ["2", "3"])
            journal.erase { $0.key != "2" }
            file.save(journal, overdueMs: 0)
            #expect(stored() == ["2"])
            file.remove()
            #expect(Disk.names(in: folder) == [])
        }
    }
}
