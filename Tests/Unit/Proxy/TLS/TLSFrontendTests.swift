// TLSFrontendTests: frontends whose clients speak TLS, with curl as the client.

import Foundation
import Testing

@testable import CommonTestSupport
@testable import Proxy

@Suite("Clients over TLS", .needs("curl")) struct TLSFrontendTests {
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

    @Test(arguments: ["GET", "OPTIONS"]) func plainHTTPGetsAnExplanation(method: String) throws {
        let server = try Self.counting()
        let plane = try Self.plane(server)
        let wire = try plane.connect()
        try wire.send("\(method) / HTTP/1.1\r\nHost: a\r\n\r\n")
        let response = try wire.readMessage()
        #expect(response.status == 400)
        #expect(response.text == "This port expects HTTPS. Write https:// before the address.\n")
        #expect(plane.metrics { $0[.refused] == 1 }[.refused] == 1)
    }

    @Test func aTCPFrontendSendsNoHTTP() throws {
        let server = try Self.counting()
        let plane = try Self.plane(server) { $0.mode = .tcp }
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

    @Test("servers learn the identity in a client certificate, and clients can't forge it") func clientCertificates()
        throws
    {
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

    @Test("servers get the whole certificate on request, and never a client's own header") func wholeCertificates()
        throws
    {
        let server = try TestServer.saying("good")
        let certificates = try TestCertificates.shared()
        for name in ["alice.pem", "alice.key"] { _ = try files.write(name, certificates.text(name)) }
        let plane = try Self.plane(server) {
            $0.tls?.clientCertificates = .optional(certificates.authority)
            $0.tls?.forwardsCertificate = true
            $0.tls?.protocols = ["h2", "http/1.1"]
            // Not even a trusted proxy may write it.
            $0.trustedProxies = [
                Network(SocketAddress(high: 0x7f00_0000 << 32, low: 0, port: 0, isIPv6: false), prefix: 8)
            ]
            $0.proxyFields = .others
        }
        let der = try files.run("openssl x509 -in alice.pem -outform DER | base64 -w0").output
        let forged = ["X-Client-Cert-Der: eve", "x_client_cert_der: eve", "X-Client-Cert.DER: eve"].map { "-H '\($0)'" }
        for version in ["--http1.1", "--http2"] {
            for (options, expected) in [("--cert alice.pem --key alice.key", [der]), ("", [])] {
                #expect(try curl(plane, "\(version) \(options) \(forged.joined(separator: " ")) URL/") == "good")
                let request = try #require(server.requests.last)
                #expect(request["x-client-cert-der"] == expected)
                #expect(request["x_client_cert_der"].isEmpty && request["x-client-cert.der"].isEmpty)
            }
        }
        let plain = try TestPlane([server.route])
        let wire = try plain.connect()
        try wire.send(
            "POST / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n0\r\nX_Client_Cert_Der: eve\r\n\r\n")
        #expect(try wire.readMessage().status == 400)
    }

    @Test("a v2-ssl header describes the session", arguments: FrontendSettings.Mode.allCases)
    func proxyHeader(mode: FrontendSettings.Mode) throws {
        // Responds with the extensions of the header.
        let server = try TestServer { wire, _, _ in
            let length = try wire.read(16).number(14, count: 2) ?? 0
            let text = try wire.read(length).dropFirst(12).hexadecimal()
            _ = try wire.readHead()
            try wire.send("HTTP/1.1 200 OK\r\nContent-Length: \(text.count)\r\n\r\n\(text)")
        }
        let certificates = try TestCertificates.shared()
        for name in ["alice.pem", "alice.key"] { _ = try files.write(name, certificates.text(name)) }
        func plane(isSecure: Bool) throws -> TestPlane {
            try TestPlane([server.route]) {
                $0.frontends[0].mode = mode
                $0.frontends[0].tls = isSecure ? TLSServerSettings(certificates: [certificates.shop]) : nil
                $0.frontends[0].tls?.clientCertificates = .optional(certificates.authority)
                $0.backends[0].sendProxy = .v2WithTLS
            }
        }
        func field(_ type: String, _ text: String) -> String {
            type + ([0, UInt8(text.count)] + text.utf8).hexadecimal()
        }
        let session = field("21", "TLSv1.3") + field("23", "TLS_AES_128_GCM_SHA256")
        let (secure, name) = (try plane(isSecure: true), field("02", "shop.example"))
        let options = "--tls13-ciphers TLS_AES_128_GCM_SHA256 URL/"
        #expect(try curl(secure, options) == "2000280100000001" + session + name)
        let certified = "2000300700000000" + session + field("22", "alice") + name
        #expect(try curl(secure, "--cert alice.pem --key alice.key \(options)") == certified)
        let clear = try plane(isSecure: false)
        #expect(try clear.get().text == "2000050000000001")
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
