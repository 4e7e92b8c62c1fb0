// NodeFile: finds the file that holds a node's configuration, and the configuration that the node starts with.
//
//     the usual file, which the command line names       edited by operators, replaced by revisions
//     data/triad.json5                                    a stand-in if the usual file is read-only, until that is edited
//     the last good configuration (`History`)             only at startup, when the one that applies can't be used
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

    /// The directory that relative paths in the configuration resolve against.
    var folder: String { Disk.parent(of: usual) }

    /// The node's record; an empty one if the stored record belongs to another node or file.
    func record(of node: String) -> NodeRecord {
        let empty = NodeRecord(node: node, file: Disk.absolute(usual))
        guard let stored = history.record else { return recoveredRecord(of: node) ?? empty }
        return (stored.node, stored.file) == (empty.node, empty.file) ? stored : empty
    }

    /// Replaces a lost or damaged record if there is a stand-in, or the node would return to its outdated usual file.
    private func recoveredRecord(of node: String) -> NodeRecord? {
        // Only a file with a revision's text is a stand-in: `data` may be a folder with other configurations.
        guard Disk.target(of: standIn) != Disk.target(of: usual),
            let text = try? disk.read(standIn, limit: JSON5.Limit.bytes),
            history.bytes(History.hash(text), .text) != nil
        else { return nil }
        var record = NodeRecord(node: node, file: Disk.absolute(usual))
        record.standsFor = usualHash
        return record
    }

    private var usualHash: String { (try? disk.read(usual, limit: JSON5.Limit.bytes)).map(History.hash) ?? "" }

    /// The record of whichever node has run here.
    private var anyRecord: NodeRecord? { history.record ?? recoveredRecord(of: "") }

    /// The text of the effective file, and its path.
    package func read() throws(DiskError) -> (text: [UInt8], readPath: String) {
        let path = effectivePath(anyRecord)
        return (try disk.read(path, limit: JSON5.Limit.bytes), path)
    }

    /// Throws unless the effective file still has the text that the node has loaded.
    func requireUnedited(_ loaded: [UInt8], on node: String) throws {
        if try read().text == loaded { return }
        throw ChangeError(
            description: "the configuration file on \(node) was edited but not loaded; run `triad reload` there")
    }

    /// A reader for any text that this node is to use.
    package func reader(for purpose: LoadingPurpose) -> ConfigurationReader {
        var inUse = used.map { FilesInUse($0) } ?? FilesInUse()
        if case .start = purpose { inUse = FilesInUse(stored: storedCertificates.read()) }
        return ConfigurationReader(file: usual, for: purpose, inUse: inUse) { Environment.variable($0) }
    }

    /// Parses and validates `text`, or else the effective file.
    package func load(_ text: [UInt8]? = nil, for purpose: LoadingPurpose) -> Result<
        Configuration, ConfigurationProblems
    > {
        guard let text else { return load(anyRecord, for: purpose) }
        var reader = reader(for: purpose)
        return reader.read(text).explained(by: reader.namedFiles)
    }

    private func load(_ record: NodeRecord?, for purpose: LoadingPurpose) -> Result<
        Configuration, ConfigurationProblems
    > {
        let path = effectivePath(record)
        var reader = reader(for: purpose)
        switch reader.read(from: path).explained(by: reader.namedFiles) {
        case .success(var configuration):
            configuration.source.readPath = path == usual ? nil : path
            return .success(configuration)
        case .failure(var problems):
            for index in problems.all.indices { problems.all[index].file = path }
            return .failure(problems)
        }
    }

    /// The stand-in applies until the usual file is edited, even if it is damaged: the usual file is outdated.
    private func effectivePath(_ record: NodeRecord?) -> String {
        guard let record, let former = record.standsFor, record.file == Disk.absolute(usual) else { return usual }
        if let now = try? disk.read(usual, limit: JSON5.Limit.bytes), History.hash(now) != former { return usual }
        return standIn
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
            let former = usualHash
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
        /// The file's first error, if it is invalid.
        package var fileError: String?
    }

    /// Completes the writes that a crash has interrupted, and loads the configuration.
    /// - Parameter node: the node's id.
    package static func start(_ usual: String, node: String) -> Start {
        let file = NodeFile(locating: usual)
        var record = file.record(of: node)
        // A crash between two files may have left a new certificate beside the old key.
        try? file.finishWriting(&record)
        let start = file.startingConfiguration(node: node)
        file.restoreLostStandIn(record)
        return start
    }

    /// A reload needs the stand-in, and no operator has a copy of it.
    private func restoreLostStandIn(_ record: NodeRecord) {
        guard effectivePath(record) != usual, access(standIn, F_OK) != 0,
            let text = record.running.flatMap({ history.bytes($0, .text) })
        else { return }
        try? disk.replace(standIn, with: text)
    }

    /// Finds the data directory as a starting node does, even if the usual file is invalid.
    package init(locating usual: String) { self.init(usual, data: Self.dataDirectory(of: usual)) }

    /// The id of the node that last ran with this file.
    package var recordedNode: String? { history.record.flatMap { $0.file == Disk.absolute(usual) ? $0.node : nil } }

    /// What a start uses: the effective file, or else the last good configuration. Writes nothing.
    /// - Parameter known: what loading the effective file would give, if that is known.
    package func startingConfiguration(node: String, known: Configuration? = nil) -> Start {
        let record = record(of: node)
        var start = Start(configuration: known.map { .success($0) } ?? load(record, for: .start))
        let problem: String
        switch start.configuration {
        case .failure(let problems):
            problem = problems.description
            start.fileError = problems.all.first?.description
        case .success(let configuration):
            guard configuration.source.hash == record.refused else { return start }
            problem = "a reload found that it would replace working servers; `triad reload` checks it again"
        }
        guard let former = lastGood(record) else { return start }
        start.configuration = .success(former)
        start.problem = problem
        return start
    }

    /// The last good configuration; nil if there is none, or if it no longer loads.
    func lastGood(_ record: NodeRecord) -> Configuration? {
        guard let text = record.running.flatMap({ history.bytes($0, .text) }) else { return nil }
        return try? load(text, for: .start).get()
    }

    /// `TRIAD_DATA`, else `data` in the configuration file at `usual`, else the default.
    private static func dataDirectory(of usual: String) -> String {
        if let path = Environment.variable("TRIAD_DATA"), !path.isEmpty { return Disk.absolute(path) }
        let bytes = (try? Disk().read(usual, limit: JSON5.Limit.bytes)) ?? []
        let text = (try? SavedText.decode(bytes)) ?? String(decoding: bytes, as: UTF8.self)
        let reader = ConfigurationReader(file: usual) { Environment.variable($0) }
        if let value = JSON5.parse(Array(text.utf8)).value {
            return JSONValue(value)["data"].text.map { Disk.absolute(reader.resolve($0)) }
                ?? Configuration.dataDirectory
        }
        // After a syntax error, a match may be in a comment, and name a directory that the node has left.
        let candidates = dataValues(in: text).map { Disk.absolute(reader.resolve($0)) } + [Configuration.dataDirectory]
        let own = candidates.filter { NodeFile(usual, data: $0).recordedNode != nil }
        return own.max { History(data: $0).recordedAtNs < History(data: $1).recordedAtNs }
            ?? Configuration.dataDirectory
    }

    /// The value of each `data: "…"` in a text that can't be parsed.
    private static func dataValues(in text: String) -> [String] {
        var values: [String] = []
        var rest = text[...]
        while let found = rest.firstRange(of: "data") {
            rest = rest[found.upperBound...]
            let value = rest.drop { "\"' \t".contains($0) }
            let quoted = value.dropFirst().drop(while: \.isWhitespace)
            guard value.first == ":", let quote = quoted.first, quote == "\"" || quote == "'" else { continue }
            values.append(String(quoted.dropFirst().prefix { $0 != quote && !$0.isNewline }))
        }
        return values
    }
}

extension Result<Configuration, ConfigurationProblems> {
    /// Names the sandbox or the owner if that is why a file can't be read.
    package func explained(by files: [NamedFile]) -> Self {
        switch self {
        case .failure(let problems): return .failure(problems.explained(by: files))
        case .success(var configuration):
            let errors = configuration.source.heldBack.errors
            if errors.isEmpty { return self }
            configuration.source.heldBack.errors = ConfigurationProblems(errors).explained(by: files).all
            return .success(configuration)
        }
    }
}
