// Reader: parses a file into a Configuration, or into a list of its errors.
//
// An invalid value is replaced by its default and parsing continues, so that one run shows all errors. Only a syntax
// error stops it early. Each key defines its valid values (Key.swift); Reader/Constraints.swift has the constraints
// between sections. The reader does blocking I/O, so it runs before the control thread starts or, on SIGHUP, on another
// thread.

import Glibc
import Gossip
package import NodeSupport
import Proxy

package struct ConfigurationReader {
    let file: String
    let disk: Disk
    let environment: (String) -> String?
    let purpose: LoadingPurpose
    let inUse: FilesInUse
    /// Maps a file's path to the temporary location to read it from.
    package var readPath: (String) -> String = { $0 }
    var report: ConfigurationReport
    /// `limits.buffer`, known before the backends are read.
    var bufferBytes = ProxyLimits().bufferBytes
    /// The top-level certificates, and whether any failed to load. Known before the frontends are read.
    var certificates: [TLSCertificate] = []
    var hasBadCertificates = false
    /// The certificates that the cluster orders through ACME.
    var orderedSites: [OrderedSite] = []
    var orderedNames: Set<[String]> = []
    /// Known before the frontends are read. Containers may supply their backends and certificates.
    var docker: Configuration.DockerSection?
    /// The certificate and key files and directories that a running node polls for changes.
    var watchedFiles: [FileState] = []
    /// The certificates and CAs that have been read. Entries that are set here beforehand aren't read again.
    var certificateFiles = CertificateSet()
    package internal(set) var namedFiles: [NamedFile] = []
    /// The caller wants nothing but `namedFiles`.
    var onlyListsFiles = false
    /// By path, since several rules may name one large file.
    var userFiles: [String: UserList] = [:]
    /// Each backend's index, by name. Known before the frontends are read.
    var backendIndices: [String: Int] = [:]
    /// The rule that is being read has regular expressions, so its texts may have captures.
    var readsCaptures = false
    /// The address lists that have been read.
    var addressFiles: [AddressFile] = []
    /// The data directory, known before the frontends are read.
    var dataDirectory = ""

    package enum Bound {
        package static let frontends = 256
        package static let backends = 4_096
        package static let vips = 64
        static let vipRoutes = 16
        static let workers = 256
        package static let networks = 256
        package static let routes = ProxyLimits.routesMax
    }

    package init(
        file: String, for purpose: LoadingPurpose = .check, inUse: FilesInUse = FilesInUse(), disk: Disk = Disk(),
        environment: @escaping (String) -> String?
    ) {
        self.file = file
        self.purpose = purpose
        self.inUse = inUse
        self.disk = disk
        self.environment = environment
        report = ConfigurationReport(file: file)
        if case .renewal = purpose { addressFiles = inUse.addressFiles }
    }

    /// Reads the file this reader was made for.
    /// - Parameter source: where its text is, if not at its own path.
    package mutating func read(from source: String? = nil) -> Result<Configuration, ConfigurationProblems> {
        do {
            let bytes = try disk.read(source ?? file, limit: JSON5.Limit.bytes)
            return read(bytes)
        } catch {
            let why = error.code == EFBIG ? "it is larger than \(JSON5.Limit.bytes) bytes" : error.readingProblem
            report.add(nil, "", "can't be read: \(why)")
            return .failure(problems)
        }
    }

    /// Reads `bytes` as the content of that file. If the node must keep certificates in use, the text is read again with
    /// those, so that all settings and digests follow from what is served.
    package mutating func read(_ bytes: [UInt8]) -> Result<Configuration, ConfigurationProblems> {
        let initial = self
        var result = parse(bytes)
        var found = CertificateSet()
        var heldBack = HeldBackCertificates()
        // After an error, the first pass may not have reached every entry.
        while !inUse.certificates.isEmpty, found.addNewEntries(of: certificateFiles) {
            let now = Int(System.wallMilliseconds() / 1_000)
            let kept = KeptCertificates(found: found, inUse: inUse.certificates, for: purpose, now: now)
            heldBack = kept.heldBack
            if !kept.differsFromFiles { break }
            let states = watchedFiles
            self = initial
            watchedFiles = states
            certificateFiles = kept.served
            result = parse(bytes)
        }
        return result.map { parsed in
            var configuration = parsed
            configuration.source.heldBack = heldBack
            return configuration
        }
    }

    private mutating func parse(_ bytes: [UInt8]) -> Result<Configuration, ConfigurationProblems> {
        let text: String
        do {
            text = try SavedText.decode(bytes)
        } catch {
            report.add(JSON5.Position(line: error.line, column: error.column), "", error.text)
            return .failure(problems)
        }
        let parsed = JSON5.parse(Array(text.utf8))
        guard let value = parsed.value else {
            let braced = JSON5.parse(Array("{\(text)\n}".utf8)).value?.content
            if case .object(let members) = braced, !members.isEmpty {
                report.add(JSON5.Position(line: 1, column: 1), "", "the outer braces are missing: { … }")
            } else if let format = ForeignFormat(text) {
                report.add(JSON5.Position(line: 1, column: 1), "", format.advice)
            } else {
                for problem in parsed.problems { report.add(problem.position, "", problem.text) }
            }
            return .failure(problems)
        }
        for problem in parsed.problems { report.add(problem.position, "", problem.text) }
        guard var configuration = root(Setting(value: value, path: "")), report.count == 0 else {
            return .failure(problems)
        }
        configuration.warnings = report.warnings
        configuration.guardFindings = report.guardFindings
        configuration.isBypassSearchComplete = report.isBypassSearchComplete
        configuration.source.text = bytes
        configuration.source.hash = SHA256.digest(bytes).hexadecimal()
        return .success(configuration)
    }

    private var problems: ConfigurationProblems {
        ConfigurationProblems(
            all: report.problems, more: report.count - report.problems.count, warnings: report.warnings)
    }

    /// The key table parses the independent keys. The others are parsed here, in dependency order.
    private mutating func root(_ setting: Setting) -> Configuration? {
        guard isWithinLimits(setting), let (found, fields) = object(setting, Configuration.keyTable) else { return nil }
        var configuration = found
        _ = fields.optional(ConfigurationSchema.key)?.string("the path or URL of schema.json", &report)
        configuration.file = file
        configuration.data = data(fields.optional("data"))
        dataDirectory = configuration.data
        configuration.workers = workers(configuration.workers)
        var nodes = nodes(fields.optional("nodes"), configuration)
        configuration.vip = vips(fields.optional("vip"), nodes: nodes)
        readInterfaces(of: &nodes, vips: configuration.vips)
        configuration.nodes = nodes.map(\.entry).sorted { $0.id < $1.id }
        checkGateway(fields.optional("leadership")?.member("gateway"), of: configuration, nodes: nodes)

        let problems = report.count
        configuration.gossip.keys = gossipKeys(fields, nodes: nodes.count)
        let hasKey = !configuration.gossip.keys.isEmpty || report.count > problems
        configuration.status.token = adminToken(fields.optional("status")?.member("tokenFile"))

        let mistakes = report.count
        certificates = certificates(fields.optional("certificates"))
        hasBadCertificates = report.count > mistakes
        configuration.certificates = certificates
        checkStatusTLS(&configuration, fields.optional("status"))

        docker = configuration.docker
        requireWork(fields)
        bufferBytes = configuration.limits.bufferBytes
        let backends = backends(fields.optional("backends"), hasKey: hasKey)
        let frontends = frontends(fields.optional("frontends"), backends: backends)
        checkPorts(frontends, nodes: nodes, status: configuration.status)
        checkLoops(backends, frontends: frontends, nodes: nodes, vips: configuration.vips)
        checkLoopback(backends, nodes: nodes)
        checkKernelPaths(frontends, backends, of: configuration)
        checkVIPs(fields.optional("vip"), configuration.vips, backends)
        checkACME(configuration, fields)
        checkGuards(frontends, backends)
        checkSharedCookies(frontends, backends)
        configuration.orderedSites = orderedSites
        configuration.backends = backends.map(\.backend)
        configuration.frontends = frontends.map(\.frontend)
        checkWithoutQuorum(fields, configuration)
        completeDocker(fields.optional("docker"), of: &configuration, backends, hasKey: hasKey)
        checkScopedTokens(fields.optional("status")?.member("tokens"), of: configuration)
        configuration.source.files = watchedFiles
        configuration.source.certificates = certificateFiles
        configuration.source.namedFiles = namedFiles
        configuration.source.addressFiles = addressFiles
        completeLeadershipChecks(fields.optional("leadership")?.member("checks"), of: &configuration)
        if onlyListsFiles { return nil }
        guardFiles(of: &configuration)
        configuration.setDigests()
        coverRoutedNames(frontends, of: &configuration)
        return configuration
    }

    /// A cluster has frontends and backends, or only floats a VIP.
    private mutating func requireWork(_ fields: Fields) {
        func lacks(_ key: String) -> Bool { fields.optional(key).map { $0.value.content == .array([]) } ?? true }
        if lacks("frontends"), lacks("backends"), !lacks("vip") { return }
        for (key, example) in [("frontends", Self.frontendsExample), ("backends", Self.backendsExample)]
        where lacks(key) && (key == "frontends" || docker == nil) {
            if let setting = fields.optional(key) {
                report.add(setting, "is empty; add \(example)")
            } else {
                fields.reportMissing(key, example, &report)
            }
        }
    }

    /// TRIAD_DATA overrides the file: machines differ in where their disks are.
    private mutating func data(_ setting: Setting?) -> String {
        if let path = environment("TRIAD_DATA"), !path.isEmpty { return Disk.absolute(path) }
        let path = setting?.string("the path of a directory", &report)
        return path.map { Disk.absolute(locate($0)) } ?? Configuration.keyTable.initial.data
    }

    /// TRIAD_WORKERS overrides the file.
    private mutating func workers(_ inFile: Int?) -> Int? {
        guard let text = environment("TRIAD_WORKERS"), !text.isEmpty else { return inFile }
        if let number = Int(text), (1...Bound.workers).contains(number) { return number }
        report.add(
            nil, "", "TRIAD_WORKERS: expected a whole number from 1 to \(Bound.workers), found \"\(text)\"")
        return nil
    }

    /// Where to read a file that the configuration names.
    package func resolve(_ path: String) -> String { readPath(locate(path)) }

    /// `path` relative to the file's directory.
    func locate(_ path: String) -> String {
        guard !path.hasPrefix("/"), let slash = file.lastIndex(of: "/") else { return path }
        return String(file[...slash]) + path
    }
}

extension Configuration {
    /// Reads and checks a file, its key and token files and the TRIAD_… variables that stand in for them.
    package static func load(
        _ path: String, environment: @escaping (String) -> String? = { Environment.variable($0) }
    ) -> Result<Configuration, ConfigurationProblems> {
        var reader = ConfigurationReader(file: path, environment: environment)
        return reader.read()
    }

    /// The index of the node with this id.
    /// - Throws: an error that lists the valid ids.
    package func requireIndex(of id: String) throws(ConfigurationError) -> Int {
        if let index = index(of: id) { return index }
        let ids = nodes.map(\.id)
        let near = Nearest.match(id, in: ids).map { "did you mean \"\($0)\"? " } ?? ""
        let text = "no node has the id \"\(id.printable)\"; \(near)The file has \(ids.joined(separator: ", "))"
        throw ConfigurationError(file: file, position: nil, path: "nodes", text: text)
    }
}
