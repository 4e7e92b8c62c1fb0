// TLSRecordsTests: records that are sealed and opened here: the vectors of RFC 8448, and connections whose other end is OpenSSL's.

import COpenSSL
import Glibc
import Testing

@testable import Proxy

@Suite("Records of our own") struct TLSRecordsTests {
    private static func bytes(_ text: String) -> [UInt8] {
        let digits = text.filter { !$0.isWhitespace }
        return stride(from: 0, to: digits.count, by: 2).compactMap { place in
            UInt8(digits.dropFirst(place).prefix(2), radix: 16)
        }
    }

    private static func secret(_ text: String) -> TrafficKeys.Secret {
        var secret = TrafficKeys.Secret(repeating: 0)
        for (place, byte) in bytes(text).enumerated() { secret[place] = byte }
        return secret
    }

    /// RFC 8448, 3: what the client sends after its handshake.
    private static let clientSecret = "9e40646ce79a7f9dc05af8889bce6552 875afa0b06df0087f792ebb7c17504a5"
    private static let clientData = """
        17030300 43a23f70 54b62c94 d0affafe 8228ba55 cbefacea 42f914aa 66bcab3f 2b9819a8 a5b46b39 5bd54a9a 20441e2b
        62974e1f 5a6292a2 977014bd 1e3deae6 3aeebb21 694915e4
        """
    private static let clientEnd = "1703030013c9872760655666b74d7ff1153efd6db6d0b0e3"

    @Test func vectors() throws {
        let content = (0..<50).map { UInt8($0) }
        var sealing = TrafficKeys(Self.secret(Self.clientSecret))
        var opening = sealing
        var output = [UInt8](repeating: 0, count: 100)
        for (kind, content, expected) in [
            (RecordKind.data, content, Self.clientData), (.alert, [1, 0], Self.clientEnd),
        ] {
            let length = output.withUnsafeMutableBufferPointer { output in
                content.withUnsafeBytes { sealing.seal(kind.rawValue, $0, into: output.baseAddress!) }
            }
            #expect(Array(output[..<length]) == Self.bytes(expected))
            var record = Self.bytes(expected)
            let opened = record.withUnsafeMutableBufferPointer { record in
                opening.open(record).map { ($0.kind, Array($0.content)) }
            }
            #expect(opened?.0 == kind.rawValue && opened?.1 == content)
        }
        // A record is good once, and as it was.
        for place in [0, 4, 7, 71] {
            var record = Self.bytes(Self.clientData)
            record[place] ^= 1
            var keys = TrafficKeys(Self.secret(Self.clientSecret))
            #expect(record.withUnsafeMutableBufferPointer { keys.open($0) } == nil)
        }
        var again = Self.bytes(Self.clientData)
        #expect(again.withUnsafeMutableBufferPointer { opening.open($0) } == nil)
    }

    private static func pair(
        client: (inout TLSClientSettings) -> Void = { _ in }, server: (inout TLSServerSettings) -> Void = { _ in }
    ) throws -> TLSPair {
        let pair = try TLSPair(
            client: client,
            server: {
                $0.hasOwnRecords = true
                $0.tickets = TLSTicketRing()
                server(&$0)
            }
        ).shaken()
        pair.server.takeRecords()
        return pair
    }

    @Test func bothWays() throws {
        let pair = try Self.pair()
        #expect(pair.server.hasOwnRecords && pair.server.ssl == nil)
        #expect(pair.server.serverName == "shop.example" && pair.server.version == .v13)
        #expect(pair.server.cipher == pair.client.cipher && !pair.server.isResumed)
        for round in 0..<3 {
            #expect(pair.pass("question \(round)", from: pair.client, to: pair.server) == "question \(round)")
            #expect(pair.pass("answer \(round)", from: pair.server, to: pair.client) == "answer \(round)")
        }
        #expect(pair.server.receive().transfer == .wouldBlock && !pair.server.hasMore)
        pair.client.endWriting()
        #expect(pair.server.receive().transfer == .ended)
        #expect(pair.pass("the rest", from: pair.server, to: pair.client) == "the rest")
        pair.server.endWriting()
        #expect(pair.client.receive().transfer == .ended)
    }

    /// The client's last message of the handshake and its first data arrive together.
    @Test func dataWithTheHandshake() throws {
        let pair = try TLSPair(server: { $0.hasOwnRecords = true })
        while pair.client.handshake() != .complete { #expect(pair.server.handshake() == .pending) }
        #expect(pair.client.send("at once") == .moved(7) && pair.client.send(", and more") == .moved(10))
        #expect(pair.server.handshake() == .complete)
        pair.server.takeRecords()
        #expect(pair.server.hasOwnRecords && pair.server.receive().text == "at once, and more")
    }

    /// Another version or cipher: OpenSSL goes on, and nothing that came is lost.
    @Test func whatIsNotTakenOver() throws {
        let pair = try TLSPair(server: { $0.hasOwnRecords = true })
        hold(pair.client, to: .v12)
        while pair.client.handshake() != .complete { _ = pair.server.handshake() }
        #expect(pair.client.send("at once") == .moved(7))
        while pair.server.handshake() == .pending {}
        pair.server.takeRecords()
        #expect(!pair.server.hasOwnRecords && pair.server.receive().text == "at once")
        #expect(pair.pass("answer", from: pair.server, to: pair.client) == "answer")
    }

    /// RFC 6066, 4. The client refuses larger records than it asked for.
    @Test func negotiatedRecordSize() throws {
        let pair = try TLSPair(server: { $0.hasOwnRecords = true })
        let name = "SSL_set_tlsext_max_fragment_length"
        let symbol = try #require(dlsym(dlopen("libssl.so.3", RTLD_NOW), name))
        let limitTo512 = unsafeBitCast(symbol, to: (@convention(c) (OpaquePointer?, UInt8) -> Int32).self)
        #expect(limitTo512(pair.client.ssl, 1) == 1)
        _ = try pair.shaken()
        pair.server.takeRecords()
        let text = String(repeating: "x", count: 2_000)
        #expect(pair.pass(text, from: pair.server, to: pair.client) == text)
    }

    @Test(arguments: [1, 100, 20_000, 65_536], [1_000, 300_000]) func transfers(piece: Int, size: Int) throws {
        if piece == 1, size > 1_000 { return }
        let pair = try Self.pair()
        let bytes = (0..<size).map { UInt8(truncatingIfNeeded: $0 &* 31 >> 3) }
        for (sender, receiver) in [(pair.client, pair.server), (pair.server, pair.client)] {
            var (sent, received) = (0, [UInt8]())
            var rounds = 0
            while received.count < size, rounds < 100_000 {
                rounds += 1
                if sent < size {
                    let transfer = bytes[sent...].withUnsafeBytes { sender.send($0) }
                    if case .moved(let count) = transfer { sent += count }
                } else {
                    _ = sender.flush()
                }
                received += receiver.receive(atMost: piece).bytes
            }
            #expect(received == bytes, "\(received.count) of \(size) bytes")
        }
    }

    @Test func keysAreRenewed() throws {
        let pair = try Self.pair()
        for kind in [0, SSL_KEY_UPDATE_REQUESTED, SSL_KEY_UPDATE_REQUESTED] {
            #expect(SSL_key_update(pair.client.ssl, Int32(kind)) == 1)
            #expect(pair.pass("question", from: pair.client, to: pair.server) == "question")
            #expect(pair.pass("answer", from: pair.server, to: pair.client) == "answer")
        }
        // Not without end.
        var refusal: TLSFailure?
        for _ in 0..<100 where refusal == nil {
            _ = SSL_key_update(pair.client.ssl, Int32(SSL_KEY_UPDATE_REQUESTED))
            _ = pair.client.send("x")
            _ = pair.server.receive()
            refusal = pair.server.failure
        }
        #expect(refusal == .excessive)
    }

    @Test func aCutConnectionIsNoEnd() throws {
        let pair = try Self.pair()
        #expect(pair.client.send("part") == .moved(4))
        shutdown(pair.sockets[0], Int32(SHUT_RDWR))
        #expect(pair.server.receive().text == "part")
        #expect(pair.server.receive().transfer == .failed(ECONNRESET) && pair.server.failure == .truncated)
    }

    /// Whatever stands in the stream that the client didn't send: the connection ends, and the client is told.
    @Test func changedBytes() throws {
        var generator = SystemRandomNumberGenerator()
        for length in [0, 1, 5, 18, 100, 16_640, 20_000] {
            let pair = try Self.pair()
            var record: [UInt8] = [23, 3, 3, UInt8(length >> 8), UInt8(length & 0xff)]
            record += (0..<length).map { _ in UInt8.random(in: 0...255, using: &generator) }
            #expect(write(pair.sockets[0], record, record.count) == record.count)
            #expect(pair.server.receive().transfer == .failed(EPROTO), "\(length)")
            guard case .violated = pair.server.failure else {
                Issue.record("\(String(describing: pair.server.failure))")
                continue
            }
            guard case .failed = pair.client.receive().transfer, case .refusedByPeer = pair.client.failure else {
                Issue.record("the client wasn't told: \(String(describing: pair.client.failure))")
                continue
            }
        }
    }

    /// A client's records, sealed as it would: what comes of each.
    @Test(
        arguments: [
            ([23], [], nil), ([22], [24, 0], nil), ([21], [1, 90], nil), ([21], [1, 0], .ended),
            ([21], [2, 40], .refusedByPeer(alert: 40)), ([21], [1], .violated(alert: 50)),
            ([20], [1], .violated(alert: 10)), ([21], [], .violated(alert: 10)),
            ([23], [UInt8](repeating: 1, count: 16_385), .violated(alert: 22)),
            ([22], [4, 0, 0, 0], .violated(alert: 10)), ([22], [24, 0, 0, 1, 2], .violated(alert: 47)),
            ([22], [24, 0, 0, 1, 0, 24], .violated(alert: 10)), ([22, 23], [24, 0], .violated(alert: 10)),
        ] as [([UInt8], [UInt8], Said?)])
    func whatAClientMaySay(kinds: [UInt8], content: [UInt8], expected: Said?) throws {
        let pair = try Self.pair()
        var keys = try #require(pair.server.state.pointee.records?.pointee.keys?.opening)
        for kind in kinds {
            var record = [UInt8](repeating: 0, count: content.count + TrafficKeys.overhead)
            let length = record.withUnsafeMutableBufferPointer { record in
                content.withUnsafeBytes { keys.seal(kind, $0, into: record.baseAddress!) }
            }
            #expect(write(pair.sockets[0], record, length) == record.count)
        }
        let outcome = pair.server.receive().transfer
        switch expected {
        case nil: #expect(outcome == .wouldBlock)
        case .ended: #expect(outcome == .ended)
        case .violated(let alert): #expect(pair.server.failure == .violated(alert: alert), "\(outcome)")
        case .refusedByPeer(let alert): #expect(pair.server.failure == .refusedByPeer(alert: alert), "\(outcome)")
        }
    }

    /// OpenSSL explains a `TLSFailure`, and isn't there yet when arguments are described.
    enum Said: Sendable {
        case ended
        case violated(alert: Int)
        case refusedByPeer(alert: Int)
    }
}
