// TLSCertificateTests: certificates and keys from files: what is read of them, and what is said of bad ones.

import Testing

@testable import Proxy

@Suite struct TLSCertificateTests {
    private let files: ScratchFiles
    private let certificates: TestCertificates

    init() throws {
        files = try ScratchFiles()
        certificates = try TestCertificates.shared()
    }

    /// Writes files with these contents and loads them.
    private func load(_ contents: String, key: String? = nil) throws -> TLSCertificate {
        let file = try files.write("site.pem", certificates.text(contents))
        let keyFile = try key.map { try files.write("site.key", certificates.text($0)) }
        return try TLSCertificate(file: file, keyFile: keyFile)
    }

    /// What is said, without the folder's name.
    private func problem(_ load: () throws -> Any) -> String {
        do {
            _ = try load()
            return "none"
        } catch {
            return "\(error)".split(separator: files.folder.path + "/").joined()
        }
    }

    @Test func facts() throws {
        let shop = try load("shop.pem", key: "shop.key")
        #expect(shop.names == ["shop.example", "*.wild.example", "127.0.0.1"])
        #expect(shop.keyKind == .ecdsa)
        #expect(certificates.shopRSA.keyKind == .rsa)
        #expect(shop.fingerprint.count == 64 && shop.fingerprint == certificates.shop.fingerprint)
        #expect(shop.validUntil - shop.validFrom == 30 * 86_400)
        let now = Int(System.wallMilliseconds() / 1_000)
        #expect(shop.validFrom <= now && now - shop.validFrom < 3_600)
    }

    @Test(arguments: ["shop.pem+ca.pem+shop.key", "shop.key+shop.pem+ca.pem", "ca.pem+shop.pem+shop.key"])
    func oneFile(contents: String) throws {
        let shop = try load(contents)
        #expect(shop.fingerprint == certificates.shop.fingerprint)
        #expect(shop.issuers.count == 1)
    }

    @Test func aKeyWithItsParameters() throws {
        #expect(certificates.texts["old-style.key"]?.contains("BEGIN EC PARAMETERS") == true)
        #expect(try load("old-style.pem+old-style.key").keyKind == .ecdsa)
    }

    @Test func badFiles() throws {
        let cases = [
            ("shop.pem", nil, "site.pem: there is no private key in it; add the key, or specify a separate key file"),
            ("shop.pem", "ca.pem", "site.key: there is no private key in it; specify the file that contains the key"),
            ("shop.key", nil, "site.pem: there is no certificate in it; "),
            (
                "shop.pem", "blog.key",
                "the key in site.key doesn't belong to the certificate in site.pem; use the key that the certificate was issued for"
            ),
            ("shop.pem+blog.key", nil, "the key in site.pem doesn't belong to the certificate in site.pem; "),
            ("shop.pem", "locked.key", "site.key: the key has a passphrase, "),
        ]
        for (contents, key, expected) in cases {
            let found = problem { try load(contents, key: key) }
            #expect(found.hasPrefix(expected), "\(contents): \(found)")
        }
    }

    @Test func damagedAndMissingFiles() throws {
        let text = try certificates.text("shop.pem")
        let damaged = try files.write("damaged.pem", text + text.replacing("MII", with: "MMM"))
        #expect(
            problem { try CABundle(file: damaged) }.hasPrefix("damaged.pem: certificate 2 in it is damaged ("))
        let key = try files.write(
            "damaged.key", certificates.text("shop.pem+shop.key").replacing("KEY-----\nM", with: "KEY-----\nA"))
        #expect(
            problem { try TLSCertificate(file: key) }
                == "damaged.key: the private key in it is damaged; copy the file again")
        #expect(
            problem { try CABundle(file: files.path("nothing.pem")) }
                == "can't read nothing.pem: No such file or directory; create the file on every node, or correct the path"
        )
        #expect(problem { try CABundle(file: files.folder.path) }.contains("Is a directory; specify a file instead"))
    }

    @Test func objections() throws {
        let shop = certificates.shop
        #expect(shop.objection(now: shop.validFrom) == nil)
        #expect(shop.objection(now: shop.validUntil - 1) == nil)
        #expect(shop.objection(now: shop.validUntil)?.contains("the certificate expired on 20") == true)
        #expect(shop.objection(now: shop.validFrom - 1)?.contains("the certificate is valid from 20") == true)
        let now = shop.validFrom + 60
        #expect(try load("old-style.pem+old-style.key").objection(now: now)?.contains("has no names") == true)
        #expect(try load("public.pem+public.key").objection(now: now)?.contains("fullchain.pem") == true)
        #expect(try load("public.pem+ca.pem+public.key").objection(now: now) == nil)
    }

    @Test func choices() {
        let names = CertificateNames(
            [
                (["a.example", "*.example"], .ecdsa), (["a.example"], .rsa), (["a.example"], .rsa),
                (["b.example"], .rsa),
            ],
            defaults: [])
        #expect(names.choice(for: "A.Example").map { names.choices[$0] } == [0, 1])
        #expect(names.choice(for: "c.example").map { names.choices[$0] } == [0])
        #expect(names.choice(for: "b.example").map { names.choices[$0] } == [3])
        for other in ["example", ".example", "c.d.example", "", nil] { #expect(names.choice(for: other) == nil) }
        #expect(names.choice(for: "b.example:8443") == names.choice(for: "b.example"))
        let addresses = CertificateNames([(["10.0.0.1"], .rsa), (["fd77::1"], .rsa)], defaults: [])
        #expect(addresses.choice(for: "10.0.0.1") == 1 && addresses.choice(for: "fd77::1") == 2)
        #expect(CertificateNames([], defaults: [7]).choice(for: "x") == 0)
        let nameless = CertificateNames([([], .rsa)], defaults: [])
        #expect(nameless.unnamed.map { nameless.choices[$0] } == [0] && nameless.choice(for: "x") == nil)
    }
}
