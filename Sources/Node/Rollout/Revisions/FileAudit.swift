// FileAudit: finds this node's outdated files: a revision has replaced their content, and an up-to-date peer has the
// version that a revision last sent, because files such as certificates may rightly differ between nodes. For a guard's
// file, any content that no revision has replaced is enough: an old copy lets clients in. Its functions block, so
// `OutdatedFiles` calls them in a background task.

import NodeConfiguration
import NodeSupport

package struct FileAudit: Sendable {
    /// A file that has replaced content here. Operators may have returned to such content on all nodes, as by deleting a
    /// user.
    private struct Suspect: Sendable {
        let replaced: Set<String>
        let latest: String?
        let isGuard: Bool

        func isOlder(than version: String) -> Bool { isGuard ? !replaced.contains(version) : version == latest }
    }

    /// By path.
    private var suspects: [String: Suspect] = [:]

    package init() {}

    package var hasSuspects: Bool { !suspects.isEmpty }

    /// Call it when the node has loaded files, because a file that is only on the disk isn't in use.
    package mutating func readOwnFiles(_ node: NodeSnapshot) {
        var node = node
        node.peers = node.living
        let sent = SentFiles(node.log?.withExpired ?? []) { (try? node.versions(inFiles: $0, from: $1.node)) ?? [:] }
        let folder = node.file.folder
        let guardFiles = node.configuration.source.namedFiles.filter(\.isGuard).compactMap {
            Disk.relative($0.path, to: folder)
        }
        suspects = [:]
        for (path, own) in node.versions(of: sent.replaced.filter { !$0.value.isEmpty }.keys.sorted()) {
            guard let replaced = sent.replaced[path], replaced.contains(own) else { continue }
            suspects[path] = Suspect(
                replaced: replaced, latest: sent.latest[path], isGuard: guardFiles.contains(path))
        }
    }

    /// - Returns: the outdated files, and the peers that have newer ones. Both are sorted.
    package func compareWithPeers(_ node: NodeSnapshot) -> (paths: [String], peers: [String]) {
        let peers = hasSuspects ? node.filesOfPeers(suspects.keys.sorted()) : [:]
        let newer = peers.filter { $0.value.revision == node.log?.last?.number }.mapValues { used in
            used.versions.filter { suspects[$0.key]?.isOlder(than: $0.value) == true }.map(\.key)
        }
        return (Set(newer.values.joined()).sorted(), newer.filter { !$0.value.isEmpty }.keys.sorted())
    }
}
