// StorageFile: opens the data directory, appends to the log file and rewrites it. It has one owner at a time: the
// thread that opens it at start, then the storage thread. All calls block on the disk.
//
//   lock      held (flock) by the process that uses the directory; holds its process id
//   log       all state: see StorageFormat.swift
//   log.new   space for the next log, which is written here and then swapped with `log`; its contents are garbage
//
// The swap is atomic, so a crash leaves either the old log or the new one. Both files keep their allocated space, so
// writes succeed on a full disk. At start, the state is rewritten before it is used, because reading a file also
// returns data that an earlier process never synced or failed to sync.

import Glibc
package import Gossip
import NodeSupport
import ProxySystem

/// A message for the operator: why the data directory can't be used, with the remedy.
package struct StorageError: Error, Equatable, Sendable, CustomStringConvertible {
    package var description: String

    package init(description: String) { self.description = description }
}

extension StorageError {
    fileprivate init(newerDataIn directory: String, _ detail: String) {
        description =
            "\(directory)/log was written by a newer version of Triad than \(Version.text) (\(detail)); leave the "
            + "directory as it is, and run the newer version. To downgrade, stop using its new features first"
    }
}

extension RecoveredState {
    /// Storage doesn't look into the snapshot, so check it before it is used.
    package func requireReadableSnapshot(in directory: String) throws(StorageError) {
        guard let snapshot, !BackendTable.isReadable(snapshot.bytes) else { return }
        throw StorageError(newerDataIn: directory, "its snapshot has an unknown format")
    }
}

package struct StorageFile {
    /// The log is rewritten after it has grown by this much.
    static let growthBytesMax = 4 << 20
    /// The least disk space reserved for each of the two files, if available.
    static let reservedBytesMin = 1 << 20
    private static let fileBytesMax = 256 << 20

    let directory: String
    private let disk: Disk
    private let growthBytesMax: Int
    private let lock: Disk.File
    /// nil until the log has been written for the first time.
    private var file: Disk.File?
    private var size = 0
    private var sizeWhenNew = 0
    private var sequence: UInt64 = 1
    /// The bytes that were last requested for each file.
    private var reserved = 0
    /// The last reservation failed.
    private(set) var lacksRoom = false
    /// The directory is synced, so a crash can't undo the last swap.
    private var areNamesDurable = false
    /// All submitted state. It is also on disk unless `isDoubtful`.
    private(set) var image: StorageImage
    /// The boot id that the directory held when it was opened; 0: none.
    package private(set) var formerBoot: UInt64 = 0
    /// A write failed, so the file's contents are unknown until it is rewritten.
    private(set) var isDoubtful = true

    private var path: String { "\(directory)/log" }
    private var newPath: String { "\(directory)/log.new" }

    /// Opens, locks and reads the directory, and assigns a new boot id. Creates the directory if its parent exists. On
    /// return, all of `image` is durable.
    /// - Parameters:
    ///   - identity: the cluster and node. A directory that belongs to another node is refused.
    ///   - bootMin: the boot id is this, or one more than the last one if that is larger.
    /// - Returns: the file and notes for the operator (a torn tail that was cut).
    static func open(
        _ directory: String, identity: String = "", bootMin: UInt64 = 0, disk: Disk = Disk(),
        growthBytesMax: Int = growthBytesMax
    ) throws(StorageError) -> (file: StorageFile, notes: [String]) {
        let lock = try makeAndLock(directory, disk)
        do {
            let (found, notes) = try read(directory, identity: identity, disk)
            var file = StorageFile(
                directory: directory, disk: disk, growthBytesMax: growthBytesMax, lock: lock,
                image: found ?? StorageImage(identity: identity))
            file.formerBoot = file.image.boot
            file.image.boot = max(file.image.boot + 1, bootMin)
            try disk.explaining(directory) { disk throws(DiskError) in
                // Make the directory's own entry durable. An existing log shows that an earlier run did so.
                if found == nil { try syncParent(of: directory, disk) }
                try file.writeAnew()
            }
            return (file, notes)
        } catch {
            disk.unlock(lock)
            throw error
        }
    }

    /// Reads a directory without locking or changing it, so its node may be running.
    /// - Returns: nil if the directory has no log.
    package static func inspect(_ directory: String) throws(StorageError) -> RecoveredState? {
        while true {
            let before = Disk.identity(of: "\(directory)/log")
            do {
                return try read(directory, identity: "", Disk()).image?.state
            } catch {
                // A node that rewrites its log overwrites the file that was open here.
                if Disk.identity(of: "\(directory)/log") == before { throw error }
            }
        }
    }

    /// Closes the log and unlocks the directory.
    func close() {
        if let file { disk.close(file) }
        disk.unlock(lock)
    }

    // MARK: Writing

    /// Makes operations durable, all of them in one write.
    /// - Throws: `StorageImage.Disorder` if they are inconsistent with the stored state, `DiskError` if the disk fails.
    ///   After a disk error they remain in `image`, and `repair` retries.
    mutating func commit(_ operations: [StorageOperation]) throws {
        for operation in operations { try image.apply(operation) }
        if !isDoubtful, size -| sizeWhenNew <= growthBytesMax, let changes = StorageFormat.changes(operations) {
            do {
                return try add(changes)
            } catch {
                // There is no space to append. A rewritten log is shorter and has its own reserved space.
                if !error.isFull { throw error }
            }
        }
        try writeAnew()
    }

    /// Stores a higher boot id and marks the state as incomplete, because the directory has no record of some run. A
    /// failure is retried like any write.
    mutating func raiseBoot(to boot: UInt64) throws(DiskError) {
        guard boot > image.boot else { return }
        image.boot = boot
        image.state.forget()
        try writeAnew()
    }

    /// Rewrites the log after a failure. Does nothing otherwise.
    mutating func repair() throws(DiskError) {
        if isDoubtful { try writeAnew() }
    }

    private mutating func add(_ changes: [UInt8]) throws(DiskError) {
        guard let file else { return try writeAnew() }
        let frame = StorageFormat.frame(changes, sequence: sequence, at: size)
        do {
            try disk.write(file, frame, at: size)
            try disk.sync(file)
        } catch {
            // After a failed fsync it is unknown which pages reached the disk, and a second fsync may falsely succeed.
            isDoubtful = true
            throw error
        }
        size = size +| frame.count
        sequence += 1
        if size > reserved { reserve() }
    }

    private mutating func writeAnew() throws(DiskError) {
        isDoubtful = true
        // Otherwise a crash could undo the last swap and turn the file that is overwritten here back into the log.
        if !areNamesDurable { try syncNames() }
        let next = try disk.open(newPath, .create)
        do {
            size = try write(to: next)
            try disk.sync(next)
            areNamesDurable = false
            try disk.exchange(newPath, with: path)
            // Until the directory is synced a crash may restore the old file, so nothing may be appended to the new
            // one.
            try syncNames()
        } catch {
            disk.close(next)
            throw error
        }
        if let file { disk.close(file) }
        file = Disk.File(descriptor: next.descriptor, path: path)
        sizeWhenNew = size
        sequence = 1
        isDoubtful = false
        reserve()
    }

    private mutating func syncNames() throws(DiskError) {
        try disk.syncDirectory(directory)
        areNamesDurable = true
    }

    /// Writes `image` over an earlier log and pads it to that log's length, because truncating would free space that
    /// another process may take. Truncates only if the padding would leave too little space for later appends.
    /// - Returns: the file's new length.
    private func write(to next: Disk.File) throws(DiskError) -> Int {
        let length = try disk.length(next)
        var bytes = StorageFormat.file(image)
        if length > bytes.count, length <= max(Self.reservedBytesMin / 2, bytes.count +| bytes.count / 2) {
            bytes = StorageFormat.file(image, bytesMin: length)
        }
        try disk.write(next, bytes, at: 0)
        if length > bytes.count { try disk.truncate(next, to: bytes.count) }
        return bytes.count
    }

    /// Reserves disk space so that writes still succeed on a full disk. `log.new` comes first, because a rewrite is the
    /// fallback when an append doesn't fit.
    mutating func reserve() {
        guard let file else { return }
        reserved = max(Self.reservedBytesMin, 2 *| size)
        guard let next = try? disk.open(newPath, .create) else { return lacksRoom = true }
        let isNextSafe = disk.reserve(next, reserved)
        disk.close(next)
        lacksRoom = !disk.reserve(file, reserved) || !isNextSafe
    }

    // MARK: Opening

    private static func makeAndLock(_ directory: String, _ disk: Disk) throws(StorageError) -> Disk.File {
        let (lock, isOurs) = try disk.explaining(directory) { disk throws(DiskError) in
            _ = try disk.makeDirectory(directory)
            let lock = try disk.open("\(directory)/lock", .create)
            do throws(DiskError) {
                return (lock, try disk.lock(lock))
            } catch {
                disk.close(lock)
                throw error
            }
        }
        if isOurs {
            // The pid is only for the error message of a second process.
            try? disk.truncate(lock, to: 0)
            try? disk.write(lock, Array("\(getpid())\n".utf8), at: 0)
            return lock
        }
        let holder = (try? disk.read(lock, limit: 64)).map { String(decoding: $0, as: UTF8.self).trimmed } ?? ""
        disk.close(lock)
        throw StorageError(
            description: "data directory \(directory) is in use by another process"
                + "\(holder.isEmpty ? "" : " (pid \(holder))"); each node needs a directory of its own: stop that "
                + "process, or set another `data` directory (or TRIAD_DATA)")
    }

    /// Reads the stored state. The image is nil if the directory has no log.
    private static func read(
        _ directory: String, identity: String, _ disk: Disk
    ) throws(StorageError) -> (image: StorageImage?, notes: [String]) {
        let path = "\(directory)/log"
        let bytes = try disk.explaining(directory) { disk throws(DiskError) -> [UInt8]? in
            guard let file = try disk.openIfPresent(path) else { return nil }
            defer { disk.close(file) }
            return try disk.read(file, limit: fileBytesMax)
        }
        guard let bytes else { return (nil, []) }
        var recovery = try recovery(bytes, directory)
        let written = recovery.image.identity
        if !identity.isEmpty, !written.isEmpty, written != identity {
            throw StorageError(
                description:
                    "data directory \(directory) belongs to \(written), but this node is \(identity); a node that "
                    + "uses another node's state could vote twice: give it its own directory, or move this one away"
            )
        }
        if !identity.isEmpty { recovery.image.identity = identity }
        if recovery.tornBytes == 0 { return (recovery.image, []) }
        let note =
            "\(path): discarded \(recovery.tornBytes) bytes at offset \(recovery.end), "
            + "left by a write that a crash interrupted"
        return (recovery.image, [note])
    }

    private static func syncParent(of directory: String, _ disk: Disk) throws(DiskError) {
        let parts = directory.split(separator: "/").dropLast()
        let start = directory.hasPrefix("/") ? "/" : parts.isEmpty ? "." : ""
        do {
            try disk.syncDirectory("\(start)\(parts.joined(separator: "/"))")
        } catch {
            // An unreadable parent means that another user created the directory earlier.
            if error.code != EACCES { throw error }
        }
    }

    private static func recovery(
        _ bytes: [UInt8], _ directory: String
    ) throws(StorageError) -> StorageFormat.Recovery {
        do {
            return try StorageFormat.recover(bytes)
        } catch {
            if error.isNewer { throw StorageError(newerDataIn: directory, "byte \(error.offset): \(error.text)") }
            throw StorageError(
                description:
                    "\(directory)/log is damaged at byte \(error.offset): \(error.text); this node may have lost "
                    + "votes or changes, so it doesn't start: move \(directory) away, and the node rejoins empty "
                    + "and gets everything from its peers "
                    + "(one node at a time, while a majority of the others is running; "
                    + "a single node has no peers, so restore its backup instead)")
        }
    }

    private init(directory: String, disk: Disk, growthBytesMax: Int, lock: Disk.File, image: StorageImage) {
        self.directory = directory
        self.disk = disk
        self.growthBytesMax = growthBytesMax
        self.lock = lock
        self.image = image
    }
}

extension Disk {
    /// Runs `body`, and converts a disk error into a message with a remedy.
    fileprivate func explaining<Result>(
        _ directory: String, _ body: (Disk) throws(DiskError) -> Result
    ) throws(StorageError) -> Result {
        do {
            return try body(self)
        } catch {
            throw problem(error, directory)
        }
    }

    fileprivate func problem(_ error: DiskError, _ directory: String) -> StorageError {
        let remedy = Self.remedy(error.code, directory)
        return StorageError(description: "data directory \(directory) can't be used: \(error); \(remedy)")
    }

    private static func remedy(_ code: Int32, _ directory: String) -> String {
        let elsewhere = "set another `data` directory (or TRIAD_DATA)"
        return switch code {
        case ENOENT: "create it first: `mkdir -p \(directory)`"
        case EACCES, EPERM: "this process runs as user \(geteuid()): `chown` it to that user, or \(elsewhere)"
        case EROFS: "the file system is read-only: mount it writable, or \(elsewhere)"
        case ENOSPC, EDQUOT: "the disk is full: free some space"
        case ENOTDIR: "the path is not a directory: remove the file, or \(elsewhere)"
        case EIO: "the disk is failing: check the kernel log, and move the directory to a healthy disk"
        case EFBIG:
            "the log file is too large to be valid: move \(directory) away, and the node rejoins empty from its peers"
        default: "check the directory, or \(elsewhere)"
        }
    }
}
