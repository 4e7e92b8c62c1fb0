// NewSiteTests: what `plan` and `explain` say about a routed name that has no certificate yet.

import Proxy
import Testing

@testable import CommonTestSupport
@testable import ConfigurationTestSupport
@testable import NodeConfiguration
@testable import NodeRollout

@Suite struct NewSiteTests {
    private let files: SiteFiles

    init() throws {
        files = try SiteFiles()
        files.scratch.write("gossip.key", Examples.key + "\n")
    }

    private func load(_ host: String, acme: Bool = false) throws -> Configuration {
        try files.load(
            frontends: """
                { name: "https", port: 443, tls: { acme: \(acme) }, routes: [
                  { host: ["shop.example", "10.0.0.1"], backend: "api" }, { host: "\(host)", backend: "api" }] },
                { name: "http", port: 80, redirect: "https" }
                """, "gossip: { keyFile: 'gossip.key' }, certificates: [{ file: 'whole.pem' }],")
    }

    /// The cluster has stored a certificate for blog.example.
    private func warns(_ old: Configuration, _ new: Configuration) throws -> Bool {
        var old = old
        old.agreedCertificates = [
            try TLSCertificate(file: files.scratch.file("blog.pem"), keyFile: files.scratch.file("blog.key"))
        ]
        let plan = Plan(from: old, to: new, samples: [], table: nil, replacedFiles: [])
        return plan.warnings.contains { $0.contains("no certificate covers") }
    }

    @Test func thePlanWarnsOfNewlyUncoveredNames() throws {
        let old = try load("s1.example")
        #expect(try warns(old, load("s2.example")))
        #expect(try !warns(old, old))
        #expect(try !warns(old, load("s2.example", acme: true)))
        #expect(try !warns(old, load("blog.example")))
        #expect(try warns(load("blog.example", acme: true), load("blog.example")))
    }

    @Test func explainAssumesAnOrderedCertificate() throws {
        func explain(_ url: String) throws -> String {
            try Explanation(url: url, method: nil, fields: [], client: nil).text(load("new.example", acme: true))
        }
        let text = try explain("https://new.example/")
        #expect(text.contains("assumes:") && text.hasSuffix("backend api (route 2)"), "\(text)")
        #expect(try !explain("https://shop.example/").contains("assumes:"))
        #expect(try !explain("http://new.example/").contains("no certificate for that name"))
        #expect(try explain("http://other.example/").hasSuffix("port 443 has no certificate for that name"))
        #expect(try explain("https://other.example/").contains("connection rejected"))
    }
}
