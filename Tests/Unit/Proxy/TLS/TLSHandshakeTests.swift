// TLSHandshakeTests: who gets which certificate, what both sides know afterwards, and every refusal with its reason.

import COpenSSL
import Glibc
import Testing

@testable import Proxy

extension TLSSession {
    /// Changes an OpenSSL object by one of its control numbers, to be a peer that Triad wouldn't be.
    func set(_ command: Int32, _ number: Int = 0, _ text: String? = nil) {
        if let text {
            text.withCString { _ = SSL_ctrl(ssl, command, number, UnsafeMutableRawPointer(mutating: $0)) }
        } else {
            _ = SSL_ctrl(ssl, command, number, nil)
        }
    }
}

@Suite struct TLSHandshakeTests {
    private static let signatures: Int32 = 98  // SSL_CTRL_SET_SIGALGS_LIST

    @Test(arguments: [TLSVersion.v12, .v13]) func facts(version: TLSVersion) throws {
        let pair = try TLSPair(
            client: { $0.protocols = ["h2", "http/1.1"] }, server: { $0.protocols = ["http/1.1", "h2"] })
        hold(pair.client, to: version)
        _ = try pair.shaken()
        for end in [pair.client, pair.server] {
            #expect(end.version == version)
            #expect(end.cipher == (version == .v13 ? "TLS_AES_128_GCM_SHA256" : "ECDHE-ECDSA-AES128-GCM-SHA256"))
            #expect(end.applicationProtocol == "http/1.1", "the server's order counts")
            #expect(!end.isResumed)
            #expect(end.failure == nil)
        }
        #expect(pair.server.serverName == "shop.example")
        #expect(pair.server.peer == nil)
        #expect(pair.client.peer?.fingerprint == (try TestCertificates.shared().shop.fingerprint))
        #expect(pair.pass("hello", from: pair.client, to: pair.server) == "hello")
        #expect(pair.pass("well", from: pair.server, to: pair.client) == "well")
    }

    @Test(
        arguments: [
            ("shop.example", "shop"), ("SHOP.example", "shop"), ("a.wild.example", "shop"), ("blog.example", "blog"),
            ("other.example", nil), ("wild.example", nil), ("a.b.wild.example", nil),
        ]) func certificatesByName(name: String, expected: String?) throws
    {
        let certificates = try TestCertificates.shared()
        let pair = try TLSPair(to: name)
        let ends = pair.shake()
        if let expected {
            let certificate = expected == "shop" ? certificates.shop : certificates.blog
            #expect(ends.client == .complete && ends.server == .complete)
            #expect(pair.client.peer?.fingerprint == certificate.fingerprint)
        } else {
            #expect(ends.server == .failed(.unknownName))
            #expect(ends.client == .failed(.refusedByPeer(alert: SSL_AD_UNRECOGNIZED_NAME)))
            #expect(pair.server.failure?.label == "unknown-name")
        }
    }

    @Test("clients that name no host get the first certificate, unless the site refuses them") func withoutAName()
        throws
    {
        let certificates = try TestCertificates.shared()
        for first in [nil, "blog.example"] {
            let pair = try TLSPair(to: "127.0.0.1", client: { $0.trust = .anyone }, server: { $0.firstHost = first })
            _ = try pair.shaken()
            let expected = first == nil ? certificates.shop : certificates.blog
            #expect(pair.client.peer?.fingerprint == expected.fingerprint && pair.server.serverName == nil)
        }
        // Some say the address where a name belongs.
        let talkative = try TLSPair(to: "127.0.0.1", client: { $0.trust = .anyone })
        talkative.client.set(Int32(SSL_CTRL_SET_TLSEXT_HOSTNAME), 0, "192.0.2.7")
        _ = try talkative.shaken()
        #expect(talkative.client.peer?.fingerprint == certificates.shop.fingerprint)
        let strict = try TLSPair(
            to: "127.0.0.1", client: { $0.trust = .anyone }, server: { $0.refusesUnnamed = true })
        #expect(strict.shake().server == .failed(.unknownName))
    }

    @Test("a server's own name is sent as SNI, and its certificate must match") func ownName() throws {
        let server = try TLSPair.server()
        for (names, isGood) in [
            (ServerNames(host: "blog.example"), true), (ServerNames(host: "other.example"), false),
            (ServerNames(host: "other.example", certificate: "blog.example"), true),
        ] {
            let pair = try TLSPair(TLSPair.client { $0.name = nil }, server, names: names)
            let ends = pair.shake()
            #expect((ends.client == .complete) == isGood, "\(names): \(ends)")
            if isGood { #expect(pair.server.serverName == "blog.example") }
        }
    }

    @Test func defaultCertificate() throws {
        let certificates = try TestCertificates.shared()
        for name in ["127.0.0.1", "other.example"] {
            let pair = try TLSPair(
                to: name, client: { $0.trust = .anyone },
                server: {
                    $0.certificates = [certificates.blog]
                    $0.defaultCertificates = [certificates.shop]
                })
            _ = try pair.shaken()
            #expect(pair.client.peer?.fingerprint == certificates.shop.fingerprint)
            #expect(pair.server.serverName == (name == "other.example" ? name : nil))
        }
    }

    @Test(arguments: [TLSVersion.v12, .v13]) func twoKindsOfKeys(version: TLSVersion) throws {
        let certificates = try TestCertificates.shared()
        for (signatures, expected) in [
            ("ECDSA+SHA256:RSA-PSS+SHA256:RSA+SHA256", certificates.shop),
            ("RSA-PSS+SHA256:RSA+SHA256", certificates.shopRSA),
        ] {
            let pair = try TLSPair(server: { $0.certificates = [certificates.shop, certificates.shopRSA] })
            hold(pair.client, to: version)
            pair.client.set(Self.signatures, 0, signatures)
            _ = try pair.shaken()
            #expect(pair.client.peer?.fingerprint == expected.fingerprint)
        }
    }

    @Test func noCommonVersion() throws {
        let pair = try TLSPair(server: { $0.versionMin = .v13 })
        hold(pair.client, to: .v12)
        let ends = pair.shake()
        #expect(ends.server == .failed(.noCommonVersion))
        #expect(pair.server.failure?.description == "no common version of TLS")
        #expect(pair.client.failure?.description.contains("protocol version") == true)
    }

    @Test func noCommonCipher() throws {
        let certificates = try TestCertificates.shared()
        let pair = try TLSPair(server: { $0.certificates = [certificates.shopRSA] })
        pair.client.set(Self.signatures, 0, "ECDSA+SHA256")
        #expect(pair.shake().server == .failed(.noCommonCipher))
        #expect(TLSFailure.noCommonCipher.description.contains("key exchange group"))
    }

    @Test func noCommonProtocol() throws {
        let pair = try TLSPair(client: { $0.protocols = ["smtp"] }, server: { $0.protocols = ["http/1.1"] })
        #expect(pair.shake().server == .failed(.noCommonProtocol))
        let silent = try TLSPair(client: { $0.protocols = ["smtp"] }).shaken()
        #expect(silent.server.applicationProtocol == nil)
        let old = try TLSPair(server: { $0.protocols = ["http/1.1"] }).shaken()
        #expect(old.server.applicationProtocol == nil)
    }

    @Test(arguments: ["GET / HTTP/1.1\r\nHost: a\r\n\r\n", "SSH-2.0-OpenSSH_9.2\r\n", "CONNECT a:443 HTTP/1.1\r\n\r\n"])
    func notTLS(text: String) throws {
        let pair = try TLSPair()
        #expect(Array(text.utf8).withUnsafeBytes { System.write(pair.sockets[0], $0) } == .moved(text.utf8.count))
        #expect(pair.server.handshake() == .failed(.notTLS))
        #expect(pair.server.receive().transfer == .failed(EPROTO))
    }

    @Test func closedByThePeer() throws {
        let pair = try TLSPair()
        #expect(pair.server.handshake() == .pending)
        shutdown(pair.sockets[0], Int32(SHUT_WR))
        #expect(pair.server.handshake() == .failed(.closed))
    }

    /// Whatever the pieces are that it comes in.
    @Test(arguments: [1, 2, 7, 100]) func oversizedHello(piece: Int) throws {
        let pair = try TLSPair()
        let hello: [UInt8] = [22, 3, 1, 16, 0, 1, 2, 0, 0, 3, 3, 0, 0, 0]
        var outcome = TLSHandshake.pending
        for start in stride(from: 0, to: hello.count, by: piece) where outcome == .pending {
            let bytes = Array(hello[start...].prefix(piece))
            #expect(bytes.withUnsafeBytes { System.write(pair.sockets[0], $0) } == .moved(bytes.count))
            outcome = pair.server.handshake()
        }
        #expect(outcome == .failed(.excessive))
    }

    @Test func endlessHandshake() throws {
        let pair = try TLSPair()
        // A hello of 16,000 bytes, the first four together and each other one in a record of its own.
        var bytes: [UInt8] = [22, 3, 1, 0, 4, 1, 0, 0x3e, 0x80]
        var outcome = TLSHandshake.pending
        for _ in 0..<200 where outcome == .pending {
            for _ in 0..<80 { bytes += [22, 3, 1, 0, 1, 0] }
            #expect(bytes.withUnsafeBytes { System.write(pair.sockets[0], $0) } == .moved(bytes.count))
            outcome = pair.server.handshake()
            bytes = []
        }
        #expect(outcome == .failed(.excessive))
        #expect(pair.server.state.pointee.received > TLSLimits.handshakeBytesMax)
    }

    // MARK: certificates of clients

    @Test(arguments: [TLSVersion.v12, .v13]) func clientsWithCertificates(version: TLSVersion) throws {
        let certificates = try TestCertificates.shared()
        let pair = try TLSPair(
            client: { $0.certificate = certificates.alice },
            server: { $0.clientCertificates = .required(certificates.authority) })
        hold(pair.client, to: version)
        _ = try pair.shaken()
        #expect(pair.server.peer?.subject == "CN=alice,O=Example")
        #expect(pair.server.peer?.fingerprint == certificates.alice.fingerprint)
    }

    @Test func clientsWithoutCertificates() throws {
        let certificates = try TestCertificates.shared()
        let refused = try TLSPair(server: { $0.clientCertificates = .required(certificates.authority) })
        #expect(refused.shake().server == .failed(.noCertificate))
        let served = try TLSPair(server: { $0.clientCertificates = .optional(certificates.authority) }).shaken()
        #expect(served.server.peer == nil)
    }

    @Test func clientsWithAStrangersCertificate() throws {
        let certificates = try TestCertificates.shared()
        for asked in [
            TLSServerSettings.ClientCertificates.required(certificates.stranger), .optional(certificates.stranger),
        ] {
            let pair = try TLSPair(
                client: { $0.certificate = certificates.alice }, server: { $0.clientCertificates = asked })
            guard case .failed(.certificateRefused) = pair.shake().server else {
                Issue.record("\(String(describing: pair.server.failure))")
                continue
            }
            #expect(pair.server.failure?.description.contains("unable to get local issuer certificate") == true)
        }
    }

    // MARK: certificates of servers

    @Test func serversOfAStranger() throws {
        let certificates = try TestCertificates.shared()
        let pair = try TLSPair(client: { $0.trust = .bundle(certificates.stranger) })
        let ends = pair.shake()
        #expect(pair.client.failure?.label == "certificate")
        #expect(ends.client == pair.client.failure.map(TLSHandshake.failed))
        #expect(ends.server == .failed(.refusedByPeer(alert: 48)), "unknown_ca")
    }

    @Test func serversWithAnotherName() throws {
        let certificates = try TestCertificates.shared()
        func failure(_ name: String) throws -> String? {
            let pair = try TLSPair(to: name, server: { $0.defaultCertificates = [certificates.shop] })
            pair.shake()
            return pair.client.failure?.description
        }
        #expect(try failure("other.example")?.contains("hostname mismatch") == true)
        #expect(try failure("10.0.0.1")?.contains("IP address mismatch") == true)
        #expect(try failure("127.0.0.1") == nil)
        #expect(try failure("shop.example") == nil)
    }
}
