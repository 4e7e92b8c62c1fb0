// DocumentTable: named blobs that the cluster replicates, such as certificates. The runtime interprets them and
// encrypts the secret ones.
//
// A document can exceed the size of a log entry. So it is *staged* piece by piece, and a further entry *publishes* it
// once all live nodes have the pieces. The writer names the revision that it replaces (compare-and-swap), so one of two
// concurrent writers is refused.

public struct Document: Equatable, Sendable {
    public let name: String
    /// The log index at which the document was published. It changes with every update.
    public let revision: UInt64
    public let bytes: [UInt8]

    public init(name: String, revision: UInt64, bytes: [UInt8]) {
        (self.name, self.revision, self.bytes) = (name, revision, bytes)
    }
}

/// The pieces of an unpublished document that have arrived so far.
private struct StagedDocument: Equatable, Sendable {
    let name: String
    /// Distinguishes this upload from others.
    let upload: UInt64
    var bytes: [UInt8]
}

/// One piece of a document.
public struct DocumentPiece: Equatable, Sendable {
    public let name: String
    /// A random id that all pieces of one upload share.
    public let upload: UInt64
    /// The offset of the piece's first byte. 0 starts a new upload.
    public let offset: Int
    public let bytes: [UInt8]

    public init(name: String, upload: UInt64, offset: Int, bytes: [UInt8]) {
        self.name = name
        self.upload = upload
        self.offset = offset
        self.bytes = bytes
    }

    /// Splits a document into pieces. An empty document has one piece.
    public static func pieces(of bytes: [UInt8], name: String, upload: UInt64) -> [DocumentPiece] {
        stride(from: 0, to: max(1, bytes.count), by: Limits.pieceBytesMax).map {
            DocumentPiece(
                name: name, upload: upload, offset: $0,
                bytes: Array(bytes.dropFirst($0).prefix(Limits.pieceBytesMax)))
        }
    }
}

public struct DocumentTable: Equatable, Sendable {
    /// Sorted by name.
    public private(set) var published: [Document] = []
    /// Sorted by name.
    private var staged: [StagedDocument] = []
    private(set) var digest: UInt64 = 0

    public subscript(name: String) -> Document? {
        let position = published.partitioningIndex { $0.name < name }
        return position < published.count && published[position].name == name ? published[position] : nil
    }

    /// The names of documents whose upload is in progress or was abandoned.
    public var unfinished: [String] {
        staged.map(\.name).filter { ![Roster.document, Self.vips, FileBaseline.document].contains($0) }
    }

    /// The name of the VIP list. Like the roster it is only staged, because older versions would try to decrypt a
    /// published document.
    static let vips = "vips"

    /// Precedes a backend's name in the name of its list of releases. These documents hold no secret, and aren't encrypted.
    public static let releasesPrefix = "releases."

    func bytes(ofUnfinished name: String) -> [UInt8]? { staged.first { $0.name == name }?.bytes }

    var isEmpty: Bool { published.isEmpty && staged.isEmpty }

    /// A sum that changes when a document is added, removed or updated, because revisions only increase.
    var revisions: UInt64 { published.reduce(0) { $0 &+ $1.revision &+ 1 } }

    private var count: Int { published.count &+ staged.count }

    private var byteCount: Int {
        published.reduce(0) { $0 &+ $1.bytes.count } &+ staged.reduce(0) { $0 &+ $1.bytes.count }
    }

    /// The roster is exempt from both limits (`stage`).
    func fits(_ capacity: TableCapacity) -> Bool {
        count <= capacity.documents &+ 1 && byteCount <= capacity.documentBytes &+ Limits.pieceBytesMax
    }

    /// Whether one of the next few documents may not fit.
    func isNearlyFull(_ capacity: TableCapacity) -> Bool {
        let margin = 16
        return count &+ margin > capacity.documents
            || byteCount &+ margin &* Limits.documentBytesMax > capacity.documentBytes
    }

    mutating func stage(_ piece: DocumentPiece, within capacity: TableCapacity) -> Outcome {
        let position = staged.partitioningIndex { $0.name < piece.name }
        let isThere = position < staged.count && staged[position].name == piece.name
        if piece.offset == 0 {
            if isThere { digest &-= staged.remove(at: position).hash }
            guard count < capacity.documents || piece.name == Roster.document else {
                return .refused(
                    "the cluster can't store more than \(capacity.documents) documents (certificates and revisions)")
            }
            staged.insert(StagedDocument(name: piece.name, upload: piece.upload, bytes: []), at: position)
        } else {
            guard isThere, staged[position].upload == piece.upload, staged[position].bytes.count == piece.offset else {
                return .refused(Self.overtaken(piece.name))
            }
            digest &-= staged[position].hash
        }
        staged[position].bytes.append(contentsOf: piece.bytes)
        let isTooLong = staged[position].bytes.count > Limits.documentBytesMax
        if isTooLong || byteCount > capacity.documentBytes, piece.name != Roster.document {
            staged.remove(at: position)
            return .refused(
                isTooLong
                    ? "\(piece.name) is larger than \(Limits.documentBytesMax >> 10) KiB"
                    : "the cluster can't store more than \(capacity.documentBytes >> 20) MiB of documents")
        }
        digest &+= staged[position].hash
        return .done
    }

    /// - Parameters:
    ///   - replaced: the revision that the writer expects to replace; 0 for none.
    ///   - index: the index of the `publish` entry.
    mutating func publish(_ name: String, upload: UInt64, replacing replaced: UInt64, at index: UInt64) -> Outcome {
        guard let position = staged.firstIndex(where: { $0.name == name && $0.upload == upload }) else {
            return .refused(Self.overtaken(name))
        }
        let fresh = staged.remove(at: position)
        digest &-= fresh.hash
        guard (self[name]?.revision ?? 0) == replaced else { return .refused(Self.overtaken(name)) }
        _ = removePublished(name)
        let document = Document(name: name, revision: index, bytes: fresh.bytes)
        published.insert(document, at: published.partitioningIndex { $0.name < name })
        digest &+= document.hash
        return .done
    }

    /// - Parameter revision: the revision to delete; 0 deletes only the staged pieces.
    mutating func discard(_ name: String, revision: UInt64) -> Outcome {
        if revision == 0 {
            if let position = staged.firstIndex(where: { $0.name == name }) {
                digest &-= staged.remove(at: position).hash
            }
            return .done
        }
        guard let document = self[name] else { return .done }
        guard document.revision == revision else { return .refused(Self.overtaken(name)) }
        _ = removePublished(name)
        return .done
    }

    private mutating func removePublished(_ name: String) -> Document? {
        guard let position = published.firstIndex(where: { $0.name == name }) else { return nil }
        let document = published.remove(at: position)
        digest &-= document.hash
        return document
    }

    private static func overtaken(_ name: String) -> String { "\(name) was changed by another node at the same time" }
}

// MARK: - Bytes

extension DocumentTable {
    func write(to writer: inout ByteWriter) {
        writer.list(published) { $1.write(to: &$0) }
        writer.list(staged) { $1.write(to: &$0) }
    }

    init(from reader: inout ByteReader) {
        published = reader.list { Document(from: &$0) }
        staged = reader.list { StagedDocument(from: &$0) }
        let isSorted =
            zip(published, published.dropFirst()).allSatisfy { $0.name < $1.name }
            && zip(staged, staged.dropFirst()).allSatisfy { $0.name < $1.name }
        if !isSorted { reader.fail() }
        digest = published.reduce(0) { $0 &+ $1.hash } &+ staged.reduce(0) { $0 &+ $1.hash }
    }
}

extension Document {
    fileprivate var hash: UInt64 {
        var writer = ByteWriter(reserving: bytes.count + 96)
        write(to: &writer)
        return writer.bytes.fnv
    }

    fileprivate func write(to writer: inout ByteWriter) {
        writer.string(name)
        writer.varint(revision)
        writer.block(bytes)
    }

    fileprivate init(from reader: inout ByteReader) {
        name = reader.name()
        revision = reader.ordinal()
        bytes = reader.block(limit: Limits.documentBytesMax)
    }
}

extension StagedDocument {
    fileprivate var hash: UInt64 {
        var writer = ByteWriter(reserving: bytes.count + 96)
        // No document that is published begins with an empty name.
        writer.string("")
        write(to: &writer)
        return writer.bytes.fnv
    }

    fileprivate func write(to writer: inout ByteWriter) {
        writer.string(name)
        writer.fixed64(upload)
        writer.block(bytes)
    }

    fileprivate init(from reader: inout ByteReader) {
        name = reader.name()
        upload = reader.fixed64()
        bytes = reader.block(limit: Limits.documentBytesMax)
    }
}

extension DocumentPiece {
    func write(to writer: inout ByteWriter) {
        writer.string(name)
        writer.fixed64(upload)
        writer.varint(offset)
        writer.block(bytes)
    }

    init(from reader: inout ByteReader) {
        name = reader.name()
        upload = reader.fixed64()
        offset = reader.count(limit: Limits.documentBytesMax)
        bytes = reader.block(limit: Limits.pieceBytesMax)
    }
}
