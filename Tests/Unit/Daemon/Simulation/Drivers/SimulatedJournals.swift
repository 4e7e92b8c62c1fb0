// SimulatedJournals: the journals' files, in memory. They outlast the node's run.

import Glibc

@testable import NodeStorage
@testable import NodeSupport

final class SimulatedJournals: JournalDisk, @unchecked Sendable {
    var files: [String: [UInt8]] = [:]
    var isFull = false

    func read(_ name: String, limit: Int) -> [UInt8] { files[name] ?? [] }

    func append(_ bytes: [UInt8], to name: String) throws(DiskError) -> Int {
        try replace(name, with: files[name, default: []] + bytes)
        return files[name, default: []].count
    }

    func replace(_ name: String, with bytes: [UInt8]) throws(DiskError) {
        if isFull { throw DiskError(call: "write", path: name, code: ENOSPC) }
        files[name] = bytes
    }

    func overwrite(_ name: String, with bytes: [UInt8]) throws(DiskError) { try replace(name, with: bytes) }
    func remove(_ name: String) { files[name] = nil }
    func finish(_ work: @escaping @Sendable () -> Void) { work() }
}
