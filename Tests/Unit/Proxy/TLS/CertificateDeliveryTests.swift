// CertificateDeliveryTests: the forms in which CAs deliver certificates, and which renewals may replace a working one.

import Foundation
import Testing

@testable import Proxy

/// Two roots, their intermediates, and certificates for `shop.example`. All of those have the key `shop.key`, except `by-rsa`
/// and `on-CURVE`.
private struct Hierarchy: Sendable {
    private let contents: [String: [UInt8]]

    static let shared = Result { try Hierarchy() }

    private static let script = """
        set -e
        printf '[req]\\ndistinguished_name=d\\n[d]\\n[ca]\\ndefault_ca=c\\n[c]\\ndatabase=index\\ndefault_md=sha256\\n' >own.cnf
        export OPENSSL_CONF=own.cnf
        for key in root other i1 i2 rekeyed deep shop; do openssl ecparam -name prime256v1 -genkey -noout -out $key.key; done
        openssl genrsa -out rsa.key 2048
        issue() { # NAME KEY SUBJECT ISSUER OPTIONS...
            name=$1 key=$2 subject=$3 signer=${4:+-CA $4.pem -CAkey $4.key}; shift 4
            openssl req -x509 -key $key.key -out $name.pem -subj /CN=$subject -days 90 $signer "$@"
        }
        ca="-addext basicConstraints=CA:TRUE"
        names="-addext subjectAltName=DNS:shop.example"
        linked="$names -addext authorityInfoAccess=caIssuers;URI:http://ca.example/"
        public="$linked -addext certificatePolicies=2.23.140.1.2.1"
        issue root root root "" $ca
        issue other other other "" $ca
        issue cross root root other $ca -days 5
        issue i1 i1 i1 root $ca
        issue i1-brief i1 i1 root $ca -days 5
        issue i2 i2 i2 root $ca
        issue rekeyed rekeyed i1 root $ca
        issue deep deep deep i1 $ca
        for issuer in root other i1 i2 rekeyed deep; do
            issue by-$issuer shop shop $issuer $names
            issue public-$issuer shop shop $issuer $public
        done
        issue origin shop shop other $names -addext 'authorityInfoAccess=OCSP;URI:http://ca.example/'
        issue linked shop shop other $linked
        issue brief shop shop i1 $names -days 5
        issue brief-rsa rsa shop i1 $names -days 5
        issue self shop shop "" $names
        issue by-rsa rsa shop i1 $names
        for curve in secp384r1 secp521r1 secp256k1; do openssl ecparam -name $curve -genkey -noout -out on-$curve.key; done
        openssl ecparam -name prime256v1 -param_enc explicit -genkey -noout -out on-explicit.key
        for curve in ed25519 ed448; do openssl genpkey -algorithm $curve -out on-$curve.key; done
        for key in on-secp384r1 on-secp521r1 on-secp256k1 on-explicit on-ed25519 on-ed448; do
            issue $key $key shop i1 $names
            cat $key.key >>$key.pem
        done
        issue server shop shop i1 $names -addext extendedKeyUsage=serverAuth -addext keyUsage=digitalSignature
        issue client shop shop i1 $names -addext extendedKeyUsage=clientAuth
        issue both shop shop i1 $names -addext extendedKeyUsage=serverAuth,clientAuth
        issue unsigning shop shop i1 $names -addext keyUsage=keyAgreement
        issue wild shop wild i1 -addext 'subjectAltName=DNS:*.example' -days 200
        openssl x509 -in by-i1.pem -outform der -out leaf.der
        openssl x509 -in i1.pem -outform der -out i1.der
        openssl pkey -in shop.key -outform der -out key.der
        cat i1.pem by-i1.pem >reversed.pem
        openssl crl2pkcs7 -nocrl -certfile reversed.pem -out text.p7b
        openssl crl2pkcs7 -nocrl -certfile reversed.pem -outform der -out binary.p7b
        openssl pkcs12 -export -in by-i1.pem -inkey shop.key -passout pass:secret -out shop.pfx
        openssl req -new -key shop.key -subj /CN=shop -out shop.csr
        openssl ec -in shop.key -aes128 -passout pass:secret -out locked.key
        : >index
        signer="-config own.cnf -cert i1.pem -keyfile i1.key"
        openssl ca $signer -gencrl -crl_lastupdate 20200101000000Z -crldays 1 -out older.crl
        openssl ca $signer -gencrl -crldays 1 -out first.crl
        openssl ca $signer -revoke client.pem
        openssl ca $signer -gencrl -crldays 9 -out second.crl
        openssl crl -in second.crl -outform der -out crl.der
        openssl ca -config own.cnf -cert rekeyed.pem -keyfile rekeyed.key -gencrl -crldays 9 -out rekeyed.crl
        # Two keys of one CA, whose clients have the same serial number. Both lists have that number.
        printf '[ca]\\ndefault_ca=c\\n[c]\\ndatabase=staff\\nserial=serial\\nnew_certs_dir=.\\ndefault_md=sha256\\nunique_subject=no\\n' >staff.cnf
        printf 'policy=p\\nx509_extensions=x\\n[p]\\ncommonName=supplied\\n[x]\\nbasicConstraints=CA:TRUE\\n' >>staff.cnf
        for own in old:2020 twin:2020 new:2021; do
            year=${own#*:} own=${own%:*}
            : >staff; echo 01 >serial
            openssl ecparam -name prime256v1 -genkey -noout -out $own.key
            openssl req -new -key $own.key -subj /CN=staff -out $own.csr
            staff="openssl ca -batch -notext -config staff.cnf -keyfile $own.key"
            $staff -selfsign -in $own.csr -startdate ${year}0101000000Z -days 90 -out $own.pem
            issue by-$own shop shop $own $names -set_serial 1000
            $staff -cert $own.pem -gencrl -crldays 9 -out $own-empty.crl
            $staff -cert $own.pem -revoke by-$own.pem
            $staff -cert $own.pem -gencrl -crldays 9 -out $own.crl
        done
        """

    private init() throws {
        let files = try ScratchFiles()
        let made = try files.run(Self.script)
        try #require(made.status == 0, "\(made.output)")
        var contents: [String: [UInt8]] = [:]
        for name in try FileManager.default.contentsOfDirectory(atPath: files.folder.path) {
            contents[name] = Array(try Data(contentsOf: URL(filePath: files.path(name))))
        }
        self.contents = contents
    }

    /// The files `a b c`, joined. The default suffix is `.pem`.
    func bytes(_ names: String) throws -> [UInt8] {
        try names.split(separator: " ").flatMap { try #require(contents[String($0)] ?? contents["\($0).pem"]) }
    }

    func text(_ names: String) throws -> String { String(decoding: try bytes(names), as: UTF8.self) }

    func certificate(_ names: String) throws -> TLSCertificate {
        try TLSCertificate("site", pem: bytes("\(names) \(names.contains("rsa") ? "rsa" : "shop").key"))
    }
}

@Suite struct CertificateDeliveryTests {
    private let files: Hierarchy
    /// The certificates with a brief life have expired by then.
    private let now = Int(System.wallMilliseconds() / 1_000) + 7 * 86_400

    init() throws { files = try Hierarchy.shared.get() }

    // MARK: forms

    @Test func textAsItArrives() throws {
        let text = try files.text("by-i1 i1 shop.key")
        let forms = [
            "joined": text.replacing("-----\n-----", with: "----------"),
            "indented": "  " + text.replacing("\n", with: "\n \t"),
            "CRLF": text.replacing("\n", with: "\r\n"),
            "CR": text.replacing("\n", with: "\r"),
            "double-spaced": text.replacing("\n", with: "\n\n"),
            "one line": text.replacing("\n", with: " "),
            "byte-order marks": text.replacing("-----BEGIN", with: "\u{feff}-----BEGIN"),
            "no-break spaces": text.replacing("\n", with: "\u{a0}\n\u{a0}"),
            "comments": "0 Grüße\n  -----BEGIN CERTIFICATE----- starts a block\n\(text)Regards\n",
        ]
        let expected = try files.certificate("by-i1 i1")
        for (form, text) in forms { #expect(try TLSCertificate(form, pem: Array(text.utf8)) == expected, "\(form)") }
        let utf16: [UInt8] = [0xff, 0xfe] + text.utf8.flatMap { [$0, 0] }
        #expect(try TLSCertificate("UTF-16", pem: utf16) == expected)
    }

    @Test(arguments: ["leaf.der i1.der", "leaf.der i1", "by-i1 i1.der", "text.p7b", "binary.p7b", "by-i1 by-i1 i1"])
    func otherFormats(names: String) throws {
        #expect(try files.certificate(names) == files.certificate("by-i1 i1"))
    }

    @Test func aBinaryKeyAndABundleFromWindows() throws {
        let key = try PEMFile("key", bytes: files.bytes("key.der")).privateKey()
        #expect(try key?.bytes == files.certificate("self").key.bytes)
        let text = try files.text("text.p7b shop.key").replacing("PKCS7", with: "CERTIFICATE")
        #expect(try TLSCertificate("site", pem: Array(text.utf8)) == files.certificate("by-i1 i1"))
    }

    @Test func theChainIsSentInOrder() throws {
        let subjects = try files.certificate("root i1 by-deep deep").issuers.map(\.subject)
        #expect(subjects == ["CN=deep", "CN=i1", "CN=root"])
    }

    @Test(arguments: [
        ("shop.pfx", "openssl pkcs12 -in site -nodes -out site.pem"), ("shop.csr shop.key", "signing request"),
        ("self locked.key", "has a passphrase"),
    ])
    func refusalsNameTheCause(names: String, cause: String) throws {
        let bytes = try files.bytes(names)
        let error = #expect(throws: TLSError.self) { try TLSCertificate("site", pem: bytes) }
        #expect(error?.description.contains(cause) == true, "\(String(describing: error))")
    }

    @Test func aCAThatIsCommentedOutIsNotTrusted() throws {
        let text = try "#" + files.text("other") + files.text("root")
        #expect(try CABundle("ca", pem: Array(text.utf8)) == CABundle("ca", pem: files.bytes("root")))
    }

    // MARK: renewals

    /// The flaw that keeps `fresh` from replacing `former`.
    private func regression(_ former: String, _ fresh: String, isServer: Bool = true) throws -> String? {
        try files.certificate(fresh).regression(from: files.certificate(former), now: now, isServer: isServer)
    }

    /// Public and private CAs, old and new intermediates, with the root, cross-signed, self-signed, another key type.
    private static let working = [
        "public-i1 i1", "public-i2 i2", "public-i1 i1 root", "public-i1 i1 cross", "public-i1 i1-brief i1",
        "public-rekeyed rekeyed", "public-deep deep i1", "public-i2 i1 i2", "public-root root", "by-i1 i1", "by-i2 i2",
        "by-root", "by-root root", "by-other", "self", "by-rsa i1", "server i1", "both i1", "on-secp384r1 i1",
        "on-secp521r1 i1", "origin",
    ]

    @Test func everyWorkingCertificateReplacesEveryOther() throws {
        let all = try Self.working.map { (name: $0, certificate: try files.certificate($0)) }
        for fresh in all {
            #expect(
                fresh.certificate.objection(now: now) == nil && fresh.certificate.chainWarning == nil, "\(fresh.name)")
            for former in all {
                let flaw = fresh.certificate.regression(from: former.certificate, now: now)
                #expect(flaw == nil, "\(fresh.name) after \(former.name)")
            }
        }
    }

    @Test(arguments: [
        ("public-i2 i1", "lacks the certificate's issuer (CN=i2)"), ("by-i2 i1 root", "lacks the certificate's issuer"),
        ("public-rekeyed i1", "lacks the certificate's issuer"), ("by-deep i1", "lacks the certificate's issuer"),
        ("public-i2", "intermediate certificates are missing"), ("by-i1", "intermediate certificates are missing"),
        ("by-i1 i1-brief", "intermediate certificate expired"), ("client i1", "lacks serverAuth"),
        ("unsigning i1", "lacks digitalSignature"), ("on-secp256k1 i1", "unusual curve"),
        ("on-explicit i1", "explicit curve parameters"),
    ])
    func aFaultyOneReplacesNoWorkingOne(fresh: String, flaw: String) throws {
        #expect(try regression("public-i1 i1", fresh)?.contains(flaw) == true)
        // Peers that accept the flaw today will accept it tomorrow.
        #expect(try regression(fresh, fresh) == nil)
        #expect(try regression(fresh, "public-i1 i1") == nil)
    }

    @Test(
        arguments: [
            ("by-i1 i1", "by-i2", "lacks the certificate's issuer (CN=i2)"), ("by-deep deep i1", "by-i1", "(CN=i1)"),
            ("by-i1 i1", "by-other", "(CN=other)"), ("by-i1 i1", "self", "self-signed"),
            ("by-root", "self", "self-signed"), ("public-i1 i1", "origin", "(CN=other)"),
            ("self", "linked", "(CN=other)"), ("self", "origin", nil), ("linked", "linked", nil),
            ("by-i1 i1", "by-i2 i2", nil), ("by-i1 i1", "by-root", nil), ("by-i1 i1", "by-other other", nil),
            ("by-root root", "by-other", nil), ("by-root", "by-other", nil), ("self", "self", nil),
            ("self", "by-root", nil),
            ("by-i1 i1-brief", "self", nil),
            ("by-i1 i1", "on-ed25519 i1", "browsers reject"), ("by-rsa i1", "on-ed448 i1", "browsers reject"),
            ("on-ed25519 i1", "on-ed448 i1", nil), ("on-ed25519 i1", "by-i1 i1", nil), ("by-i1 i1", "by-rsa i1", nil),
        ] as [(String, String, String?)])
    func anotherRootOrKeyTypeIsDoubted(former: String, fresh: String, reason: String?) throws {
        let doubt = try files.certificate(fresh).doubt(replacing: files.certificate(former), now: now)
        guard let reason else { return #expect(doubt == nil) }
        #expect(doubt?.description.contains(reason) == true)
    }

    @Test func aRootThatPeersTrustNeedsNoChain() throws {
        #expect(try regression("public-root root", "public-root") == nil)
        #expect(try regression("by-i1 i1", "by-root i1") == nil)
    }

    @Test func aClientCertificateNeedsItsPurpose() throws {
        #expect(try regression("both i1", "server i1", isServer: false)?.contains("lacks clientAuth") == true)
        for fresh in ["client i1", "by-i1 i1"] { #expect(try regression("both i1", fresh, isServer: false) == nil) }
    }

    @Test func aPrivateRootsCertificateNeedsOnlyConsent() throws {
        let linked = try files.certificate("linked")
        #expect(try regression("public-i1 i1", "linked") == nil && linked.objection(now: now) == nil)
        #expect(linked.chainWarning?.contains("unless peers trust it directly") == true)
    }

    /// The certificates of a frontend, and those that clients get before and after the brief ones expire.
    @Test(arguments: [
        ("brief by-i1", "brief", "by-i1"), ("by-i1 brief", "by-i1", "by-i1"), ("brief wild", "brief", "wild"),
        ("brief-rsa by-i1", "brief-rsa by-i1", "by-i1"), ("brief by-rsa", "brief by-rsa", "by-rsa"),
        ("brief wild by-i1", "brief", "by-i1"), ("brief by-rsa wild", "brief by-rsa", "by-rsa wild"),
        ("by-rsa wild", "by-rsa", "by-rsa"), ("brief brief-rsa", "brief brief-rsa", "brief brief-rsa"),
    ])
    func aValidCertificateTakesOver(all: String, before: String, after: String) throws {
        func list(_ names: String) throws -> [TLSCertificate] {
            try names.split(separator: " ").map { try files.certificate(String($0)) }
        }
        let certificates = try list(all)
        let schedule = CertificateSchedule(certificates)
        #expect(try schedule.served(for: "shop.example", at: now) == list(after))
        let phase = schedule.phases(of: schedule.candidates(for: "shop.example")).last { $0.from <= now }
        #expect(try phase?.group.map { certificates[$0] } == list(after))
        let choice = CertificateChoice(TLSServerSettings(certificates: certificates))
        let chosen = try #require(choice.choose(name: "shop.example", address: nil))
        #expect(try choice.names.choices[chosen.choice].map { certificates[$0] } == list(before))
    }

    // MARK: revocation lists

    @Test(arguments: ["second.crl", "crl.der", "first.crl second.crl"]) func revocationLists(lists: String) throws {
        let bundle = try CABundle("ca", pem: files.bytes("root i1 \(lists)"))
        func isRevoked(_ name: String) throws -> Bool {
            let certificate = try files.certificate(name)
            return withExtendedLifetime(certificate) {
                bundle.revocationLists.contains { $0.revokes(certificate.own.pointer) }
            }
        }
        #expect(try isRevoked("client") && !isRevoked("both"))
        #expect(try CABundle("ca", pem: Array((bundle.pem + bundle.revocationPEM).utf8)) == bundle)
        #expect(bundle.revocationProblems(now: now) == [])
        #expect(bundle.revocationProblems(now: now + 3 * 86_400).first?.contains("list of CN=i1 expired") == true)
    }

    @Test func aListIsReadInEveryUsualForm() throws {
        let text = try files.text("second.crl")
        let bare = text.split(separator: "\n").dropFirst().dropLast().joined(separator: "\n")
        let forms: [String: [UInt8]] = [
            "another label": Array(text.replacing("X509 CRL", with: "CERTIFICATE REVOCATION LIST").utf8),
            "a short label": Array(text.replacing("X509 CRL", with: "CRL").utf8),
            "bare Base64": Array(bare.utf8),
            "one line of Base64": Array(bare.replacing("\n", with: "").utf8),
            "Base64 of PEM": Array(Data(text.utf8).base64EncodedString().utf8),
            "UTF-16LE": [0xff, 0xfe] + text.utf8.flatMap { [$0, 0] },
            "UTF-16BE": [0xfe, 0xff] + text.utf8.flatMap { [0, $0] },
        ]
        let expected = try CABundle("ca", pem: files.bytes("root i1 second.crl"))
        for (form, bytes) in forms {
            #expect(try CABundle("ca", pem: files.bytes("root i1") + bytes) == expected, "\(form)")
            #expect(
                try CABundle("ca", pem: files.bytes("root") + bytes + [10] + files.bytes("i1")) == expected, "\(form)")
        }
    }

    @Test(arguments: [
        ("<html><body>404</body></html>", true), ("\r\n<!DOCTYPE html>\r\n<p>Sign in", true), ("  <h1>Gone</h1>", true),
        ("\u{feff}<?xml version=\"1.0\"?>", true), ("{\n  \"error\": 404\n}", true),
        ("X509v3 extensions:\n    <EMPTY>\n", false), ("Bag Attributes: <No Attributes>\n", false),
        ("# <ann@example.com>\n", false),
    ])
    func anErrorPageIsDamage(text: String, isDamage: Bool) throws {
        for names in ["root", "root i1 second.crl"] {
            let bundle = try CABundle("ca", pem: files.bytes(names) + Array(text.utf8))
            #expect((bundle.damage?.contains("failed download") == true) == isDamage)
        }
    }

    @Test func contentWithoutEffectIsNamed() throws {
        let other = try files.text("other")
        let cases = [
            ("<html><body>404</body></html>", "failed download"), ("\u{1f}\u{8b}\u{8}", "binary data"),
            (try "# end" + files.text("second.crl"), "BEGIN line is altered"),
            (other.replacing("CERTIFICATE", with: "REVOKED"), "the label \"REVOKED\""),
            (other.split(separator: "\n").dropFirst().joined(separator: "\n"), "Base64 text"),
        ]
        for (text, named) in cases {
            let bundle = try CABundle("ca", pem: files.bytes("root") + Array(text.utf8))
            #expect(bundle.fingerprints.count == 1 && bundle.revocationProblems(now: now).count == 1, "\(named)")
            #expect(bundle.revocationProblems(now: now).first?.contains(named) == true, "\(named)")
        }
        let commented = try "subject=CN = root\nBag Attributes\n" + files.text("root shop.key") + "#" + other
        #expect(try CABundle("ca", pem: Array(commented.utf8)).revocationProblems(now: now) == [])
    }

    @Test func listsAreToldApartByTheirCAsKey() throws {
        let former = try CABundle("ca", pem: files.bytes("i1 rekeyed first.crl rekeyed.crl"))
        #expect(former.revocationProblems(now: now).count == 1)
        for (names, kept) in [
            ("i1 rekeyed rekeyed.crl", ["CN=i1"]), ("i1 rekeyed second.crl", ["CN=i1"]),
            ("rekeyed i1 rekeyed.crl second.crl", []), ("rekeyed rekeyed.crl", []), ("i1-brief rekeyed.crl", ["CN=i1"]),
        ] {
            var fresh = try CABundle("ca", pem: files.bytes(names))
            #expect(fresh.keepRevocationLists(of: former) == kept, "\(names)")
        }
    }

    @Test(arguments: [
        ("old new old.crl", ["old"]), ("old new old.crl new-empty.crl", ["old"]),
        ("old new old-empty.crl new.crl", ["old", "new"]), ("old twin old.crl twin-empty.crl", ["old"]),
        ("old twin old.crl", ["old", "twin"]), ("new old.crl", ["new"]),
    ])
    func aListRevokesNothingOfItsCAsNextKey(names: String, revoked: [String]) throws {
        let revocations = try CABundle("ca", pem: files.bytes(names)).revocations
        let found = try names.split(separator: " ").filter { !$0.hasSuffix(".crl") }.filter { issuer in
            let certificate = try files.certificate("by-\(issuer)")
            return withExtendedLifetime(certificate) { revocations.contains { $0.contains(certificate.own.pointer) } }
        }
        #expect(found.map { String($0) } == revoked)
    }

    @Test func aDamagedListIsNeverIgnored() throws {
        #expect(try CABundle("ca", pem: Array(files.bytes("i1 crl.der").dropLast(9))).damage != nil)
        let truncated = Array(try files.bytes("i1 second.crl").dropLast(40))
        #expect(throws: TLSError.self) { try CABundle("ca", pem: truncated) }
    }

    @Test func aLostListIsKeptUnlessItsCAIsGone() throws {
        let former = try CABundle("ca", pem: files.bytes("root i1 first.crl"))
        for (names, kept) in [
            ("root i1", ["CN=i1"]), ("root i1 older.crl", ["CN=i1"]), ("root i1 first.crl", []),
            ("root i1 second.crl", []), ("root i2", []),
        ] {
            var fresh = try CABundle("ca", pem: files.bytes(names))
            #expect(fresh.keepRevocationLists(of: former) == kept)
        }
    }
}
