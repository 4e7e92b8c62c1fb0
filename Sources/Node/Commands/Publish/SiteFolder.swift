// SiteFolder: lists the files that `triad publish` takes from a folder, and refuses what a site must not contain.
//
// It reads no content, so a folder beyond the limits is refused quickly. Paths are compared as bytes, because Swift's
// strings equate different spellings of an accent.

import Glibc
import NodeSites
import NodeSupport
import Proxy

struct SiteFolder {
    /// Links between folders can multiply a walk that finds no file.
    private static let foldersMax = 4 * ReleaseIndex.Limit.files
    private static let slash = UInt8(ascii: "/")

    private(set) var files: [SourceFile] = []
    /// The sum of the files' sizes.
    private(set) var bytes = 0
    /// The names that begin with a dot, relative to the folder.
    private(set) var leftOut: [String] = []

    /// As the operator wrote it, without a final slash.
    private let name: String
    /// The segments of the folder's path, after all links.
    private let root: [ArraySlice<UInt8>]
    private var folders = 0

    init(_ folder: String) throws(PublishFailure) {
        name = folder.utf8.last == Self.slash ? String(folder.dropLast()) : folder
        guard let location = Self.resolve(folder) else { throw PublishFailure(reading: folder, code: errno) }
        guard (Disk.mode(of: location) ?? 0) & S_IFMT == S_IFDIR else {
            throw PublishFailure(file: folder, "isn't a folder; name the folder that contains the site")
        }
        root = Self.segments(of: location)
        try walk(location, as: "", within: [Array(location.utf8)])
        if files.isEmpty {
            let exception = leftOut.isEmpty ? "" : " except under names that begin with a dot"
            throw PublishFailure(file: folder, "has no files\(exception); build the site first, or name another folder")
        }
    }

    /// - Parameters:
    ///   - location: a folder's path after all links.
    ///   - path: the folder's path in the site.
    ///   - parents: the locations of the folders that are being walked.
    private mutating func walk(_ location: String, as path: String, within parents: [[UInt8]]) throws(PublishFailure) {
        folders += 1
        if folders > Self.foldersMax { throw exceeds("\(Self.foldersMax) folders") }
        guard let entries = Disk.names(in: location) else { throw PublishFailure(reading: name + path, code: errno) }
        for entry in entries.sorted() {
            let path = "\(path)/\(entry)"
            if Self.isLeftOut(entry.utf8) {
                leftOut.append(String(decoding: path.utf8.dropFirst(), as: UTF8.self))
                continue
            }
            guard path.utf8.count <= ReleaseIndex.Limit.pathBytes else {
                throw PublishFailure(
                    file: name + path, "has a path of more than \(ReleaseIndex.Limit.pathBytes) bytes; shorten it")
            }
            if entry.utf8.contains(where: { $0 == UInt8(ascii: ";") || $0 == UInt8(ascii: "\\") }) {
                throw PublishFailure(
                    file: name + path, "has a name with ; or \\, which no request can reach; rename it")
            }
            let (target, facts) = try examine("\(location)/\(entry)", as: path)
            switch facts.st_mode & S_IFMT {
            case S_IFREG: try add(SourceFile(path: Array(path.utf8), name: name + path, location: target, facts))
            case S_IFDIR where parents.contains(Array(target.utf8)):
                throw PublishFailure(
                    file: name + path, "leads to a folder that contains it, in a loop; remove the link")
            case S_IFDIR: try walk(target, as: path, within: parents + [Array(target.utf8)])
            default: throw PublishFailure(file: name + path, "is a special file (a pipe, socket or device); remove it")
            }
        }
    }

    /// Follows a link, if it leads to something that is published anyway.
    private func examine(_ location: String, as path: String) throws(PublishFailure) -> (String, stat) {
        let shown = name + path
        var facts = stat()
        guard lstat(location, &facts) == 0 else {
            let code = errno
            guard code == ENOENT, path.unicodeScalars.contains("\u{fffd}") else {
                throw PublishFailure(reading: shown, code: code)
            }
            throw PublishFailure(file: shown, "has a name that isn't UTF-8; rename it")
        }
        guard facts.st_mode & S_IFMT == S_IFLNK else { return (location, facts) }
        guard let target = Self.resolve(location), lstat(target, &facts) == 0 else {
            let reason = System.explain(errno)
            throw PublishFailure(file: shown, "is a link that can't be followed (\(reason)); remove it")
        }
        let segments = Self.segments(of: target)
        let remedy = "replace it with a copy, or remove it"
        guard segments.starts(with: root) else {
            throw PublishFailure(file: shown, "is a link that leaves the folder, to \(target.printable); \(remedy)")
        }
        if segments.dropFirst(root.count).contains(where: { Self.isLeftOut($0) }) {
            throw PublishFailure(
                file: shown, "is a link to \(target.printable), which is left out because of its dot; \(remedy)")
        }
        return (target, facts)
    }

    private mutating func add(_ file: SourceFile) throws(PublishFailure) {
        files.append(file)
        bytes = bytes +| file.size
        if files.count > ReleaseIndex.Limit.files { throw exceeds("\(ReleaseIndex.Limit.files) files") }
        if bytes > ReleaseIndex.Limit.bytes { throw exceeds(Quantity.text(bytes: ReleaseIndex.Limit.bytes)) }
    }

    private func exceeds(_ limit: String) -> PublishFailure {
        PublishFailure(
            file: name, "has more than \(limit), which is the limit of a release; divide the site among backends")
    }

    private static func isLeftOut(_ name: some Collection<UInt8>) -> Bool {
        name.first == UInt8(ascii: ".") && !name.elementsEqual(".well-known".utf8)
    }

    private static func segments(of path: String) -> [ArraySlice<UInt8>] { Array(path.utf8).split(separator: slash) }

    /// The absolute path without links; nil with errno.
    private static func resolve(_ path: String) -> String? {
        guard let resolved = realpath(path, nil) else { return nil }
        defer { free(resolved) }
        return String(cString: resolved)
    }
}
