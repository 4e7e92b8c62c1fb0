// NodeSnapshot+SentFiles: the plan's lines about the content of the files that a change sends, or that a rollback
// restores. These functions block.

import NodeConfiguration
import NodeSupport
import Proxy

extension NodeSnapshot {
    /// By path, the versions of the files that a revision sent, and of those that a node still had after it.
    private typealias RevisionFiles = (number: Int, sent: [String: String], left: [String: String])

    private static let namedUsersMax = 50

    func changes(
        bySentFiles order: ChangeOrder, _ findings: [String: Examination], in new: Configuration
    ) -> [Plan.Change] {
        let changed = Set(findings.values.flatMap(\.changedFiles))
        let sent = (order.files?.files ?? []).filter { changed.contains($0.path) }
        if sent.isEmpty { return [] }
        let replaced = replacedFiles(findings)
        let present = replaced.values.flatMap { $0 ?? [] }
        let lists = paths(in: new, where: \.listsUsers)
        let users = sent.filter { lists.contains($0.path) }.flatMap { Self.userChanges(by: $0, replacing: present) }
        // An edit began with the current content, so the operator has typed every difference.
        if order.editedFrom != nil { return users }
        let history = revisionFiles()
        let cas = paths(in: new) { $0.key.hasSuffix(".clientCA") }
        let losses = sent.compactMap { file -> Plan.Change? in
            let isList = lists.contains(file.path)
            let lastSent = history.compactMap { $0.sent[file.path] }.last
            // The first sending is the usual way to replace a file that was installed by hand. But a user whom it adds may
            // have been deleted there.
            let isProtected = lastSent != nil || isList && Self.addsUsers(file, to: present)
            let outdated = outdatedCopy(file, history)
            let text = outdated ?? (isProtected ? lostEdit(of: file.path, replaced, lastSent) : nil)
            // The other files of guards are judged with their keys. A new node has no revocation list to keep.
            let readmits = isList ? Self.addsLogins(file, to: present) : outdated != nil && cas.contains(file.path)
            return text.map { Plan.Change(kind: .fileReplaced, text: $0, isDisruptive: true, isCritical: readmits) }
        }
        return losses + users
    }

    /// The users and passwords that a rollback brings back.
    func changes(
        byRestoredFiles proposal: Proposal, _ findings: [String: Examination], in new: Configuration
    ) throws -> [Plan.Change] {
        let stored = try proposal.files.map { try content($0, .files, from: proposal.coordinator) }
        let restored = stored.flatMap { CarriedFiles($0) }?.files ?? []
        let lists = paths(in: new, where: \.listsUsers)
        let replaced = replacedFiles(findings).values.flatMap { $0 ?? [] }
        let readmissions = restored.filter { lists.contains($0.path) }.flatMap { list in
            let users = Self.users(in: list.bytes)
            let versions = Self.userLists(at: list.path, among: replaced)
            let deleted = Self.added(users, to: versions)
            let reset = users.filter { name, hash in !deleted.contains(name) && versions.contains { $0[name] != hash } }
            return Self.lines(
                list.path, [("bring back", deleted), ("restore the former password of", Set(reset.keys))])
        }
        // Each node restores its own former content, and only this node's is known.
        let elsewhere = Set(findings.values.flatMap(\.changedFiles)).subtracting(restored.map(\.path))
        let unknown = elsewhere.intersection(paths(in: new, where: \.isGuard)).sorted().map {
            Plan.Change("file \($0.printable) would be restored only on other nodes", can: Impact.altersGuard)
        }
        return readmissions.map { Plan.Change(kind: .fileReplaced, text: $0, isDisruptive: true, isCritical: true) }
            + unknown
    }

    /// Relative to the configuration's directory.
    private func paths(in configuration: Configuration, where isWanted: (NamedFile) -> Bool) -> Set<String> {
        Set(configuration.source.namedFiles.filter(isWanted).compactMap { Disk.relative($0.path, to: file.folder) })
    }

    /// By node, the files that the change would replace, which may differ after an edit in place; nil if they can't be fetched.
    private func replacedFiles(_ findings: [String: Examination]) -> [String: [CarriedFile]?] {
        let affected = findings.filter { !$0.value.changedFiles.isEmpty }
        return Dictionary(uniqueKeysWithValues: affected.map { ($0, replacedFiles(on: $0, $1)) })
    }

    // MARK: - Old copies

    private func revisionFiles() -> [RevisionFiles] {
        var node = self
        node.peers = living
        return (log?.withExpired ?? []).map { revision in
            let versions = [revision.ownFiles, revision.files].map { hash in
                hash.flatMap { try? node.versions(inFiles: $0, from: revision.node) } ?? [:]
            }
            return (number: revision.number, sent: versions[0], left: versions[1])
        }
    }

    private func outdatedCopy(_ file: CarriedFile, _ history: [RevisionFiles]) -> String? {
        let version = History.hash(file.bytes)
        // The last revision that sent this version, or after which a node still had it.
        guard let last = history.lastIndex(where: { [$0.sent[file.path], $0.left[file.path]].contains(version) }),
            let later = history[(last + 1)...].first(where: { $0.sent[file.path] != nil })
        else { return nil }
        return "file \(file.path.printable) would get back the content that revision \(later.number) replaced, "
            + "so your copy may be outdated"
    }

    /// Only the content that was sent last shows that nobody has edited a file: deleting a user restores an earlier one.
    private func lostEdit(of path: String, _ replaced: [String: [CarriedFile]?], _ lastSent: String?) -> String? {
        let edited = replaced.filter { _, files in
            files?.contains { $0.path == path && History.hash($0.bytes) != lastSent } ?? true
        }
        if edited.isEmpty { return nil }
        return "file \(path.printable) would lose content that was put on \(edited.keys.sorted().listed) "
            + "outside of a revision, so your copy may be outdated"
    }

    // MARK: - Users

    private static func userChanges(by list: CarriedFile, replacing present: [CarriedFile]) -> [Plan.Change] {
        let users = Self.users(in: list.bytes)
        let versions = userLists(at: list.path, among: present)
        let removed = Set(versions.flatMap(\.keys)).subtracting(users.keys)
        return lines(list.path, [("add", added(users, to: versions)), ("remove", removed)])
            .map { Plan.Change(kind: .fileReplaced, text: $0) }
    }

    private static func addsUsers(_ list: CarriedFile, to present: [CarriedFile]) -> Bool {
        !added(users(in: list.bytes), to: userLists(at: list.path, among: present)).isEmpty
    }

    /// Whether the list has a user or a password that some node lacks today.
    private static func addsLogins(_ list: CarriedFile, to present: [CarriedFile]) -> Bool {
        let versions = userLists(at: list.path, among: present)
        return users(in: list.bytes).contains { name, hash in versions.isEmpty || versions.contains { $0[name] != hash }
        }
    }

    /// The hashes of those who can log in, by name.
    private static func users(in bytes: [UInt8]) -> [String: String] {
        UserFile((try? SavedText.decode(bytes)) ?? String(decoding: bytes, as: UTF8.self)).users.hashes
    }

    private static func userLists(at path: String, among files: [CarriedFile]) -> [[String: String]] {
        Set(files.filter { $0.path == path }.map(\.bytes)).map(users)
    }

    /// The users whom some node lacks today.
    private static func added(_ users: [String: String], to versions: [[String: String]]) -> Set<String> {
        Set(users.keys.filter { name in versions.isEmpty || versions.contains { $0[name] == nil } })
    }

    private static func lines(_ path: String, _ effects: [(verb: String, names: Set<String>)]) -> [String] {
        effects.filter { !$0.names.isEmpty }.map { verb, names in
            let shown = names.sorted().listed(atMost: namedUsersMax)
            return "file \(path) would \(verb) the user\(names.count == 1 ? "" : "s") \(shown)".printable
        }
    }
}
