// Draft: the file that `triad edit` opens, in a private directory that outlives the command unless the edit is applied.
//
//   /var/tmp/triad-edit-ID/triad.json5          the operator's text
//   /var/tmp/triad-edit-ID/triad.json5.base     the cluster's text that it is based on
//   /var/tmp/triad-edit-ID/triad.json5.about    who began it, and how to continue; locked while a command uses the draft
//
// With `--file`, they have the name of that file.

import Glibc
import NodeAdminAPI
import NodeRollout
import NodeSupport

struct Draft {
    static let name = "triad.json5"
    private static let folderPrefix = "triad-edit-"
    private static let baseSuffix = ".base"
    private static let aboutSuffix = ".about"
    private static let conflictMarks = ["<<<<<<< your draft", ">>>>>>> the cluster"]

    let path: String
    /// The file of `--file`, relative to the configuration's directory; nil for the configuration.
    private(set) var file: String?
    private var basePath: String { path + Self.baseSuffix }
    private var aboutPath: String { path + Self.aboutSuffix }
    private var folder: String { Disk.parent(of: path) }
    private var about: JSONValue { JSONValue((try? Self.read(aboutPath)).flatMap { JSON5.parse($0).value }) }

    /// The directory of all drafts. Unlike /tmp, /var/tmp survives a reboot.
    static var parent: String {
        let usual = access("/var/tmp", W_OK) == 0 ? "/var/tmp" : "/tmp"
        return Environment.variable("TMPDIR").flatMap { $0.isEmpty ? nil : $0 } ?? usual
    }

    /// Creates a draft with the cluster's text.
    /// - Parameter command: returns the command that continues the draft with this path.
    init(_ base: EditBase, command: (String) -> String) throws {
        let parent = Self.parent
        var template = Array(Disk.absolute("\(parent)/\(Self.folderPrefix)XXXXXX").utf8CString)
        guard mkdtemp(&template) != nil else {
            let reason = DiskError(call: "mkdir", path: parent, code: errno).reason
            throw ChangeError(
                description: "can't create a draft in \(parent): \(reason); set TMPDIR to another directory")
        }
        let folder = String(decoding: template.dropLast().map { UInt8(bitPattern: $0) }, as: UTF8.self)
        path = "\(folder)/\(base.file?.path.split(separator: "/").last ?? Self.name[...])"
        file = base.file?.path
        var writer = JSONWriter()
        writer.object { writer in
            writer.field("file", file)
            writer.field("user", Environment.user)
            writer.field("command", command(path))
        }
        do {
            try Disk().replace(aboutPath, with: writer.bytes)
            try store(base.content, base: base.content)
        } catch {
            remove()
            throw error
        }
    }

    /// Opens a draft that an earlier command has kept.
    init(kept path: String) throws {
        self.path = Disk.absolute(path)
        try Disk.refusePipe(path)
        Disk().close(try Disk().open(path, .read))
        let folder = Disk.parent(of: Disk.target(of: self.path)).split(separator: "/").last ?? ""
        guard folder.hasPrefix(Self.folderPrefix), Disk.isRegularFile(basePath) else {
            throw ChangeError(
                description:
                    "\(path) isn't a draft that `triad edit` has kept. Run `triad edit` without a file, or `triad apply FILE`"
            )
        }
        file = about["file"].text
    }

    /// Marks the draft as in use until this process ends, however it ends.
    func claim() { _ = try? Disk().lock(Disk().open(aboutPath, .read)) }

    /// Describes each draft of this user that has unapplied work, and that no command uses.
    static func reminders() -> [String] {
        let folders = (Disk.names(in: parent) ?? []).filter { $0.hasPrefix(folderPrefix) }.sorted()
        return folders.map { "\(parent)/\($0)" }.filter(isOwnFolder).flatMap { folder in
            (Disk.names(in: folder) ?? []).filter { $0.hasSuffix(aboutSuffix) }.compactMap { name in
                (try? Draft(kept: "\(folder)/\(name.dropLast(aboutSuffix.count))"))?.reminder
            }
        }
    }

    /// Anybody can create a directory or a symlink in /var/tmp, and a reminder tells the operator to run a command.
    private static func isOwnFolder(_ path: String) -> Bool {
        var facts = stat()
        return lstat(path, &facts) == 0 && facts.st_mode & S_IFMT == S_IFDIR && facts.st_uid == geteuid()
    }

    private var reminder: String? {
        guard about["user"].text == Environment.user, let command = about["command"].text,
            let file = try? Disk().open(aboutPath, .read)
        else { return nil }
        defer { Disk().close(file) }
        guard (try? Disk().lock(file)) == true, holdsWork else { return nil }
        let saved = otherFiles.isEmpty ? "" : "\nThe editor has also saved \(otherFiles.listed)"
        return "an earlier edit of yours wasn't applied. Delete \(folder), or continue it:\n  \(command)\(saved)"
    }

    /// Whether something would be lost with the draft. An unreadable draft may hold work.
    var holdsWork: Bool {
        guard let text = try? read().text else { return Disk.mode(of: path) != nil }
        return text != (try? baseText()) || !otherFiles.isEmpty
    }

    /// The files that may hold edits under another name, as when the editor has lost its terminal.
    var otherFiles: [String] {
        let known = [path, basePath].compactMap { try? text(at: $0).text }
        return files.filter { file in
            ![path, path + "~", basePath, aboutPath].contains(file)
                && (try? text(at: file).text).map(known.contains) != true
        }
    }

    func read() throws(DiskError) -> DraftNotes { try text(at: path) }

    /// The base without notes, which `triad apply` of a draft stores with the text.
    func baseText() throws(DiskError) -> [UInt8] { try text(at: basePath).text }

    /// Some editors replace the file with one that has the default mode.
    func makePrivate() { chmod(path, 0o600) }

    /// Prepares the draft for the editor: merges the changes that the cluster has had since, and replaces the notes.
    /// - Parameter error: why the draft was refused.
    func prepare(on base: EditBase, notes: [String], error: String?) throws {
        var text = try read().text
        var notes = notes
        let isCurrent = try Self.read(basePath) == base.content
        if !isCurrent {
            let merged = try merge(text, with: base.content)
            let overlaps = merged.overlaps ? ". Some overlap with yours: choose between <<<<<<< and >>>>>>>" : ""
            text = merged.text
            notes.append("merged the cluster's changes into your draft\(overlaps)")
        }
        // After a merge, the error's line numbers are wrong.
        // Without a terminal, the editor is a program that may not know comments.
        if file == nil, Console.canAsk { text = DraftNotes.adding(notes, error: isCurrent ? error : nil, to: text) }
        try store(text, base: base.content)
        for note in notes { Console.error("triad edit: \(note)") }
    }

    /// The marks of a merge are syntax errors in a configuration, but a list of users or a page would load with them.
    static func requireMerged(_ text: [UInt8], base: [UInt8]) throws(ChangeError) {
        guard let mark = conflictMarks.first(where: { text.contains($0.utf8) && !base.contains($0.utf8) }) else {
            return
        }
        throw ChangeError(
            description: "the draft still has the mark `\(mark)`; keep the right lines, and delete the marks")
    }

    /// Removes the draft, and the editor's backups of it or of its base. `otherFiles` stay.
    func remove() {
        for file in Set(files).subtracting(otherFiles) { try? Disk().remove(file) }
        rmdir(folder)
    }

    private var files: [String] { (Disk.names(in: folder) ?? []).sorted().map { "\(folder)/\($0)" } }

    private static func read(_ path: String) throws(DiskError) -> [UInt8] {
        try Disk().readStored(path, limit: ChangeRequest.bytesMax)
    }

    private func text(at path: String) throws(DiskError) -> DraftNotes {
        let bytes = try Self.read(path)
        return file == nil ? DraftNotes(removingFrom: bytes) : DraftNotes(unchanged: bytes)
    }

    private func merge(_ text: [UInt8], with current: [UInt8]) throws -> (text: [UInt8], overlaps: Bool) {
        if try text == baseText() { return (current, false) }
        let former = try Self.read(basePath)
        guard [text, former, current].allSatisfy({ !$0.contains(0) && String(validating: $0, as: UTF8.self) != nil })
        else {
            throw ChangeError(
                description: "can't merge the cluster's changes into the draft, because it isn't UTF-8 text; "
                    + "repeat your change in a new edit")
        }
        let disk = Disk()
        let ownPath = "\(path).own"
        let newPath = "\(path).cluster"
        defer { for path in [ownPath, newPath] { try? disk.remove(path) } }
        try disk.replace([(ownPath, text, 0o600), (newPath, current, 0o600)])
        let words = ["-m", "-E", "-L", "your draft", "-L", "base", "-L", "the cluster", ownPath, basePath, newPath]
        do {
            let merged = try TextComparison.output(of: "diff3", words)
            return (Array(merged.text.utf8), merged.differs)
        } catch {
            throw ChangeError(description: "can't merge the cluster's changes into the draft: \(error)")
        }
    }

    /// The draft is replaced first. With a new base, the old draft would undo the cluster's changes.
    private func store(_ text: [UInt8], base: [UInt8]) throws(DiskError) {
        try Disk().replace([(path, text, 0o600), (basePath, base, 0o600)])
    }
}
