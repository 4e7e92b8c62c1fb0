// ConfigurationTLSTests: certificates, and frontends, servers and a status port that speak TLS.

import Proxy
import Testing

@testable import CommonTestSupport
@testable import ConfigurationTestSupport
@testable import NodeConfiguration
@testable import NodeSupport

@Suite("Configuration: TLS") struct ConfigurationTLSTests {
    private let site: SiteFiles
    private static let files = "certificates: [{ file: \"whole.pem\" }, { file: \"blog.pem\", keyFile: \"blog.key\" }],"

    init() throws { site = try SiteFiles() }

    @Test func allOptions() throws {
        let tls = """
            { certificates: [{ file: "whole.pem" }], defaultCertificate: "shop.example", minVersion: "1.3", clientCA: "blog.pem",
              clientCertificate: "optional", forwardCertificate: true, hsts: "730d" }
            """
        let configuration = try site.load(
            frontends: """
                { name: "a", port: 443, tls: \(tls), backend: "api" }, { name: "b", port: 444, tls: true, backend: "api" },
                { name: "c", port: 80, redirect: "https" },
                { name: "d", port: 445, mode: "tcp", tls: { alpn: ["h2"] }, backend: "api" },
                """, Self.files
        )
        let settings = try #require(configuration.frontends[0].settings.tls)
        #expect(settings.certificates.flatMap(\.names) == ["shop.example"])
        #expect(settings.defaultCertificates == settings.certificates && settings.versionMin == .v13)
        #expect(settings.forwardsCertificate)
        #expect(configuration.frontends[0].settings.hstsSeconds == 730 * 86_400)
        guard case .optional = settings.clientCertificates else { throw SiteError.wrong }
        #expect(configuration.frontends[1].settings.tls?.certificates.count == 2)
        #expect(configuration.frontends[1].settings.tls?.protocols == ["h2", "http/1.1", "http/1.0"])
        #expect(configuration.frontends[2].settings.requestRules == [.toHTTPS(port: 443)])
        #expect(configuration.frontends[3].settings.tls?.protocols == ["h2"])
        #expect(configuration.servedCertificates.count == 2)
    }

    private enum SiteError: Error { case wrong }

    private func tcpFrontend(tls keys: String, rules: String = "") throws -> Configuration {
        try site.load(
            frontends: """
                { name: "a", port: 443, mode: "tcp", backend: "api", tls: { alpn: ["h2", "x"], \(keys) }, \(rules) }
                """, Self.files)
    }

    @Test(arguments: [true, false]) func ownRecordsGetsAWarning(value: Bool) throws {
        let usual = try tcpFrontend(tls: "").warnings.map(\.path)
        let added = try tcpFrontend(tls: "ownRecords: \(value)").warnings.filter { !usual.contains($0.path) }
        #expect(added.map(\.path) == ["frontends[0].tls.ownRecords"])
        #expect(added.first?.text == "has no effect, because OpenSSL encrypts all TLS records; remove it")
    }

    /// Older versions digest `true`, unless a rule matches on ALPN. Nodes of different versions compare digests.
    @Test func ownRecordsStaysInTheDigest() throws {
        let keys = ["", "ownRecords: false", "ownRecords: true"]
        let plain = try keys.map { try tcpFrontend(tls: $0).digest }
        #expect(plain[0] == plain[1] && plain[0] != plain[2])
        let withRule = try keys.map { try tcpFrontend(tls: $0, rules: "rules: [{ alpn: \"x\", reject: true }]").digest }
        #expect(Set(withRule).count == 1)
    }

    @Test func aRedirectionNeedsNoBackend() throws {
        _ = try site.load(frontends: "{ name: \"a\", port: 80, redirect: \"https\" }")
    }

    @Test func servers() throws {
        func backend(_ text: String) throws -> Configuration.Backend {
            let server = "servers: [{ id: \"a\", address: \"10.0.0.9:443\" }]"
            return try site.load(
                frontends: "{ name: \"a\", port: 80, backend: \"api\" }",
                backends: "{ name: \"api\", \(server), \(text) }"
            ).backends[0]
        }
        let system = try backend("tls: true, check: { type: \"http\" }")
        #expect(system.settings.tls == TLSClientSettings() && system.probe.tls == system.settings.tls)
        #expect(try backend("tls: true, check: { type: \"tcp\", port: 80 }").probe.tls == nil)
        #expect(try backend("tls: true, check: { type: \"tcp\", tls: false }").probe.tls == nil)
        let own = try backend("tls: { caFile: \"site.pem\", name: \"shop.example\", certificate: \"whole.pem\" }")
        #expect(own.settings.tls?.name == "shop.example" && own.settings.tls?.certificate != nil)
        let checked = try backend("check: { type: \"tcp\", tls: { verify: false } }")
        #expect(checked.settings.tls == nil && checked.probe.tls?.trust == .anyone)
        #expect(try backend("check: { type: \"http\", tls: true }").probe.tls == TLSClientSettings())
    }

    /// Servers know a client by more than names, and a worse file takes nothing from them either.
    @Test func aGoodCertificateForServersStays() throws {
        site.scratch.write(
            "ca.cnf",
            """
            [ca]
            default_ca=own
            [own]
            database=index.txt
            new_certs_dir=.
            rand_serial=yes
            default_md=sha256
            policy=any
            [any]
            commonName=supplied
            """)
        func load(until end: String) throws -> Configuration {
            let made = runShell(
                """
                cd \(site.scratch.path) && : >index.txt && (openssl req -new -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256 \
                -subj /CN=client -keyout key -out request && openssl ca -batch -notext -config ca.cnf -selfsign -keyfile key -in request \
                -startdate 20200101000000Z -enddate \(end) -out own) 2>openssl.log && cat own key >client.pem
                """)
            try #require(made == 0)
            let tls = "{ verify: false, certificate: \"client.pem\" }"
            return try site.load(
                frontends: "{ name: \"a\", port: 80, backend: \"api\" }",
                backends: "{ name: \"api\", servers: [], tls: \(tls), check: { type: \"http\", tls: \(tls) } }"
            )
        }
        let used = try load(until: "20900101000000Z")
        func reload(until end: String) throws -> (file: Configuration, result: Configuration) {
            let file = try load(until: end)
            var reader = ConfigurationReader(file: file.file, for: .reload, inUse: FilesInUse(used)) { _ in nil }
            return (file, try reader.read(file.source.text).get())
        }
        let (fresh, renewed) = try reload(until: "20910101000000Z")
        #expect(renewed.backends == fresh.backends && renewed.backends != used.backends)
        #expect(renewed.source.heldBack.problem == nil)
        let ended = try reload(until: "20200201000000Z").result
        #expect(ended.backends == used.backends && ended.digest == used.digest)
        #expect(ended.source.heldBack.problem?.contains("client.pem: the certificate expired on 2020-02-01") == true)
    }

    @Test func folders() throws {
        let rest = "certificates: [{ file: \"sites\" }],"
        let frontend = "{ name: \"a\", port: 443, tls: true, backend: \"api\" }"
        #expect(
            runShell(
                """
                cd \(site.scratch.path) && mkdir -p sites/live/blog && cp whole.pem sites/ && cp blog.pem sites/live/blog/fullchain.pem &&
                cp blog.key sites/live/blog/privkey.pem && touch sites/README sites/.hidden.pem
                """) == 0)
        let folder = site.scratch.file("sites")
        func list(_ path: String) -> [String] { Disk.names(in: path) ?? [] }
        #expect(
            CertificateFolder.entries(folder, list(folder), list: list).map(\.file) == ["\(folder)/whole.pem"])
        #expect(try site.load(frontends: frontend, rest).certificates.flatMap(\.names) == ["shop.example"])
        // certbot's folder of sites.
        let live = try site.load(frontends: frontend, "certificates: [{ file: \"sites/live\" }],")
        #expect(live.certificates.flatMap(\.names) == ["blog.example"])
        #expect(live.source.files.contains { $0.path == "\(folder)/live" })
    }

    /// `triad check` says it; a node that starts doesn't.
    @Test func aTokenInClearText() throws {
        site.scratch.write("token", "sesame-sesame-sesame\n")
        let frontend = "{ name: \"a\", port: 80, backend: \"api\" }"
        func advice(_ status: String, _ rest: String = "certificates: [{ file: \"whole.pem\" }],") throws -> [String] {
            let found = try site.load(frontends: frontend, "\(rest) status: { \(status) },")
            #expect(found.warnings == [])
            return found.advice.map(\.path)
        }
        #expect(try advice("tokenFile: \"token\"") == ["status.tokenFile"])
        #expect(try advice("tokenFile: \"token\", tls: true") == [])
        #expect(try advice("tokenFile: \"token\", address: \"127.0.0.1\"") == [])
        #expect(try advice("tokenFile: \"token\"", "") == [], "there is nothing to encrypt with")
    }
}
