// FileGuard: keeps a configuration's keys away from the node's secrets and its data directory, whoever wrote the configuration.
//
// A file is recognized by its inode, so symlinks and hard links don't hide it, and by its content, so copies don't either. Sending or
// overwriting a secret is an error. Other references are warnings, because existing installations must keep starting; a running node
// refuses a new one (`Configuration.objection(toFilesOf:)`). Scripts are exempt: they run with the node's rights anyway.

import NodeSupport
import Proxy

struct FileGuard {
    struct Finding {
        let text: String
        let isError: Bool
    }

    private let folder: String
    private let data: String
    private let secrets: SecretSearch
    /// Where to read a file, which differs from its path while a change is examined.
    private let readPath: (String) -> String
    /// The files that nothing may leak or damage, by identity: what each is, and the key that may name it.
    private var protected: [[UInt64]: (what: String, key: String?)] = [:]
    /// The other files that the node depends on, which a log would damage.
    private var needed: [[UInt64]: String] = [:]

    init(_ configuration: Configuration, readPath: @escaping (String) -> String = { $0 }) {
        folder = Disk.target(of: Disk.parent(of: Disk.absolute(configuration.file)))
        (data, self.readPath) = (Disk.target(of: configuration.data), readPath)
        secrets = SecretSearch(configuration.secrets)
        let own = [configuration.file, "\(folder)/node", "\(folder)/joining"]
        for path in own + configuration.source.files.map(\.path) {
            if let id = Disk.identity(of: path) { needed[id] = "one of the node's own files" }
        }
        for file in configuration.source.namedFiles where !file.kind.isWritten {
            guard let id = Disk.identity(of: readPath(file.path)) else { continue }
            needed[id] = "the file of \(file.key)"
            if file.kind == .secret, protected[id] == nil { protected[id] = ("the file of \(file.key)", file.key) }
        }
        for script in configuration.vips.compactMap(\.platform) {
            if let id = Disk.identity(of: configuration.credentials(of: script)) {
                protected[id] = ("a cloud's credentials", nil)
            }
        }
    }

    func finding(for file: NamedFile) -> Finding? {
        if file.kind == .command || file.kind == .data { return nil }
        let target = Disk.target(of: Disk.absolute(file.path))
        if let secret = secret(in: file, target) {
            let harm = [.exposed: ", and its content would reach others", .log: ", and the log would damage it"][
                file.kind]
            return Finding(text: "\(file.path) is \(secret)\(harm ?? ""); name a file of its own", isError: harm != nil)
        }
        if file.kind == .log, let other = Disk.identity(of: readPath(file.path)).flatMap({ needed[$0] }) {
            return Finding(
                text: "\(file.path) is \(other), and the log would damage it; name another file",
                isError: true)
        }
        guard isData(target) else { return nil }
        return Finding(
            text: "\(file.path) is in the data directory, which is for the node's own state; move it elsewhere",
            isError: false)
    }

    /// Some installations keep the configuration in the data directory. Its neighbours don't count as data.
    func isData(_ target: String) -> Bool {
        guard let inside = Disk.relative(target, to: data) else { return false }
        let isShared = Disk.relative(folder, to: data) != nil && Disk.relative(target, to: folder) != nil
        let isStateFile = StateFile.allCases.map(\.rawValue).contains {
            inside == $0 || inside.hasPrefix("\($0).") && inside.hasSuffix(".new")
        }
        return !isShared || isStateFile
            || ["log", "lock", "members", "history"].contains(inside.prefix { $0 != "/" && $0 != "." })
                && !inside.hasSuffix(".log")
    }

    /// Which secret a file is or contains, unless its key is the right one for that.
    private func secret(in file: NamedFile, _ target: String) -> String? {
        let path = readPath(file.path)
        if let known = Disk.identity(of: path).flatMap({ protected[$0] }) {
            return file.kind == .secret && known.key == file.key ? nil : known.what
        }
        if file.kind != .secret, target.hasSuffix(".env"), Disk.parent(of: target) == folder {
            return "for a cloud's credentials or those of a DNS provider"
        }
        if file.kind == .exposed, target.hasPrefix("/proc/") { return "a file of the kernel, which may hold secrets" }
        guard file.kind == .exposed || file.kind == .log || file.kind == .confidential, Disk.isRegularFile(path),
            let bytes = try? Disk().read(path, limit: file.kind == .exposed ? SecretSearch.bytesMax : 16 << 10)
        else { return nil }
        return secrets.findInLines(of: bytes)
    }
}

extension ConfigurationReader {
    mutating func guardFiles(of configuration: inout Configuration) {
        let files = FileGuard(configuration, readPath: readPath)
        for file in namedFiles {
            guard let finding = files.finding(for: file) else { continue }
            if finding.isError {
                report.add(file.position, file.key, finding.text)
            } else {
                report.warn(file.position, file.key, finding.text)
                configuration.source.misplacedFiles.append(file)
            }
        }
    }
}

extension Configuration {
    /// Why a running node refuses the files that `fresh` adds; nil if it doesn't.
    package func objection(toFilesOf fresh: Configuration) -> String? {
        // The change may also move a secret or the data directory, and then name the old one.
        let (before, after) = (FileGuard(self), FileGuard(fresh))
        for file in fresh.source.namedFiles where !source.namedFiles.contains(where: file.isSame) {
            let isMisplaced = fresh.source.misplacedFiles.contains(file)
            guard
                let finding = (isMisplaced ? after.finding(for: file) : nil)
                    ?? (file.kind == .secret ? nil : before.finding(for: file))
            else { continue }
            return fresh.problem(with: file, finding.text).description
        }
        return nil
    }

    /// Whether a write to this path would reach the data directory.
    package func isInDataDirectory(_ path: String) -> Bool {
        FileGuard(self).isData(Disk.target(of: Disk.absolute(path)))
    }
}

extension NamedFile {
    /// Whether both use one file in the same way.
    package func isSame(as other: NamedFile) -> Bool {
        guard kind == other.kind, path == other.path, command == other.command else { return false }
        // The scripts of different keys get different arguments and events.
        return kind != .command && kind != .secret || key.filter(\.isLetter) == other.key.filter(\.isLetter)
    }
}
