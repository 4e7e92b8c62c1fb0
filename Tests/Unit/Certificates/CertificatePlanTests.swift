// CertificatePlanTests: replicated certificate documents, the resulting plan, and the leader's next step.

import Gossip
import Proxy
import Testing

@testable import CommonTestSupport
@testable import ConfigurationTestSupport
@testable import NodeCertificates
@testable import NodeConfiguration
@testable import NodeSupport

@Suite("Agreed certificates") struct CertificatePlanTests {
    private let files: SiteFiles
    private let vault = Vault(gossipKeys: [[1, 2, 3]])
    private static let directory = "https://ca.example/dir"
    private static let site = OrderedSite(names: ["shop.example"], email: nil)

    init() throws { files = try SiteFiles() }

    private func document(_ name: String, _ bytes: [UInt8], revision: UInt64, by vault: Vault? = nil) throws -> Document
    {
        var table = BackendTable()
        let sealed = try #require((vault ?? self.vault).seal(bytes, as: name))
        for (offset, command)
            in (DocumentPiece.pieces(of: sealed, name: name, upload: 1).map { Command.stage($0) }
            + [.publish(document: name, upload: 1, replacing: 0)]).reversed().enumerated().reversed()
        {
            _ = table.apply(Entry(index: revision - UInt64(offset), term: 1, request: nil, command: command))
        }
        return try #require(table.documents[name])
    }

    private func certificate(_ id: String, _ file: String, from directory: String, revision: UInt64) throws -> Document
    {
        let pem = String(
            decoding: files.scratch.bytes("\(file).pem") + files.scratch.bytes("\(file).key"), as: UTF8.self)
        let agreed = AgreedCertificate(names: ["\(file).example"], directory: directory, pem: pem)
        return try document(AgreedCertificate.name(of: id), agreed.bytes, revision: revision)
    }

    private func plan(_ documents: [Document], sites: [OrderedSite] = [site], nowMs: Int64 = 1_000) -> CertificatePlan {
        CertificatePlan(
            sites, directory: Self.directory, AgreedState(documents, vault, former: AgreedState()), nowMs: nowMs)
    }

    private static var id: String { DocumentID.site(site.names, directory: directory) }

    @Test("an order survives a round trip through a document") func orders() throws {
        var order = AgreedOrder(names: ["a.example", "*.a.example"], directory: Self.directory)
        #expect(AgreedOrder(order.bytes) == order)
        order.key = [1, 2]
        order.url = "https://ca.example/order/1"
        order.proofs = [ACMEProof(type: .dns, name: "a.example", token: "t", authorization: "t.k")]
        (order.refusals, order.silences, order.isWanted) = (3, 2, true)
        (order.problem, order.notBeforeMs) = ("no", 1_700_000_000_000)
        #expect(AgreedOrder(order.bytes) == order)
        // Trailing fields are ignored, and a truncated order is rejected.
        #expect(AgreedOrder(order.bytes + [9, 9]) == order && AgreedOrder(Array(order.bytes.dropLast(3))) == nil)
    }

    @Test("documents with an unknown key are reported, and those with an old key are re-encrypted") func keys() throws {
        let bytes = AgreedOrder(names: ["a.example"], directory: "").bytes
        let strange = try document("order.a", bytes, revision: 20, by: Vault(gossipKeys: [[9]]))
        #expect(AgreedState([strange], vault, former: AgreedState()).unreadable == ["order.a"])
        let both = Vault(gossipKeys: [[7], [9]])
        let state = AgreedState([strange], both, former: AgreedState())
        #expect(state.aged.map(\.bytes) == [bytes] && state.orders.count == 1 && state.unreadable.isEmpty)
        // An already decrypted document needs no key.
        let kept = AgreedState([strange], vault, former: state)
        #expect(kept.orders == state.orders && kept.aged.count == 1 && kept.unreadable.isEmpty)
        // The name is authenticated too.
        let sealed = try #require(vault.seal(bytes, as: "order.a"))
        #expect(
            SealedBytes.open(
                sealed, key: HMAC(key: [1, 2, 3]).tag(Array("triad documents 1".utf8)), context: Array("order.b".utf8))
                == nil)
    }

    @Test("a certificate is due if it is missing, has a third of its lifetime left, or its order says so") func due()
        throws
    {
        #expect(plan([]).next(nowMs: 1_000)?.site == Self.site)
        let issued = try certificate(Self.id, "site", from: Self.directory, revision: 30)
        let now = System.wallMilliseconds()
        let days: Int64 = 86_400_000
        #expect(plan([issued]).next(nowMs: now + 59 * days) == nil)
        #expect(plan([issued]).next(nowMs: now + 61 * days) != nil)
        var order = AgreedOrder(names: Self.site.names, directory: Self.directory)
        order.notBeforeMs = now + 10 * days
        let advised = try document(AgreedOrder.name(of: Self.id), order.bytes, revision: 40)
        #expect(plan([issued, advised]).next(nowMs: now + 9 * days) == nil)
        #expect(plan([issued, advised]).next(nowMs: now + 11 * days) != nil)
        order.notBeforeMs = now + 80 * days
        let late = try document(AgreedOrder.name(of: Self.id), order.bytes, revision: 40)
        #expect(plan([issued, late]).next(nowMs: now + 59 * days) == nil)
        #expect(plan([issued, late]).next(nowMs: now + 61 * days) != nil)
    }

    @Test("a certificate that is no longer ordered is served until it is replaced or expires") func superfluous()
        throws
    {
        let former = try certificate("former", "site", from: "https://old.example/dir", revision: 30)
        #expect(plan([former], sites: []).superfluous == [])
        let fresh = try certificate(Self.id, "site", from: Self.directory, revision: 50)
        #expect(plan([former, fresh]).superfluous == ["certificate.former"])
        #expect(plan([fresh, former], sites: [], nowMs: .max).superfluous.count == 2)
        let given = try certificate("given", "blog", from: "", revision: 60)
        #expect(plan([given], sites: [], nowMs: .max).superfluous == [], "an operator's stay")
        let order = try document("order.x", AgreedOrder(names: ["x.example"], directory: "").bytes, revision: 70)
        #expect(plan([order, given]).superfluous == ["order.x"])
    }

    @Test(arguments: [("blog.example", false), ("shop.example", true), ("*.example", true)])
    func aRetiredCertificateMattersWhileItsNameIsRouted(host: String, isRouted: Bool) throws {
        let configuration = try files.load(
            frontends: "{ name: 'https', port: 443, tls: true, routes: [{ host: '\(host)', backend: 'api' }] }",
            "certificates: [{ file: 'blog.pem', keyFile: 'blog.key' }],")
        let issued = try certificate(Self.id, "site", from: Self.directory, revision: 30)
        let state = AgreedState([issued], vault, former: AgreedState())
        let retired = RetiredCertificates([], configuration, state, now: 0)
        #expect(retired.unused.isEmpty == isRouted && retired.routed.isEmpty != isRouted)
        #expect(RetiredCertificates(plan([issued]).sites, configuration, state, now: 0).unused.isEmpty)
    }

    @Test("the backoff respects Let's Encrypt's five failures an hour, and the CA's requested delay") func patience() {
        func seconds(_ problem: ACMEError, _ failures: Int) -> Double {
            OrderBackoff.after(problem, refusals: failures, silences: failures).milliseconds / 1_000
        }
        let refused = ACMEError(description: "")
        let pauses = (1...9).map { seconds(refused, $0) }
        #expect(pauses.prefix(4).reduce(0, +) > 3_600 && pauses.last == 86_400 && pauses == pauses.sorted())
        #expect(seconds(ACMEError(description: "", isPassing: true), 1) == 5)
        #expect(seconds(ACMEError(description: "", kind: "rateLimited"), 1) == 3_600)
        #expect(seconds(ACMEError(description: "", kind: "rateLimited", retryAfter: .seconds(7_000)), 1) == 7_000)
    }

    @Test(arguments: [240, 8 * 3_600, 30 * 86_400]) func noPauseExceedsAQuarterOfTheRemainingLife(seconds: Int) {
        let problems = [
            ACMEError(description: ""), ACMEError(description: "", isPassing: true),
            ACMEError(description: "", kind: "rateLimited", retryAfter: .seconds(7 * 86_400)),
        ]
        for problem in problems {
            var left = Duration.seconds(seconds)
            var failures = 0
            while left > .zero {
                failures += 1
                let pause = OrderBackoff.after(problem, refusals: failures, silences: failures, lifeLeft: left)
                #expect(pause <= max(left / 4, .seconds(5)) && pause >= .seconds(5))
                left -= pause
            }
            let pause = OrderBackoff.after(problem, refusals: failures, silences: failures, lifeLeft: left)
            #expect(pause == problem.retryAfter ?? .seconds(problem.isPassing ? 600 : 900))
        }
    }

    @Test(arguments: [("*.example", 200, true), ("*.example", 80, false), ("*.blog.example", 200, false)])
    func aWildcardSilencesTheFormerCertificate(name: String, days: Int, isSilent: Bool) throws {
        let made = runShell(
            """
            cd \(files.scratch.path) && openssl req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256 -days \(days) \
            -subj /CN=a -addext 'subjectAltName=DNS:\(name)' -keyout wild.key -out wild.pem 2>openssl.log
            """)
        try #require(made == 0)
        var configuration = try files.load(
            frontends: "{ name: 'https', port: 443, tls: true, backend: 'api' }",
            "certificates: [{ file: 'wild.pem', keyFile: 'wild.key' }],")
        for directory in [Self.directory, ""] {
            let document = try certificate(Self.id, "site", from: directory, revision: 30)
            let state = AgreedState([document], vault, former: AgreedState())
            configuration.agreedCertificates = state.certificates.map(\.certificate)
            let former = configuration.agreedCertificates[0]
            let retired = RetiredCertificates([], configuration, state, now: former.validUntil - 86_400)
            #expect(retired.unused.contains(former.fingerprint) == isSilent)
        }
    }

    @Test("renewal falls within the CA's window, and is never immediate for a new certificate") func window() throws {
        let certificate = try TLSCertificate(file: files.scratch.file("whole.pem"))
        let start = Int64(certificate.validFrom) * 1_000 + 40 * 86_400_000
        let place = SitePlan.renewalMs(from: start, to: start + 1_000_000, of: certificate)
        #expect((start...start + 1_000_000).contains(place))
        let end = Int64(certificate.validUntil) * 1_000
        #expect(SitePlan.renewalMs(from: end - 1_000, to: end, of: certificate) == end - 30 * 86_400_000)
        #expect(SitePlan.renewalMs(from: 0, to: 1, of: certificate) == Int64(certificate.validFrom + 7_200) * 1_000)
    }

    @Test(arguments: [
        ("2026-03-01T10:00:00Z", "2026-03-01T10:00:00.000Z"),
        ("2026-03-01T10:00:00.123456Z", "2026-03-01T10:00:00.123Z"),
        ("2026-03-01T10:00:00.5Z", "2026-03-01T10:00:00.500Z"),
        ("2026-03-01T10:00:00+02:30", "2026-03-01T07:30:00.000Z"),
        ("2026-03-01t10:00:00-01:00", "2026-03-01T11:00:00.000Z"),
    ])
    func times(_ text: String, same: String) { #expect(WallTime.ms(text) == WallTime.ms(same)) }

    @Test(arguments: [
        "tomorrow", "999999999-1-1T1:1:1Z", "2027-01-01T00:00:00+9223372036854775807:00", "2027-13-01T00:00:00Z",
        "2027-01-01T00:00:00", "2027-01-01T24:00:00Z", "+027-01-01T00:00:00Z", "9223372036854775807-01-01T00:00:00Z",
    ])
    func noTimes(_ text: String) { #expect(WallTime.ms(text) == nil) }

    @Test func datesOfHTTP() {
        #expect(WallTime.ms(http: "Sun, 06 Nov 1994 08:49:37 GMT") == WallTime.ms("1994-11-06T08:49:37.000Z"))
        #expect(WallTime.ms(http: "soon") == nil && WallTime.ms(http: "Sun, 99999 Nov 1994 08:49:37 GMT") == nil)
    }

    @Test(arguments: [
        ("https://ca.example/dir?a=1#x", "ca.example", 443, "/dir?a=1"),
        ("HTTPS://10.0.0.1:9000", "10.0.0.1", 9_000, "/"),
    ])
    func addresses(_ text: String, host: String, port: Int, path: String) throws {
        let address = try #require(WebAddress(text))
        #expect(address.host == host && Int(address.port) == port && address.path == path)
        for wrong in ["http://a/", "https://", "https://u@a/", "https://a:0/", "https://a b/"] {
            #expect(WebAddress(wrong) == nil)
        }
    }
}
