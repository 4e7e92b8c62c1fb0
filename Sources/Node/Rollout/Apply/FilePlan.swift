// FilePlan: works out what revisions change in one node's files, without writing them. Never on the control thread.
//
// Each node records which files a revision changed there (`NodeRecord.fileChanges`), because the nodes' files may have
// differed before. A rollback reverses those changes, newest first, and skips a file that no longer has the content
// that the revision gave it. For a revision without a record, the log tells which files it sent and which they
// replaced. The admin token and the gossip key are never part of a plan, although revisions of older versions contain
// them.
//
// Nobody has compared a node's files with the revisions that it has missed, so a file may be newer. It stays if an
// up-to-date peer uses it. Content that a revision has replaced is old if a peer uses the revision's. Otherwise the
// time decides, as for a renewed certificate.
//
// Of a revision that has left the history, only the files' versions are known. Their content comes from elsewhere.

import Glibc
import NodeConfiguration
import NodeSupport

struct FilePlan {
    /// Returns stored files by their hash. The second argument is the node that most likely has them.
    typealias Fetch = (_ hash: String, _ node: String) throws -> [CarriedFile]

    /// The difference between the disk and the result of all steps.
    private(set) var net = FileChanges()
    /// Files that aren't written or restored, and why.
    var warnings: [ChangeWarning] = []
    /// Whether a revision's file is written if the node lacks it.
    var createsFiles = true
    /// Returns the versions of these files that the other nodes use.
    var askPeers: ([String]) -> [UsedFiles] = { _ in [] }
    /// Like `Fetch`, but returns only the files' versions by path.
    var fetchVersions: (_ hash: String, _ node: String) throws -> [String: String] = { _, _ in [:] }
    /// Returns by path the content of those among the files that another node uses.
    var fetchFromPeers: ([ExpiredFile]) -> [String: [UInt8]] = { _ in [:] }

    private let file: NodeFile
    private let text: [UInt8]
    private let log: RevisionLog
    private let record: NodeRecord
    private let secrets: SecretFiles
    private let fetch: Fetch
    /// The changes of the revisions that `catchUp` has planned.
    private var planned: [Int: FileChanges] = [:]
    /// The revision that `catchUp` is planning, and by path the last one that has set each file.
    private var planning: Revision?
    private var setBy: [String: Revision] = [:]

    /// - Parameter text: the configuration that the node will use with the files.
    init(
        file: NodeFile, text: [UInt8], inUse: Configuration, log: RevisionLog, record: NodeRecord,
        fetch: @escaping Fetch
    ) {
        self.file = file
        self.text = text
        self.log = log
        self.record = record
        self.fetch = fetch
        secrets = SecretFiles(NamedFile.all(in: text, file: file.usual), inUse: inUse)
        if let unfinished = record.unfinished.flatMap({ file.history.changes($0.files) }) { replay([unfinished]) }
    }

    /// Plans the revisions after `taken`, in order.
    /// - Parameter lastMissed: the revisions up to this one were agreed while the node was away.
    /// - Returns: the changes of each that is in the history, by its number.
    @discardableResult mutating func catchUp(after taken: Int, lastMissed: Int = 0) throws -> [Int: FileChanges] {
        // The log doesn't know that this node has left a revision by itself, so the later steps start from that
        // revision.
        if let left = record.left, let confirmed = log.confirmed(before: left) {
            replay(log.revisions.filter { $0.number > confirmed.number && $0.number <= left }.map { changes(by: $0) })
        }
        let unavailable = planExpired(after: taken)
        defer { planning = nil }
        for revision in log.revisions where revision.number > taken {
            planning = revision
            do { planned[revision.number] = try plan(revision, isMissed: revision.number <= lastMissed) } catch {
                // All nodes that had the files of an old revision may have been replaced since.
                guard record.taken == nil, revision != log.last else { throw error }
                warnings.add("the files of revision \(revision.number) aren't written: \(error)")
            }
        }
        var hasKeptPEM = false
        for file in unavailable where setBy[file.path] == nil {
            guard let own = try? current(file.path) else { continue }
            warnings.add("\(own.path.printable) stays, because \(Self.notInUse(file.revision))")
            hasKeptPEM = hasKeptPEM || own.isPEM
        }
        keepNewerFiles(than: setBy.filter { $0.value.number <= lastMissed }, hasKeptPEM: hasKeptPEM)
        return planned
    }

    /// Plans the revisions after `taken` that have left the history.
    /// - Returns: the files whose content can't be fetched.
    private mutating func planExpired(after taken: Int) -> [ExpiredFile] {
        var latest: [String: ExpiredFile] = [:]
        for revision in log.expired where revision.number > taken {
            guard let hash = revision.ownFiles else { continue }
            do {
                for (path, version) in try fetchVersions(hash, revision.node) {
                    latest[path] = ExpiredFile(path: path, version: version, revision: revision)
                }
            } catch { warnings.add("the files of revision \(revision.number) aren't written: \(error)") }
        }
        // A file that this node lacks may have been deleted on all nodes long ago.
        let wanted = latest.values.sorted { $0.path < $1.path }.filter { sent in
            guard !secrets.includes("\(file.folder)/\(sent.path)"), let own = try? current(sent.path) else {
                return false
            }
            return History.hash(own.bytes) != sent.version
        }
        if wanted.isEmpty { return [] }
        let contents = findContents(of: wanted)
        for sent in wanted {
            guard let bytes = contents[sent.path], let own = try? current(sent.path) else { continue }
            let fresh = CarriedFile(path: own.path, mode: own.mode, bytes: bytes)
            if secrets.includes(fresh, in: file.folder) { continue }
            setBy[own.path] = sent.revision
            net.append(own.path, from: own, to: fresh)
        }
        return wanted.filter { contents[$0.path] == nil }
    }

    /// The history has the content that its revisions have replaced. Without it, their rollback would restore an older
    /// file here than on the other nodes.
    private func findContents(of wanted: [ExpiredFile]) -> [String: [UInt8]] {
        var found = fetchFromPeers(wanted)
        for revision in log.revisions where found.count < wanted.count {
            guard let hash = revision.files, let stored = try? fetchVersions(hash, revision.node) else { continue }
            for sent in wanted where found[sent.path] == nil && stored[sent.path] == sent.version {
                found[sent.path] = sent.content(among: (try? fetch(hash, revision.node)) ?? [])
            }
        }
        return found
    }

    private static func notInUse(_ revision: Revision) -> String {
        "no other node is known to use the file of revision \(revision.number)"
    }

    private mutating func plan(_ revision: Revision, isMissed: Bool) throws -> FileChanges {
        let target = log.revisions.last { $0.number < revision.number && $0.textNumber == revision.origin }
        // If the history no longer has what a missed rollback undid, its coordinator's result must do.
        if revision.origin == 0 || isMissed && target == nil { return try put(revision.ownFiles, from: revision.node) }
        return undo(after: target?.number ?? 0, before: revision.number)
    }

    /// Drops the changes of files that are newer than the missed revisions. The steps keep them, for later rollbacks.
    private mutating func keepNewerFiles(than missed: [String: Revision], hasKeptPEM: Bool) {
        let paths = net.paths.filter { missed[$0] != nil && net.byPath[$0]?.before != nil }
        if paths.isEmpty { return }
        let peers = askPeers(paths)
        lazy var sent = SentFiles(log.withExpired) { [fetchVersions] in (try? fetchVersions($0, $1.node)) ?? [:] }
        var hasKeptPEM = hasKeptPEM
        for path in paths {
            guard let own = net.byPath[path]?.before, let revision = missed[path] else { continue }
            let version = History.hash(own.bytes)
            let used = peers.filter { $0.revision >= revision.number }.map { $0.versions[path] }
            let isPlanInUse = net.byPath[path]?.after.map { used.contains(History.hash($0.bytes)) } ?? false
            let isModifiedLater = Disk.modifiedMs("\(file.folder)/\(path)") ?? 0 > revision.atMs
            // If the peers disagree, the one with this node's file may be outdated too.
            if used.contains(version), isModifiedLater || !isPlanInUse {
                keep(own, because: "another node uses it")
            } else if log[revision.number] == nil, !isPlanInUse {
                // The other nodes' files may have been edited long ago, as by deleting a user.
                keep(own, because: Self.notInUse(revision))
            } else {
                // Only a peer can show that operators haven't returned to replaced content, as by deleting a user.
                guard isModifiedLater, !isPlanInUse || sent.replaced[path]?.contains(version) != true else { continue }
                keep(own, because: "it was modified after revision \(revision.number)")
            }
            hasKeptPEM = hasKeptPEM || own.isPEM
        }
        // A renewal may keep the key. Replacing only one of the two would then break the pair.
        let certificates = paths.compactMap { net.byPath[$0]?.before }.filter(\.isPEM)
        guard hasKeptPEM, !certificates.isEmpty, !isLoadable else { return }
        for own in certificates { keep(own, because: "it may belong to a certificate or key that stays") }
    }

    private mutating func keep(_ own: CarriedFile, because reason: String) {
        net.append(own.path, from: own, to: own)
        warnings.add("\(own.path.printable) stays, because \(reason)")
    }

    /// Plans to write the files with this hash. Existing files keep their modes.
    mutating func put(_ hash: String?, from node: String) throws -> FileChanges {
        var step = FileChanges()
        for var sent in try hash.map({ try fetch($0, node) }) ?? [] where !secrets.includes(sent, in: file.folder) {
            let present = try current(sent.path)
            if present == nil, !createsFiles { continue }
            setBy[sent.path] = planning
            sent.mode = present?.mode ?? sent.mode
            step.append(sent.path, from: present, to: sent)
            net.append(sent.path, from: present, to: sent)
        }
        return step
    }

    /// Plans to reverse what the revisions between `target` and `end` changed.
    @discardableResult mutating func undo(after target: Int, before end: Int = .max) -> FileChanges {
        let revisions = log.revisions.filter { $0.number > target && $0.number < end }
        let steps = revisions.reversed().map { changes(by: $0).reversed }
        var (step, skipped) = replay(steps)
        warnings += skipped.sorted().map {
            ChangeWarning(notRestored: $0, because: "it was modified after the revision")
        }
        // A renewal may keep the key. Restoring the older key alone would then break the pair.
        if skipped.isEmpty || isLoadable { return step }
        for (path, change) in step.byPath.sorted(by: { $0.key < $1.key }) where change.before?.isPEM == true {
            step.append(path, from: change.after, to: change.before)
            net.append(path, from: change.after, to: change.before)
            warnings.append(ChangeWarning(notRestored: path, because: "it may belong to a modified certificate"))
        }
        return step
    }

    private var isLoadable: Bool { (try? net.preview(text, of: file) { try $0.get() }) != nil }

    /// Plans each change whose file has the expected content.
    @discardableResult private mutating func replay(_ steps: [FileChanges]) -> (step: FileChanges, skipped: Set<String>)
    {
        var (step, skipped) = (FileChanges(), Set<String>())
        for (path, change) in steps.flatMap(\.byPath) where !secrets.includes("\(file.folder)/\(path)") {
            do {
                let present = try current(path)
                if present?.bytes == change.before?.bytes {
                    setBy[path] = planning
                    step.append(path, from: present, to: change.after)
                    net.append(path, from: present, to: change.after)
                } else if present?.bytes != change.after?.bytes {
                    skipped.insert(path)
                }
            } catch { skipped.insert(path) }
        }
        return (step, skipped.subtracting(step.paths))
    }

    /// The file after the steps so far.
    private func current(_ path: String) throws(DiskError) -> CarriedFile? {
        if let change = net.byPath[path] { return change.after }
        return try CarriedFile(path, at: "\(file.folder)/\(path)")
    }

    /// The files that a revision changed on this node.
    private mutating func changes(by revision: Revision) -> FileChanges {
        let number = revision.number
        let known = planned[number] ?? record.fileChanges[number].flatMap(file.history.changes)
        var changes = known ?? FileChanges()
        // The log has the former content of files that were changed in place on the coordinator.
        if known != nil, revision.node != record.node || revision.origin > 0 { return changes }
        guard let sent = revision.ownFiles, let replaced = log.revisions.last(where: { $0.number < number })?.files
        else { return changes }
        guard let before = try? fetch(replaced, revision.node), let after = try? fetch(sent, revision.node) else {
            if known != nil { return changes }
            warnings.add(
                "the files that revision \(number) replaced are not restored, because no reachable node has them")
            return changes
        }
        let logged = FileChanges(before: CarriedFiles(before), after: CarriedFiles(after))
        for (path, change) in logged.byPath where changes.byPath[path] == nil {
            // Older versions replaced a symlink with a regular file, so they haven't changed a file that still is one.
            let mode = Disk.mode(of: "\(file.folder)/\(path)", followsSymlink: false) ?? 0
            guard let old = change.before, let new = change.after, known != nil || mode & S_IFMT != S_IFLNK,
                !secrets.includes(new, in: file.folder)
            else { continue }
            changes.append(path, from: old, to: new)
        }
        return changes
    }
}

extension CarriedFile {
    fileprivate var isPEM: Bool { bytes.contains("-----BEGIN ".utf8) }
}

extension RevisionLog {
    /// The revision to return to when revision `number` is not confirmed. Older versions allow several unconfirmed ones
    /// in a row.
    func confirmed(before number: Int) -> Revision? {
        let earlier = revisions.filter { $0.number < number }
        return earlier.last { !$0.awaitsConfirmation } ?? earlier.first
    }
}
