// HTTP2FloodTests: a peer's use of memory and CPU is bounded. Each limit closes the connection or applies backpressure.

import Testing

@testable import Proxy

@Suite("HTTP/2: floods") struct HTTP2FloodTests {
    /// Returns how many rounds of frames it takes to end the connection.
    private func flood(_ most: Int, _ peer: FramePeer, _ frames: (UInt32) -> [TestFrame]) -> Int {
        for count in 0..<most {
            peer.send(bytes: frames(UInt32(count)).flatMap(\.bytes))
            _ = peer.receive()
            if peer.session.fault != nil { return count }
        }
        return most
    }

    @Test func rapidReset() {
        let peer = FramePeer()
        let count = flood(10_000, peer) { [.headers(2 * $0 + 1, TestFrame.get), .reset(2 * $0 + 1)] }
        #expect(count == HTTP2Limits.resetsMax && peer.faults == [.resets])
    }

    /// CVE-2025-8671. The age of the stream doesn't matter, because no ordinary client sends these frames.
    @Test(arguments: 0..<6, [UInt64(0), HTTP2Limits.rapidMs])
    func provokedResets(way: Int, delayMs: UInt64) {
        func provocation(_ stream: UInt32) -> TestFrame {
            switch way {
            case 0: .window(stream, 0x7fff_ffff)
            case 1: .window(stream, 0)
            case 2: .data(stream, "late")
            case 3: .headers(stream, TestFrame.get)
            case 4: TestFrame(kind: 2, stream: stream, payload: [0, 0, UInt8(stream >> 8), UInt8(stream & 255), 1])
            default: TestFrame(kind: 2, stream: stream, payload: [0])
            }
        }
        let peer = FramePeer()
        for batch in 0..<UInt32(10) {
            let streams = (0..<UInt32(50)).map { 100 * batch + 2 * $0 + 1 }
            for stream in streams { peer.send(.headers(stream, TestFrame.get)) }
            peer.nowMs += delayMs
            for stream in streams { peer.send(provocation(stream)) }
        }
        #expect(peer.session.fault == .resets)
    }

    /// A browser that leaves a page cancels its requests. The budget refills over time.
    @Test func honestResets() {
        let peer = FramePeer()
        let count = flood(2_000, peer) {
            peer.nowMs += 1_000 / UInt64(HTTP2Limits.resetsPerSecond)
            return [.headers(2 * $0 + 1, TestFrame.get), .reset(2 * $0 + 1)]
        }
        #expect(count == 2_000 && peer.faults.isEmpty)
    }

    /// A hundred calls a second, each of which its client gives up after 200 ms.
    @Test func lateResets() {
        let peer = FramePeer()
        let count = flood(2_000, peer) {
            peer.nowMs += 10
            let call = TestFrame.headers(2 * $0 + 1, TestFrame.get)
            return $0 < 20 ? [call] : [call, TestFrame.reset(2 * $0 - 39)]
        }
        #expect(count == 2_000 && peer.faults.isEmpty)
    }

    @Test(arguments: [
        TestFrame.ping(), .settings(), TestFrame(kind: 2, stream: 9, payload: [0, 0, 0, 1, 1]), .window(0, 1),
        TestFrame(kind: 0x55),
    ])
    func framesWithoutPurpose(_ frame: TestFrame) {
        let peer = FramePeer()
        let count = flood(10_000, peer) { _ in [frame] }
        #expect(count < HTTP2Limits.controlFramesMax + 10 && peer.faults == [.controlFrames])
    }

    @Test func emptyData() {
        let peer = FramePeer()
        peer.send(.headers(1, TestFrame.post, ends: false))
        #expect(flood(10_000, peer) { _ in [.data(1)] } < HTTP2Limits.controlFramesMax + 10)
        #expect(peer.faults == [.controlFrames])
    }

    @Test func continuations() {
        let peer = FramePeer()
        peer.send(.headers(1, TestFrame.get, flags: 0))
        let count = flood(100, peer) { _ in [TestFrame(kind: 9, stream: 1)] }
        #expect(count == HTTP2Limits.continuationsMax && peer.faults == [.continuations])
    }

    @Test func hugeHeaders() {
        let peer = FramePeer()
        let field = [("x-long", String(repeating: "x", count: 12_000))]
        peer.send(.headers(1, TestFrame.get + field, flags: 0))
        let more = TestFrame(kind: 9, stream: 1, payload: TestFrame.block(field))
        #expect(flood(100, peer) { _ in [more] } < 6)
        #expect(peer.faults == [.headBytes])
    }

    @Test func streamsAtATime() {
        let peer = FramePeer()
        for number in 0..<UInt32(HTTP2Limits.streamsMax + 5) { peer.send(.headers(2 * number + 1, TestFrame.get)) }
        #expect(peer.streams.count == HTTP2Limits.streamsMax)
        #expect(peer.faults == [HTTP2Fault](repeating: .streamCount, count: 5))
        #expect(peer.receive().suffix(5).allSatisfy { $0.kind == 3 && $0.payload == [0, 0, 0, 7] })
        peer.close()
        peer.send(.headers(999, TestFrame.get))
        #expect(peer.streams.count == HTTP2Limits.streamsMax)
    }

    /// Unread data is bounded by the window, and blocks no other stream.
    @Test func unreadData() {
        let peer = FramePeer()
        peer.send(.headers(1, TestFrame.post, ends: false), .headers(3, TestFrame.post, ends: false))
        _ = peer.text(1)
        let piece = String(repeating: "x", count: 16_000)
        for _ in 0..<4 { peer.send(.data(1, piece)) }
        #expect(peer.faults.isEmpty)
        peer.send(.data(3, "more", ends: true))
        #expect(peer.text(1) == "4\r\nmore\r\n0\r\n\r\n")
        peer.send(.data(1, piece))
        #expect(peer.faults == [.streamWindow])
    }

    /// A flood of 1xx responses to a stalled client fails only that request.
    @Test func interimResponses() {
        let peer = FramePeer(isServer: false)
        _ = peer.session.open()?.send(Array("GET / HTTP/1.1\r\nHost: a\r\n\r\n".utf8))
        let early = TestFrame.headers(
            1, [(":status", "103"), ("link", String(repeating: "x", count: 8_000))], ends: false)
        var count = 0
        while peer.faults.isEmpty, count < 1_000 {
            peer.send(early)
            count += 1
        }
        #expect(peer.faults == [.interims] && count < 12 && peer.session.fault == nil)
    }

    /// A peer that reads nothing is not read either.
    @Test func unreadAnswers() {
        let peer = FramePeer()
        var count = 0
        while !peer.session.isCongested, count < 1_000_000, peer.session.fault == nil {
            peer.nowMs += 10
            peer.send(.ping())
            count += 1
        }
        #expect(peer.session.isCongested && peer.session.output.count < 2 * HTTP2Limits.outputBytesLast)
    }
}
