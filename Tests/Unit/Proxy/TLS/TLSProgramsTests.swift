// TLSProgramsTests: other people's programs (openssl, curl, Python) at the other end of a connection.

import Foundation
import Glibc
import Testing

@testable import CommonTestSupport
@testable import Proxy

@Suite struct TLSProgramsTests {
    private let files: ScratchFiles
    private let port: UInt16
    private let server: TestServer

    init() throws {
        files = try ScratchFiles()
        _ = try files.write("ca.pem", TestCertificates.shared().text("ca.pem"))
        let tls = try TLSPair.server {
            $0.protocols = ["http/1.1"]
            $0.tickets = TLSTicketRing()
        }
        server = try TestServer { wire, _, _ in try Self.serve(tls, wire.descriptor) }
        port = server.port
    }

    private static func awaitBytes(_ descriptor: Int32) {
        var entry = pollfd(fd: descriptor, events: Int16(POLLIN), revents: 0)
        _ = uninterrupted { poll(&entry, 1, Int32(waitMsMax)) }
    }

    /// Completes the handshake, or returns why it failed.
    private static func shake(_ session: TLSSession, _ descriptor: Int32) -> TLSFailure? {
        while true {
            switch session.handshake() {
            case .complete: return nil
            case .pending: awaitBytes(descriptor)
            case .failed(let failure): return failure
            }
        }
    }

    /// Reads to the stream's end, or until it has this at its end.
    private static func read(_ session: TLSSession, _ descriptor: Int32, until end: String? = nil) -> String? {
        var text = ""
        while true {
            if let end, text.hasSuffix(end) { return text }
            let piece = session.receive()
            switch piece.transfer {
            case .moved: text += piece.text
            case .wouldBlock: awaitBytes(descriptor)
            case .ended: return end == nil ? text : nil
            case .failed: return nil
            }
        }
    }

    /// Answers one request with what is known of its connection.
    private static func serve(_ server: TLSServer, _ descriptor: Int32) throws {
        _ = fcntl(descriptor, F_SETFL, O_NONBLOCK)
        let session = try #require(server.open(descriptor))
        defer { session.free() }
        guard shake(session, descriptor) == nil, read(session, descriptor, until: "\r\n\r\n") != nil else { return }
        let facts =
            "\(session.version) \(session.cipher) \(session.serverName ?? "-") \(session.applicationProtocol ?? "-") "
            + (session.isResumed ? "resumed" : "new")
        #expect(
            session.send("HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: \(facts.count)\r\n\r\n\(facts)")
                != .wouldBlock)
        session.endWriting()
        System.shutdownWrite(descriptor)
        // Until the client has gone: an unread close_notify would make a reset of the close.
        _ = read(session, descriptor)
    }

    private func openssl(_ options: String, name: String = "shop.example") throws -> String {
        try files.run(
            "printf 'GET / HTTP/1.0\\r\\n\\r\\n' | timeout 30 openssl s_client -connect 127.0.0.1:\(port) -servername \(name) "
                + "-CAfile ca.pem -verify_return_error -ign_eof \(options)"
        ).output
    }

    @Test func openSSL() throws {
        let old = try openssl("-tls1_2 -alpn h2,http/1.1")
        #expect(old.contains("TLSv1.2 ECDHE-ECDSA-AES128-GCM-SHA256 shop.example http/1.1 new"), "\(old)")
        #expect(old.contains("Verify return code: 0 (ok)"))
        #expect(old.contains("Secure Renegotiation IS supported") && old.contains("Compression: NONE"))
        for version in ["-tls1_2", "-tls1_3"] {
            let first = try openssl("\(version) -sess_out session.pem")
            #expect(first.contains(" - new"), "\(first)")
            #expect(try openssl("\(version) -sess_in session.pem").contains(" - resumed"))
        }
    }

    @Test func unknownNamesOldVersionsAndWeakCiphersAreRefused() throws {
        #expect(try openssl("", name: "other.example").contains("unrecognized name"))
        #expect(try openssl("-tls1_1 -cipher DEFAULT@SECLEVEL=0").contains("alert protocol version"))
        for cipher in ["ECDHE-ECDSA-AES128-SHA256", "AES128-GCM-SHA256", "DHE-RSA-AES128-GCM-SHA256"]
        where try files.run("openssl ciphers \(cipher)").status == 0 {
            #expect(try openssl("-tls1_2 -cipher \(cipher)").contains("alert handshake failure"), "\(cipher)")
        }
    }

    /// The other way round: its server, and our client.
    @Test(arguments: ["-tls1_2", "-tls1_3"]) func serverOfOpenSSL(version: String) throws {
        for name in ["shop.pem", "shop.key"] { _ = try files.write(name, TestCertificates.shared().text(name)) }
        let port = try freePort()
        let process = Process()
        process.executableURL = URL(filePath: "/usr/bin/env")
        process.arguments =
            [
                "openssl", "s_server", version, "-www", "-accept", "127.0.0.1:\(port)", "-cert", "shop.pem", "-key",
                "shop.key",
            ]
        process.currentDirectoryURL = files.folder
        (process.standardInput, process.standardOutput) = (FileHandle.nullDevice, FileHandle.nullDevice)
        process.standardError = FileHandle.nullDevice
        try process.run()
        defer {
            // A test's thread may block the gentler signals, and its children inherit that.
            kill(process.processIdentifier, SIGKILL)
            process.waitUntilExit()
        }
        let client = try TLSPair.client()
        for isResumed in [false, true, true] {
            var connected: Wire?
            #expect(
                eventually {
                    connected = try? Wire(port: port)
                    return connected != nil
                })
            let descriptor = try #require(connected).descriptor
            _ = fcntl(descriptor, F_SETFL, O_NONBLOCK)
            let session = try #require(client.open(descriptor))
            defer { session.free() }
            #expect(Self.shake(session, descriptor) == nil)
            #expect(session.isResumed == isResumed)
            #expect(session.send("GET / HTTP/1.0\r\n\r\n") == .moved(18))
            #expect(Self.read(session, descriptor)?.contains(isResumed ? "\nReused, TLSv1" : "\nNew, TLSv1") == true)
            withExtendedLifetime(connected) {}
        }
    }

    @Test(.needs("curl")) func curl() throws {
        let address = "https://shop.example:\(port)/"
        let got = try files.run(
            "curl --silent --show-error --max-time 30 --cacert ca.pem --resolve shop.example:\(port):127.0.0.1 \(address)"
        )
        #expect(got.output == "TLSv1.3 TLS_AES_128_GCM_SHA256 shop.example http/1.1 new")
    }

    @Test(.needs("python3")) func python() throws {
        _ = try files.write(
            "client.py",
            """
            import socket, ssl
            context = ssl.create_default_context(cafile="ca.pem")
            context.maximum_version = ssl.TLSVersion.TLSv1_2
            session = None
            for _ in range(2):
                with socket.create_connection(("127.0.0.1", \(port)), timeout=30) as plain:
                    with context.wrap_socket(plain, server_hostname="a.wild.example", session=session) as tls:
                        tls.sendall(b"GET / HTTP/1.0\\r\\n\\r\\n")
                        text = b""
                        while piece := tls.recv(4096):
                            text += piece
                        session = tls.session
                        print(text.decode().splitlines()[-1], tls.session_reused)
            """)
        let lines = try files.run("timeout 60 python3 client.py").output.split(separator: "\n")
        let facts = "TLSv1.2 ECDHE-ECDSA-AES128-GCM-SHA256 a.wild.example -"
        #expect(lines == ["\(facts) new False", "\(facts) resumed True"])
    }
}
