// RelayHandshake: a node and a Docker host's relay prove to each other that they have a port's key, before any other byte.
//
//   node ── 0 ──▶ relay     the relay may connect to the container
//        ◀── 1 ──           it has connected, so the node may send its request
//        ── 2 ──▶           message 0 wasn't replayed, so the relay may forward
//
// A message has two little-endian words: a nonce, and the keyed hash of its number, the previous nonce and its own.
// Unsafe code is allowed in this file (see TidyTests).

public struct RelayHandshake: BitwiseCopyable {
    public enum Progress { case pending, passed, failed }

    private typealias Message = (nonce: UInt64, tag: UInt64)

    private let hash: SipHash
    private var nonce: UInt64 = 0
    /// Of the next message.
    private var number: UInt8 = 0

    public init(_ key: RelayKey) { hash = SipHash(key0: key.high, key1: key.low) }

    /// The node's side. Call it for each event of a connected socket, for as long as it is pending.
    mutating func advance(on channel: inout Channel) -> Progress {
        if number == 0 { return send(on: &channel) ? .pending : .failed }
        let progress = receive(on: &channel)
        return progress != .passed || send(on: &channel) ? progress : .failed
    }

    /// A message always fits into the send buffer of a new socket, and into one segment.
    public mutating func send(on channel: inout Channel) -> Bool {
        let fresh = UInt64.random(in: 0...(.max))
        let message: Message = (fresh.littleEndian, nextTag(for: fresh).littleEndian)
        return withUnsafeBytes(of: message) { channel.send($0) == .moved($0.count) }
    }

    public mutating func receive(on channel: inout Channel) -> Progress {
        var message: Message = (0, 0)
        switch withUnsafeMutableBytes(of: &message, { channel.receive(into: $0) }) {
        case .wouldBlock: return .pending
        case .moved(MemoryLayout<Message>.size):
            return nextTag(for: UInt64(littleEndian: message.nonce)).littleEndian == message.tag ? .passed : .failed
        default: return .failed
        }
    }

    private mutating func nextTag(for fresh: UInt64) -> UInt64 {
        defer { (nonce, number) = (fresh, number &+ 1) }
        return hash.hash(UInt64(truncatingIfNeeded: number), nonce, fresh)
    }
}
