// SourceFile: a file that `triad publish` has listed. A read fails if the file has changed since, and never waits for a pipe.

import Glibc
import NodeSites
import NodeSupport
import Proxy

struct SourceFile: Sendable {
    /// In the site, such as `/docs/index.html`.
    let path: [UInt8]
    /// For messages.
    let name: String
    let size: Int
    private let location: String
    private let stamp: [Int]

    init(path: [UInt8], name: String, location: String, _ facts: stat) {
        self.path = path
        self.name = name
        self.location = location
        size = Int(facts.st_size)
        stamp = Self.stamp(of: facts)
    }

    /// The offsets of the file's pieces.
    var offsets: StrideTo<Int> { stride(from: 0, to: size, by: Piece.bytesMax) }

    var changed: PublishFailure {
        PublishFailure(file: name, "changed while it was being published; publish again when the build has finished")
    }

    func bytes(ofPieceAt offset: Int) throws(PublishFailure) -> [UInt8] {
        let descriptor = open(location, O_RDONLY | O_NONBLOCK | O_NOFOLLOW | O_NOCTTY | O_CLOEXEC)
        guard descriptor >= 0 else {
            let code = errno
            throw code == ENOENT || code == ELOOP ? changed : PublishFailure(reading: name, code: code)
        }
        defer { System.close(descriptor) }
        let count = min(size - offset, Piece.bytesMax)
        let bytes = readBytes(count, at: offset, from: descriptor)
        let code = errno
        var facts = stat()
        guard fstat(descriptor, &facts) == 0, Self.stamp(of: facts) == stamp else { throw changed }
        guard let bytes else { throw PublishFailure(reading: name, code: code) }
        guard bytes.count == count else { throw changed }
        return bytes
    }

    /// The bytes of a piece whose hash is known.
    func bytes(of piece: Piece, at offset: Int) throws(PublishFailure) -> [UInt8] {
        let bytes = try bytes(ofPieceAt: offset)
        guard try Piece(hashing: bytes) == piece else { throw changed }
        return bytes
    }

    private static func stamp(of facts: stat) -> [Int] {
        [
            Int(truncatingIfNeeded: facts.st_dev), Int(truncatingIfNeeded: facts.st_ino), Int(facts.st_mode & S_IFMT),
            facts.st_size, facts.st_mtim.tv_sec, facts.st_mtim.tv_nsec,
        ]
    }
}

/// Fewer bytes only at the end of the file; nil with errno.
func readBytes(_ count: Int, at offset: Int, from descriptor: Int32) -> [UInt8]? {
    var bytes: [UInt8] = []
    while bytes.count < count {
        let wanted = count - bytes.count
        var part = [UInt8](repeating: 0, count: wanted)
        let got = pread(descriptor, &part, wanted, off_t(offset + bytes.count))
        if got < 0 { return nil }
        if got == count { return part }
        if got == 0 { break }
        bytes += part[..<got]
    }
    return bytes
}

extension Piece {
    init(hashing bytes: [UInt8]) throws(PublishFailure) {
        guard let piece = Piece(bytes) else {
            throw PublishFailure(
                "publishing needs OpenSSL on this machine: \(TLSLibrary.problem?.description ?? "SHA-256 failed")")
        }
        self = piece
    }
}
