// History: what a node keeps in `data/history`: the texts of revisions and the files that came with them, by their hashes, and what it did
// with them. Any thread but the control thread.

import Glibc
import Gossip
import NodeBase
import Proxy

struct History: Sendable {
    /// What there is of a revision. Its text can be read by people, too.
    enum Kind: String, Sendable, CaseIterable {
        case text = "json5"
        case files
    }

    /// Of a text, and of all files that come with one.
    static let bytesMax = 4 << 20
    static let hashLength = 64
    /// What no revision names may be one of a change under way.
    private static let keptSeconds = 3_600

    let folder: String
    private let disk = Disk()
    private var recordPath: String { "\(folder)/node.json" }

    /// - Parameter data: the node's directory.
    init(data: String) { folder = "\(data)/history" }

    /// As `sha256sum` prints it.
    static func hash(_ bytes: [UInt8]) -> String { SHA256.digest(bytes).hexadecimal() }

    static func isHash(_ text: String) -> Bool {
        text.utf8.count == hashLength && text.utf8.allSatisfy { (48...57).contains($0) || (97...102).contains($0) }
    }

    private func path(_ hash: String, _ kind: Kind) -> String { "\(folder)/\(hash).\(kind.rawValue)" }

    /// - Returns: its hash.
    @discardableResult func keep(_ bytes: [UInt8], as kind: Kind) throws(DiskError) -> String {
        let hash = Self.hash(bytes)
        if self.bytes(hash, kind) != nil {
            // It is in use again.
            _ = utimes(path(hash, kind), nil)
            return hash
        }
        // Nobody could read it again.
        if bytes.count > Self.bytesMax { throw DiskError(call: "write", path: path(hash, kind), code: EFBIG) }
        _ = try disk.makeDirectory(folder)
        try disk.replace(path(hash, kind), with: bytes)
        return hash
    }

    /// nil: it isn't there, or isn't what it was.
    func bytes(_ hash: String, _ kind: Kind) -> [UInt8]? {
        guard let bytes = try? disk.read(path(hash, kind), limit: Self.bytesMax), Self.hash(bytes) == hash else {
            return nil
        }
        return bytes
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

    /// Removes what none of these hashes names.
    func forget(allBut kept: Set<String>) {
        for name in Disk.names(in: folder) ?? [] where name.utf8.count > Self.hashLength {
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

    func write(_ record: NodeRecord) throws(DiskError) {
        _ = try disk.makeDirectory(folder)
        try disk.replace(recordPath, with: record.bytes)
    }
}

/// What a node did with the cluster's revisions, and by what it runs.
struct NodeRecord: Sendable, Equatable {
    struct Write: Sendable, Equatable {
        /// The configuration's hash.
        var text: String
        var files: FileChanges.Stored
    }

    /// Whose it is: another node or file on this machine has nothing to do with it.
    var node: String
    var file: String
    /// The last revision that it took; nil: it has taken part in no change yet.
    var taken: Int?
    /// A revision that it gave up by itself, since nobody confirmed it.
    var left: Int?
    /// The text that it ran by last without a problem, and the one before `taken`.
    var running: String?
    var former: String?
    /// What people had written into the file, when a revision replaced it.
    var edited: String?
    /// `NodeFile.standIn` counts as long as the usual file has this hash; nil: it doesn't.
    var standsFor: String?
    /// By revision: the files that it changed on this node. Revisions that an older version took have no entry.
    var fileChanges: [Int: FileChanges.Stored] = [:]
    /// The configuration and the files that this node has begun to write. It completes them after a crash.
    var unfinished: Write?

    /// All that it refers to in the history.
    var hashes: [String] {
        [running, former, edited, unfinished?.text].compactMap(\.self) + fileChanges.values.joined()
            + (unfinished?.files ?? [])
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
