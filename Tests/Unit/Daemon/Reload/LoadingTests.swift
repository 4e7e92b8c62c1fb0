// LoadingTests: which damaged files each purpose of loading excuses, and that a restart does what the status predicts.

import Proxy
import Testing

@testable import CommonTestSupport
@testable import NodeConfiguration
@testable import NodeDaemon
@testable import NodeRollout
@testable import NodeSupport

/// A node whose last revision added one file of each kind to a configuration without any.
private struct Site {
    let scratch = Scratch()
    let text: String
    let used: Configuration

    var usual: String { scratch.file("triad.json5") }

    private static let pem = Result { () throws -> [UInt8] in
        let scratch = Scratch()
        let made = runShell(
            """
            cd \(scratch.path) && openssl req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256 -days 90 \
            -subj /CN=a -addext subjectAltName=DNS:a.example -keyout key -out own 2>openssl.log
            """)
        try #require(made == 0)
        return scratch.bytes("own") + scratch.bytes("key")
    }

    private static let original = """
        { cluster: "web", data: "data", nodes: [{ id: "n1", address: "127.0.0.1" }],
          frontends: [{ name: "a", port: 443, backend: "api" }], backends: [{ name: "api", servers: [] }] }
        """

    /// - Parameter isReadOnly: the revision is in the stand-in.
    init(isReadOnly: Bool) throws {
        text = """
            { cluster: "web", nodes: [{ id: "n1", address: "127.0.0.1" }],
              // data: "former",
              data: "data", gossip: { keyFile: "gossip.key" }, status: { tokenFile: "token" },
              acme: { dns: { provider: "cloudflare", credentialsFile: "dns.env" } }, alerts: { urlsFile: "urls" },
              certificates: [{ file: "site.pem", keyFile: "site.key" }, { file: "sites" }],
              frontends: [{ name: "a", port: 443, backend: "api", tls: { clientCA: "clients.pem" },
                errorPages: { "503": "page.html" },
                rules: [{ fromFile: ["copied.list", "new.list"], answer: 403 }, { path: "/staff", users: "users" }] }],
              backends: [{ name: "api", servers: [], tls: { caFile: "servers.pem", certificate: "own.pem" } }] }
            """
        for folder in ["data", "sites"] { _ = try Disk().makeDirectory(scratch.file(folder)) }
        for name in ["site.pem", "site.key", "sites/a.pem", "clients.pem", "servers.pem", "own.pem"] {
            scratch.write(name, try Self.pem.get())
        }
        let texts = [
            "gossip.key": Base64.encode(Array(1...32)), "token": Base64.encode(Array(33...64)),
            "dns.env": "CF_DNS_API_TOKEN=first", "page.html": "<p>Sorry</p>", "copied.list": "192.0.2.0/24\n",
            "new.list": "192.0.2.0/24\n", "users": "staff:{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g=\n",
            "urls": "ntfy://a/b", "triad.json5": isReadOnly ? Self.original : text,
        ]
        for (name, text) in texts { try Disk().replace(scratch.file(name), with: Array(text.utf8), mode: 0o600) }
        let file = NodeFile(scratch.file("triad.json5"), data: scratch.file("data"))
        var record = file.record(of: "n1")
        record.running = try file.history.keep(Array(text.utf8), as: .text)
        if isReadOnly {
            scratch.write("data/triad.json5", text)
            record.standsFor = History.hash(Array(Self.original.utf8))
        }
        try file.history.write(record)
        let copy = LastGoodLists(data: scratch.file("data")).copy(of: scratch.file("copied.list"))
        _ = try Disk().makeDirectory(Disk.parent(of: copy))
        try Disk().replace(copy, with: Array("192.0.2.0/24\n".utf8))
        used = try NodeFile.start(file.usual, node: "n1").configuration.get()
    }

    /// Starts the node, and requires that the status has predicted the result.
    func restart() -> NodeFile.Start {
        let predicted = SimulatedInstallation(folder: scratch.path).restartFact(used, node: "n1")
        let start = NodeFile.start(usual, node: "n1")
        let started = try? start.configuration.get()
        #expect((predicted.failureReason == nil) == (started != nil))
        #expect((predicted.fileError == nil) == (start.problem == nil))
        #expect((predicted.dnsError == nil) == (started?.acme.dns?.credentials.problem == nil))
        #expect((predicted.alertsError == nil) == (started?.alerts?.urls.problem == nil))
        #expect(started == nil || started?.source.text == Array(text.utf8), "the node uses an older configuration")
        return start
    }
}

@Suite struct LoadingTests {
    /// A file, its damaged content or nil if it is missing, and the purposes that load the configuration nevertheless.
    private static let cases: [(String, String?, String)] =
        [
            ("page.html", nil, ""), ("new.list", nil, "renewal"), ("new.list", "<html>", "renewal"),
            ("new.list", "192.0.2.0,24", "renewal"),
        ]
        + [nil, "<html>"].flatMap { (damage: String?) -> [(String, String?, String)] in
            let certificates = ["site.pem", "site.key", "sites/a.pem", "clients.pem", "servers.pem", "own.pem"]
            let others: [(String, String?, String)] = [
                ("users", damage, ""), ("gossip.key", damage, ""), ("token", damage, ""),
                ("copied.list", damage, "start reload revision renewal"), ("dns.env", damage, "start revision renewal"),
                ("urls", damage, "start revision renewal"),
            ]
            return others + certificates.map { ($0, damage, "revision renewal") }
        }

    @Test(arguments: cases, [false, true])
    func aDamagedFile(_ damage: (String, String?, String), isReadOnly: Bool) throws {
        let (name, content, expected) = damage
        let site = try Site(isReadOnly: isReadOnly)
        let path = site.scratch.file(name)
        func files(_ bytes: [UInt8]?) -> CarriedFiles {
            CarriedFiles(bytes.map { [CarriedFile(path: name, mode: 0o600, bytes: $0)] } ?? [])
        }
        let change = FileChanges(before: files(site.scratch.bytes(name)), after: files(content.map { Array($0.utf8) }))
        #expect(throws: ChangeError.self, "a revision must not bring the damage") {
            try change.preview(site.used.source.text, of: NodeFile(site.used)) { try $0.get() }
        }

        try Disk().remove(path)
        if let content { try Disk().replace(path, with: Array(content.utf8), mode: 0o600) }
        let purposes: [(String, LoadingPurpose)] = [
            ("check", .check), ("start", .start), ("reload", .reload), ("revision", .revision()),
            ("renewal", .renewal(asked: [])),
        ]
        var loading: [String] = []
        for (label, purpose) in purposes {
            guard case .success(let loaded) = NodeFile(site.used).load(for: purpose) else { continue }
            loading.append(label)
            #expect(loaded.digest == site.used.digest)
            if label == "revision" {
                #expect(loaded.acme.dns == site.used.acme.dns && loaded.alerts == site.used.alerts)
            }
        }
        #expect(loading.joined(separator: " ") == expected)
        #expect(((try? site.restart().configuration.get()) != nil) == expected.contains("start"))

        // A node that holds a certificate file back has stored those in use.
        try NodeFile(site.used).storedCertificates.write(site.used.source.certificates)
        #expect(((try? site.restart().configuration.get()) != nil) == expected.contains("revision"))
    }

    @Test(arguments: ["balanse: 1,", "{"], [false, true])
    func anInvalidFileGivesWayToTheLastGoodOne(typo: String, isReadOnly: Bool) throws {
        let site = try Site(isReadOnly: isReadOnly)
        let invalid = site.text.replacing("cluster:", with: "\(typo) cluster:")
        site.scratch.write(isReadOnly ? "data/triad.json5" : "triad.json5", invalid)
        #expect(site.restart().problem != nil)
    }

    @Test(arguments: [false, true]) func anEditOfTheOutdatedFileIsReportedBeforeARestart(isMerged: Bool) throws {
        let site = try Site(isReadOnly: true)
        let installation = SimulatedInstallation(folder: site.scratch.path)
        #expect(!installation.restartFact(site.used, node: "n1").dropsRevisions)
        let text = isMerged ? Array(site.text.utf8) : site.scratch.bytes("triad.json5")
        site.scratch.write("triad.json5", text + Array("\n// a comment".utf8))
        #expect(installation.restartFact(site.used, node: "n1").dropsRevisions == !isMerged)
    }

    @Test func aLostStandInBringsNoOlderFileBack() throws {
        let site = try Site(isReadOnly: true)
        try Disk().remove(site.scratch.file("data/triad.json5"))
        #expect(site.restart().problem?.contains("data/triad.json5: can't be read") == true)
        #expect(try NodeFile(site.used).load(for: .reload).get().digest == site.used.digest)
    }

    @Test(arguments: [nil, "junk"]) func aLostRecordBringsNoOlderFileBack(content: String?) throws {
        let site = try Site(isReadOnly: true)
        try Disk().remove(site.scratch.file("data/history/node.json"))
        if let content { site.scratch.write("data/history/node.json", content) }
        #expect(site.restart().problem == nil)
        #expect(try NodeFile(site.used).load(for: .reload).get().digest == site.used.digest)
    }

    @Test func aFormerDataDirectoryIsNotUsedAfterASyntaxError() throws {
        let site = try Site(isReadOnly: false)
        _ = try Disk().makeDirectory(site.scratch.file("former"))
        let former = NodeFile(site.usual, data: site.scratch.file("former"))
        var record = former.record(of: "n1")
        record.running = try former.history.keep(Array("// older\n\(site.text)".utf8), as: .text)
        try former.history.write(record)
        try #require(runShell("touch -d yesterday \(site.scratch.file("former/history/node.json"))") == 0)
        site.scratch.write("triad.json5", site.text + "}")
        #expect(site.restart().problem != nil)
    }
}
