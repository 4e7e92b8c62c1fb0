// TLSTransferTests: TLS transfers with partial reads and writes, and connection shutdown.

import COpenSSL
import Glibc
import Testing

@testable import Proxy

@Suite struct TLSTransferTests {
    /// Bytes in which no range of 64 KB is like another.
    private static let pattern: [UInt8] = {
        var state: UInt32 = 7
        return (0..<500_000).map { _ in
            state = state &* 1_664_525 &+ 1_013_904_223
            return UInt8(state >> 24)
        }
    }()

    private static func setSendBuffer(_ socket: Int32, _ bytes: Int32) throws {
        try System.setOption(socket, SOL_SOCKET, SO_SNDBUF, bytes)
    }

    @Test func anEndBehindSessionTicketsIsReadAtOnce() throws {
        let pair = try TLSPair().shaken()
        System.shutdownWrite(pair.sockets[1])
        var channel = Channel(pair.sockets[0])
        channel.secure(by: pair.client)
        channel.update([.readable, .peerClosed])
        var bytes: [UInt8] = []
        #expect(channel.receive(onto: &bytes, atMost: 100) != .wouldBlock && bytes.isEmpty)
    }

    /// The reader's buffer is smaller than a record, or holds many; the socket takes a part of what it is offered.
    @Test(arguments: [TLSVersion.v12, .v13], [1_000, 16_384, 262_144]) func largeTransfer(
        version: TLSVersion, room: Int
    ) throws {
        let pair = try TLSPair()
        hold(pair.client, to: version)
        _ = try pair.shaken()
        try Self.setSendBuffer(pair.sockets[0], 20_000)
        let sent = Self.pattern
        var (offered, shortWrites, unsentMax) = (0, 0, 0)
        var received: [UInt8] = []
        received.reserveCapacity(sent.count)
        for _ in 0..<100_000 where received.count < sent.count {
            if offered < sent.count {
                let end = min(offered + 200_000, sent.count)
                switch sent[offered..<end].withUnsafeBytes({ pair.client.send($0) }) {
                case .moved(let count):
                    if count < end - offered { shortWrites += 1 }
                    #expect(count == end - offered || pair.client.hasUnsent, "a short write without a reason to wait")
                    offered += count
                case .wouldBlock: break
                case let other: Issue.record("\(other)")
                }
                unsentMax = max(unsentMax, pair.client.state.pointee.unsent.bytes.count)
            }
            repeat {
                let piece = pair.server.receive(atMost: room)
                if piece.transfer == .wouldBlock { break }
                received += piece.bytes
                if piece.bytes.isEmpty { Issue.record("\(piece.transfer)") }
            } while pair.server.hasMore
        }
        #expect(received == sent)
        #expect(offered == sent.count)
        #expect(shortWrites > 3)
        #expect(unsentMax > 0 && unsentMax < TLSLimits.sendBytesMax + 1_000)
    }

    @Test func aSlowReaderCostsOneRecord() throws {
        let pair = try TLSPair().shaken()
        try Self.setSendBuffer(pair.sockets[0], 5_000)
        let bytes = [UInt8](repeating: 1, count: 500_000)
        _ = bytes.withUnsafeBytes { pair.client.send($0) }
        #expect(pair.client.state.pointee.unsent.bytes.count > TLSLimits.recordBytesMax)
        while pair.client.hasUnsent {
            while pair.server.receive().transfer != .wouldBlock {}
            _ = pair.client.flush()
        }
        _ = bytes.withUnsafeBytes { pair.client.send($0) }
        #expect(pair.client.hasUnsent)
        #expect(pair.client.state.pointee.unsent.bytes.count < TLSLimits.recordBytesMax + 100)
        #expect(bytes.withUnsafeBytes { pair.client.send($0) } == .wouldBlock)
    }

    /// A worker must wait for the reactor exactly when a write is partial.
    @Test func theLastByteIsReportedWhenAllHasLeft() throws {
        let pair = try TLSPair().shaken()
        try Self.setSendBuffer(pair.sockets[0], 4_608)
        let text = String(repeating: "x", count: 30_000)
        #expect(pair.client.send(text) == .moved(29_999))
        #expect(pair.client.send("x") == .wouldBlock)
        var received = ""
        while received.count < 30_000 {
            let piece = pair.server.receive()
            if piece.transfer == .wouldBlock { _ = pair.client.flush() } else { received += piece.text }
        }
        #expect(!pair.client.hasUnsent)
        #expect(pair.client.send("xyz") == .moved(3))
        #expect(received + pair.server.receive().text == text + "yz")
    }

    @Test func manySmallRecords() throws {
        let pair = try TLSPair().shaken()
        try Self.setSendBuffer(pair.sockets[0], 1 << 20)
        for _ in 0..<300 { #expect(pair.client.send("a") == .moved(1)) }
        #expect(pair.server.receive().bytes.count == TLSLimits.recordsPerReceiveMax)
        #expect(pair.server.hasMore, "the reactor won't tell of what was read ahead")
        #expect(pair.server.receive().bytes.count == 300 - TLSLimits.recordsPerReceiveMax)
        #expect(!pair.server.hasMore)
        #expect(pair.server.receive().transfer == .wouldBlock)
    }

    @Test func dataThatComesWithTheHandshake() throws {
        let pair = try TLSPair()
        #expect(pair.client.handshake() == .pending)
        #expect(pair.server.handshake() == .pending)
        #expect(pair.client.handshake() == .complete)
        #expect(pair.client.send("at once") == .moved(7))
        #expect(pair.server.handshake() == .complete)
        #expect(pair.server.hasMore)
        #expect(pair.server.receive().text == "at once")
    }

    // MARK: ends

    @Test(arguments: [TLSVersion.v12, .v13]) func anEndInOrder(version: TLSVersion) throws {
        let pair = try TLSPair()
        hold(pair.client, to: version)
        _ = try pair.shaken()
        #expect(pair.client.send("last") == .moved(4))
        pair.client.endWriting()
        System.shutdownWrite(pair.sockets[0])
        #expect(pair.server.receive().text == "last")
        #expect(pair.server.hasMore)
        #expect(pair.server.receive().transfer == .ended)
        #expect(pair.server.receive().transfer == .ended)
        #expect(pair.server.failure == nil)
        // The other direction goes on.
        #expect(pair.pass("answer", from: pair.server, to: pair.client) == "answer")
    }

    @Test func aStreamThatWasCut() throws {
        let pair = try TLSPair().shaken()
        #expect(pair.client.send("last") == .moved(4))
        System.shutdownWrite(pair.sockets[0])
        #expect(pair.server.receive().text == "last")
        #expect(pair.server.receive().transfer == .failed(ECONNRESET))
        #expect(pair.server.failure == .truncated)
    }

    @Test func bytesThatWereChanged() throws {
        let pair = try TLSPair().shaken()
        let record: [UInt8] = [23, 3, 3, 0, 40] + [UInt8](repeating: 9, count: 40)
        #expect(record.withUnsafeBytes { System.write(pair.sockets[0], $0) } == .moved(45))
        #expect(pair.server.receive().transfer == .failed(EPROTO))
        #expect(pair.server.failure?.label == "other")
        #expect(pair.server.send("a") == .failed(EPROTO))
        #expect(pair.client.receive().transfer == .failed(EPROTO))
        #expect(pair.client.failure == .refusedByPeer(alert: 20), "bad_record_mac")
    }

    @Test func aPeerThatReadsNoMore() throws {
        let pair = try TLSPair().shaken()
        #expect(pair.server.send("too long") == .moved(8))
        shutdown(pair.sockets[1], Int32(SHUT_RDWR))
        #expect(pair.client.send("a") == .failed(EPIPE))
        #expect(pair.client.failure == .broken(EPIPE))
        #expect(pair.client.receive().text == "too long", "an early answer")
        pair.client.endWriting()
        #expect(!pair.client.hasUnsent)
    }

    // MARK: limits

    @Test func keyUpdates() throws {
        let pair = try TLSPair().shaken()
        for _ in 0..<10 {
            #expect(SSL_key_update(pair.client.ssl, Int32(SSL_KEY_UPDATE_REQUESTED)) == 1)
            #expect(pair.pass("new keys", from: pair.client, to: pair.server) == "new keys")
            #expect(pair.pass("here, too", from: pair.server, to: pair.client) == "here, too")
        }
        // Only the server is to object.
        pair.client.state.pointee.steps = -10_000
        for _ in 0..<500 {
            _ = SSL_key_update(pair.client.ssl, Int32(SSL_KEY_UPDATE_REQUESTED))
            _ = SSL_do_handshake(pair.client.ssl)
        }
        #expect(pair.client.send("a") == .moved(1))
        #expect(pair.server.receive().transfer == .failed(EPROTO))
        #expect(pair.server.failure == .excessive)
        #expect(pair.server.state.pointee.steps <= TLSLimits.stepsMax + 2, "one call stops in the middle")
    }
}
