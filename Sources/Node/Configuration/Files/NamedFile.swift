// NamedFile: a file that a configuration names. A key's form says whether its value names files, and the reader records each one.
// The rules for which files a configuration may name (`FileGuard`, `PrivilegedChange`) use only these records.

import NodeSupport

package struct NamedFile: Sendable, Equatable {
    package enum Kind: Sendable {
        /// The node reads it, and its content may reach clients or servers.
        case exposed
        /// The node reads it, and sends it to nobody: a password file or a list of users.
        case confidential
        /// Certificates and private keys, or a directory of them.
        case pem
        /// A token, the gossip key, DNS credentials or alert URLs. It is never sent with a configuration.
        case secret
        /// A script or binary, or an absolute path among its arguments.
        case command
        /// The node appends to it.
        case log
        /// The data directory.
        case data

        package var isWritten: Bool { self == .log || self == .data }
    }

    package let kind: Kind
    /// As the configuration spells it.
    package let name: String
    /// Absolute, or relative to the working directory.
    package let path: String
    /// The key that names it, such as `certificates[0].file`.
    package let key: String
    let position: JSON5.Position
    /// For the script of a command: all its words. Empty for an argument and for other kinds.
    package var command: [String] = []
    /// nil for an address list, and for kinds that the reader doesn't read as text.
    var content: KeyValue.File?

    /// A script that only a node which may own the VIP runs. A witness doesn't need it.
    package var isForOwners: Bool { key.hasSuffix(".platform") || key.hasPrefix("leadership.") }

    /// It decides who gets in: passwords, addresses, or the CAs and revocation lists for client certificates.
    package var isGuard: Bool {
        ["users", "passwordFile", "fromFile", "notFromFile", "clientCA"].contains { key.contains(".\($0)") }
    }

    /// The files that a configuration names. It doesn't have to be valid on this machine, and none of the files is opened.
    package static func all(in text: [UInt8], file: String) -> [NamedFile] {
        var reader = ConfigurationReader(file: file) { _ in nil }
        reader.readPath = { _ in "" }
        reader.onlyListsFiles = true
        _ = reader.read(text)
        return reader.namedFiles
    }
}

extension ConfigurationSource {
    /// The files that both name, and whose content differs in a later reading. Address lists and certificates aren't
    /// among them, because a node rereads those by itself.
    package func edits(in later: ConfigurationSource) -> [(file: NamedFile, locksOut: Bool)] {
        var known = Dictionary(namedFiles.compactMap(\.content).map { ($0.name, $0) }) { first, _ in first }
        return later.namedFiles.compactMap { file in
            guard let new = file.content, let old = known.removeValue(forKey: file.name), old != new else { return nil }
            return (file, file.kind == .confidential && !old.entries.isSubset(of: new.entries))
        }
    }
}

extension ConfigurationReader {
    /// Log targets that are no files.
    private static let streams = ["stderr", "stdout", "/dev/stderr", "/dev/stdout", "/dev/null"]

    /// Records the strings of a key's value, which may be a list or an object of paths.
    mutating func recordFiles(_ value: JSON5, _ kind: NamedFile.Kind, key: String) {
        let first = namedFiles.count
        record(value, kind, key: key)
        guard kind == .command, namedFiles.count > first else { return }
        let json = JSONValue(value)
        namedFiles[first].command = (json.text == nil ? json.elements : [json]).compactMap(\.text)
    }

    /// Records the content of small files, so that a plan can tell how it changes (`KeyValue.File`).
    mutating func recordEntries(from first: Int) {
        for index in first..<namedFiles.count where [.exposed, .confidential].contains(namedFiles[index].kind) {
            let named = namedFiles[index]
            let earlier = namedFiles[..<index].last { $0.name == named.name && $0.kind == named.kind }
            namedFiles[index].content = earlier?.content ?? content(of: named)
        }
    }

    private func content(of named: NamedFile) -> KeyValue.File? {
        let path = resolve(named.name)
        // The entries of a list of users are those who can log in, so a new password isn't the loss of an entry.
        if let hashes = userFiles[path]?.hashes {
            return KeyValue.File(
                name: named.name, entries: Set(hashes.keys.map(\.hashValue)), content: hashes.hashValue,
                logins: Set(hashes.map { [$0, $1].hashValue }))
        }
        guard !addressFiles.contains(where: { $0.list.name == named.name }), Disk.isRegularFile(path),
            let bytes = try? disk.read(path, limit: JSON5.Limit.bytes)
        else { return nil }
        let lines = bytes.split { $0 == 0x0a || $0 == 0x0d }.filter { $0.first != UInt8(ascii: "#") }
        return KeyValue.File(name: named.name, entries: Set(lines.map(\.hashValue)), content: bytes.hashValue)
    }

    private mutating func record(_ value: JSON5, _ kind: NamedFile.Kind, key: String) {
        switch value.content {
        case .object(let members):
            for member in members { record(member.value, kind, key: "\(key).\(member.key)") }
        case .array(let elements):
            for (index, element) in elements.enumerated() { record(element, kind, key: "\(key)[\(index)]") }
        case .string(let name) where kind == .log && (Self.streams.contains(name) || name.hasPrefix("syslog")): break
        case .string(let name) where kind == .command ? name.hasPrefix("/") : !name.isEmpty:
            namedFiles.append(NamedFile(kind: kind, name: name, path: locate(name), key: key, position: value.position))
        default: break
        }
    }
}
