// ByteQueueTests: bytes on their way through HTTP/2.

import Testing

@testable import Proxy

@Suite struct ByteQueueTests {
    /// A stream's data may fill its window, which is the largest block to the byte.
    @Test func theLargestBlockIsFilled() {
        let store = BlockStore()
        defer { store.free() }
        var queue = ByteQueue()
        let piece = [UInt8](repeating: 7, count: 16_384)
        for _ in 0..<64 { queue.append(piece.span, piece.indices, store) }
        #expect(queue.count == 1 << 20)
        #expect(queue.bytes.allSatisfy { $0 == 7 })
        queue.free(store)
    }

    /// Whoever has a limit looks at it; the queue itself takes everything.
    @Test func moreThanTheLargestKeptBlock() {
        let store = BlockStore()
        defer { store.free() }
        var (queue, piece) = (ByteQueue(), [UInt8](repeating: 7, count: 700_000))
        for _ in 0..<5 { queue.append(piece.span, piece.indices, store) }
        queue.drop(3_000_000, store)
        queue.append(piece.span, piece.indices, store)
        #expect(queue.count == 1_200_000 && queue.bytes.allSatisfy { $0 == 7 })
        piece = [UInt8](repeating: 0, count: 2_000_000)
        #expect(piece.withUnsafeMutableBytes { queue.move(to: $0, atMost: .max, store) } == 1_200_000)
    }

    @Test func wordsAndFields() {
        let store = BlockStore()
        defer { store.free() }
        var queue = ByteQueue()
        let text = Array("name-value".utf8)
        queue.append(0x3231, count: 2, then: text.span, 5..<10, store)
        queue.append(field: text.span, name: 0..<4, value: 5..<10, store)
        #expect(String(decoding: queue.bytes, as: UTF8.self) == "12valuename: value\r\n")
        queue.free(store)
    }
}
