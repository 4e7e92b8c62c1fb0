// Draft: the file that `triad edit` opens, in a private directory that outlives the command unless the edit is applied.
//
//   /var/tmp/triad-edit-ID/triad.json5         the operator's text
//   /var/tmp/triad-edit-ID/triad.json5.base    the cluster's text that it is based on

import Glibc
import NodeRollout
import NodeSupport

struct Draft {
    static let name = "triad.json5"
    private static let folderPrefix = "triad-edit-"
    private static let baseSuffix = ".base"

    let path: String
    private var basePath: String { path + Self.baseSuffix }

    /// Creates a draft with the cluster's text.
    init(text: String) throws {
        // Unlike /tmp, /var/tmp survives a reboot.
        let usual = access("/var/tmp", W_OK) == 0 ? "/var/tmp" : "/tmp"
        let parent = Environment.variable("TMPDIR").flatMap { $0.isEmpty ? nil : $0 } ?? usual
        var template = Array(Disk.absolute("\(parent)/\(Self.folderPrefix)XXXXXX").utf8CString)
        guard mkdtemp(&template) != nil else {
            let reason = DiskError(call: "mkdir", path: parent, code: errno).reason
            throw ChangeError(
                description: "can't create a draft in \(parent): \(reason); set TMPDIR to another directory")
        }
        let folder = String(decoding: template.dropLast().map { UInt8(bitPattern: $0) }, as: UTF8.self)
        path = "\(folder)/\(Self.name)"
        do { try store(text, base: text) } catch {
            remove()
            throw error
        }
    }

    /// Opens a draft that an earlier command has kept.
    init(kept path: String) throws {
        self.path = Disk.absolute(path)
        Disk().close(try Disk().open(path, .read))
        let folder = Disk.parent(of: Disk.target(of: self.path)).split(separator: "/").last ?? ""
        guard folder.hasPrefix(Self.folderPrefix), Disk.isRegularFile(basePath) else {
            throw ChangeError(
                description:
                    "\(path) isn't a draft that `triad edit` has kept. Run `triad edit` without a file, or `triad apply FILE`"
            )
        }
    }

    /// Whether the draft holds work that would be lost with it. An unreadable draft may.
    var isEdited: Bool {
        guard let text = try? ChangeCommands.read(path) else { return Disk.mode(of: path) != nil }
        return text != (try? ChangeCommands.read(basePath))
    }

    /// Some editors replace the file with one that has the default mode.
    func makePrivate() { chmod(path, 0o600) }

    /// Merges the changes that the cluster's text has had since the draft began, and tells the operator.
    func rebase(on text: String) throws {
        if try ChangeCommands.read(basePath) == text { return }
        let disk = Disk()
        let newPath = "\(path).cluster"
        try disk.replace(newPath, with: Array(text.utf8))
        defer { try? disk.remove(newPath) }
        let words = ["-m", "-E", "-L", "your draft", "-L", "base", "-L", "the cluster", path, basePath, newPath]
        guard let merged = Subprocess.output(of: "diff3", words, timeoutMs: 10_000),
            [.exited(0), .exited(1)].contains(merged.end)
        else {
            throw ChangeError(
                description: "can't merge the cluster's changes into the draft with `diff3`: install diffutils")
        }
        try store(merged.text, base: text)
        let overlaps = merged.end == .exited(0) ? "" : ". Some overlap with yours: choose between <<<<<<< and >>>>>>>"
        Console.error("triad edit: merged the cluster's changes into your draft\(overlaps)")
    }

    /// Removes the draft, and the editor's backups of it or of its base.
    /// - Returns: the paths of the other files, which may hold edits that were saved under another name.
    @discardableResult func remove() -> [String] {
        let folder = Disk.parent(of: path)
        let known = [path, basePath].compactMap { try? ChangeCommands.read($0) }
        var others: [String] = []
        for file in (Disk.names(in: folder) ?? []).sorted().map({ "\(folder)/\($0)" }) {
            let isCopy = (try? ChangeCommands.read(file)).map(known.contains) ?? false
            if isCopy || file == path + "~" { try? Disk().remove(file) } else { others.append(file) }
        }
        rmdir(folder)
        return others
    }

    /// The draft is replaced first. With a new base, the old draft would undo the cluster's changes.
    private func store(_ text: String, base: String) throws(DiskError) {
        try Disk().replace([(path, Array(text.utf8), 0o600), (basePath, Array(base.utf8), 0o600)])
    }
}
