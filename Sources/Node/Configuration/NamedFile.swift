// NamedFile: a file that a configuration names. A key's form says whether its value names files, and the reader records each one.

import NodeBase

package struct NamedFile: Sendable, Equatable {
    package enum Kind: Sendable {
        /// A file that the node reads, or a directory of certificates.
        case content
        /// The admin token or the gossip key. It is never sent with a configuration.
        case secret
        /// A script or binary, or an absolute path among its arguments.
        case command
    }

    package let kind: Kind
    /// Absolute, or relative to the working directory.
    package let path: String
    /// The key that names it, such as `certificates[0].file`.
    package let key: String
    let position: JSON5.Position

    /// The files that a configuration names. It doesn't have to be valid on this machine, and none of the files is opened.
    package static func all(in text: [UInt8], file: String) -> [NamedFile] {
        var reader = ConfigurationReader(file: file) { _ in nil }
        reader.place = { _ in "" }
        _ = reader.read(text)
        return reader.namedFiles
    }
}

extension ConfigurationReader {
    /// Records the strings of a key's value, which may be a list or an object of paths.
    mutating func recordFiles(_ value: JSON5, _ kind: NamedFile.Kind, key: String) {
        switch value.content {
        case .object(let members):
            for member in members { recordFiles(member.value, kind, key: "\(key).\(member.key)") }
        case .array(let elements):
            for (index, element) in elements.enumerated() { recordFiles(element, kind, key: "\(key)[\(index)]") }
        case .string(let name) where kind == .command ? name.hasPrefix("/") : !name.isEmpty:
            namedFiles.append(NamedFile(kind: kind, path: locate(name), key: key, position: value.position))
        default: break
        }
    }
}
