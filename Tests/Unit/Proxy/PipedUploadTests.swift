// PipedUploadTests: long request bodies, whose content passes through pipes.

import Glibc
import Testing

@testable import Proxy

@Suite("Piped uploads") struct PipedUploadTests {
    private static let content = ForwardingTests.pattern(3 << 20)
    private static let byLength =
        Array("POST / HTTP/1.1\r\nHost: a\r\nContent-Length: \(content.count)\r\n\r\n".utf8) + content
    private static let chunked: [UInt8] = {
        var text = Array("POST / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n".utf8)
        var rest = content[...]
        for length in [900_000, 1, 700_000, 70_000, 16_384, content.count] {
            let chunk = rest.prefix(length)
            text += Array("\(String(chunk.count, radix: 16));x\r\n".utf8) + chunk + [13, 10]
            rest = rest.dropFirst(length)
        }
        return text + Array("0\r\n\r\n".utf8)
    }()

    /// Records each request that arrives whole.
    private func server() throws -> TestServer {
        try TestServer { wire, _, log in
            while true {
                log.record(try wire.readMessage())
                try wire.send("HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")
            }
        }
    }

    @Test(arguments: [false, true]) func aBodyArrivesWholeAndEndsWhereTheNextRequestBegins(isChunked: Bool) throws {
        let server = try server()
        let plane = try TestPlane([server.route])
        let wire = try plane.connect()
        let upload = isChunked ? Self.chunked : Self.byLength
        try wire.send(upload + upload)
        for _ in 0..<2 { #expect(try wire.readMessage().status == 200) }
        #expect(server.requests.map { $0.body == Self.content } == [true, true] && server.connections == 1)
        #expect(plane.metrics { $0[.idle] == 1 }[.bytesIn] == 2 * upload.count)
    }

    @Test func anUrgentByteIsSkipped() throws {
        let server = try server()
        let plane = try TestPlane([server.route])
        let wire = try plane.connect()
        try wire.send(Array(Self.byLength.prefix(1 << 20)))
        #expect(plane.metrics { $0[.bytesIn] == 1 << 20 }[.bytesIn] == 1 << 20)
        #expect(send(wire.descriptor, "!", 1, Int32(MSG_OOB)) == 1)
        try wire.send(Array(Self.byLength.dropFirst(1 << 20)))
        #expect(try wire.readMessage().status == 200)
        #expect(server.requests.map { $0.body == Self.content } == [true])
    }

    @Test func theLimitOnBodiesCountsPipedContent() throws {
        let server = try server()
        let plane = try TestPlane([server.route]) { $0.limits.requestBodyBytesMax = UInt64(Self.content.count - 1) }
        let wire = try plane.connect()
        try wire.send(Self.chunked)
        #expect(try wire.readMessage().status == 413)
        #expect(server.requests.isEmpty)
    }

    @Test func aCutBodyIsNoRequestAndLeavesNothingForTheNext() throws {
        let server = try server()
        let plane = try TestPlane([server.route])
        let cut = try plane.connect()
        try cut.send(Array(Self.byLength.dropLast(100_000)))
        cut.shutdownWrite()
        #expect(plane.metrics { $0[.aborted] == 1 }[.aborted] == 1)
        let wire = try plane.connect()
        try wire.send(Self.byLength)
        #expect(try wire.readMessage().status == 200)
        #expect(server.requests.map { $0.body == Self.content } == [true])
    }

    @Test func aServerMayRefuseInTheMiddle() throws {
        let server = try TestServer { wire, _, _ in
            _ = try wire.readHead()
            _ = try wire.read(1 << 20)
            try wire.send("HTTP/1.1 507 Insufficient Storage\r\nContent-Length: 0\r\n\r\n")
        }
        let plane = try TestPlane([server.route])
        let wire = try plane.connect()
        try wire.send(Self.byLength)
        #expect(try wire.readMessage().status == 507)
    }
}
