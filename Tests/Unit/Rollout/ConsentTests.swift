// ConsentTests: which changes need the operator's consent although no sampled request shows their harm.

import Foundation
import Gossip
import Proxy
import Testing

@testable import CommonTestSupport
@testable import ConfigurationTestSupport
@testable import NodeConfiguration
@testable import NodeRollout

@Suite struct ConsentTests {
    private static let base = """
        { cluster: "web", nodes: [{ id: "n1", address: "10.0.0.1" }], vip: { address: "10.0.0.100/32", interface: "eth0" }, /*top*/
          certificates: [{ file: "whole.pem" }],
          frontends: [
            { name: "http", port: 80, backend: "web", perSource: { connections: 50 }, /*http*/ rules: [ /*first*/
              { path: "/admin", notFrom: ["10.0.0.0/8"], answer: 403 }, { path: "/staff", users: "users" },
              { from: ["192.0.2.0/24"], answer: 403 }, { fromFile: "drop.txt", answer: 403 },
              { path: "/ops", notFromFile: "office.txt", answer: 403 }, { path: "/login", rateLimit: { rate: "5/m" } },
              { path: "/wiki", forwardAuth: { backend: "api", path: "/verify" } }, { path: "/old", answer: 410 },
              { path: "/shop", answer: 503 }, /*last*/ ] },
            { name: "https", port: 443, tls: { clientCA: "blog.pem" }, backend: "web" },
            { name: "db", port: 5432, mode: "tcp", rules: [{ from: ["10.1.0.0/16"], backend: "db" }], backend: "web" },
            { name: "cache", port: 6379, mode: "tcp", forward: "kernel", backend: "cache", rules: [{ fromFile: "more.txt", reject: true }] } ],
          backends: [ { name: "web", /*web*/ servers: [{ id: "a", address: "10.0.0.21:80" }] },
            { name: "api", rules: [{ path: "/internal", answer: 403 }], servers: [{ id: "a", address: "10.0.0.23:80" }, { id: "b", address: "10.0.0.22:80", backup: true }] },
            { name: "cache", check: { type: "redis" }, servers: [{ id: "a", address: "10.0.0.26:1" }, { id: "b", address: "10.0.0.27:1" }] },
            { name: "db", balance: "single", servers: [{ id: "a", address: "10.0.0.24:1" }, { id: "b", address: "10.0.0.25:1" }] } ] }
        """
    private static let hash = "$apr1$r31.....$HqJZimcKQFAMYayBlzkrA/"
    private let files: SiteFiles

    init() throws {
        files = try SiteFiles()
        files.scratch.write("users", "ann:\(Self.hash)\n")
        for name in ["drop.txt", "office.txt", "more.txt"] { files.scratch.write(name, "198.51.100.0/24\n") }
    }

    private func load(_ example: Example = Example(text: base)) throws -> Configuration {
        try example.placed(in: files.scratch).load()
    }

    /// The server `cache/a` is the primary, and `cache/b` a replica.
    private func plan(_ old: Configuration, _ new: Configuration, replacing files: [String] = []) -> Plan {
        var table = BackendTable()
        for (index, (server, health)) in [("a", Health.up), ("b", .down)].enumerated() {
            let verdict = Command.verdict(ServerID(backend: "cache", server: server), health, reason: "", atMs: 0)
            _ = table.apply(Entry(index: UInt64(index + 1), term: 1, request: nil, command: verdict))
        }
        return Plan(from: old, to: new, samples: [], table: table, replacedFiles: files)
    }

    @Test(arguments: [
        (#"balance: "single", "#, "", #"! backends[db].balance: "single" -> "roundrobin"; this can send writes"#),
        (#""db", balance: "single""#, #""db", balance: "first""#, "! backends[db].balance"),
        (#"type: "redis""#, #"type: "tcp""#, "! backends[cache].check.type"),
        (#"rules: [{ path: "/internal", answer: 403 }],"#, "", "! backends[api].rules[0]: removed"),
        ("/internal", "/internl", "! backends[api].rules[0].path"),
        (", backup: true", "", "! backends[api].servers[b].backup"),
        (#"{ path: "/staff", users: "users" },"#, "", "! frontends[http].rules[1]: removed"),
        (#""/admin""#, #""/admn""#, "! frontends[http].rules[0].path"),
        (#""/admin","#, #""/admin", method: "GET","#, "! frontends[http].rules[0].method"),
        ("10.0.0.0/8", "0.0.0.0/0", "! frontends[http].rules[0].notFrom"),
        (#"24"], answer: 403"#, #"24"], answer: 200"#, "! frontends[http].rules[2].answer"),
        ("/verify", "/verfy", "! frontends[http].rules[6].forwardAuth.path"),
        ("5/m", "5/s", "! frontends[http].rules[5].rateLimit.rate"),
        ("10.1.0.0/16", "10.0.0.0/8", "! frontends[db].rules[0].from"),
        (#"}], backend: "web""#, #"}], backend: "db""#, "gives all clients a backend"),
        (#"{ clientCA: "blog.pem" }"#, "true", "! frontends[https].tls.clientCA: removed"),
        (#""blog.pem""#, #""blog.pem", clientCertificate: "optional""#, "! frontends[https].tls.clientCertificate"),
        ("perSource: { connections: 50 },", "", "! frontends[http].perSource: removed"),
        ("/*http*/", #"trustedProxies: ["0.0.0.0/0"],"#, "! frontends[http].trustedProxies"),
        ("/*top*/", #"timeouts: { tunnel: "5s" },"#, "! timeouts.tunnel"),
        (#"27:1""#, #"27:1", check: false"#, "! backends[cache].servers[b].check"),
        (#"27:1""#, #"27:1", check: { port: 2 }"#, "! backends[cache].servers[b].check.port"),
        (#"27:1""#, #"27:1" }, { id: "c", address: "10.0.0.28:1", check: false"#, "! backends[cache].servers[c]"),
        ("connections: 50", "connections: 50, prefixV6: 128", "! frontends[http].perSource.prefixV6"),
        ("port: 5432,", "port: 5432, maxConnections: 1,", "! frontends[db].maxConnections: set to 1"),
    ])
    func harmful(text: String, replacement: String, expected: String) throws {
        let plan = plan(try load(), try load(Example(text: Self.base).with(text, replacement)))
        #expect(
            plan.needsConsent && plan.text.contains(expected) && !plan.text.contains("do not change"), "\(plan.text)")
    }

    @Test(arguments: [
        (#"["192.0.2.0/24"]"#, #"["192.0.2.0/24", "203.0.113.7"]"#, "frontends[http].rules[2].from"),
        (#"path: "/admin""#, #"path: ["/admin", "/root"]"#, "frontends[http].rules[0].path"),
        (#"24"], answer: 403"#, #"24"], answer: 404"#, "frontends[http].rules[2].answer"),
        (#"users: "users""#, #"users: "users", realm: "staff""#, "frontends[http].rules[1].realm"),
        (#"{ path: "/old", answer: 410 },"#, "", "frontends[http].rules[7]"),
        (#"{ path: "/shop", answer: 503 },"#, "", "frontends[http].rules[8]"),
        ("/*first*/", #"{ path: "/.git", answer: 404 },"#, "frontends[http].rules[0]"),
        ("/*last*/", #"{ path: "/v2", backend: "web" }"#, "frontends[http].rules[9]"),
        (#"name: "http""#, #"name: "www""#, "frontends[www].name"),
        ("connections: 50", "connections: 80", "frontends[http].perSource.connections"),
        ("/*web*/", "tls: { verify: false },", "backends[web].tls backends[web].tls.verify"),
        (#"type: "redis""#, #"type: "redis", interval: "2s""#, "backends[cache].check.interval"),
        ("/*top*/", #"timeouts: { tunnel: "2h" },"#, "timeouts.tunnel"),
        ("/*top*/", #"timeouts: { tunnel: "60m" }, // The default."#, ""),
        ("/*web*/", #"balance: "roundrobin","#, ""),
        (#"path: "/admin""#, #"path: ["/admin"]"#, ""),
        (#"rate: "5/m""#, #"rate: "5/m", burst: 5"#, ""),
        (#"type: "redis""#, #"type: "redis", timeout: "900ms""#, "backends[cache].check.timeout"),
        ("192.0.2.0/24", "192.0.0.0/16", "frontends[http].rules[2].from"),
        ("drop.txt", "more.txt", "frontends[http].rules[3].fromFile"),
        ("office.txt", "more.txt", "frontends[http].rules[4].notFromFile"),
    ])
    func harmless(text: String, replacement: String, keys: String) throws {
        let plan = plan(try load(), try load(Example(text: Self.base).with(text, replacement)))
        #expect(!plan.needsConsent && plan.keys.map(\.path).joined(separator: " ") == keys, "\(plan.text)")
    }

    @Test(arguments: [
        ("users", "ann:\(hash)\nbob:\(hash)\n", false), ("users", "bob:\(hash)\n", true),
        ("users", "ann:\(hash.replacing("HqJ", with: "abc"))\n", false),
        ("users", "ann:!\(hash)\nbob:\(hash)\n", true), ("users", "ann:*\nbob:\(hash)\n", true),
        ("users", "ann:!\nann:\(hash)\nbob:\(hash)\n", true),
        ("drop.txt", "198.51.100.0/24\n203.0.113.0/24\n", false), ("drop.txt", "# Empty\n", true),
        ("drop.txt", "198.51.0.0/16\n", false), ("drop.txt", "198.51.100.0/25\n", true),
        ("office.txt", "198.51.0.0/16\n", true), ("office.txt", "198.51.100.0/25\n", true),
        ("office.txt", "198.51.100.0/24\n203.0.113.0/24\n", true),
        ("more.txt", "198.51.100.0/24\n203.0.113.0/24\n", true), ("blog.pem", "", true),
    ])
    func replacedFile(name: String, content: String, needsConsent: Bool) throws {
        let old = try load()
        if !content.isEmpty { files.scratch.write(name, content) }
        let plan = plan(old, try load(), replacing: [name])
        #expect(plan.needsConsent == needsConsent && plan.text.contains("the content of \"\(name)\""), "\(plan.text)")
    }

    @Test(arguments: [
        ("fromFile: \"more.txt\"", "fromFile: \"more.txt\""),
        ("notFromFile: \"office.txt\"", "unless: { fromFile: \"office.txt\" }"),
        ("from: [\"10.1.0.0/16\"]", "fromFile: \"office.txt\""),
        ("/*first*/", "{ fromFile: \"office.txt\", backend: \"web\" },"),
    ])
    func aListMayGetAnotherNameButNoOtherContent(text: String, use: String) throws {
        let old = Example(text: Self.base.replacing(text, with: use))
        let new = Example(text: old.text.replacing(use.contains("more") ? "more.txt" : "office.txt", with: "new.txt"))
        for (content, needsConsent) in [("# The same.\n198.51.100.0/24\n", false), ("198.51.0.0/16\n", true)] {
            files.scratch.write("new.txt", content)
            let plan = plan(try load(old), try load(new), replacing: ["new.txt"])
            #expect(plan.needsConsent == needsConsent && !plan.keys.isEmpty, "\(plan.text)")
        }
    }

    @Test(arguments: [
        (#"backend: "mt""#, true), (#"mode: "tcp", backend: "mt""#, true),
        (#"tls: true, routes: [{ host: "a.example", backend: "mt" }]"#, true), (#"backend: "copy""#, true),
        (#"tls: { clientCA: "whole.pem" }, backend: "mt""#, true),
        (#"tls: { clientCA: "blog.pem", clientCertificate: "optional" }, backend: "mt""#, true),
        (#"tls: { clientCA: "blog.pem" }, backend: "mt""#, false), (#"redirect: "https", backend: "mt""#, false),
        (#"rules: [{ scheme: "http", answer: 404 }], backend: "mt""#, false),
        (#"rules: [{ scheme: "http", answer: 404 }], trustedProxies: ["10.0.0.0/8"], backend: "mt""#, true),
    ])
    func clientCertificatesAreAGuard(frontend: String, needsConsent: Bool) throws {
        let backends = ["mt", "copy"].map { #"{ name: "\#($0)", servers: [{ id: "a", address: "10.0.0.30:80" }] },"# }
        let old = Example(text: Self.base).with(#".pem" }, backend: "web""#, #".pem" }, backend: "mt""#)
            .with("backends: [", "backends: [" + backends.joined())
        let new = old.with("frontends: [", #"frontends: [{ name: "n", port: 83, \#(frontend) },"#)
        let plan = plan(try load(old), try load(new))
        #expect(plan.needsConsent == needsConsent, "\(plan.text)")
        #expect(plan.text.contains("without their clientCA") == needsConsent)
    }

    @Test(arguments: [("blog.pem", false), ("whole.pem", true)])
    func aClientCAMayGetAnotherNameButNoOtherContent(source: String, needsConsent: Bool) throws {
        let old = try load()
        files.scratch.write("ca2.pem", try String(contentsOfFile: files.scratch.file(source), encoding: .utf8))
        let plan = plan(old, try load(Example(text: Self.base).with("blog.pem", "ca2.pem")), replacing: ["ca2.pem"])
        #expect(plan.needsConsent == needsConsent && !plan.keys.isEmpty, "\(plan.text)")
    }

    @Test(arguments: [
        (#"{ path: "/staff", users: "users" },"#, "", true), ("10.0.0.0/8", "0.0.0.0/0", true),
        (#"{ clientCA: "blog.pem" }"#, "true", true), ("/*http*/", #"trustedProxies: ["0.0.0.0/0"],"#, true),
        (#"balance: "single", "#, "", false), ("/*top*/", #"timeouts: { tunnel: "5s" },"#, false),
        ("port: 5432,", "port: 5432, maxConnections: 1,", false), ("10.0.0.0/8", "10.1.0.0/16", false),
        ("5/m", "2/m", false), ("5/m", "5/s", true),
    ])
    func onlyWeakerAccessControlIsCritical(text: String, replacement: String, isCritical: Bool) throws {
        let plan = plan(try load(), try load(Example(text: Self.base).with(text, replacement)))
        #expect(plan.needsConsent && (plan.criticalPart != nil) == isCritical, "\(plan.text)")
    }

    @Test func aListOfUsersThatWasEditedInPlaceCounts() throws {
        let old = try load()
        files.scratch.write("users", "bob:\(Self.hash)\n")
        #expect(plan(old, try load()).needsConsent)
    }

    @Test func aBackendUnderAnotherNameKeepsItsSingleWriter() throws {
        let direct = Example(text: Self.base).with(
            #"rules: [{ from: ["10.1.0.0/16"], backend: "db" }], backend: "web""#, #"backend: "db""#)
        let moved = direct.with(#"backend: "db""#, #"backend: "pg""#).with("10.0.0.24", "10.0.0.34")
            .with(#"name: "db", balance: "single""#, #"name: "pg""#)
        #expect(plan(try load(direct), try load(moved)).text.contains("! backends[pg].balance"))
    }

    @Test func newWarningsAreShown() throws {
        let doubtful = Example(text: Self.base).with("/*first*/", #"{ path: "/x", from: ["10.0.0.0"], answer: 403 },"#)
        let (old, new) = (try load(), try load(doubtful))
        #expect(plan(old, new).text.contains("Warning: frontends[0].rules[") && plan(new, new).warnings.isEmpty)
    }

    @Test func secretsStayOutOfThePlan() throws {
        let new = Example(text: Self.base).with("/*last*/", #"{ setRequestHeaders: { "X-Key": "SECRET" } }"#)
            .with("/*web*/", #"check: { type: "tcp", send: "AUTH SECRET" },"#)
            .with("/*top*/", #"notify: { command: ["/bin/true", "SECRET"] },"#)
        let plan = plan(try load(), try load(new))
        #expect(plan.keys.count == 4 && !plan.text.contains("SECRET"), "\(plan.text)")
    }
}
