// ReleaseList: the releases that a backend keeps. The cluster agrees on it as one document, so a change is one commit. Pure.

package import Gossip
import NodeSupport
import Proxy

package struct Release: Equatable, Sendable {
    package static let noteBytesMax = 200

    package let index: Content
    package var files = 0
    /// The sum of the files' sizes.
    package var bytes = 0
    package var note = ""
    /// Counts the backend's publishes. The node sets this, the author and the time.
    package var number = 0
    package var author = ""
    package var atMs: Int64 = 0

    package init(index: Content, files: Int, bytes: Int, note: String) {
        self.index = index
        self.files = files
        self.bytes = bytes
        self.note = note
    }

    /// The start of the index's hash, which names the release for operators.
    package var name: String { String(index.id.description.prefix(12)) }

    init(from reader: inout ByteReader) {
        index = Content(from: &reader, bytesMax: ReleaseIndex.Limit.indexBytes)
        files = reader.count(limit: ReleaseIndex.Limit.files)
        bytes = reader.count(limit: ReleaseIndex.Limit.bytes)
        note = reader.string(limit: Self.noteBytesMax)
        number = reader.count(limit: 1 << 40)
        author = reader.string(limit: Self.noteBytesMax)
        atMs = Int64(clamping: reader.varint())
    }

    func write(to writer: inout ByteWriter) {
        index.write(to: &writer)
        writer.varint(files)
        writer.varint(bytes)
        writer.string(note)
        writer.varint(number)
        writer.string(author)
        writer.varint(UInt64(clamping: atMs))
    }
}

package struct ReleaseList: Equatable, Sendable {
    package static let keptMax = 5
    private static let changesMax = 32
    private static let format: UInt8 = 1

    /// The current release comes first.
    package private(set) var releases: [Release] = []
    private var lastNumber = 0
    /// A release up to this number that isn't listed may have been withdrawn by `--back` or `--forget`.
    private var withdrawnThrough = 0
    /// The ids of the latest changes, by which a repeated request is recognized.
    private var changes: [UInt64] = []

    package init() {}

    package var current: Release? { releases.first }

    package func contains(_ index: Content) -> Bool { releases.contains { $0.index == index } }

    func includes(change id: UInt64) -> Bool { changes.contains(id) }

    /// Whether a node that has none of the listed releases may continue to serve this one.
    func tolerates(_ release: Release) -> Bool { release.number > withdrawnThrough }

    /// For an event.
    package func describeChange(from former: ReleaseList?) -> String {
        guard let current else { return "all releases were forgotten" }
        let note = current.note.isEmpty ? "" : ", \"\(current.note)\""
        if current.number == former?.current?.number { return "all releases but \(current.name) were forgotten" }
        if current.number < lastNumber { return "went back to release \(current.name)\(note)" }
        let size = "\(StatusText.count(current.files, "file")), \(StatusText.size(current.bytes))"
        return "published release \(current.name) (\(size))\(note)"
    }

    // MARK: Changes

    mutating func publish(_ release: Release) {
        lastNumber = lastNumber +| 1
        var release = release
        release.number = lastNumber
        releases = Array(releases.filter { $0.index != release.index }.prefix(Self.keptMax -| 1))
        releases.insert(release, at: 0)
    }

    mutating func goBack() {
        releases = Array(releases.dropFirst())
        withdrawnThrough = lastNumber
    }

    mutating func forget(keepingCurrent: Bool) {
        releases = Array(releases.prefix(keepingCurrent ? 1 : 0))
        withdrawnThrough = lastNumber
    }

    mutating func note(change id: UInt64) {
        changes.append(id)
        changes = Array(changes.suffix(Self.changesMax))
    }

    // MARK: The stored format

    package var bytes: [UInt8] {
        var writer = ByteWriter()
        writer.byte(Self.format)
        writer.list(releases) { $1.write(to: &$0) }
        writer.varint(lastNumber)
        writer.varint(withdrawnThrough)
        writer.list(changes) { $0.fixed64($1) }
        return writer.bytes
    }

    /// nil if the bytes are malformed, or have a later format.
    package init?(bytes: [UInt8]) {
        var reader = ByteReader(bytes)
        guard reader.byte() == Self.format else { return nil }
        releases = reader.list(limit: Self.keptMax) { Release(from: &$0) }
        lastNumber = reader.count(limit: 1 << 40)
        withdrawnThrough = reader.count(limit: 1 << 40)
        changes = reader.list(limit: Self.changesMax) { $0.fixed64() }
        if !reader.finished { return nil }
    }
}

/// A backend's list as this node's log has it.
package struct AgreedReleases: Equatable, Sendable {
    /// nil: a later version of Triad wrote it.
    package var list: ReleaseList? = ReleaseList()
    /// The revision of the document; 0 without one.
    package var revision: UInt64 = 0

    package init() {}

    package static func document(of backend: String) -> String { "\(DocumentTable.releasesPrefix)\(backend)" }

    /// By backend.
    package static func all(in documents: DocumentTable) -> [String: AgreedReleases] {
        var all: [String: AgreedReleases] = [:]
        for document in documents.published where document.name.hasPrefix(DocumentTable.releasesPrefix) {
            var agreed = AgreedReleases()
            agreed.list = ReleaseList(bytes: document.bytes)
            agreed.revision = document.revision
            all.updateValue(agreed, forKey: String(document.name.dropFirst(DocumentTable.releasesPrefix.count)))
        }
        return all
    }
}
