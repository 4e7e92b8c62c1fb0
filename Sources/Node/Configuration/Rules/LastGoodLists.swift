// LastGoodLists: copies of the address lists in use, in the data directory. A node starts and reloads with a copy while
// the list's own file is damaged or missing. These functions block.

import Gossip
package import NodeSupport

package struct LastGoodLists: Sendable {
    private let folder: String
    private let disk = Disk()

    /// - Parameter data: the node's data directory.
    package init(data: String) { folder = "\(data)/last-good-lists" }

    /// The path of a list's copy, which may not exist.
    func copy(of path: String) -> String { "\(folder)/\(SHA256.digest(Array(Disk.absolute(path).utf8)).hexadecimal())" }

    /// Replaces a list's copy atomically and durably.
    /// - Parameter state: the file's state when it was found valid. A file that has changed since isn't copied.
    package func keep(_ state: FileState) throws(DiskError) {
        guard FileState(state.path) == state else { return }
        _ = try disk.makeDirectory(folder)
        let source = try disk.open(state.path, .read)
        defer { disk.close(source) }
        let temporary = "\(folder)/new"
        let target = try disk.open(temporary, .create)
        defer {
            disk.close(target)
            try? disk.remove(temporary)
        }
        var (piece, length) = (try disk.readPiece(source), 0)
        while !piece.isEmpty, FileState(state.path) == state {
            try disk.write(target, piece, at: length)
            length += piece.count
            piece = try disk.readPiece(source)
        }
        guard FileState(state.path) == state else { return }
        try disk.truncate(target, to: length)
        try disk.sync(target)
        try disk.rename(temporary, to: copy(of: state.path))
        try disk.syncDirectory(folder)
    }

    /// Removes the copies of other lists, so that a list that returns to the configuration has no outdated copy.
    package func keepOnly(_ paths: [String]) {
        let kept = Set(paths.map(copy))
        for name in Disk.names(in: folder) ?? [] where !kept.contains("\(folder)/\(name)") {
            try? disk.remove("\(folder)/\(name)")
        }
    }
}
