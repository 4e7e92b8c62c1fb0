// NodeSnapshot+Expired: the files of revisions that have left the history. They may hold keys and passwords that
// operators have deleted, so nodes keep only their manifests, and pass on only content that they still use. These
// functions block.

import NodeSupport

/// The last version that an expired revision gave a file.
struct ExpiredFile {
    let path: String
    let version: String
    let revision: Revision

    func content(among files: [CarriedFile]) -> [UInt8]? {
        files.first { $0.path == path && History.hash($0.bytes) == version }?.bytes
    }
}

extension NodeSnapshot {
    /// The response to a peer's request for content; empty if this node doesn't have it.
    package func contentForPeer(_ hash: String, _ kind: History.Kind) -> [UInt8] {
        switch kind {
        case .text, .files: file.history.bytes(hash, kind) ?? []
        case .manifest: file.history.manifest(hash)?.bytes ?? []
        case .usedFiles: usedFiles(hash).bytes
        }
    }

    /// By path, the versions of the files with this hash.
    /// - Parameter node: the node that most likely has them.
    func versions(inFiles hash: String, from node: String) throws -> [String: String] {
        if let own = file.history.manifest(hash) { return own.versions }
        let manifest = try fetch(from: node) { try request(hash, .manifest, of: $0) }
        file.history.keep(manifest: manifest, of: hash)
        return manifest.versions
    }

    /// By path, the content of those among the files that a peer uses.
    func contentOfPeers(_ wanted: [ExpiredFile]) -> [String: [UInt8]] {
        let used = filesOfPeers(wanted.map(\.path))
        var found: [String: [UInt8]] = [:]
        for peer in living {
            let offered = wanted.filter { found[$0.path] == nil && used[peer.id]?.versions[$0.path] == $0.version }
            for hash in Set(offered.compactMap(\.revision.ownFiles)).sorted() {
                guard let response = try? request(hash, .usedFiles, of: peer) else { continue }
                for file in offered where found[file.path] == nil {
                    found[file.path] = file.content(among: response.files)
                }
            }
        }
        return found
    }

    private func usedFiles(_ hash: String) -> CarriedFiles {
        let sent = file.history.manifest(hash)?.versions ?? [:]
        let folder = file.folder
        let named = versions(of: sent.keys.sorted()).keys.compactMap { try? CarriedFile($0, at: "\(folder)/\($0)") }
        return CarriedFiles(named.filter { History.hash($0.bytes) == sent[$0.path] })
    }

    private func request(_ hash: String, _ kind: History.Kind, of peer: Peer) throws -> CarriedFiles? {
        CarriedFiles(try inspectors.histories.content(hash, kind, of: peer, configuration))
    }
}
