// Disk: file operations whose errors carry the system call and the path. It has no policy and no state. It works
// through `FileLayer`, so that tests can substitute a file system model that injects failures and crashes.
//
// Blocking: never call it from the control thread after start-up, nor from a worker.
// Unsafe code is allowed in this file (see TidyTests).

import CLinux
import Glibc
import ProxySystem

/// A failed file operation: the system call, the path and the errno.
package struct DiskError: Error, Equatable, Sendable, CustomStringConvertible {
    var call: String
    package var path: String
    /// errno; EFBIG when a file is longer than a caller's limit, and ESPIPE when it is a pipe.
    package var code: Int32

    package init(call: String, path: String, code: Int32) { (self.call, self.path, self.code) = (call, path, code) }

    /// `/var/lib/triad/log: open: Permission denied`
    package var description: String { "\(path): \(call): \(reason)" }
    /// The text of the errno alone.
    package var reason: String { code == ESPIPE ? "it is a pipe" : System.explain(code) }
    /// The disk is full or the quota is exhausted.
    package var isFull: Bool { code == ENOSPC || code == EDQUOT }

    /// Advice for a file that can't be read; nil if the reason is enough.
    package var readingRemedy: String? {
        switch code {
        case EACCES, EPERM:
            "this process runs as user \(geteuid()): give it read access to the file and access to the parent directories"
        case EISDIR: "give the path of a file in that directory"
        case ESPIPE: "name a regular file"
        default: nil
        }
    }
    /// The reason for a failed read, with its remedy.
    package var readingProblem: String { reason + (readingRemedy.map { "; \($0)" } ?? "") }
}

package struct Disk: Sendable {
    /// An open file; closed by `close`.
    package struct File: Sendable, Equatable {
        package let descriptor: Int32
        let path: String

        package init(descriptor: Int32, path: String) { (self.descriptor, self.path) = (descriptor, path) }
    }

    package enum Mode: Sendable { case read, create }

    var layer: any FileLayer = SystemFiles()

    package init() {}

    init(layer: any FileLayer) { self.layer = layer }

    package func open(_ path: String, _ mode: Mode) throws(DiskError) -> File {
        let descriptor = try explain("open", path) { layer throws(FileFault) in try layer.open(path, mode) }
        return File(descriptor: descriptor, path: path)
    }

    /// Opens for reading; nil when there is no such file.
    package func openIfPresent(_ path: String) throws(DiskError) -> File? {
        do {
            return try open(path, .read)
        } catch {
            if error.code == ENOENT { return nil }
            throw error
        }
    }

    package func close(_ file: File) { layer.close(file.descriptor) }

    /// The next bytes of the file; empty at its end.
    package func readPiece(_ file: File) throws(DiskError) -> [UInt8] {
        try explain("read", file.path) { layer throws(FileFault) in try layer.read(file.descriptor, 64 << 10) }
    }

    /// The rest of the file from its current offset; fails with EFBIG when that is more than `limit` bytes.
    package func read(_ file: File, limit: Int) throws(DiskError) -> [UInt8] {
        var bytes: [UInt8] = []
        while bytes.count <= limit {
            let piece = try readPiece(file)
            if piece.isEmpty { return bytes }
            bytes += piece
        }
        throw DiskError(call: "read", path: file.path, code: EFBIG)
    }

    /// A whole file of at most `limit` bytes.
    package func read(_ path: String, limit: Int) throws(DiskError) -> [UInt8] {
        let file = try open(path, .read)
        defer { close(file) }
        return try read(file, limit: limit)
    }

    /// The same for a file that is read more than once. It can't be a pipe, which would also block.
    package func readStored(_ path: String, limit: Int) throws(DiskError) -> [UInt8] {
        try Self.refusePipe(path)
        return try read(path, limit: limit)
    }

    package static func refusePipe(_ path: String) throws(DiskError) {
        if (mode(of: path) ?? 0) & S_IFMT == S_IFIFO { throw DiskError(call: "open", path: path, code: ESPIPE) }
    }

    /// At most `count` bytes at `offset`, which leaves the descriptor's offset alone.
    package static func read(_ file: File, at offset: Int, count: Int) throws(DiskError) -> [UInt8] {
        var code: Int32 = 0
        let bytes = [UInt8](unsafeUninitializedCapacity: count) { buffer, used in
            let got = pread(file.descriptor, buffer.baseAddress, count, off_t(offset))
            code = got < 0 ? clinux_errno() : 0
            used = max(0, got)
        }
        if code != 0 { throw DiskError(call: "read", path: file.path, code: code) }
        return bytes
    }

    /// Writes all bytes at `offset`, in as many calls as it takes. Not durable until `sync`.
    package func write(_ file: File, _ bytes: [UInt8], at offset: Int) throws(DiskError) {
        var done = 0
        while done < bytes.count {
            let taken = try explain("write", file.path) { layer throws(FileFault) in
                try layer.write(file.descriptor, bytes[done...], at: offset + done)
            }
            // A write of zero bytes without an error would loop forever.
            if taken == 0 { throw DiskError(call: "write", path: file.path, code: ENOSPC) }
            done += taken
        }
    }

    /// Sets a file's modification time, in milliseconds since 1970. If that fails, the file keeps its time.
    package static func setModified(_ path: String, ms: Int64) {
        let time = timespec(tv_sec: Int(clamping: ms / 1_000), tv_nsec: Int(clamping: ms % 1_000 * 1_000_000))
        _ = utimensat(AT_FDCWD, path, [time, time], 0)
    }

    package func truncate(_ file: File, to length: Int) throws(DiskError) {
        try explain("truncate", file.path) { layer throws(FileFault) in try layer.truncate(file.descriptor, length) }
    }

    /// How many bytes the file has.
    package func length(_ file: File) throws(DiskError) -> Int {
        try explain("lseek", file.path) { layer throws(FileFault) in try layer.length(file.descriptor) }
    }

    /// Preallocates the file's first `bytes` bytes, or as many as fit, without changing its length.
    /// - Returns: whether all were allocated; also true if the file system doesn't support preallocation.
    package func reserve(_ file: File, _ bytes: Int) -> Bool {
        var share = bytes
        while share >= Self.blockBytes {
            do {
                try explain("fallocate", file.path) { layer throws(FileFault) in
                    try layer.reserve(file.descriptor, share)
                }
                return share == bytes
            } catch {
                if !error.isFull { return true }
            }
            share /= 2
        }
        return false
    }

    private static let blockBytes = 4096

    /// Returns once the file's content (and its length) is durable: fdatasync.
    package func sync(_ file: File) throws(DiskError) {
        try explain("fdatasync", file.path, mayRepeat: false) { layer throws(FileFault) in
            try layer.sync(file.descriptor)
        }
    }

    /// Makes creations, renames and removals in a directory durable.
    package func syncDirectory(_ path: String) throws(DiskError) {
        try explain("fsync", path, mayRepeat: false) { layer throws(FileFault) in try layer.syncDirectory(path) }
    }

    /// Atomically gives `from` the name `to`.
    package func rename(_ from: String, to: String) throws(DiskError) {
        try explain("rename", to) { layer throws(FileFault) in try layer.rename(from, to: to) }
    }

    /// Atomically swaps `from` and `to`. Falls back to a rename if `to` doesn't exist or the file system can't swap.
    package func exchange(_ from: String, with to: String) throws(DiskError) {
        do {
            try explain("rename", to) { layer throws(FileFault) in try layer.exchange(from, with: to) }
        } catch {
            guard [ENOENT, EINVAL, ENOSYS, EOPNOTSUPP].contains(error.code) else { throw error }
            try rename(from, to: to)
        }
    }

    /// Removes a file; one that isn't there is fine.
    package func remove(_ path: String) throws(DiskError) {
        do {
            try layer.remove(path)
        } catch {
            if error.code != ENOENT { throw DiskError(call: "unlink", path: path, code: error.code) }
        }
    }

    /// Makes a directory only its owner may enter; false when there is one already. Its parent must exist.
    package func makeDirectory(_ path: String) throws(DiskError) -> Bool {
        do {
            try layer.makeDirectory(path)
            return true
        } catch {
            if error.code == EEXIST { return false }
            throw DiskError(call: "mkdir", path: path, code: error.code)
        }
    }

    /// Locks the file exclusively until `unlock`; false if another process holds the lock.
    package func lock(_ file: File) throws(DiskError) -> Bool {
        do {
            try layer.lock(file.descriptor)
            return true
        } catch {
            if error.code == EWOULDBLOCK { return false }
            throw DiskError(call: "flock", path: file.path, code: error.code)
        }
    }

    /// Releases a lock and closes its file. Closing alone isn't enough: a child that another thread is starting shares
    /// the open file, and with it the lock, until it calls exec (flock(2)).
    package func unlock(_ file: File) {
        layer.unlock(file.descriptor)
        layer.close(file.descriptor)
    }

    /// The entries of a directory; nil if it isn't a directory or can't be read.
    package static func names(in folder: String) -> [String]? {
        guard let directory = opendir(folder) else { return nil }
        defer { closedir(directory) }
        var names: [String] = []
        while let entry = readdir(directory) {
            let name = withUnsafePointer(to: &entry.pointee.d_name) {
                $0.withMemoryRebound(to: CChar.self, capacity: Int(NAME_MAX) + 1) { String(cString: $0) }
            }
            if name != ".", name != ".." { names.append(name) }
        }
        return names
    }

    /// Makes `path` absolute, relative to the working directory.
    package static func absolute(_ path: String) -> String {
        if path.hasPrefix("/") { return path }
        guard let current = getcwd(nil, 0) else { return path }
        defer { free(current) }
        return String(cString: current) + "/" + path
    }

    /// Makes a call and adds context to its error. Retries on EINTR, except for a sync, whose effect is then unknown.
    private func explain<Value>(
        _ call: String, _ path: String, mayRepeat: Bool = true,
        _ body: (any FileLayer) throws(FileFault) -> Value
    ) throws(DiskError) -> Value {
        while true {
            do {
                return try body(layer)
            } catch {
                if error.code != EINTR || !mayRepeat { throw DiskError(call: call, path: path, code: error.code) }
            }
        }
    }
}

/// The errno of a call that failed.
struct FileFault: Error, Equatable, Sendable { var code: Int32 }

/// The file system interface. Each function is one system call, without retries.
protocol FileLayer: Sendable {
    func open(_ path: String, _ mode: Disk.Mode) throws(FileFault) -> Int32
    func close(_ descriptor: Int32)
    /// Reads from the descriptor's offset and advances it; empty at the end of the file.
    func read(_ descriptor: Int32, _ count: Int) throws(FileFault) -> [UInt8]
    /// Returns the number of bytes written, which may be fewer than given.
    func write(_ descriptor: Int32, _ bytes: ArraySlice<UInt8>, at offset: Int) throws(FileFault) -> Int
    func truncate(_ descriptor: Int32, _ length: Int) throws(FileFault)
    /// The file's length. Also moves the descriptor's offset.
    func length(_ descriptor: Int32) throws(FileFault) -> Int
    /// Preallocates the file's first bytes, without changing its length.
    func reserve(_ descriptor: Int32, _ bytes: Int) throws(FileFault)
    func sync(_ descriptor: Int32) throws(FileFault)
    func syncDirectory(_ path: String) throws(FileFault)
    func rename(_ from: String, to: String) throws(FileFault)
    /// Swaps two files. ENOENT: one doesn't exist. EINVAL: the file system can't swap.
    func exchange(_ from: String, with to: String) throws(FileFault)
    func remove(_ path: String) throws(FileFault)
    /// EEXIST: the directory exists. ENOTDIR: something else has that name.
    func makeDirectory(_ path: String) throws(FileFault)
    /// EWOULDBLOCK: another process holds the lock.
    func lock(_ descriptor: Int32) throws(FileFault)
    func unlock(_ descriptor: Int32)
}

/// The real system calls.
struct SystemFiles: FileLayer {
    func open(_ path: String, _ mode: Disk.Mode) throws(FileFault) -> Int32 {
        let flags =
            switch mode {
            case .read: O_RDONLY
            case .create: O_RDWR | O_CREAT
            }
        return try checked(Glibc.open(path, flags | O_CLOEXEC, 0o600), clinux_errno())
    }

    func close(_ descriptor: Int32) { _ = Glibc.close(descriptor) }

    func read(_ descriptor: Int32, _ count: Int) throws(FileFault) -> [UInt8] {
        var code: Int32 = 0
        var got = 0
        let piece = [UInt8](unsafeUninitializedCapacity: count) { buffer, used in
            got = Glibc.read(descriptor, buffer.baseAddress, buffer.count)
            code = clinux_errno()
            used = max(0, got)
        }
        _ = try checked(got, code)
        return piece
    }

    func write(_ descriptor: Int32, _ bytes: ArraySlice<UInt8>, at offset: Int) throws(FileFault) -> Int {
        let (count, code) = bytes.withUnsafeBytes { buffer in
            (pwrite(descriptor, buffer.baseAddress, buffer.count, off_t(offset)), clinux_errno())
        }
        return try checked(count, code)
    }

    func truncate(_ descriptor: Int32, _ length: Int) throws(FileFault) {
        _ = try checked(ftruncate(descriptor, off_t(length)), clinux_errno())
    }

    func length(_ descriptor: Int32) throws(FileFault) -> Int {
        Int(try checked(lseek(descriptor, 0, SEEK_END), clinux_errno()))
    }

    func reserve(_ descriptor: Int32, _ bytes: Int) throws(FileFault) {
        _ = try checked(clinux_reserve(descriptor, off_t(bytes)), clinux_errno())
    }

    func sync(_ descriptor: Int32) throws(FileFault) { _ = try checked(fdatasync(descriptor), clinux_errno()) }

    func syncDirectory(_ path: String) throws(FileFault) {
        let flags = O_RDONLY | O_DIRECTORY | O_CLOEXEC
        let descriptor = try checked(Glibc.open(path, flags), clinux_errno())
        let outcome = fsync(descriptor)
        let code = clinux_errno()
        _ = Glibc.close(descriptor)
        _ = try checked(outcome, code)
    }

    func rename(_ from: String, to: String) throws(FileFault) {
        _ = try checked(Glibc.rename(from, to), clinux_errno())
    }

    func exchange(_ from: String, with to: String) throws(FileFault) {
        _ = try checked(clinux_exchange(from, to), clinux_errno())
    }

    func remove(_ path: String) throws(FileFault) { _ = try checked(unlink(path), clinux_errno()) }

    func makeDirectory(_ path: String) throws(FileFault) {
        if mkdir(path, 0o700) == 0 { return }
        let code = clinux_errno()
        var information = stat()
        guard code == EEXIST, stat(path, &information) == 0 else { throw FileFault(code: code) }
        throw FileFault(code: information.st_mode & S_IFMT == S_IFDIR ? EEXIST : ENOTDIR)
    }

    func lock(_ descriptor: Int32) throws(FileFault) {
        _ = try checked(flock(descriptor, LOCK_EX | LOCK_NB), clinux_errno())
    }

    func unlock(_ descriptor: Int32) { _ = flock(descriptor, LOCK_UN) }

    /// - Parameter code: errno, read right after the call, since arguments are evaluated from left to right.
    private func checked<Number: BinaryInteger>(_ outcome: Number, _ code: Int32) throws(FileFault) -> Number {
        if outcome < 0 { throw FileFault(code: code) }
        return outcome
    }
}
