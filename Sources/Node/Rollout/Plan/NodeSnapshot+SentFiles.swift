// NodeSnapshot+SentFiles: the plan's lines about the content of the files that a change sends. These functions block.

import NodeConfiguration
import NodeSupport
import Proxy

extension NodeSnapshot {
    private static let namedUsersMax = 50

    func changes(
        bySentFiles order: ChangeOrder, _ findings: [String: Examination], in new: Configuration
    ) -> [Plan.Change] {
        let changed = Set(findings.values.flatMap(\.changedFiles))
        let sent = (order.files?.files ?? []).filter { changed.contains($0.path) }
        if sent.isEmpty { return [] }
        // An edit began with the current content, so the operator has typed any return to an earlier one.
        return (order.editedFrom == nil ? outdatedCopies(among: sent) : []) + userChanges(by: sent, findings, in: new)
    }

    private func outdatedCopies(among sent: [CarriedFile]) -> [Plan.Change] {
        var node = self
        node.peers = living
        let history = (log?.withExpired ?? []).map { revision in
            let versions = [revision.ownFiles, revision.files].map { hash in
                hash.flatMap { try? node.versions(inFiles: $0, from: revision.node) } ?? [:]
            }
            return (number: revision.number, sent: versions[0], left: versions[1])
        }
        return sent.compactMap { file in
            let version = History.hash(file.bytes)
            // The last revision that sent this version, or after which a node still had it.
            guard let last = history.lastIndex(where: { [$0.sent[file.path], $0.left[file.path]].contains(version) }),
                let later = history[(last + 1)...].first(where: { $0.sent[file.path] != nil })
            else { return nil }
            let text =
                "file \(file.path.printable) would get back the content that revision \(later.number) replaced, "
                + "so your copy may be outdated"
            return Plan.Change(kind: .fileReplaced, text: text, isDisruptive: true)
        }
    }

    private func userChanges(
        by sent: [CarriedFile], _ findings: [String: Examination], in new: Configuration
    ) -> [Plan.Change] {
        let paths = new.source.namedFiles.filter(\.listsUsers).compactMap { Disk.relative($0.path, to: file.folder) }
        let lists = sent.filter { paths.contains($0.path) }
        if lists.isEmpty { return [] }
        // The nodes' files may differ, as after an edit in place.
        let replaced = findings.flatMap { replacedFiles(on: $0, $1) }
        return lists.flatMap { list in
            let users = Self.users(in: list.bytes)
            let versions = Set(replaced.filter { $0.path == list.path }.map(\.bytes)).map(Self.users)
            let added = users.filter { user in versions.isEmpty || versions.contains { !$0.contains(user) } }
            let removed = Set(versions.joined()).subtracting(users)
            return [("add", added), ("remove", removed)].filter { !$0.1.isEmpty }.map { verb, names in
                let shown = names.sorted().listed(atMost: Self.namedUsersMax)
                let text = "file \(list.path) would \(verb) the user\(names.count == 1 ? "" : "s") \(shown)"
                return Plan.Change(kind: .fileReplaced, text: text.printable)
            }
        }
    }

    /// Those who can log in.
    private static func users(in bytes: [UInt8]) -> Set<String> {
        Set(UserFile((try? SavedText.decode(bytes)) ?? String(decoding: bytes, as: UTF8.self)).users.names)
    }
}
