// FileAudit: finds this node's outdated files: a revision has replaced their content, and an up-to-date peer has other
// content that no revision has replaced. Its functions block, so `OutdatedFiles` calls them in a background task.

import NodeConfiguration
import NodeSupport

package struct FileAudit: Sendable {
    /// By the hash of a revision's files, the version of each.
    private var stored: [String: [String: String]] = [:]
    /// For each file that has replaced content here, all its replaced versions. Operators may have returned to such content
    /// on all nodes, as by deleting a user.
    private var suspects: [String: Set<String>] = [:]

    package init() {}

    package var hasSuspects: Bool { !suspects.isEmpty }

    /// Call it when the node has loaded files, because a file that is only on the disk isn't in use.
    package mutating func readOwnFiles(_ node: NodeSnapshot) {
        var node = node
        node.peers = node.living
        let known = exchange(&stored, with: [:])
        let replaced = SentFiles(node.log?.withExpired ?? []) { hash, revision in
            lazy var files = try? CarriedFiles(node.content(hash, .files, from: revision.node))?.files
            stored[hash] = stored[hash] ?? known[hash] ?? files.map(SentFiles.versions)
            return stored[hash] ?? [:]
        }.replaced.filter { !$0.value.isEmpty }
        let own = node.versions(of: replaced.keys.sorted())
        suspects = replaced.filter { own[$0.key].map($0.value.contains) ?? false }
    }

    /// - Returns: the outdated files, and the peers that have newer ones. Both are sorted.
    package func compareWithPeers(_ node: NodeSnapshot) -> (paths: [String], peers: [String]) {
        let peers = hasSuspects ? node.filesOfPeers(suspects.keys.sorted()) : [:]
        let newer = peers.filter { $0.value.revision == node.log?.last?.number }.mapValues { used in
            used.versions.filter { suspects[$0.key]?.contains($0.value) == false }.map(\.key)
        }
        return (Set(newer.values.joined()).sorted(), newer.filter { !$0.value.isEmpty }.keys.sorted())
    }
}
