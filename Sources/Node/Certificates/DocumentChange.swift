// DocumentChange: a write of a replicated document, and its result. The daemon's `Documents` proposes it to the cluster.

package typealias DocumentResult = Result<WrittenDocument, DocumentError>

/// Why a write failed.
package struct DocumentError: Error, Equatable, CustomStringConvertible {
    package var description: String
    /// Another writer changed the document first.
    package var isOvertaken: Bool

    package init(description: String, isOvertaken: Bool = false) {
        (self.description, self.isOvertaken) = (description, isOvertaken)
    }
}

/// A write that the cluster has committed.
package struct WrittenDocument: Sendable, Equatable {
    /// 0 if the document was deleted.
    package var revision: UInt64
    /// All live nodes have the change.
    package var isEverywhere: Bool

    package init(revision: UInt64, isEverywhere: Bool) { (self.revision, self.isEverywhere) = (revision, isEverywhere) }
}

/// A queued write.
package struct DocumentChange: Sendable, Equatable {
    /// Identifies a write of the scout.
    package var number: UInt64
    package let name: String
    /// The new content; nil deletes the document.
    package let bytes: [UInt8]?
    /// The revision that the writer has seen; 0: none.
    package let replaced: UInt64
    /// The PID of the scout that queued the change; nil for this process.
    package var scout: Int32?

    package init(number: UInt64 = 0, name: String, bytes: [UInt8]?, replaced: UInt64) {
        self.number = number
        self.name = name
        self.bytes = bytes
        self.replaced = replaced
    }
}

extension DocumentChange {
    /// For this node to decode a write that the cluster has committed.
    package static let applyTimeout = Duration.seconds(5)

    package init(_ name: String, _ bytes: [UInt8]?, replacing revision: UInt64, sealedBy vault: Vault)
        throws(DocumentError)
    {
        let sealed = bytes.flatMap { vault.seal($0, as: name) }
        if bytes != nil, sealed == nil {
            throw DocumentError(
                description: "shared certificates are encrypted with the gossip key, but none is configured")
        }
        self.init(name: name, bytes: sealed, replaced: revision)
    }

    package func isApplied(_ written: WrittenDocument, in state: AgreedState) -> Bool {
        if bytes == nil { return state.revisions[name] == nil }
        let agreedRevision = state.revisions[name] ?? 0
        return agreedRevision >= written.revision
    }

    package var notApplied: DocumentError {
        DocumentError(description: "timed out waiting for this node to apply its change to \(name)")
    }
}
