// RevisionLog: the latest agreed changes of the cluster's configuration, stored as one of the agreed documents.
// Configurations are too large for a document, so each node stores them itself (`History`), and the log refers to them
// by hash.

package import Gossip
package import NodeCertificates
import NodeConfiguration
import NodeSupport
import Proxy

package struct RevisionLog: Sendable, Equatable {
    package static let document = "configuration"
    static let countMax = 50
    static let expiredMax = 16
    private static let layout: UInt8 = 1
    /// Leaves room for the overhead of sealing.
    private static let bytesMax = Limits.documentBytesMax - 64

    /// The newest last.
    package private(set) var revisions: [Revision] = []
    /// The latest revisions with files that have left `revisions`, for nodes that have missed them. The newest last.
    /// Nodes keep only the manifests of their files.
    private(set) var expired: [Revision] = []
    /// The last change that began and wasn't committed. `ChangeView.pending` says whether it is still in progress.
    package private(set) var pending: PendingChange?

    package init() {}

    package var last: Revision? { revisions.last }

    /// All revisions whose files' versions are known.
    var withExpired: [Revision] { Array([expired, revisions].joined()) }

    subscript(number: Int) -> Revision? { revisions.first { $0.number == number } }

    /// - Throws: that the log doesn't have the revision.
    package func revision(_ number: Int) throws(ChangeError) -> Revision {
        if let found = self[number] { return found }
        let known = revisions.first.map { "has \($0.number) to \(last?.number ?? 0)" } ?? "is empty"
        throw ChangeError(status: 404, description: "there is no revision \(number); the history \(known)")
    }

    /// The revision before the last one.
    var previous: Revision? { revisions.dropLast().last }

    /// The target of a rollback without a number. Repeated rollbacks go further back instead of alternating.
    package var former: Revision? {
        guard let last else { return nil }
        return revisions.last { $0.number < last.textNumber }
    }

    /// The command that undoes a revision. After a rollback, one without a number would go further back.
    func command(undoing revision: Revision) -> String {
        guard revision.origin > 0, let previous = revisions.last(where: { $0.number < revision.number }) else {
            return "triad rollback"
        }
        return "triad rollback \(previous.number)"
    }

    /// - Parameter files: the hash of the files that the new revision replaces; it is stored in the previous revision.
    package mutating func add(_ revision: Revision, replacing files: String? = nil) {
        if let files, !revisions.isEmpty { revisions[revisions.count - 1].files = files }
        revisions.append(revision)
        while revisions.count > Self.countMax || bytes.count > Self.bytesMax { expireFirst() }
    }

    private mutating func expireFirst() {
        let first = revisions.removeFirst()
        guard first.files != nil else { return }
        // A pipeline may send the same files with each change.
        expired.removeAll { $0.files == first.files && $0.sentFiles == first.sentFiles }
        let brief = Revision(
            number: first.number, text: first.text, files: first.files, sentFiles: first.sentFiles, atMs: first.atMs,
            node: first.node, origin: first.origin)
        expired = expired.suffix(Self.expiredMax -| 1) + [brief]
    }

    /// Sets `sentFiles` in the last revision, so that a new revision can overwrite `files` there without loss.
    var keepingSentFiles: RevisionLog {
        guard var last, last.sentFiles == nil else { return self }
        last.sentFiles = last.files ?? ""
        var log = with(nil)
        log.revisions.removeLast()
        log.add(last)
        return log
    }

    func with(_ pending: PendingChange?) -> RevisionLog {
        var log = self
        log.pending = pending
        while log.bytes.count > Self.bytesMax { log.expireFirst() }
        return log
    }

    /// Gives the last revision a later time.
    mutating func postponeLast(toMs atMs: Int64) {
        guard let last, last.atMs < atMs else { return }
        revisions[revisions.count - 1].atMs = atMs
    }

    /// Marks the last revision as confirmed.
    mutating func confirm() {
        guard !revisions.isEmpty else { return }
        revisions[revisions.count - 1].isConfirmed = true
    }

    /// The number of the latest revision with this configuration hash; nil: there is none.
    package func number(ofText hash: String) -> Int? { revisions.last { $0.text == hash }?.number }

    var bytes: [UInt8] {
        var writer = ByteWriter(reserving: 4_096)
        writer.byte(Self.layout)
        writer.varint(revisions.count)
        // Each revision is length-prefixed, so that a later version can add fields.
        for revision in revisions { writer.block(revision.bytes) }
        if pending != nil || !expired.isEmpty { writer.block(pending?.bytes ?? []) }
        if !expired.isEmpty { writer.list(expired) { $0.block($1.bytes) } }
        return writer.bytes
    }

    package init?(_ bytes: [UInt8]) {
        var reader = ByteReader(bytes)
        guard reader.byte() == Self.layout else { return nil }
        let count = reader.count(limit: Self.countMax)
        while revisions.count < count, !reader.failed {
            let previous = last?.number ?? 0
            guard let revision = Revision(reader.block(limit: Limits.documentBytesMax)),
                revision.number > previous
            else { return nil }
            revisions.append(revision)
        }
        if reader.failed { return nil }
        if !reader.finished { pending = PendingChange(reader.block(limit: PendingChange.bytesMax)) }
        guard reader.remaining > 0 else { return }
        let stored = reader.list { Revision($0.block(limit: Limits.documentBytesMax)) }.compactMap(\.self)
        expired = stored.filter { $0.number < revisions.first?.number ?? 0 }.suffix(Self.expiredMax)
    }
}

extension RevisionLog {
    /// nil: a later version of Triad wrote the document.
    package init?(_ document: Document?, keys: [[UInt8]]) {
        if let unsealed = document.flatMap(Vault(gossipKeys: keys).open) {
            self.init(unsealed.bytes)
        } else {
            // A single node without a key doesn't seal it. A log that an unknown key sealed starts again.
            self = document.flatMap { RevisionLog($0.bytes) } ?? RevisionLog()
        }
    }

    /// The write that makes this the agreed log; nil if it can't be sealed.
    package func change(replacing version: UInt64, keys: [[UInt8]]) -> DocumentChange? {
        let sealed = keys.isEmpty ? bytes : Vault(gossipKeys: keys).seal(bytes, as: Self.document)
        return sealed.map { DocumentChange(name: Self.document, bytes: $0, replaced: version) }
    }
}

extension ByteWriter {
    mutating func strings(_ texts: [String]) {
        varint(texts.count)
        for text in texts { string(text) }
    }
}

extension ByteReader {
    private static let stringBytesMax = 4 << 20

    mutating func strings(countMax: Int) -> [String] {
        let count = count(limit: countMax)
        var texts: [String] = []
        while texts.count < count, !failed { texts.append(string(limit: Self.stringBytesMax)) }
        return texts
    }
}
