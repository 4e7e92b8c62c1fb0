// Disk+Paths: path arithmetic, and checks that predict whether a write would succeed without changing a file or a directory.

import CLinux
import Glibc
import ProxySystem

extension Disk {
    private static let symlinksMax = 40

    /// The directory that contains `path`.
    package static func parent(of path: String) -> String {
        path.lastIndex(of: "/").map { $0 == path.startIndex ? "/" : String(path[..<$0]) } ?? "."
    }

    /// `path` relative to `folder`, without `.` and `..`; empty for the folder itself, nil if it is outside. Ignores symlinks.
    package static func relative(_ path: String, to folder: String) -> String? {
        func components(_ path: String) -> [Substring] {
            absolute(path).split(separator: "/").reduce(into: []) { parts, part in
                if part == ".." { _ = parts.popLast() } else if part != "." { parts.append(part) }
            }
        }
        let (parts, base) = (components(path), components(folder))
        return parts.starts(with: base) ? parts.dropFirst(base.count).joined(separator: "/") : nil
    }

    /// The content of a symlink; nil for anything else.
    package static func link(at path: String) -> String? {
        var buffer = [CChar](repeating: 0, count: Int(PATH_MAX))
        let count = readlink(path, &buffer, Int(PATH_MAX))
        return count < 0 ? nil : String(decoding: buffer.prefix(count).map { UInt8(bitPattern: $0) }, as: UTF8.self)
    }

    /// The file that a write to `path` reaches after all symlinks. It doesn't have to exist.
    package static func target(of path: String) -> String {
        var path = path
        for _ in 0..<symlinksMax {
            guard let link = link(at: path) else { break }
            path = link.hasPrefix("/") ? link : "\(parent(of: path))/\(link)"
        }
        guard let folder = realpath(parent(of: path), nil) else { return path }
        defer { free(folder) }
        return "\(String(cString: folder))/\(path.split(separator: "/").last ?? "")".replacing("//", with: "/")
    }

    /// The type and permission bits; nil if there is no such file.
    package static func mode(of path: String, followsSymlink: Bool = true) -> UInt32? {
        var facts = stat()
        return (followsSymlink ? stat(path, &facts) : lstat(path, &facts)) == 0 ? facts.st_mode : nil
    }

    /// When the content last changed, in milliseconds since 1970; nil if there is no such file.
    package static func modifiedMs(_ path: String) -> Int64? {
        var facts = stat()
        guard stat(path, &facts) == 0 else { return nil }
        return Int64(clamping: Int128(facts.st_mtim.tv_sec) * 1_000 + Int128(facts.st_mtim.tv_nsec / 1_000_000))
    }

    /// The space that an unprivileged process may still use on the file system of `path`; `.max` if that has no size.
    package static func freeBytes(at path: String) throws(DiskError) -> Int {
        var system = statvfs()
        if statvfs(path, &system) < 0 { throw DiskError(call: "statvfs", path: path, code: clinux_errno()) }
        return system.f_blocks == 0 ? .max : Int(clamping: system.f_bavail) *| Int(clamping: system.f_frsize)
    }

    /// Leaves a directory alone that has entries.
    package static func removeEmptyDirectory(_ path: String) { _ = rmdir(path) }

    package static func isRegularFile(_ path: String) -> Bool { (mode(of: path) ?? 0) & S_IFMT == S_IFREG }

    /// The device and inode, which are the same under all names of a file; nil if there is no such file.
    package static func identity(of path: String) -> [UInt64]? {
        var facts = stat()
        return stat(path, &facts) == 0 ? [UInt64(facts.st_dev), UInt64(facts.st_ino)] : nil
    }

    /// nil if there is no such file.
    package static func owner(of path: String) -> (user: UInt32, group: UInt32)? {
        var facts = stat()
        return stat(path, &facts) == 0 ? (facts.st_uid, facts.st_gid) : nil
    }

    /// Throws unless this process has the permissions (`W_OK`, `X_OK`) for an existing file.
    package static func requireAccess(_ path: String, _ permissions: Int32) throws(DiskError) {
        if faccessat(AT_FDCWD, path, permissions, AT_EACCESS) < 0 {
            throw DiskError(call: "access", path: path, code: clinux_errno())
        }
    }

    /// Throws unless a file with this content can be created in `folder`.
    /// - Parameter original: the file whose owner the new one must get.
    package func rehearseCreating(
        in folder: String, _ bytes: [UInt8] = [], like original: String? = nil
    ) throws(DiskError) {
        // O_TMPFILE, which Swift can't import: the file has no name and disappears when it is closed.
        let descriptor = Glibc.open(folder, 0o20000000 | O_DIRECTORY | O_WRONLY | O_CLOEXEC, 0o600)
        let code = clinux_errno()
        guard descriptor >= 0 else {
            // Some file systems, such as NFS, lack O_TMPFILE. Those without blocks, such as /proc, store no files.
            var system = statvfs()
            if code == EOPNOTSUPP, statvfs(folder, &system) == 0, system.f_blocks > 0 {
                return try Self.requireAccess(folder, W_OK | X_OK)
            }
            throw DiskError(call: "open", path: folder, code: code)
        }
        let file = File(descriptor: descriptor, path: folder)
        defer { close(file) }
        try write(file, bytes, at: 0)
        if let original { try adopt(original, file, mode: 0o600) }
    }

    /// Throws unless `replace` would succeed for `path`, once missing directories above it are created.
    package func rehearseReplacing(_ path: String, with bytes: [UInt8]) throws(DiskError) {
        var folder = Self.parent(of: path)
        while Self.mode(of: folder, followsSymlink: false) == nil, folder != Self.parent(of: folder) {
            folder = Self.parent(of: folder)
        }
        try rehearseCreating(in: folder, bytes, like: path)
        guard let mode = Self.mode(of: path, followsSymlink: false) else { return }
        if mode & S_IFMT != S_IFREG {
            throw DiskError(call: "rename", path: path, code: mode & S_IFMT == S_IFDIR ? EISDIR : EINVAL)
        }
        // A rename needs no permission for the file itself, but it fails for an immutable file and for a mount point.
        do { try Self.requireAccess(path, W_OK) } catch { if error.code != EACCES { throw error } }
        if Mount.all.contains(where: { $0.point == path }) {
            throw DiskError(call: "rename", path: path, code: EBUSY)
        }
    }

    /// Replaces a file atomically and durably. An existing file keeps its owner and mode; a new one gets `mode`.
    package func replace(_ path: String, with bytes: [UInt8], mode: UInt32 = 0o600) throws(DiskError) {
        try replace([(path, bytes, mode)])
    }

    /// Replaces several files. All are written before the first is renamed, so a full disk changes none of them.
    package func replace(_ files: [(path: String, bytes: [UInt8], mode: UInt32)]) throws(DiskError) {
        let suffix = ".\(UInt32.random(in: 1...UInt32.max)).new"
        do throws(DiskError) {
            for (path, bytes, mode) in files {
                let file = try open(path + suffix, .create)
                defer { close(file) }
                try write(file, bytes, at: 0)
                try adopt(path, file, mode: mode)
                try sync(file)
            }
            for file in files { try rename(file.path + suffix, to: file.path) }
        } catch {
            for file in files { try? remove(file.path + suffix) }
            throw error
        }
        for folder in Set(files.map { Self.parent(of: $0.path) }) { try syncDirectory(folder) }
    }

    /// Gives a new file the owner and mode of the one that it replaces.
    private func adopt(_ path: String, _ file: File, mode: UInt32) throws(DiskError) {
        var (former, own) = (stat(), stat())
        let isThere = stat(path, &former) == 0
        // An editor that root runs may leave a file of root's in the service user's directory. The service takes it back.
        let isReclaimed =
            former.st_uid == 0 && geteuid() != 0 && Self.owner(of: Self.parent(of: path))?.user == geteuid()
        if isThere, !isReclaimed, fstat(file.descriptor, &own) == 0,
            (own.st_uid, own.st_gid) != (former.st_uid, former.st_gid),
            fchown(file.descriptor, former.st_uid, former.st_gid) < 0
        {
            throw DiskError(call: "chown", path: path, code: errno)
        }
        if fchmod(file.descriptor, isThere ? former.st_mode & 0o777 : mode) < 0 {
            throw DiskError(call: "chmod", path: path, code: errno)
        }
    }
}
