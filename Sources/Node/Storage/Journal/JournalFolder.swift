// JournalFolder: the real `JournalDisk`. It shares no file, lock or thread with the cluster's log.

import Glibc
package import NodeSupport

package struct JournalFolder: JournalDisk {
    private static let finishMsMax = 1_000

    private let folder: String
    private let disk: Disk

    package init(_ folder: String, on disk: Disk = Disk()) {
        self.folder = folder
        self.disk = disk
    }

    private func path(_ name: String) -> String { "\(folder)/\(name)" }

    /// The name is fixed, so that crashes leave at most one such file.
    private func temporary(_ name: String) -> String { "\(path(name)).new" }

    package func read(_ name: String, limit: Int) throws(DiskError) -> [UInt8] {
        guard let file = try disk.openIfPresent(path(name)) else { return [] }
        defer { disk.close(file) }
        return try disk.read(file, limit: limit)
    }

    package func append(_ bytes: [UInt8], to name: String) throws(DiskError) -> Int {
        let file = try disk.open(path(name), .create)
        defer { disk.close(file) }
        let length = try disk.length(file)
        do {
            try disk.write(file, bytes, at: length)
            try disk.sync(file)
        } catch {
            try? disk.truncate(file, to: length)
            throw error
        }
        if length == 0 { try disk.syncDirectory(folder) }
        return length + bytes.count
    }

    package func replace(_ name: String, with bytes: [UInt8]) throws(DiskError) {
        let file = try disk.open(temporary(name), .create)
        defer { disk.close(file) }
        do {
            try disk.truncate(file, to: 0)
            try disk.write(file, bytes, at: 0)
            try disk.sync(file)
            try disk.rename(temporary(name), to: path(name))
        } catch {
            try? disk.remove(temporary(name))
            throw error
        }
        try disk.syncDirectory(folder)
    }

    package func overwrite(_ name: String, with bytes: [UInt8]) throws(DiskError) {
        let file = try disk.open(path(name), .create)
        defer { disk.close(file) }
        try disk.write(file, bytes, at: 0)
    }

    package func remove(_ name: String) throws(DiskError) {
        // A read-only file system refuses to remove even a file that doesn't exist.
        for path in [temporary(name), path(name)] where Disk.mode(of: path) != nil { try disk.remove(path) }
    }

    package func finish(_ work: @escaping @Sendable () -> Void) {
        let task = BackgroundTask<Bool>("journal", on: ThreadRunner())
        task.start {
            work()
            return true
        }
        for _ in 0..<Self.finishMsMax where task.isPending && task.take() == nil { usleep(1_000) }
    }
}
