// CertificateReplacementTests: a renewal, a revision, `certificates add` and a start judge a certificate file alike.

import NodeSupport
import Proxy
import Testing

@testable import CommonTestSupport
@testable import NodeCertificates
@testable import NodeConfiguration

@Suite struct CertificateReplacementTests {
    private let scratch = Scratch()
    private var now: Int { Int(System.wallMilliseconds() / 1_000) }

    /// Makes two intermediates of one root, and certificates for `shop.example` that share a key.
    init() throws {
        let script = """
            set -e; cd \(scratch.path); exec 2>openssl.log; mkdir sites
            for key in root i1 i2 shop; do openssl ecparam -name prime256v1 -genkey -noout -out $key.key; done
            issue() { name=$1 key=$2; shift 2; openssl req -x509 -key $key.key -subj /CN=$key -out $name "$@"; }
            issue root root -addext basicConstraints=critical,CA:TRUE
            for ca in i1 i2; do
                issue $ca $ca -CA root -CAkey root.key -addext basicConstraints=critical,CA:TRUE
                issue by-$ca shop -CA $ca -CAkey $ca.key -addext subjectAltName=DNS:shop.example
            done
            issue self shop -addext subjectAltName=DNS:shop.example
            issue blog shop -addext subjectAltName=DNS:blog.example
            """
        try #require(runShell("export OPENSSL_CONF=/dev/null; \(script)") == 0)
    }

    private func pem(_ names: String) -> [UInt8] {
        "\(names) shop.key".split(separator: " ").flatMap { scratch.bytes(String($0)) }
    }

    /// Writes these parts to `sites/NAME.pem`, and reads a configuration that presents it to clients and to servers.
    private func load(
        _ parts: String, name: String = "shop", for purpose: LoadingPurpose = .check, inUse: FilesInUse = FilesInUse()
    ) throws -> Configuration {
        scratch.write("sites/\(name).pem", pem(parts))
        let text = """
            { cluster: "web", nodes: [{ id: "n1", address: "10.0.0.1" }],
              certificates: [{ file: "\(name == "shop" ? "sites" : "sites/\(name).pem")" }],
              frontends: [{ name: "a", port: 443, tls: true, backend: "api" }],
              backends: [{ name: "api", servers: [], tls: { verify: false, certificate: "sites/\(name).pem" } }] }
            """
        var reader = ConfigurationReader(file: scratch.file("triad.json5"), for: purpose, inUse: inUse) { _ in nil }
        return try reader.read(Array(text.utf8)).get()
    }

    private func presented(_ configuration: Configuration) -> [TLSCertificate] {
        configuration.certificates + configuration.backends.flatMap(\.ownCertificates)
    }

    @Test(arguments: ["by-i2", "self"]) func aDoubtfulFileWaitsForAReload(parts: String) throws {
        let used = try load("by-i1 i1")
        func after(_ parts: String, _ purpose: LoadingPurpose) throws -> Configuration {
            try load(parts, for: purpose, inUse: FilesInUse(used))
        }
        let held = try after(parts, .renewal(asked: []))
        #expect(presented(held) == presented(used) && held.source.heldBack.problem?.contains("triad reload") == true)
        #expect(held.digest == used.digest)
        let revision = LoadingPurpose.revision(held.source.heldBack.awaitingConsent)
        #expect(try presented(after(parts, revision)) == presented(used))
        #expect(try presented(after(parts, .reload)) == presented(load(parts)))
        for cause in [.renewal(asked: ["shop.example"]), revision] {
            let repaired = try after("by-i2 i2", cause)
            #expect(try presented(repaired) == presented(load("by-i2 i2")) && repaired.source.heldBack.problem == nil)
        }
    }

    @Test func aRevisionKeepsAMissingFileThatAwaitsConsent() throws {
        scratch.write("sites/blog.pem", pem("blog"))
        let text = try load("by-i1 i1").source.text
        func read(for purpose: LoadingPurpose, _ used: Configuration? = nil) throws -> Configuration {
            let inUse = used.map { FilesInUse($0) } ?? FilesInUse()
            var reader = ConfigurationReader(file: scratch.file("triad.json5"), for: purpose, inUse: inUse) { _ in nil }
            return try reader.read(text).get()
        }
        let used = try read(for: .check)
        try Disk().remove(scratch.file("sites/blog.pem"))
        let held = try read(for: .renewal(asked: ["blog.example"]), used)
        let revised = try read(for: .revision(held.source.heldBack.awaitingConsent), held)
        #expect(revised.certificates == used.certificates && revised.digest == used.digest)
        #expect(try read(for: .revision(), used).certificates.count == 1)
        #expect(try read(for: .reload, held).certificates.count == 1)
    }

    @Test func aChangeToAnotherFileName() throws {
        let used = try load("by-i1 i1")
        func kinds(_ parts: String) throws -> [CertificateRegression.Kind] {
            try used.certificateRegressions(in: load(parts, name: "next"), now: now).map(\.kind)
        }
        #expect(try Set(kinds("by-i1")) == [.served])
        #expect(try kinds("by-i2") == [.doubtful] && kinds("self") == [.doubtful] && kinds("by-i2 i2") == [])
    }

    @Test(arguments: [("by-i1", 409), ("by-i2", 200), ("by-i1 i1", 200), ("by-i2 i2", 200), ("self", 200)])
    func addingOneOverAFile(parts: String, status: Int) throws {
        let edit = CertificateOperation.add(pem: String(decoding: pem(parts), as: UTF8.self)).edit(
            AgreedState(), Vault(gossipKeys: [[1]]), sites: [], directory: "",
            files: try load("by-i1 i1").fileCertificates, wallMs: Int64(now) * 1_000)
        #expect(edit.status == status, "\(edit.text)")
        #expect(edit.text.contains("warning: the file lacks the certificate's issuer") == (parts == "by-i2"))
    }

    @Test func aStartPrefersTheStoredCertificates() throws {
        let used = try load("by-i1 i1")
        let store = StoredCertificates(data: scratch.path)
        try store.write(used.source.certificates)
        for parts in ["by-i1", "self", "root.key"] {
            let started = try load(parts, for: .start, inUse: FilesInUse(stored: store.read()))
            #expect(presented(started) == presented(used) && started.digest == used.digest)
            #expect(started.source.files.map(\.path) == used.source.files.map(\.path))
        }
        let otherEntry = try load("by-i2 i2", name: "next", for: .start, inUse: FilesInUse(stored: store.read()))
        #expect(try presented(otherEntry) == presented(load("by-i2 i2", name: "next")))

        let bytes = scratch.bytes("last-good-certificates")
        for damaged in [[], Array(bytes.dropLast()), Array(bytes.dropLast()) + [0xff]] {
            scratch.write("last-good-certificates", damaged)
            #expect(store.read() == nil)
        }
        try store.remove()
        #expect(!store.exists)
    }
}
