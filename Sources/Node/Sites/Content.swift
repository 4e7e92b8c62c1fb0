// Content: names the bytes of a file, or of a release's index, by the hashes of their pieces.
//
// A piece is the unit that is sent and verified, so no step needs more than one piece in memory.

import Gossip
import Proxy

/// A SHA-256 digest.
package struct ContentHash: Hashable, Comparable, Sendable, CustomStringConvertible {
    private let words: (UInt64, UInt64, UInt64, UInt64)

    init(from reader: inout ByteReader) {
        words = (reader.fixed64(), reader.fixed64(), reader.fixed64(), reader.fixed64())
    }

    init(digest: [UInt8]) {
        var reader = ByteReader(digest)
        self.init(from: &reader)
    }

    func write(to writer: inout ByteWriter) {
        for word in [words.0, words.1, words.2, words.3] { writer.fixed64(word) }
    }

    /// The first 128 bits.
    var tag: (UInt64, UInt64) { (words.0, words.1) }

    package var description: String {
        var writer = ByteWriter(reserving: 32)
        write(to: &writer)
        return writer.bytes.hexadecimal()
    }

    package static func == (left: Self, right: Self) -> Bool { left.words == right.words }
    package static func < (left: Self, right: Self) -> Bool { left.words < right.words }
    package func hash(into hasher: inout Hasher) { hasher.combine(words.0) }
}

package struct Piece: Hashable, Sendable {
    package static let bytesMax = 1 << 20
    /// The most pieces in one request. Together they have at most `bytesMax` bytes.
    static let batchMax = 1_024

    package let hash: ContentHash
    package let size: Int

    /// nil without OpenSSL.
    package init?(_ bytes: [UInt8]) {
        guard let digest = BulkDigest.sha256(bytes) else { return nil }
        self.init(hash: ContentHash(digest: digest), size: bytes.count)
    }

    init(hash: ContentHash, size: Int) {
        self.hash = hash
        self.size = size
    }

    /// The first of these pieces that fit into one request.
    static func batch(of pieces: some Sequence<Piece>) -> [Piece] {
        var batch: [Piece] = []
        var room = bytesMax
        for piece in pieces {
            guard piece.size <= room, batch.count < batchMax else { break }
            batch.append(piece)
            room = room -| piece.size
        }
        return batch
    }
}

package struct Content: Hashable, Sendable {
    package let size: Int
    private let hashes: [ContentHash]

    /// - Parameter pieces: in order. All but the last have `Piece.bytesMax` bytes, and none is empty.
    package init(_ pieces: [Piece]) {
        size = pieces.reduce(0) { $0 +| $1.size }
        hashes = pieces.map(\.hash)
    }

    package var pieces: [Piece] {
        zip(hashes, stride(from: size, to: 0, by: -Piece.bytesMax)).map {
            Piece(hash: $0, size: min($1, Piece.bytesMax))
        }
    }

    package var id: ContentHash { Self.id(of: [self]) }

    /// The hash of a sequence of contents.
    static func id(of contents: [Content]) -> ContentHash {
        var writer = ByteWriter(reserving: 64)
        for content in contents { content.write(to: &writer) }
        return ContentHash(digest: SHA256.digest(writer.bytes))
    }

    init(from reader: inout ByteReader, bytesMax: Int) {
        size = reader.count(limit: bytesMax)
        var hashes: [ContentHash] = []
        for _ in stride(from: 0, to: size, by: Piece.bytesMax) where !reader.failed {
            hashes.append(ContentHash(from: &reader))
        }
        self.hashes = hashes
    }

    func write(to writer: inout ByteWriter) {
        writer.varint(size)
        for hash in hashes { hash.write(to: &writer) }
    }
}

extension ByteWriter {
    mutating func pieces(_ pieces: [Piece]) {
        list(pieces) { writer, piece in
            piece.hash.write(to: &writer)
            writer.varint(piece.size)
        }
    }

    mutating func blocks(_ blocks: [[UInt8]]) { list(blocks) { $0.block($1) } }
}

extension ByteReader {
    /// At most one batch.
    mutating func pieces() -> [Piece] {
        let pieces = list(limit: Piece.batchMax) {
            Piece(hash: ContentHash(from: &$0), size: $0.count(limit: Piece.bytesMax))
        }
        if Piece.batch(of: pieces).count < pieces.count { fail() }
        return pieces
    }

    /// The bytes of at most one batch.
    mutating func blocks() -> [[UInt8]] {
        let blocks = list(limit: Piece.batchMax) { $0.block(limit: Piece.bytesMax) }
        if blocks.reduce(0, { $0 +| $1.count }) > Piece.bytesMax { fail() }
        return blocks
    }
}
