// FrameStream: length-prefixed messages over a stream socket between two processes of a node. Both ends use it.

import Proxy

struct FrameStream {
    private static let frameBytesMax = 64 << 20
    /// The limit for one read, so that a long message doesn't delay the reader's other work.
    private static let readBytesMax = 16 << 10

    private let descriptor: Int32
    private var incoming = IncomingBytes()
    private var outgoing: [UInt8] = []
    private var sent = 0

    init(_ descriptor: Int32) { self.descriptor = descriptor }

    /// Everything has been written to the socket.
    var isIdle: Bool { outgoing.isEmpty }

    /// Sends a message, and buffers what doesn't fit into the socket. Call `flush` until `isIdle`.
    mutating func put(_ frame: [UInt8]) {
        outgoing.append(contentsOf: [24, 16, 8, 0].map { UInt8(truncatingIfNeeded: frame.count >> $0) })
        outgoing.append(contentsOf: frame)
        flush()
    }

    mutating func flush() {
        while sent < outgoing.count, case .moved(let count) = System.write(descriptor, outgoing, from: sent) {
            sent = sent +| count
        }
        if sent == outgoing.count { (outgoing, sent) = ([], 0) }
    }

    /// Reads once from the socket.
    /// - Returns: the messages that are complete now; nil when the peer has closed or sent an oversized frame.
    mutating func receive() -> [[UInt8]]? {
        var bytes: [UInt8] = []
        switch System.read(descriptor, onto: &bytes, atMost: Self.readBytesMax) {
        case .moved: incoming.append(bytes)
        case .wouldBlock: return []
        case .ended, .failed: return nil
        }
        var frames: [[UInt8]] = []
        while let count = incoming.rest.number(0, count: 4) {
            if count > Self.frameBytesMax { return nil }
            guard incoming.rest.count >= 4 +| count else { break }
            _ = incoming.take(4)
            frames.append(Array(incoming.take(count) ?? []))
        }
        return frames
    }
}
