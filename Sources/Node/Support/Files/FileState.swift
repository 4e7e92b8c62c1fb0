// FileState: detects by polling whether a file or directory was written or replaced.

import Glibc

/// A file or directory, with its inode, size, times of modification and change, mode and owner.
package struct FileState: Sendable, Equatable {
    package let path: String
    private let signs: [String]

    package init(_ path: String) {
        self.path = path
        signs = Self.signs(of: path, depth: 2)
    }

    /// The metadata of `path` and, for a directory, of its entries.
    private static func signs(of path: String, depth: Int) -> [String] {
        var facts = stat()
        guard stat(path, &facts) == 0 else { return [] }
        let own =
            "\(path) \(facts.st_ino) \(facts.st_size) \(facts.st_mtim.tv_sec).\(facts.st_mtim.tv_nsec)"
            + " \(facts.st_mode) \(facts.st_uid) \(facts.st_ctim.tv_sec).\(facts.st_ctim.tv_nsec)"
        guard facts.st_mode & S_IFMT == S_IFDIR, depth > 0 else { return [own] }
        return [own] + (Disk.names(in: path) ?? []).sorted().flatMap { signs(of: "\(path)/\($0)", depth: depth - 1) }
    }
}
