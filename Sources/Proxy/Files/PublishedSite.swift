// PublishedSite: the files of one backend in a hash table, which all workers read and none changes.
// Unsafe code is allowed in this file (see TidyTests): `SiteIndex` points into the memory that the site owns.

import Glibc

/// A `SiteContent` as a plain value.
struct StoredContent: BitwiseCopyable {
    /// nil if the content is damaged or empty.
    let file: ContentHandle?
    let offset: Int
    let length: Int
    let tag: EntityTag

    var isDamaged: Bool { file == nil && length > 0 }
}

/// A file in a `SiteIndex`.
struct SiteEntry: BitwiseCopyable {
    /// Ranges in the index's texts. The second is the whole Content-Type line.
    fileprivate let path: TablePart
    fileprivate let typeLine: TablePart
    /// The position of the uncompressed content. The compressed ones follow it, in the order of `encodings`.
    fileprivate let firstContent: Int32
    /// The encodings that aren't damaged, the shortest content first, followed by nil.
    fileprivate(set) var encodings = InlineArray<3, ContentEncoding?>(repeating: nil)
    /// The file has encodings, even if all are damaged on this node.
    fileprivate(set) var isCompressed = false
    /// Only a kept release has the file.
    let isEarlier: Bool
}

public final class PublishedSite: @unchecked Sendable {
    /// Valid while the site exists.
    let index: SiteIndex
    private let files: [ContentFile]

    /// The number of open files.
    var descriptorCount: Int { files.count }

    /// Takes time in proportion to the number of files, so the control thread must not call it.
    /// - Parameter earlier: the files of kept releases whose paths `current` lacks. They are served only under
    ///   `FileSettings.immutable`. Of two files with one path, the first counts.
    public init(current: [SiteFile], earlier: [SiteFile]) {
        var builder = Builder()
        for file in current { builder.add(file, isEarlier: false) }
        for file in earlier { builder.add(file, isEarlier: true) }
        files = Array(builder.files.values)
        index = SiteIndex(builder.entries, builder.contents, builder.texts)
    }

    deinit { index.free() }

    private struct Builder {
        var entries: [SiteEntry] = []
        var contents: [StoredContent] = []
        var texts: [UInt8] = []
        var files: [UInt64: ContentFile] = [:]
        private var typeLines: [String: TablePart] = [:]

        mutating func add(_ file: SiteFile, isEarlier: Bool) {
            let type = MediaType.name(path: file.path)
            let typeLine = typeLines[type] ?? store(Array("Content-Type: \(type)\r\n".utf8))
            typeLines[type] = typeLine
            var entry = SiteEntry(
                path: store(file.path), typeLine: typeLine, firstContent: Int32(contents.count), isEarlier: isEarlier)
            add(file.identity)
            let offered: [(ContentEncoding, SiteContent?)] = [
                (.zstd, file.zstd), (.brotli, file.brotli), (.gzip, file.gzip),
            ]
            let compressed = offered.compactMap { encoding, content in content.map { (encoding, $0) } }
            entry.isCompressed = !compressed.isEmpty
            let usable = compressed.filter { $0.1.file != nil }.sorted { $0.1.length < $1.1.length }
            for (position, (encoding, content)) in usable.enumerated() {
                entry.encodings[position] = encoding
                add(content)
            }
            entries.append(entry)
        }

        private mutating func add(_ content: SiteContent) {
            if let file = content.file { files[file.serial] = file }
            contents.append(
                StoredContent(
                    file: content.file?.handle, offset: content.offset, length: content.length,
                    tag: EntityTag(high: content.tag.0, low: content.tag.1)))
        }

        private mutating func store(_ text: [UInt8]) -> TablePart {
            texts += text
            return TablePart(texts.count - text.count..<texts.count)
        }
    }
}

/// A `PublishedSite` as a plain value, for the request path.
struct SiteIndex: BitwiseCopyable {
    /// A hash table with linear probing, at most half full. `entry` is -1 in a free slot.
    private let slots: UnsafeMutablePointer<(check: UInt32, entry: Int32)>
    private let mask: Int
    private let seed = UInt64.random(in: 0 ... .max)
    private let entries: UnsafeMutablePointer<SiteEntry>
    private let contents: UnsafeMutablePointer<StoredContent>
    private let texts: UnsafeMutablePointer<UInt8>

    fileprivate init(_ entries: [SiteEntry], _ contents: [StoredContent], _ texts: [UInt8]) {
        self.entries = Self.copy(entries)
        self.contents = Self.copy(contents)
        self.texts = Self.copy(texts)
        let size = 2 << (Int.bitWidth - entries.count.leadingZeroBitCount)
        mask = size - 1
        slots = .allocate(capacity: size)
        slots.initialize(repeating: (0, -1), count: size)
        for (number, entry) in entries.enumerated() {
            let path = text(entry.path)
            let hash = Bytes.hash(path.span, 0..<path.count, seed: seed)
            var slot = Int(truncatingIfNeeded: hash) & mask
            while slots[slot].entry >= 0 { slot = (slot + 1) & mask }
            slots[slot] = (UInt32(hash >> 32), Int32(number))
        }
    }

    private static func copy<Element>(_ elements: [Element]) -> UnsafeMutablePointer<Element> {
        let memory = UnsafeMutablePointer<Element>.allocate(capacity: max(elements.count, 1))
        memory.initialize(from: elements, count: elements.count)
        return memory
    }

    fileprivate func free() {
        slots.deallocate()
        entries.deallocate()
        contents.deallocate()
        texts.deallocate()
    }

    @inline(__always) private func text(_ part: TablePart) -> UnsafeBufferPointer<UInt8> {
        UnsafeBufferPointer(start: texts + Int(part.first), count: Int(part.count))
    }

    /// The file with exactly this path.
    func entry(at path: BufferRange, _ pool: borrowing BufferPool) -> SiteEntry? {
        let hash = pool.bytes(path) { Bytes.hash($0, 0..<$0.count, seed: seed) }
        var slot = Int(truncatingIfNeeded: hash) & mask
        while slots[slot].entry >= 0 {
            if slots[slot].check == UInt32(hash >> 32) {
                let entry = entries[Int(slots[slot].entry)]
                let own = text(entry.path)
                if own.count == path.count, memcmp(texts + Int(entry.path.first), pool.address(path), own.count) == 0 {
                    return entry
                }
            }
            slot = (slot + 1) & mask
        }
        return nil
    }

    /// - Parameter encoding: nil, or one of the entry's `encodings`.
    @inline(__always) func content(of entry: SiteEntry, in encoding: ContentEncoding?) -> StoredContent {
        var position = Int(entry.firstContent)
        for number in entry.encodings.indices where encoding != nil && entry.encodings[number] == encoding {
            position += number + 1
        }
        return contents[position]
    }

    @inline(__always) func writeType(of entry: SiteEntry, _ pool: borrowing BufferPool, into writer: inout HeadWriter) {
        let line = text(entry.typeLine)
        writer.append(pool, line.span)
    }
}
