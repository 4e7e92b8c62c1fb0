// DNSChallengeTests: credentials files as people write them, and the list of TXT records that a leader must delete.

import Gossip
import NodeSupport
import Proxy
import Testing

@testable import NodeCertificates
@testable import NodeConfiguration

@Suite struct DNSChallengeTests {
    @Test(arguments: [
        "CF_DNS_API_TOKEN=a#b=", "# note\r\n\r\nexport CF_DNS_API_TOKEN=\"a#b=\"\r\n",
        " CF_DNS_API_TOKEN = 'a#b=' # note",
        "CLOUDFLARE_DNS_API_TOKEN=a#b=\t# note", "  - \"CF_DNS_API_TOKEN=a#b=\"",
        "environment:\n  CF_DNS_API_TOKEN: a#b=",
        "CF_API_KEY= # unused\nCF_API_TOKEN=a#b=\nCF_DNS_API_TOKEN=a#b=",
    ])
    func spellingsOfOneToken(text: String) {
        let (credentials, errors) = DNSCredentials.parse(text, for: .cloudflare)
        #expect(errors.isEmpty && credentials.values == ["CF_DNS_API_TOKEN": "a#b="])
    }

    private static let mistakes: [[String]] = [
        ["cloudflare", "s3cret", "line 1: expected NAME=value"],
        ["cloudflare", "\ns3cret==", "line 2: unknown name;"],
        ["cloudflare", "CF_DNS_API_TOKEN=\"s3cret", "closing quote"],
        ["cloudflare", "CF_DNS_API_TOKEN=$(cat s3cret)", "aren't expanded"],
        ["cloudflare", "CF_DNS_API_TOKEN=Bearer s3cret", "has a space"],
        ["cloudflare", "CF_DNS_API_TOKEN=s3cret\u{0}", "control character"],
        ["cloudflare", "CF_DNS_API_TOKEN=a\nCF_API_TOKEN=s3cret", "another value"],
        ["cloudflare", "CF_DNS_API_TOKEN_FILE=/run/s3cret", "values themselves"],
        ["cloudflare", "CF_API_KEY=s3cret", "CF_DNS_API_TOKEN is missing"],
        ["rfc2136", "RFC2136_NAMESERVER=ns:s3cret", "HOST:PORT"],
        ["rfc2136", "RFC2136_NAMESERVER=ns\nRFC2136_TSIG_SECRET=s3cretAA", "the key's name"],
        ["rfc2136", "DNSUPDATE_NAMESERVER=[::1]:53\nRFC2136_TSIG_KEY=k\nRFC2136_TSIG_SECRET=s3cret!", "base64"],
        ["lexicon:ovh", "OVH_ENDPOINT=ovh-eu\nPYTHONPATH=s3cret", "unknown name PYTHONPATH"],
        ["", "API_TOKEN=a\nLD_PRELOAD=s3cret", "unknown name LD_PRELOAD"],
        ["", "DNS_ANYTHING=a\nBASH_ENV=s3cret", "unknown name BASH_ENV"],
    ]

    @Test(arguments: mistakes) func anErrorNamesTheCauseAndNoValue(row: [String]) {
        let errors = DNSCredentials.parse(row[1], for: DNSProviderName(rawValue: row[0])).errors
        #expect(errors.count == 1 && errors[0].contains(row[2]) && !errors[0].contains("s3cret"))
    }

    @Test(arguments: [
        ("digitalocean", "DO_TTL", true), ("hetzner", "HETZNER_POLLING_INTERVAL", true), ("ovh", "LD_TTL", false),
    ])
    func lexiconAcceptsLegosTimings(provider: String, name: String, isAccepted: Bool) {
        #expect((DNSVariables(provider: .lexicon(provider)).canonical(name) != nil) == isAccepted)
    }

    @Test(arguments: [("café.test", true), ("xn--caf-dma.test", true), ("cafe.test", false), ("café.other", false)])
    func cloudflareShowsNamesInUnicode(shown: String, isSame: Bool) {
        let zone = JSONValue(JSON5.parse(Array("{ name: '\(shown)' }".utf8)).value)
        #expect(CloudflareResponse.hasName(zone, "xn--caf-dma.test") == isSame)
    }

    @Test func newSettingsRetryARejectedOrderUnlessItAvoidsDNS() {
        func isRetried(refusals: Int, _ challenge: OrderedSite.Challenge?) -> Bool {
            var order = AgreedOrder(names: site.names, directory: "")
            order.refusals = refusals
            let configured = OrderedSite(names: site.names, challenge: challenge)
            return SitePlan(configured, directory: "", state(["order.\(id)": order.bytes])).isRetriedAfterDNSChange
        }
        #expect(isRetried(refusals: 2, nil) && isRetried(refusals: 2, .dns))
        #expect(!isRetried(refusals: 0, nil) && !isRetried(refusals: 2, .http))
    }

    @Test func aTruncatedSecretIsHiddenToo() {
        let credentials = DNSCredentials(values: [
            "A_TOKEN": "0123456789abcdef", "A_PASS": "xyz", "A_ZONE": "a.example",
        ])
        #expect(credentials.redacting("6789abcdef, xyz: no a.example") == "…, …: no a.example")
    }

    private let vault = Vault(gossipKeys: [[1]])
    private let site = OrderedSite(names: ["a.example"])
    private var id: String { DocumentID.site(site.names, directory: "") }

    private func list(count: Int = 1, problem: String = "") -> AgreedRecords {
        var list = AgreedRecords()
        list.entries = (0..<count).map {
            .init(
                record: TXTRecord(name: "_acme-challenge.a.example", value: "\($0)"), provider: "rfc2136",
                problem: problem)
        }
        return list
    }

    private func state(_ texts: [String: [UInt8]]) -> AgreedState {
        let documents = texts.map { Document(name: $0, revision: 1, bytes: vault.seal($1, as: $0) ?? []) }
        return AgreedState(documents, vault, former: AgreedState())
    }

    @Test(arguments: ["resumed", "finished", "rejected", "postponed", "removed"])
    func recordsAreKeptOnlyForAnOrderThatIsResumed(fate: String) {
        var order = AgreedOrder(names: site.names, directory: "")
        order.key = fate == "rejected" ? [] : [1]
        order.notBeforeMs = fate == "postponed" ? 2 : 0
        var texts = ["records.\(id)": list().bytes]
        if fate != "finished" { texts["order.\(id)"] = order.bytes }
        let plan = CertificatePlan(fate == "removed" ? [] : [site], directory: "", state(texts), nowMs: 1)
        #expect(plan.abandonedRecords.contains(id) == (fate != "resumed"))
    }

    @Test(arguments: [("", 404), ("refused", 200)])
    func anOperatorCanGiveUpOnlyRecordsThatAreStuck(problem: String, status: Int) {
        let edit = CertificateOperation.remove(name: "_acme-challenge.a.example").edit(
            state(["records.\(id)": list(problem: problem).bytes]), vault, sites: [site], directory: "", files: [],
            wallMs: 0)
        #expect(edit.status == status && edit.changes.isEmpty == problem.isEmpty)
    }

    @Test func aListThatOutgrowsItsDocumentLosesTheOldestRecords() {
        var list = list(count: 60, problem: String(repeating: "x", count: 600))
        let lost = list.trim()
        #expect(lost.first?.record.value == "0" && list.bytes.count < Limits.documentBytesMax)
    }
}
