// TLSFrontendTests: frontends whose clients speak TLS, with curl as the client.

import Foundation
import Testing

@testable import Proxy

@Suite("Clients over TLS") struct TLSFrontendTests {
    private let files: ScratchFiles

    init() throws {
        files = try ScratchFiles()
        _ = try files.write("ca.pem", TestCertificates.shared().text("ca.pem"))
    }

    private static func plane(
        _ server: TestServer, adjust: (inout FrontendSettings) -> Void = { _ in }
    ) throws -> TestPlane {
        let certificates = try TestCertificates.shared()
        var tls = TLSServerSettings(certificates: [certificates.shop, certificates.shopRSA, certificates.blog])
        tls.tickets = TLSTicketRing()
        return try TestPlane([server.route]) {
            $0.frontends[0].tls = tls
            adjust(&$0.frontends[0])
        }
    }

    private func curl(_ plane: TestPlane, _ options: String, name: String = "shop.example") throws -> String {
        try files.run(
            "curl --silent --show-error --max-time 60 --cacert ca.pem --resolve \(name):\(plane.port):127.0.0.1 "
                + options.replacing("URL", with: "https://\(name):\(plane.port)")
        ).output
    }

    /// Says how many bytes came over which scheme, and as many of its own as the path says.
    private static func counting() throws -> TestServer {
        try TestServer.answering { request in
            let path = request.startLine.split(separator: " ")[1]
            let size = Int(path.dropFirst()) ?? 0
            let text =
                "\(request.body.count) \(request["x-forwarded-proto"].first ?? "-")\n"
                + String(repeating: "x", count: size)
            return "HTTP/1.1 200 OK\r\nContent-Length: \(text.utf8.count)\r\n\r\n\(text)"
        }
    }

    @Test(arguments: ["--tlsv1.2 --tls-max 1.2", "--tlsv1.3"]) func requests(version: String) throws {
        let server = try Self.counting()
        let plane = try Self.plane(server)
        // Two on one connection, then a large answer, then a large request.
        #expect(try curl(plane, "\(version) URL/ URL/") == "0 https\n0 https\n")
        #expect(try curl(plane, "\(version) URL/3000000 | tail -c 3000000 | tr -d x | wc -c").hasPrefix("0"))
        #expect(try curl(plane, "\(version) URL/3000000 | wc -c").contains("3000008"))
        let upload = "head -c 2000000 /dev/zero > zeros; "
        try files.run(upload)
        #expect(try curl(plane, "\(version) --data-binary @zeros URL/") == "2000000 https\n")
        #expect(plane.metrics { $0[.connections] == 0 }[.connections] == 0)
    }

    @Test func eachNameHasItsCertificate() throws {
        let server = try Self.counting()
        let plane = try Self.plane(server)
        #expect(try curl(plane, "URL/", name: "blog.example") == "0 https\n")
        #expect(try curl(plane, "URL/", name: "a.wild.example") == "0 https\n")
        #expect(try curl(plane, "URL/", name: "other.example").contains("curl: ("))
    }

    @Test func clearTextIsRefused() throws {
        let server = try Self.counting()
        let plane = try Self.plane(server)
        let wire = try plane.connect()
        try wire.send("GET / HTTP/1.1\r\nHost: a\r\n\r\n")
        #expect(throws: WireFailure.self) { try wire.readMessage() }
        #expect(plane.metrics { $0[.refused] == 1 }[.refused] == 1)
    }

    /// Bytes that are forwarded as they come: the server sees clear text.
    @Test func connections() throws {
        let server = try Self.counting()
        let plane = try Self.plane(server) { $0.mode = .tcp }
        #expect(try curl(plane, "URL/") == "0 -\n")
        #expect(try curl(plane, "URL/3000000 | wc -c").contains("3000004"))
    }

    @Test("servers learn who showed a certificate, and nobody can pretend") func clientCertificates() throws {
        let server = try TestServer.answering { request in
            let text = (request["x-client-cert-subject"] + request["x-client-cert-fingerprint"]).joined(separator: " ")
            return "HTTP/1.1 200 OK\r\nContent-Length: \(text.utf8.count)\r\n\r\n\(text)"
        }
        let certificates = try TestCertificates.shared()
        for name in ["alice.pem", "alice.key"] { _ = try files.write(name, certificates.text(name)) }
        let asking = try Self.plane(server) { $0.tls?.clientCertificates = .optional(certificates.authority) }
        let forged =
            "-H 'X-Client-Cert-Subject: CN=eve' -H 'X_Client_Cert-Subject: CN=eve' -H 'X-Client-Cert-Fingerprint: 00'"
        let alice = "CN=alice,O=Example \(certificates.alice.fingerprint)"
        // Twice on one connection.
        #expect(try curl(asking, "--cert alice.pem --key alice.key \(forged) URL/ URL/") == alice + alice)
        #expect(try curl(asking, "\(forged) URL/") == "")
        #expect(try curl(Self.plane(server), "\(forged) URL/") == "")
        let plain = try TestPlane([server.route])
        let wire = try plain.connect()
        try wire.send("GET / HTTP/1.1\r\nHost: a\r\nX-Client-Cert-Subject: CN=eve\r\n\r\n")
        #expect(try wire.readMessage().text == "")
        let demanding = try Self.plane(server) { $0.tls?.clientCertificates = .required(certificates.authority) }
        #expect(try curl(demanding, "URL/").contains("curl: ("))
        #expect(try curl(demanding, "--cert alice.pem --key alice.key URL/") == alice)
    }

    @Test func theLogHasVersionCipherAndName() throws {
        let server = try Self.counting()
        let log = files.path("access.log")
        let certificates = try TestCertificates.shared()
        let plane = try TestPlane([server.route]) {
            $0.frontends[0].tls = TLSServerSettings(certificates: [certificates.shop])
            $0.accessLog = AccessLogSettings(target: .file(log))
        }
        _ = try curl(plane, "--tlsv1.2 --tls-max 1.2 URL/a%22b")
        #expect(eventually { (try? files.read("access.log"))?.contains("\n") == true })
        let line = try files.read("access.log")
        let tls = #""tls":{"version":"TLSv1.2","cipher":"ECDHE-ECDSA-AES128-GCM-SHA256","name":"shop.example"}"#
        #expect(line.contains(#""target":"/a%22b","version":"1.1","status":200,"# + tls), "\(line)")
    }
}
