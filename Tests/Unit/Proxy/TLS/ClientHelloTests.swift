// ClientHelloTests: the name in a client's first bytes, however they come.

import Glibc
import Testing

@testable import Proxy

@Suite("ClientHello") struct ClientHelloTests {
    private enum Outcome: Equatable {
        case needMore(Int)
        case name([UInt8])
    }

    /// What OpenSSL sends first.
    private static func hello(to name: String) throws -> [UInt8] {
        let ends = try TLSPair.socketPair()
        defer { ends.forEach(System.close) }
        let session = try #require(TLSPair.client(to: name).open(ends[0]))
        defer { session.free() }
        #expect(session.handshake() == .pending)
        var bytes: [UInt8] = []
        #expect(System.read(ends[1], onto: &bytes, atMost: 65_536) != .wouldBlock)
        return bytes
    }

    /// Looks again whenever as many bytes are there as it wants.
    private static func read(_ bytes: [UInt8], byteByByte: Bool = false) -> Outcome {
        var needed = 1
        for count in byteByByte ? Array(1...bytes.count) : [bytes.count] where count >= needed {
            let part = Array(bytes.prefix(count))
            let hello = ClientHello(part.span)
            guard let more = hello.neededBytes else {
                return .name(hello.withName { name in name.indices.map { name[$0] } })
            }
            needed = more
        }
        return .needMore(needed)
    }

    private static func name(_ text: String) -> Outcome { .name(Array(text.utf8)) }

    @Test func names() throws {
        let bytes = try Self.hello(to: "Shop.Example")
        #expect(Self.read(bytes) == Self.name("shop.example"))
        #expect(Self.read(bytes, byteByByte: true) == Self.name("shop.example"))
        // Clients that go by an address name none.
        #expect(Self.read(try Self.hello(to: "127.0.0.1")) == .name([]))
    }

    /// RFC 8446, 5.1: a message may be divided into records anywhere.
    @Test(arguments: [1, 3, 20, 100, 200]) func fragments(size: Int) throws {
        let message = try Self.hello(to: "shop.example").dropFirst(5)
        var bytes: [UInt8] = []
        var rest = message
        while !rest.isEmpty {
            let piece = rest.prefix(size)
            bytes += [22, 3, 1, 0, UInt8(piece.count)] + piece
            rest = rest.dropFirst(size)
        }
        #expect(Self.read(bytes) == Self.name("shop.example"))
        #expect(Self.read(bytes, byteByByte: true) == Self.name("shop.example"))
    }

    /// What OpenSSL would make room for.
    @Test func announcedLength() {
        for size in [1, 2, 3, 4, 9] {
            let message: [UInt8] = [1, 2, 3, 4, 0xff, 0xff]
            let bytes = message.chunked(size).flatMap { piece -> [UInt8] in [22, 3, 1, 0, UInt8(piece.count)] + piece }
            for step in [1, 2, 7, 100] {
                var length = AnnouncedLength()
                for piece in bytes.chunked(step) { length.read(piece.span) }
                #expect(length.value == 0x02_0304)
            }
        }
    }

    @Test func invalidHellosYieldNoName() throws {
        for text in ["GET / HTTP/1.1\r\n", "SSH-2.0-x\r\n", "\u{16}\u{2}\0\0\u{1}"] {
            #expect(Self.read(Array(text.utf8), byteByByte: true) == .name([]), "\(text)")
        }
        // An alert, a record without content, one that is too long.
        for bytes: [UInt8] in [[21, 3, 3, 0, 2, 1, 0], [22, 3, 1, 0, 0], [22, 3, 1, 0xff, 0xff, 1]] {
            #expect(Self.read(bytes, byteByByte: true) == .name([]), "\(bytes)")
        }
        let hello = try Self.hello(to: "shop.example")
        #expect(Self.read(Array(hello.prefix(50))) == .needMore(hello.count))
        // Whatever is changed on the way, it ends with some answer.
        for index in hello.indices {
            var bytes = hello
            bytes[index] ^= 0xff
            _ = Self.read(bytes)
        }
    }
}

extension [UInt8] {
    /// In pieces of so many bytes; the last one may have fewer.
    fileprivate func chunked(_ size: Int) -> [[UInt8]] {
        stride(from: 0, to: count, by: size).map { Array(dropFirst($0).prefix(size)) }
    }
}
