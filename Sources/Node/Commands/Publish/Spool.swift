// Spool: keeps compressed pieces in a temporary file without a name until a node wants them. Any thread may use it.

import Glibc
import NodeSites
import NodeSupport
import Proxy
import Synchronization

final class Spool: Sendable {
    private struct State {
        /// Created for the first piece.
        var file: Disk.File?
        var length = 0
        var offsets: [Piece: Int] = [:]
    }

    private let folder: String
    private let state = Mutex(State())

    init(in folder: String = Draft.parent) { self.folder = folder }

    deinit {
        if let file = state.withLock({ $0.file }) { Disk().close(file) }
    }

    func add(_ bytes: [UInt8]) throws(PublishFailure) -> Piece {
        let piece = try Piece(hashing: bytes)
        do throws(DiskError) {
            try state.withLock { (state) throws(DiskError) in
                guard state.offsets[piece] == nil else { return }
                if state.file == nil { state.file = try createFile() }
                if let file = state.file { try Disk().write(file, bytes, at: state.length) }
                state.offsets[piece] = state.length
                state.length += bytes.count
            }
        } catch { throw failure(error.reason) }
        return piece
    }

    /// nil if the piece was never added.
    func bytes(of piece: Piece) throws(PublishFailure) -> [UInt8]? {
        let (file, offset) = state.withLock { ($0.file, $0.offsets[piece]) }
        guard let file, let offset else { return nil }
        guard let bytes = readBytes(piece.size, at: offset, from: file.descriptor) else {
            throw failure(System.explain(errno))
        }
        guard try Piece(hashing: bytes) == piece else { throw failure("it returned other bytes than were written") }
        return bytes
    }

    private func createFile() throws(DiskError) -> Disk.File {
        var template = Array("\(folder)/triad-publish-XXXXXX".utf8CString)
        let descriptor = mkstemp(&template)
        guard descriptor >= 0 else { throw DiskError(call: "open", path: folder, code: errno) }
        unlink(template)
        return Disk.File(descriptor: descriptor, path: folder)
    }

    private func failure(_ reason: String) -> PublishFailure {
        PublishFailure("can't keep compressed files in \(folder): \(reason); set TMPDIR to another directory")
    }
}
