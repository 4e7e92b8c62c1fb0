// History: the directory `data/history`. It stores the revisions' configurations and files by their hashes, and the
// node's record of what it has applied. Any thread but the control thread.

import Glibc
import Gossip
import NodeSupport
import Proxy

package struct History: Sendable {
    /// The kinds of content that a revision has. The configuration is stored as readable text.
    package enum Kind: String, Sendable, CaseIterable {
        case text = "json5"
        case files
        /// The manifest of the files with this hash (`CarriedFiles.manifest`). It outlasts them.
        case manifest
        /// Those of the files with this hash that a node still uses. Peers ask for them, and they are never stored.
        case usedFiles

        var bytesMax: Int { self == .text ? JSON5.Limit.bytes : History.bytesMax }
    }

    /// The size limit for all files of one revision.
    static let bytesMax = 4 << 20
    static let hashLength = 64
    /// Content that no revision names is kept for this long, since a pending change may need it.
    private static let keptSeconds = 3_600

    let folder: String
    private let disk = Disk()
    private var recordPath: String { "\(folder)/node.json" }

    /// - Parameter data: the node's data directory.
    init(data: String) { folder = "\(data)/history" }

    /// SHA-256 in hex, as `sha256sum` prints it.
    package static func hash(_ bytes: [UInt8]) -> String { SHA256.digest(bytes).hexadecimal() }

    static func isHash(_ text: String) -> Bool {
        text.utf8.count == hashLength && text.utf8.allSatisfy { (48...57).contains($0) || (97...102).contains($0) }
    }

    private func path(_ hash: String, _ kind: Kind) -> String { "\(folder)/\(hash).\(kind.rawValue)" }

    /// - Returns: the content's hash.
    @discardableResult func keep(_ bytes: [UInt8], as kind: Kind) throws(DiskError) -> String {
        let hash = Self.hash(bytes)
        if self.bytes(hash, kind) != nil {
            // Refresh the file's time, so that it isn't pruned.
            _ = utimes(path(hash, kind), nil)
            return hash
        }
        // A larger file couldn't be read back.
        if bytes.count > kind.bytesMax { throw DiskError(call: "write", path: path(hash, kind), code: EFBIG) }
        _ = try disk.makeDirectory(folder)
        try disk.replace(path(hash, kind), with: bytes)
        return hash
    }

    /// nil: the content is missing or doesn't match its hash.
    package func bytes(_ hash: String, _ kind: Kind) -> [UInt8]? {
        guard let bytes = try? disk.read(path(hash, kind), limit: kind.bytesMax), Self.hash(bytes) == hash else {
            return nil
        }
        return bytes
    }

    /// The manifest of the files with this hash, which is stored when it is first needed. nil: the node has neither.
    @discardableResult func manifest(_ hash: String) -> CarriedFiles? {
        let stored = try? disk.read(path(hash, .manifest), limit: Self.bytesMax)
        if let manifest = stored.flatMap({ CarriedFiles($0) }) { return manifest }
        guard let manifest = bytes(hash, .files).flatMap({ CarriedFiles($0) })?.manifest else { return nil }
        keep(manifest: manifest, of: hash)
        return manifest
    }

    /// A failure is harmless, because the other nodes have the manifest too.
    func keep(manifest: CarriedFiles, of hash: String) {
        _ = try? disk.makeDirectory(folder)
        try? disk.replace(path(hash, .manifest), with: manifest.bytes)
    }

    func keep(_ changes: FileChanges) throws(DiskError) -> FileChanges.Stored {
        if changes.paths.isEmpty { return [] }
        return [try keep(changes.before.bytes, as: .files), try keep(changes.after.bytes, as: .files)]
    }

    /// nil if a part is missing or damaged.
    func changes(_ stored: FileChanges.Stored) -> FileChanges? {
        if stored.isEmpty { return FileChanges() }
        let sides = stored.compactMap { bytes($0, .files).flatMap { CarriedFiles($0) } }
        return sides.count == 2 ? FileChanges(before: sides[0], after: sides[1]) : nil
    }

    /// Removes old content whose hash isn't among these.
    /// - Parameter expired: the hashes of the files of which only the manifest stays.
    func forget(allBut kept: Set<String>, manifestsOf expired: [String]) {
        for hash in expired { manifest(hash) }
        let manifests = Set(expired.map { path($0, .manifest) })
        for name in Disk.names(in: folder) ?? [] where name.utf8.count > Self.hashLength {
            if manifests.contains("\(folder)/\(name)") { continue }
            var facts = stat()
            guard !kept.contains(String(name.prefix(Self.hashLength))), stat("\(folder)/\(name)", &facts) == 0,
                time(nil) - facts.st_mtim.tv_sec > Self.keptSeconds
            else { continue }
            try? disk.remove("\(folder)/\(name)")
        }
    }

    /// nil: there is none yet.
    var record: NodeRecord? {
        (try? disk.read(recordPath, limit: 64 << 10)).flatMap { NodeRecord($0) }
    }

    /// When the record was written, in nanoseconds since 1970; 0 if there is none.
    var recordedAtNs: Int128 {
        var facts = stat()
        guard stat(recordPath, &facts) == 0 else { return 0 }
        return Int128(facts.st_mtim.tv_sec) * 1_000_000_000 + Int128(facts.st_mtim.tv_nsec)
    }

    func write(_ record: NodeRecord) throws(DiskError) {
        _ = try disk.makeDirectory(folder)
        try disk.replace(recordPath, with: record.bytes)
    }
}

/// A node's record of the revisions that it has applied, and of the configuration that it uses.
struct NodeRecord: Sendable, Equatable {
    struct Write: Sendable, Equatable {
        /// The configuration's hash.
        var text: String
        var files: FileChanges.Stored
    }

    /// The node and file that the record belongs to. Another node or file on this machine ignores it.
    var node: String
    var file: String
    /// The last revision that it took; nil: it has taken part in no change yet.
    var taken: Int?
    /// A revision that the node rolled back by itself because it wasn't confirmed.
    var left: Int?
    /// The hashes of the last configuration that loaded without a problem, and of the one before `taken`.
    var running: String?
    var former: String?
    /// The hash of a manual edit that a revision replaced.
    var edited: String?
    /// The hash of the file, while it is one that a reload has refused for its effect on the servers.
    var refused: String?
    /// `NodeFile.standIn` is used while the usual file has this hash; nil: it isn't used.
    var standsFor: String?
    /// By revision: the files that it changed on this node. Revisions that an older version took have no entry.
    var fileChanges: [Int: FileChanges.Stored] = [:]
    /// The configuration and the files that this node has begun to write. It completes them after a crash.
    var unfinished: Write?

    /// The hashes that the record refers to, without the changes of revisions that have left the history.
    func hashes(in log: RevisionLog) -> [String] {
        let changes = log.revisions.flatMap { fileChanges[$0.number] ?? [] }
        return [running, former, edited, unfinished?.text].compactMap(\.self) + changes + (unfinished?.files ?? [])
    }

    init(node: String, file: String) { (self.node, self.file) = (node, file) }

    init?(_ bytes: [UInt8]) {
        let json = JSONValue(JSON5.parse(bytes).value)
        guard let node = json["node"].text, let file = json["file"].text else { return nil }
        func number(_ name: String) -> Int? { json[name].isMissing ? nil : Int(clamping: json[name].count) }
        (self.node, self.file) = (node, file)
        (taken, left) = (number("taken"), number("left"))
        (running, former, edited) = (json["running"].text, json["former"].text, json["edited"].text)
        standsFor = json["standsFor"].text
        refused = json["refused"].text
        func hashes(_ list: JSONValue) -> [String] { list.elements.compactMap(\.text).filter(History.isHash) }
        for member in json["fileChanges"].members {
            if let number = Int(member.key) { fileChanges[number] = hashes(JSONValue(member.value)) }
        }
        unfinished = json["unfinishedText"].text.map { Write(text: $0, files: hashes(json["unfinishedFiles"])) }
    }

    var bytes: [UInt8] {
        var writer = JSONWriter()
        writer.object { writer in
            writer.field("node", node)
            writer.field("file", file)
            writer.field("taken", taken)
            writer.field("left", left)
            writer.field("running", running)
            writer.field("former", former)
            writer.field("edited", edited)
            writer.field("refused", refused)
            writer.field("standsFor", standsFor)
            writer.object("fileChanges") { writer in
                for (number, hashes) in fileChanges.sorted(by: { $0.key < $1.key }) {
                    writer.array("\(number)") { writer in for hash in hashes { writer.element(hash) } }
                }
            }
            writer.field("unfinishedText", unfinished?.text)
            writer.array("unfinishedFiles") { writer in for hash in unfinished?.files ?? [] { writer.element(hash) } }
        }
        return writer.bytes + [10]
    }
}
