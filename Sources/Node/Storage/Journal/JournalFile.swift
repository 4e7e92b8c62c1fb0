// JournalFile: keeps a file in step with a journal. It appends new records, and rewrites the file when that has grown
// too large, or has records that must go. Its calls block, so only background tasks make them.

package import NodeSupport

/// The files of journals in the data directory. A simulation has its own.
package protocol JournalDisk: Sendable {
    /// Empty if the file doesn't exist.
    func read(_ name: String, limit: Int) throws(DiskError) -> [UInt8]
    /// Durable. Returns the file's new length.
    func append(_ bytes: [UInt8], to name: String) throws(DiskError) -> Int
    /// Durable and atomic.
    func replace(_ name: String, with bytes: [UInt8]) throws(DiskError)
    /// Writes over the start of the file, and leaves it to the kernel when that reaches the disk.
    func overwrite(_ name: String, with bytes: [UInt8]) throws(DiskError)
    func remove(_ name: String) throws(DiskError)
    /// Runs the last work of a node that exits, and waits for it briefly.
    func finish(_ work: @escaping @Sendable () -> Void)
}

package struct JournalFile: Sendable {
    private let kind: Journal.Kind
    private let disk: any JournalDisk
    /// The journal's counters at the last save.
    private var savedNumber: UInt64 = 0
    private var erasures = 0
    private var length = 0
    private var oldestMs = Int64.max
    private var isDamaged = false
    /// False once the file is known to be absent.
    package private(set) var mayExist = true
    /// Why the last call failed.
    package private(set) var error: DiskError?

    package init(_ kind: Journal.Kind, on disk: any JournalDisk) {
        self.kind = kind
        self.disk = disk
    }

    private var lengthMax: Int { 2 * kind.bytesMax }

    package mutating func load() -> (records: [Journal.Record], damagedBytes: Int) {
        do {
            let bytes = try disk.read(kind.fileName, limit: 2 * lengthMax)
            let content = JournalFormat.decode(bytes[...])
            length = bytes.count
            oldestMs = content.records.lazy.map(\.atMs).min() ?? .max
            isDamaged = content.damagedBytes > 0
            return content
        } catch {
            self.error = error
            return ([], 0)
        }
    }

    /// - Parameter overdueMs: the file must not keep records from before this time.
    package func isBehind(_ journal: Journal, overdueMs: Int64) -> Bool {
        journal.lastNumber > savedNumber || mustRewrite(journal, overdueMs: overdueMs)
    }

    private func mustRewrite(_ journal: Journal, overdueMs: Int64) -> Bool {
        isDamaged || journal.erasures != erasures || oldestMs < overdueMs || length > lengthMax
    }

    package mutating func save(_ journal: Journal, overdueMs: Int64) {
        let fresh = journal.records(after: savedNumber, includingStored: false)
        let bytes = JournalFormat.encode(fresh)
        mayExist = true
        do {
            if mustRewrite(journal, overdueMs: overdueMs) || length + bytes.count > lengthMax {
                try rewrite(journal.records.filter { $0.atMs >= overdueMs })
            } else if !fresh.isEmpty {
                length = try disk.append(bytes, to: kind.fileName)
                oldestMs = fresh.reduce(oldestMs) { min($0, $1.atMs) }
            }
            savedNumber = journal.lastNumber
            erasures = journal.erasures
            error = nil
        } catch { self.error = error }
    }

    /// A last attempt. It may repeat records of a save that is still running, which is harmless.
    package func appendRest(of journal: Journal, and records: [Journal.Record]) {
        let bytes = JournalFormat.encode(journal.records(after: savedNumber, includingStored: false) + records)
        if !bytes.isEmpty, length <= lengthMax { _ = try? disk.append(bytes, to: kind.fileName) }
    }

    private mutating func rewrite(_ records: [Journal.Record]) throws(DiskError) {
        let bytes = JournalFormat.encode(records)
        try disk.replace(kind.fileName, with: bytes)
        length = bytes.count
        oldestMs = records.first?.atMs ?? .max
        isDamaged = false
    }

    package mutating func remove() {
        do {
            try disk.remove(kind.fileName)
            self = JournalFile(kind, on: disk)
            mayExist = false
            // The journal may still have records from the removed file, which no append would write.
            erasures = -1
        } catch { self.error = error }
    }
}
