// NodeSnapshot+Editing: the node's side of `triad show --file` and `triad edit --file`: which files an operator may get,
// and whether an edit would discard another version. No private key or token passes. These functions block.

import Glibc
import NodeConfiguration
import NodeSupport
import Proxy

extension NodeSnapshot {
    /// The content of a file that the configuration in use names.
    /// - Returns: also its path below the configuration's directory; nil if it is elsewhere.
    func editableFile(_ name: String) throws -> (path: String?, bytes: [UInt8]) {
        let named = configuration.source.namedFiles
        let path = Disk.relative(name.hasPrefix("/") ? name : "\(file.folder)/\(name)", to: "/")
        guard let found = named.first(where: { Disk.relative($0.path, to: "/") == path }) else {
            let known = Set(named.filter(\.isEditable).map(\.name.printable)).sorted()
            let choice = known.isEmpty ? "" : ", or choose from \(known.listed(atMost: 20))"
            throw ChangeError(
                status: 404,
                description: "the configuration names no file \(name.printable). "
                    + "Add a new file with `triad edit --with-files`\(choice)")
        }
        // One file may have several keys, spellings and links.
        let identity = Disk.identity(of: found.path)
        let uses = named.filter { $0.path == found.path || identity != nil && Disk.identity(of: $0.path) == identity }
        if let other = uses.first(where: { !$0.isEditable }) { throw Self.refusal(name, "is the file of \(other.key)") }
        let credentials = configuration.vips.compactMap(\.platform).map(configuration.credentials(of:))
        if configuration.isInDataDirectory(found.path)
            || identity != nil && credentials.contains(where: { Disk.identity(of: $0) == identity })
        {
            throw Self.refusal(name, "is one of the node's own files")
        }
        let bytes = try read(found)
        try requireNoSecret(in: bytes, of: name)
        return (Disk.relative(found.path, to: file.folder).flatMap { CarriedFiles.isPath($0) ? $0 : nil }, bytes)
    }

    func requireNoSecret(in bytes: [UInt8], of name: String) throws(ChangeError) {
        // Without the zero bytes, UTF-16 reads as ASCII, also in a file that mixes encodings.
        let text = bytes.filter { $0 != 0 }
        if text.contains("PRIVATE KEY".utf8) { throw Self.refusal(name, "contains a private key") }
        if SecretFiles([], inUse: configuration).appear(in: text) {
            throw Self.refusal(name, "contains a token or a gossip key")
        }
    }

    /// Throws if a node has a third version of the file: neither the one that the operator began with, nor the result.
    func requireNoOtherVersion(than version: String, _ findings: [String: Examination]) throws {
        // Operators have no reason to keep a witness's files current.
        let witnesses = configuration.nodes.filter(\.votesOnly).map(\.id)
        var differing: [String] = []
        for (node, found) in findings where !witnesses.contains(node) && History.isHash(found.replacedFiles) {
            let replaced = CarriedFiles(try content(found.replacedFiles, .files, from: node))?.files
            if replaced?.allSatisfy({ History.hash($0.bytes) == version }) != true { differing.append(node) }
        }
        if differing.isEmpty { return }
        throw ChangeError(
            description: "the file on \(differing.sorted().listed) differs from the one that you have edited. "
                + "Copy what you need from there, and use --overwrite to discard the rest")
    }

    private func read(_ named: NamedFile) throws(ChangeError) -> [UInt8] {
        var problem = "it is missing, or isn't a regular file"
        do throws(DiskError) {
            if let bytes = try CarriedFile(named.name, at: named.path)?.bytes { return bytes }
        } catch {
            problem = error.code == EFBIG ? "it is larger than \(Quantity.text(bytes: History.bytesMax))" : error.reason
        }
        throw ChangeError(description: "\(id) can't send \(named.path.printable): \(problem). Open it on the nodes")
    }

    private static func refusal(_ name: String, _ reason: String) -> ChangeError {
        ChangeError(
            description: "\(name.printable) \(reason). --file handles only lists of users and addresses, CAs, "
                + "error pages and bodies, without secrets")
    }
}

extension NamedFile {
    private var keyParts: [Substring] { key.split(separator: ".").map { $0.prefix { $0 != "[" } } }

    var listsUsers: Bool { kind == .confidential && keyParts.last == "users" }

    /// The kind alone doesn't tell, because files with passwords and private keys have the same kinds.
    fileprivate var isEditable: Bool {
        switch kind {
        case .confidential: ["users", "fromFile", "notFromFile"].contains(keyParts.last)
        case .pem: ["clientCA", "caFile"].contains(keyParts.last)
        case .exposed: keyParts.last == "bodyFile" || keyParts.dropLast().last == "errorPages"
        case .secret, .command, .log, .data: false
        }
    }
}
