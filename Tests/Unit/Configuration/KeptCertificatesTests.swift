// KeptCertificatesTests: a bad certificate file doesn't replace a working certificate, and failed handshakes are reported.

import Gossip
import Proxy
import Testing

@testable import CommonTestSupport
@testable import NodeConfiguration

@Suite("Certificates that stay") struct KeptCertificatesTests {
    private let scratch = Scratch()
    private var now: Int { Int(System.wallMilliseconds() / 1_000) }

    /// Generates `site.pem`.
    private func file(_ names: String, days: Int = 90, key: String = "ec -pkeyopt ec_paramgen_curve:P-256") throws
        -> TLSCertificate
    {
        let made = runShell(
            """
            cd \(scratch.path) && openssl req -x509 -nodes -newkey \(key) -days \(days) -subj /CN=a \
            -addext subjectAltName=\(names) -keyout key -out own 2>openssl.log && cat own key >site.pem
            """)
        try #require(made == 0)
        return try TLSCertificate(file: scratch.file("site.pem"))
    }

    private func choose(
        _ fresh: [TLSCertificate], _ used: [TLSCertificate], asked: [String] = [], after days: Int = 0
    ) -> (chosen: [TLSCertificate], reasons: [String]) {
        let entry = CertificateSet.Entry(paths: [scratch.path], isServer: true)
        func set(_ certificates: [TLSCertificate]) -> CertificateSet {
            CertificateSet(certificates: [entry: certificates.map { .success($0) }])
        }
        let kept = KeptCertificates(
            found: set(fresh), inUse: set(used), for: .renewal(asked: asked), now: now + days * 86_400)
        return (kept.served.usable(entry) ?? [], [kept.heldBack.problem].compactMap(\.self))
    }

    @Test func renewals() throws {
        let used = try file("DNS:a.example")
        let renewed = try file("DNS:a.example,DNS:b.example")
        #expect(choose([renewed], [used], asked: ["a.example"]) == ([renewed], []))
        #expect(choose([used], [used], after: 1_000) == ([used], []))
    }

    @Test("an expired certificate, or one whose key OpenSSL rejects, doesn't replace a valid one") func worse() throws {
        let used = try file("DNS:a.example")
        let brief = try file("DNS:a.example", days: 1)
        #expect(choose([brief], [used]) == ([brief], []))
        let late = choose([brief], [used], after: 10)
        #expect(late.chosen == [used] && late.reasons.first?.contains("site.pem: the certificate expired on") == true)
        // If both have expired, the file wins.
        #expect(choose([brief], [used], after: 100) == ([brief], []))
        let weak = try file("DNS:a.example", key: "rsa:1024")
        if weak.objection(now: now) == nil { return }
        let found = choose([weak], [used])
        #expect(found.chosen == [used] && found.reasons.first?.contains("key too small") == true)
    }

    @Test("a certificate is kept if its replacement lacks a name that clients request") func names() throws {
        let used = try file("DNS:a.example,DNS:*.b.example")
        let other = try file("DNS:other.example")
        #expect(choose([other], [used]) == ([other], []))
        #expect(choose([other], [used], asked: ["x.example", "other.example"]) == ([other], []))
        for host in ["a.example", "x.b.example"] {
            let found = choose([other], [used], asked: [host, "other.example"])
            #expect(
                found.chosen == [used] && found.reasons.first?.contains("lacks \(host), which") == true,
                "\(found.reasons)")
        }
        // A file that is gone from its folder.
        let found = choose([], [used], asked: ["a.example"])
        #expect(found.chosen == [used] && found.reasons.first?.contains("the file is missing") == true)
        #expect(choose([], [used]) == ([], []))
    }
}
