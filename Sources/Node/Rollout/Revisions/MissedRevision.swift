// MissedRevision: decides whether a node's configuration file is newer than a revision that was agreed while the node was
// away. Operators may have edited the files since, and given the node the current one. Pure.

struct MissedRevision {
    private let revision: Revision
    private let log: RevisionLog
    /// The hashes of the configurations that peers use after they have taken the revision.
    private let usedByPeers: [String]

    init(_ revision: Revision, _ log: RevisionLog, peers: [Progress]) {
        self.revision = revision
        self.log = log
        usedByPeers = peers.filter { $0.taken >= revision.number && $0.problem.isEmpty }.map(\.running)
    }

    var isKnownToPeers: Bool { !usedByPeers.isEmpty }

    /// For a node that has run before.
    /// - Parameter editedAtMs: when its file was last modified; nil if the file is invalid.
    func isSuperseded(by hash: String, editedAtMs: Int64?) -> Bool {
        isSuperseded(by: hash, ifUnknown: editedAtMs ?? 0 > revision.atMs)
    }

    /// For a node that has taken no revision. Its file may have just been installed, so a recent time proves nothing.
    func isSuperseded(byFirstFile hash: String) -> Bool {
        let isUsedByAll = isKnownToPeers && usedByPeers.allSatisfy { $0 == revision.text }
        return isSuperseded(by: hash, ifUnknown: !isUsedByAll)
    }

    /// The peers come first, because operators may have returned to an earlier revision's text by editing the files.
    private func isSuperseded(by hash: String, ifUnknown isNewer: Bool) -> Bool {
        usedByPeers.contains(hash) || log.number(ofText: hash) == nil && isNewer
    }
}
