// ReleaseIndex: the files of a release, and the index's stored format. Pure.

import Gossip
import Proxy

package struct ReleaseIndex: Equatable, Sendable {
    package enum Limit {
        package static let files = 100_000
        /// The sum of the files' sizes, without their compressed forms.
        package static let bytes = 4 << 30
        package static let pathBytes = 1_024
        package static let indexBytes = 32 << 20
    }

    package struct File: Equatable, Sendable {
        /// As in a request after decoding, such as `/docs/über uns.html`.
        package var path: [UInt8]
        package var identity: Content
        /// Each is smaller than `identity`.
        package var zstd: Content?
        package var brotli: Content?
        package var gzip: Content?

        package init(
            path: [UInt8], identity: Content, zstd: Content? = nil, brotli: Content? = nil, gzip: Content? = nil
        ) {
            self.path = path
            self.identity = identity
            self.zstd = zstd
            self.brotli = brotli
            self.gzip = gzip
        }

        package var contents: [Content] { [identity, zstd, brotli, gzip].compactMap(\.self) }
    }

    private static let format: UInt8 = 1

    /// Sorted by path.
    package let files: [File]

    package init(_ files: [File]) { self.files = files.sorted { $0.path.lexicographicallyPrecedes($1.path) } }

    /// The sum of the files' sizes.
    package var size: Int { files.reduce(0) { $0 +| $1.identity.size } }

    package var bytes: [UInt8] {
        var writer = ByteWriter()
        writer.byte(Self.format)
        writer.list(files) { writer, file in
            writer.block(file.path)
            file.identity.write(to: &writer)
            for encoded in [file.zstd, file.brotli, file.gzip] {
                writer.flag(encoded != nil)
                encoded?.write(to: &writer)
            }
        }
        return writer.bytes
    }

    /// nil if the bytes are malformed, exceed a limit, or have a later format.
    package init?(bytes: [UInt8]) {
        var reader = ByteReader(bytes)
        guard reader.byte() == Self.format else { return nil }
        files = reader.list(limit: Limit.files) { reader in
            let path = reader.block(limit: Limit.pathBytes)
            let identity = Content(from: &reader, bytesMax: Limit.bytes)
            func encoded() -> Content? { reader.flag() ? Content(from: &reader, bytesMax: identity.size) : nil }
            return File(path: path, identity: identity, zstd: encoded(), brotli: encoded(), gzip: encoded())
        }
        let isSorted = zip(files, files.dropFirst()).allSatisfy { $0.path.lexicographicallyPrecedes($1.path) }
        guard reader.finished, !files.isEmpty, isSorted, size <= Limit.bytes,
            files.allSatisfy({ Self.isPath($0.path) })
        else { return nil }
    }

    /// A path begins with a slash, and has no NUL and no segment that is empty, `.` or `..`.
    package static func isPath(_ path: [UInt8]) -> Bool {
        let slash = UInt8(ascii: "/")
        let segments = path.dropFirst().split(separator: slash, omittingEmptySubsequences: false)
        return path.first == slash && path.count <= Limit.pathBytes && !path.contains(0)
            && !segments.contains { $0.count <= 2 && $0.allSatisfy { $0 == UInt8(ascii: ".") } }
    }
}
