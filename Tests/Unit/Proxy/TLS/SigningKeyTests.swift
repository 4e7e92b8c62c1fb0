// SigningKeyTests: keys and other data generated for ACME, verified with `openssl`, and challenge responses.

import Testing

@testable import Proxy

@Suite("Keys that ask for certificates") struct SigningKeyTests {
    @Test func request() throws {
        let files = try ScratchFiles()
        let names = ["shop.example", "*.shop.example", String(repeating: "a", count: 60) + ".example"]
        _ = try files.write("r.pem", PEMText.write(try SigningKey().request(for: names), "CERTIFICATE REQUEST"))
        let text = try files.run("openssl req -in r.pem -verify -noout -text").output
        #expect(text.contains("verify OK"), "\(text)")
        #expect(text.contains(names.map { "DNS:\($0)" }.joined(separator: ", ")), "\(text)")
        _ = try files.write(
            "a.pem", PEMText.write(try SigningKey().request(for: ["192.0.2.7", "2001:db8::7"]), "CERTIFICATE REQUEST"))
        let addresses = try files.run("openssl req -in a.pem -noout -text").output
        #expect(addresses.contains("IP Address:192.0.2.7, IP Address:2001:DB8:0:0:0:0:0:7"), "\(addresses)")
    }

    @Test("CAs validate an IP address by its reverse lookup name (RFC 8738, 6)") func addresses() {
        #expect(TLSChallenges.serverName(of: "192.0.2.7") == "7.2.0.192.in-addr.arpa")
        #expect(TLSChallenges.serverName(of: "2001:db8::7").hasPrefix("7.0.0.0.0.0"))
        #expect(TLSChallenges.serverName(of: "2001:db8::7").hasSuffix(".8.b.d.0.1.0.0.2.ip6.arpa"))
        #expect(TLSChallenges.serverName(of: "shop.example") == "shop.example")
    }

    @Test("a key is unchanged after it is saved and loaded") func kept() throws {
        let key = try SigningKey()
        let again = try #require(SigningKey(key.bytes))
        #expect(again.coordinates.x == key.coordinates.x && again.coordinates.y == key.coordinates.y)
        #expect(SigningKey([1, 2, 3]) == nil && SigningKey([]) == nil)
        #expect(SigningKey(try TestCertificates.shared().shopRSA.key.bytes) == nil, "an RSA key")
    }

    @Test("a signature has two numbers of 32 bytes, however small they are") func signature() throws {
        let key = try SigningKey()
        for number in 0..<300 { #expect(try key.signature(of: [UInt8(number & 255)]).count == 64) }
        #expect(DER.numbers(ofSignature: [0x30, 6, 2, 1, 5, 2, 1, 7], size: 2) == [0, 5, 0, 7])
        #expect(DER.numbers(ofSignature: [0x30, 6, 2, 9, 5], size: 2) == nil)
    }

    @Test("a CA gets the challenge certificate, and clients get the site's") func challenge() throws {
        let challenges = TLSChallenges()
        let proof = try SigningKey().challenge(for: "shop.example", digest: [UInt8](repeating: 0xab, count: 32))
        challenges.replace(["shop.example": proof])
        func seen(_ name: String, _ protocols: [String]) throws -> (shown: String?, isChallenge: Bool, agreed: String?)
        {
            let pair = try TLSPair(
                to: name, client: { ($0.protocols, $0.trust) = (protocols, .anyone) },
                server: { ($0.challenges, $0.protocols) = (challenges, ["h2", "http/1.1"]) })
            pair.shake()
            return (pair.client.peer?.fingerprint, pair.server.isChallenge, pair.client.applicationProtocol)
        }
        let asked = try seen("shop.example", ["acme-tls/1"])
        #expect(asked.shown == proof.fingerprint && asked.isChallenge && asked.agreed == "acme-tls/1")
        let client = try seen("shop.example", ["h2", "http/1.1"])
        #expect(client.shown == (try TestCertificates.shared().shop.fingerprint) && !client.isChallenge)
        #expect(try seen("blog.example", ["acme-tls/1"]).shown == nil, "nobody ordered one for that name")
        // The proof is in a critical extension.
        let files = try ScratchFiles()
        _ = try files.write("c.pem", proof.pem)
        let text = try files.run("openssl x509 -in c.pem -noout -text").output
        #expect(text.contains("1.3.6.1.5.5.7.1.31: critical") || text.contains("acmeIdentifier: critical"), "\(text)")
    }

    @Test("a certificate's renewal identifier follows RFC 9773, 4.1") func renewalID() throws {
        let files = try ScratchFiles()
        let made = try files.run(
            """
            printf '[req]\\ndistinguished_name=n\\n[n]\\n[x]\\nauthorityKeyIdentifier=DER:30168014%s\\n' \
                69885b6b87464041e1b37b847ba0ae2cde01c8d4 >x.cnf
            openssl req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256 -keyout k.pem -subj /O=Test -config x.cnf \
                -extensions x -set_serial 0x87654321 -days 2 -out c.pem
            """)
        try #require(made.status == 0, "\(made.output)")
        let certificate = try TLSCertificate("test", pem: Array((files.read("c.pem") + files.read("k.pem")).utf8))
        #expect(certificate.renewalID == "aYhba4dGQEHhs3uEe6CuLN4ByNQ.AIdlQyE" && certificate.issuer == "Test")
        #expect(try TLSCertificate("again", pem: Array(certificate.pem.utf8)) == certificate)
    }

    @Test("sealed data opens only with the same key and context") func sealed() throws {
        let key = [UInt8](repeating: 3, count: SealedBytes.keyBytes)
        let sealed = try #require(SealedBytes.seal(Array("secret".utf8), key: key, context: [1]))
        #expect(SealedBytes.open(sealed, key: key, context: [1]) == Array("secret".utf8))
        #expect(SealedBytes.open(sealed, key: key, context: [2]) == nil && SealedBytes.open(sealed, key: key) == nil)
        #expect(SealedBytes.open(sealed, key: [UInt8](repeating: 4, count: 32), context: [1]) == nil)
        for position in sealed.indices {
            var damaged = sealed
            damaged[position] ^= 1
            #expect(SealedBytes.open(damaged, key: key, context: [1]) == nil)
        }
    }
}
