// NodeSnapshot+Files: the versions of files that this node and its peers use. These functions block.

import NodeConfiguration
import NodeSupport

/// The files of one node.
package struct UsedFiles: Sendable, Equatable {
    /// The last revision that the node uses.
    var revision: Int
    /// By path, the hash of the content.
    var versions: [String: String]

    package init(revision: Int, versions: [String: String]) {
        self.revision = revision
        self.versions = versions
    }
}

extension NodeSnapshot {
    /// The hashes of those among the files that exist, and that the configuration names. Secrets are left out.
    /// - Parameter paths: relative to the configuration's directory.
    package func versions(of paths: [String]) -> [String: String] {
        let folder = file.folder
        let secrets = SecretFiles([], inUse: configuration)
        let read = configuration.source.namedFiles.filter { !$0.kind.isWritten }
        let names = Set(read.compactMap { Disk.relative($0.path, to: folder) })
        func isNamed(_ path: String) -> Bool {
            let parts = path.split(separator: "/")
            return (0...parts.count).contains { names.contains(parts.prefix($0).joined(separator: "/")) }
        }
        var versions: [String: String] = [:]
        for path in paths where isNamed(path) && !secrets.includes("\(folder)/\(path)") {
            versions[path] = (try? CarriedFile(path, at: "\(folder)/\(path)")).map { History.hash($0.bytes) }
        }
        return versions
    }

    /// By node, the responses of the living peers that serve clients.
    func filesOfPeers(_ paths: [String]) -> [String: UsedFiles] {
        // Operators have no reason to edit a witness's files.
        let witnesses = configuration.nodes.filter(\.votesOnly).map(\.id)
        var responses: [String: UsedFiles] = [:]
        for peer in living where !witnesses.contains(peer.id) {
            responses[peer.id] = try? inspectors.histories.files(paths, of: peer, configuration)
        }
        return responses
    }
}
