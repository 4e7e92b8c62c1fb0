// CarriedFiles: the files that `--with-files` sends with a configuration, such as certificates, and their stored form.
// Their paths are relative to the configuration's directory and can't leave it.

import Glibc
import Gossip
import NodeConfiguration
package import NodeSupport
import Proxy

package struct CarriedFile: Sendable, Equatable {
    /// Relative to the configuration's directory.
    package var path: String
    package var mode: Int
    package var bytes: [UInt8]

    package init(path: String, mode: Int, bytes: [UInt8]) { (self.path, self.mode, self.bytes) = (path, mode, bytes) }
}

extension CarriedFile {
    /// Reads it from `place`; nil if there is no regular file.
    init?(_ path: String, at location: String) throws(DiskError) {
        guard let mode = Disk.mode(of: location), mode & S_IFMT == S_IFREG else { return nil }
        self.init(
            path: path, mode: Int(clamping: mode & 0o777), bytes: try Disk().read(location, limit: History.bytesMax))
    }
}

package struct CarriedFiles: Sendable, Equatable {
    /// The limit for the files of one revision.
    static let countMax = 256
    /// The limit for the files of several revisions together.
    static let sumMax = 4_096
    private static let pathBytesMax = 1_024

    var files: [CarriedFile]

    /// If several files have the same path, the first one is kept.
    package init(_ files: [CarriedFile]) {
        self.files = Dictionary(files.map { ($0.path, $0) }) { first, _ in first }.values.sorted { $0.path < $1.path }
    }

    /// Whether the path is relative and can't leave its directory.
    static func isPath(_ path: String) -> Bool {
        path.utf8.count <= pathBytesMax && !path.utf8.contains(0)
            && path.split(separator: "/", omittingEmptySubsequences: false).allSatisfy {
                !["", ".", ".."].contains($0)
            }
    }

    package var bytes: [UInt8] {
        var writer = ByteWriter(reserving: 4_096)
        writer.varint(files.count)
        for file in files {
            writer.string(file.path)
            writer.varint(file.mode)
            writer.block(file.bytes)
        }
        return writer.bytes
    }

    package init?(_ bytes: [UInt8]) {
        var reader = ByteReader(bytes)
        let count = reader.count(limit: Self.sumMax)
        files = []
        while files.count < count, !reader.failed {
            let file = CarriedFile(
                path: reader.string(limit: Self.pathBytesMax), mode: reader.count(limit: 0o777),
                bytes: reader.block(limit: History.bytesMax))
            guard Self.isPath(file.path) else { return nil }
            files.append(file)
        }
        if !reader.finished { return nil }
    }

    /// The same paths, each with its version in place of its content. A version is the hash of a file's content.
    var manifest: CarriedFiles {
        CarriedFiles(files.map { CarriedFile(path: $0.path, mode: 0, bytes: Array(History.hash($0.bytes).utf8)) })
    }

    /// For a manifest: the versions by path.
    var versions: [String: String] {
        Dictionary(files.map { ($0.path, String(decoding: $0.bytes, as: UTF8.self)) }) { first, _ in first }
    }

    /// Their current content in a directory, without those that are missing.
    func present(in folder: String) throws -> CarriedFiles {
        CarriedFiles(try files.compactMap { try CarriedFile($0.path, at: "\(folder)/\($0.path)") })
    }

    /// Writes those that differ into a directory. A symlink stays, and its target is replaced.
    package func write(to folder: String) throws(DiskError) {
        let disk = Disk()
        func makeParents(of path: String) throws(DiskError) {
            let parent = Disk.parent(of: path)
            if Disk.mode(of: parent) != nil || parent == path { return }
            try makeParents(of: parent)
            _ = try disk.makeDirectory(parent)
        }
        var writes: [String: (path: String, bytes: [UInt8], mode: mode_t)] = [:]
        for file in files {
            let target = Disk.target(of: "\(folder)/\(file.path)")
            if (try? disk.read(target, limit: History.bytesMax)) == file.bytes { continue }
            try makeParents(of: target)
            writes[target] = (target, file.bytes, mode_t(truncatingIfNeeded: file.mode))
        }
        try disk.replace(Array(writes.values))
    }

    /// The files that a configuration names in its own directory or below, without the admin token and the gossip key.
    /// Missing files are skipped: the nodes may have them already.
    package static func collect(namedBy text: String, file: String) throws -> [CarriedFile] {
        let named = NamedFile.all(in: Array(text.utf8), file: file)
        let (folder, secrets) = (Disk.parent(of: file), SecretFiles(named))
        let locations = named.filter { !$0.kind.isWritten }.flatMap { entry -> [String] in
            guard entry.kind == .pem, let names = Disk.names(in: entry.path) else { return [entry.path] }
            return CertificateFolder.entries(entry.path, names) { Disk.names(in: $0) ?? [] }.flatMap(\.paths)
        }
        let files = try locations.compactMap { location -> CarriedFile? in
            guard let path = Disk.relative(location, to: folder), isPath(path), !secrets.includes(location) else {
                return nil
            }
            do throws(DiskError) { return try CarriedFile(path, at: location) } catch {
                guard error.code == EFBIG else { throw error }
                throw ChangeError(
                    description:
                        "\(location) is larger than \(Quantity.text(bytes: History.bytesMax)), so it can't be sent; "
                        + "copy it to a place outside the configuration's directory on each node, and name that path")
            }
        }
        return CarriedFiles(files.filter { !secrets.includes($0, in: folder) }).files
    }
}

/// Recognizes the admin token and the gossip key under any name: by path, through symlinks, and as copies.
struct SecretFiles {
    private static let bytesMax = 64 << 10
    private static let distinctBytesMin = 8

    private let targets: Set<String>
    private let values: Set<Substring>

    /// - Parameter configuration: supplies the secrets in use, which may come from environment variables.
    init(_ named: [NamedFile], inUse configuration: Configuration? = nil) {
        let all = [named, configuration?.source.namedFiles ?? []].joined()
        targets = Set(all.filter { $0.kind == .secret }.map { Disk.target(of: $0.path) })
        let stored = targets.flatMap { Self.lines((try? CarriedFile("", at: $0))?.bytes ?? []) }
        values = Set(stored).union((configuration?.secrets ?? []).map { $0[...] })
    }

    func includes(_ path: String) -> Bool { targets.contains(Disk.target(of: path)) }

    func includes(_ file: CarriedFile, in folder: String) -> Bool {
        includes("\(folder)/\(file.path)")
            || file.bytes.count <= Self.bytesMax && Self.lines(file.bytes).contains(where: values.contains)
    }

    /// Unlike `includes`, also finds a secret within a line, unless it is short enough to be a word of any text.
    func appear(in bytes: [UInt8]) -> Bool {
        let lines = String(decoding: bytes, as: UTF8.self).split(whereSeparator: \.isNewline).map(\.trimmed)
        return lines.contains(where: values.contains)
            || values.contains { $0.utf8.count >= Self.distinctBytesMin && bytes.contains($0.utf8) }
    }

    private static func lines(_ bytes: [UInt8]) -> [Substring] {
        ((try? SavedText.decode(bytes)) ?? "").split(whereSeparator: \.isNewline).map(\.trimmed)
            .filter { !$0.isEmpty && !$0.hasPrefix("#") }
    }
}
