// FileChanges: changes to the files in a configuration's directory, each with the content before and after. Never on
// the control thread.

import Glibc
import NodeConfiguration
import NodeSupport

package struct FileChanges: Sendable, Equatable {
    /// The hashes of `before` and `after` in the history; empty if nothing changed.
    typealias Stored = [String]

    /// A side is nil if the file doesn't exist.
    struct Change: Sendable, Equatable {
        var before: CarriedFile?
        var after: CarriedFile?
    }

    private(set) var byPath: [String: Change] = [:]

    init() {}

    init(before: CarriedFiles, after: CarriedFiles) {
        for file in before.files { byPath[file.path, default: Change()].before = file }
        for file in after.files { byPath[file.path, default: Change()].after = file }
    }

    var paths: [String] { byPath.keys.sorted() }
    var before: CarriedFiles { CarriedFiles(byPath.values.compactMap(\.before)) }
    var after: CarriedFiles { CarriedFiles(byPath.values.compactMap(\.after)) }
    package var reversed: FileChanges { FileChanges(before: after, after: before) }

    /// Adds a change after the others. A file that ends with its original content is dropped.
    mutating func append(_ path: String, from before: CarriedFile?, to after: CarriedFile?) {
        let original = byPath[path].map(\.before) ?? before
        byPath[path] = original?.bytes == after?.bytes ? nil : Change(before: original, after: after)
    }

    func write(to folder: String) throws(DiskError) {
        try after.write(to: folder)
        for (path, change) in byPath where change.after == nil {
            let target = Disk.target(of: "\(folder)/\(path)")
            try Disk().remove(target)
            try? Disk().syncDirectory(Disk.parent(of: target))
        }
    }

    /// Throws unless `write` would succeed. Changes nothing.
    func rehearse(in folder: String) throws(ChangeError) {
        var contents: [String: [UInt8]] = [:]
        for path in paths {
            let (target, bytes) = (Disk.target(of: "\(folder)/\(path)"), byPath[path]?.after?.bytes ?? [])
            if let other = contents.updateValue(bytes, forKey: target), other != bytes {
                throw ChangeError(description: "two different files would be written to \(target) through a symlink")
            }
            do { try Disk().rehearseReplacing(target, with: bytes) } catch {
                throw ChangeError(
                    description:
                        "can't write \(target): \(error.reason); make it writable for the node, or copy it manually")
            }
        }
    }

    /// Reads a configuration as if these changes had been written. Its files are in a temporary directory until `body`
    /// returns.
    func preview<Value>(
        _ text: [UInt8], of file: NodeFile, _ body: (Result<Configuration, ConfigurationProblems>) throws -> Value
    ) throws -> Value {
        let written = Set(paths.map { Disk.target(of: Disk.absolute("\(file.folder)/\($0)")) })
        var reader = file.reader(for: .revision(writes: written))
        if byPath.isEmpty { return try body(reader.read(text)) }
        let (home, copy) = (Disk.absolute(file.folder), "\(file.history.folder)/\(UInt32.random(in: 1...UInt32.max))")
        defer { Self.removeTree(copy) }
        try after.write(to: copy)
        try link("", of: home, into: copy)
        // Other files keep their paths, by which the certificates in use are found.
        reader.readPath = { [paths] path in
            guard let name = Disk.relative(path, to: home) else { return path }
            let isChanged = name.isEmpty || paths.contains { $0 == name || $0.hasPrefix("\(name)/") }
            return isChanged ? "\(copy)/\(name)" : path
        }
        let result = reader.read(text).map { found in
            var shown = found
            for index in shown.warnings.indices { shown.warnings[index].text.replace(copy, with: home) }
            return shown
        }
        do { return try body(result) } catch {
            throw ChangeError(description: "\(error)".replacing(copy, with: home))
        }
    }

    /// Completes a directory of the copy with symlinks to the unchanged entries of the original.
    /// - Parameter prefix: the directory's relative path with a final slash; empty for the top.
    private func link(_ prefix: String, of home: String, into copy: String) throws(DiskError) {
        _ = try Disk().makeDirectory("\(copy)/\(prefix)")
        for name in Disk.names(in: "\(home)/\(prefix)") ?? [] where byPath[prefix + name] == nil {
            let path = prefix + name
            if byPath.keys.contains(where: { $0.hasPrefix("\(path)/") }) {
                try link("\(path)/", of: home, into: copy)
            } else if symlink("\(home)/\(path)", "\(copy)/\(path)") < 0 {
                throw DiskError(call: "symlink", path: "\(copy)/\(path)", code: errno)
            }
        }
    }

    /// Never follows a symlink: it points to the node's real files.
    private static func removeTree(_ path: String) {
        guard let mode = Disk.mode(of: path, followsSymlink: false), mode & S_IFMT == S_IFDIR else {
            unlink(path)
            return
        }
        for name in Disk.names(in: path) ?? [] { removeTree("\(path)/\(name)") }
        rmdir(path)
    }
}
