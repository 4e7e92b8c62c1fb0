// NodeFile: finds the file that holds a node's configuration, and the configuration that the node starts with.
//
//     the usual file, which the command line names       edited by operators, replaced by revisions
//     data/triad.json5                                    a stand-in if the usual file is read-only, until that is edited
//     the last good configuration (`History`)             only at startup, when neither can be used
//
// Relative paths always resolve against the usual file's directory. This code reads and writes files: never on the
// control thread.

import Glibc
import Gossip
package import NodeConfiguration
package import NodeSupport
import Proxy

package struct NodeFile: Sendable {
    /// The path from the command line.
    package let usual: String
    package let history: History
    package let standIn: String
    package let storedCertificates: StoredCertificates
    /// The configuration of the running node; nil at a start.
    private var used: Configuration?
    private let disk = Disk()

    /// - Parameter data: the node's data directory.
    package init(_ usual: String, data: String) {
        self.usual = usual
        history = History(data: data)
        standIn = "\(data)/triad.json5"
        storedCertificates = StoredCertificates(data: data)
    }

    package init(_ configuration: Configuration) {
        self.init(configuration.file, data: configuration.data)
        used = configuration
    }

    var certificatesInUse: CertificatesInUse? { used.map(CertificatesInUse.init) }

    /// The directory that relative paths in the configuration resolve against.
    var folder: String { Disk.parent(of: usual) }

    /// The node's record; an empty one if the stored record belongs to another node or file.
    func record(of node: String) -> NodeRecord {
        let empty = NodeRecord(node: node, file: Disk.absolute(usual))
        return history.record.flatMap { ($0.node, $0.file) == (empty.node, empty.file) ? $0 : nil } ?? empty
    }

    /// The text of the effective file, and its path.
    package func read() throws(DiskError) -> (text: [UInt8], readPath: String) {
        if let text = standInText(history.record) { return (text, standIn) }
        return (try disk.read(usual, limit: JSON5.Limit.bytes), usual)
    }

    /// Throws unless the effective file still has the text that the node has loaded.
    func requireUnedited(_ loaded: [UInt8], on node: String) throws {
        if try read().text == loaded { return }
        throw ChangeError(
            description: "the configuration file on \(node) was edited but not loaded; run `triad reload` there")
    }

    /// Parses and validates the effective file.
    /// - Parameter isStarting: accept what only a starting node accepts, and prefer the stored certificates.
    package func load(isStarting: Bool = false) -> Result<Configuration, ConfigurationProblems> {
        guard let text = standInText(history.record) else { return loadUsual(isStarting: isStarting) }
        let stored = isStarting ? storedCertificates.read() : nil
        return Configuration.read(text, of: usual, readPath: standIn, keeping: stored)
    }

    /// Loads the effective file like `load`, but a certificate file that was damaged while in use is no error.
    package func loadRevision() -> Result<Configuration, ConfigurationProblems> {
        guard let text = standInText(history.record) else {
            return Configuration.loadExplaining(usual, asNode: true, keeping: certificatesInUse)
        }
        return Configuration.read(text, of: usual, readPath: standIn, keeping: certificatesInUse)
    }

    private func loadUsual(isStarting: Bool) -> Result<Configuration, ConfigurationProblems> {
        let stored = isStarting ? storedCertificates.read() : nil
        return Configuration.loadExplaining(usual, asNode: true, isStarting: isStarting, keeping: stored)
    }

    /// nil: the usual file applies. Editing the usual file always overrides the stand-in.
    private func standInText(_ record: NodeRecord?) -> [UInt8]? {
        guard let record, let former = record.standsFor, record.file == Disk.absolute(usual) else { return nil }
        if let now = try? disk.read(usual, limit: JSON5.Limit.bytes), History.hash(now) != former { return nil }
        return try? disk.read(standIn, limit: JSON5.Limit.bytes)
    }

    /// Replaces the configuration text; the next reload uses it.
    /// - Returns: for `NodeRecord.standsFor`: the hash of the usual file if that can't be written.
    func write(_ text: [UInt8]) throws(DiskError) -> String? {
        do throws(DiskError) {
            let target = Disk.target(of: usual)
            try disk.replace(target, with: text, mode: 0o640)
            // `data` may be the folder that the file is in.
            if Disk.target(of: standIn) != target { try disk.remove(standIn) }
            return nil
        } catch {
            let former = (try? disk.read(usual, limit: JSON5.Limit.bytes)).map(History.hash) ?? ""
            try disk.replace(standIn, with: text)
            return former
        }
    }

    /// Writes what `record.unfinished` names, and then stores the record without it. Repeating this after a crash is
    /// safe.
    func finishWriting(_ record: inout NodeRecord) throws {
        guard let unfinished = record.unfinished else { return }
        guard let text = history.bytes(unfinished.text, .text), let files = history.changes(unfinished.files) else {
            throw ChangeError(description: "its files are missing from \(history.folder)")
        }
        var finished = record
        let own = try? read().text
        if let own, own != text, History.hash(own) != record.running {
            finished.edited = try history.keep(own, as: .text)
        }
        try files.write(to: folder)
        if own != text || record.standsFor != nil { finished.standsFor = try write(text) }
        finished.unfinished = nil
        try history.write(finished)
        record = finished
    }
}

// MARK: - A node's start

extension NodeFile {
    /// The configuration that a node starts with.
    package struct Start {
        package var configuration: Result<Configuration, ConfigurationProblems>
        /// Why the file can't be used, if the last good configuration is used instead.
        package var problem: String?
    }

    /// - Parameter node: the node's id.
    package static func start(_ usual: String, node: String) -> Start {
        var found = Configuration.loadExplaining(usual, asNode: true, isStarting: true)
        let file = NodeFile(usual, data: (try? found.get().data) ?? dataDirectory(of: usual))
        var record = file.record(of: node)
        // A crash between two files may have left a new certificate beside the old key.
        let hasWritten = record.unfinished != nil && (try? file.finishWriting(&record)) != nil
        if hasWritten || file.storedCertificates.exists { found = file.loadUsual(isStarting: true) }
        if let text = file.standInText(record) {
            let standIn = Configuration.read(
                text, of: usual, readPath: file.standIn, keeping: file.storedCertificates.read())
            if case .success = standIn { return Start(configuration: standIn) }
        }
        guard let problem = problem(with: found, record), let former = file.lastGood(record) else {
            return Start(configuration: found)
        }
        return Start(configuration: .success(former), problem: problem)
    }

    /// The last good configuration; nil if there is none, or if it no longer loads.
    func lastGood(_ record: NodeRecord) -> Configuration? {
        guard let text = record.running.flatMap({ history.bytes($0, .text) }) else { return nil }
        return try? Configuration.read(text, of: usual, keeping: storedCertificates.read()).get()
    }

    private static func problem(with file: Result<Configuration, ConfigurationProblems>, _ record: NodeRecord)
        -> String?
    {
        switch file {
        case .failure(let problems): problems.description
        case .success(let configuration) where configuration.source.hash == record.refused:
            "a reload found that it would replace working servers; `triad reload` checks it again"
        case .success: nil
        }
    }

    /// The data directory: `TRIAD_DATA`, else `data` in the configuration file at `usual`, else the default. This must
    /// work for an invalid file too, because the last good configuration is stored in that directory.
    private static func dataDirectory(of usual: String) -> String {
        if let path = Environment.variable("TRIAD_DATA"), !path.isEmpty { return Disk.absolute(path) }
        let text = (try? Disk().read(usual, limit: JSON5.Limit.bytes)).flatMap { try? SavedText.decode($0) } ?? ""
        let reader = ConfigurationReader(file: usual) { Environment.variable($0) }
        return named(in: text).map { Disk.absolute(reader.resolve($0)) } ?? Configuration.dataDirectory
    }

    /// Searches the text for the first `data: "…"` and returns the value. No parser is used, so syntax errors
    /// elsewhere don't matter.
    private static func named(in text: String) -> String? {
        var rest = text[...]
        while let found = rest.firstRange(of: "data") {
            rest = rest[found.upperBound...]
            let value = rest.drop { "\"' \t".contains($0) }
            let quoted = value.dropFirst().drop(while: \.isWhitespace)
            guard value.first == ":", let quote = quoted.first, quote == "\"" || quote == "'" else { continue }
            return String(quoted.dropFirst().prefix { $0 != quote })
        }
        return nil
    }
}

extension Configuration {
    /// Loads a file like `load`, and names the sandbox or the owner if that is why a file can't be read.
    /// - Parameter fallback: a directory in which to look for files that are missing beside the configuration.
    /// - Parameter asNode: replace a damaged address list with the node's last good copy. That is the default inside the
    ///   systemd service, where `triad check` precedes each reload.
    /// - Parameter isStarting: without such a copy, accept the ambiguous lines that earlier versions accepted. Also
    ///   accept unusable DNS credentials.
    package static func loadExplaining(
        _ file: String, fallback: String? = nil, asNode: Bool = ServiceUnit.isOwn, isStarting: Bool = false,
        keeping certificatesInUse: CertificatesInUse? = nil
    ) -> Result<Configuration, ConfigurationProblems> {
        var reader = ConfigurationReader(file: file) { Environment.variable($0) }
        reader.allowsLastGoodList = { _ in asNode }
        reader.certificatesInUse = certificatesInUse
        (reader.allowsAmbiguousLists, reader.allowsBadDNSCredentials) = (isStarting, isStarting)
        reader.readPath = { path in
            guard let fallback, Disk.mode(of: path) == nil, let name = Disk.relative(path, to: Disk.parent(of: file)),
                Disk.mode(of: "\(fallback)/\(name)") != nil
            else { return path }
            return "\(fallback)/\(name)"
        }
        let result = reader.read()
        return result.mapError { $0.explained(by: reader.namedFiles) }
    }

    /// Parses `text` as if it were the content of the configuration file.
    /// - Parameter readPath: the path where the text really is, if that differs.
    package static func read(
        _ text: [UInt8], of file: String, readPath: String? = nil, keeping certificatesInUse: CertificatesInUse? = nil
    ) -> Result<Configuration, ConfigurationProblems> {
        var reader = ConfigurationReader(file: file) { Environment.variable($0) }
        reader.allowsLastGoodList = { _ in true }
        reader.allowsBadDNSCredentials = true
        reader.certificatesInUse = certificatesInUse
        return reader.read(text).map { configuration in
            var placed = configuration
            placed.source.readPath = readPath
            return placed
        }
    }
}
