// RelayedConnection: copies bytes between a node and a container. All connections read into one buffer, and a connection
// keeps only what its receiver couldn't take. It reads no more until that is sent.
// Unsafe code is allowed in this file (see TidyTests).

import NodeContainers
import Proxy

final class RelayedConnection {
    enum Progress { case waiting, busy, finished }

    /// Before `open`, each stage ends with a message of the `RelayHandshake`.
    enum Stage: Comparable { case accepted, connecting, answered, open }

    /// A socket with the bytes that are on their way to it.
    struct End {
        var channel: Channel
        fileprivate var unsent: [UInt8] = []
        /// It gets no more bytes.
        fileprivate var isComplete = false
    }

    /// Reads in each direction before other connections get their turn.
    private static let roundsMax = 8

    let port: UInt16
    let generation: UInt32
    var node: End
    var container = End(channel: .none)
    var handshake: RelayHandshake
    var stage = Stage.accepted
    /// It wasn't open at the previous sweep.
    var isLate = false
    var isQueued = false

    init(node: Int32, port: RelayPort, generation: UInt32) {
        (self.node, handshake) = (End(channel: Channel(node)), RelayHandshake(port.key))
        (self.port, self.generation) = (port.number, generation)
    }

    func pump(through buffer: inout [UInt8]) -> Progress {
        buffer.withUnsafeMutableBytes { buffer in
            let request = Self.copy(from: &node.channel, to: &container, buffer)
            let response = request == .finished ? request : Self.copy(from: &container.channel, to: &node, buffer)
            if response == .finished || node.isComplete && container.isComplete { return .finished }
            return request == .busy ? .busy : response
        }
    }

    /// - Returns: `finished` if the source has been reset.
    private static func copy(from source: inout Channel, to end: inout End, _ buffer: UnsafeMutableRawBufferPointer)
        -> Progress
    {
        if !end.unsent.isEmpty, end.channel.isWritable {
            let count = end.unsent.withUnsafeBytes { send($0, to: &end.channel, &end.isComplete) }
            end.unsent.removeFirst(count)
        }
        for _ in 0..<roundsMax {
            guard end.unsent.isEmpty, !end.isComplete, source.isReadable else { return .waiting }
            switch source.receive(into: buffer) {
            case .moved(let count):
                let bytes = UnsafeRawBufferPointer(rebasing: buffer[..<count])
                let sent = send(bytes, to: &end.channel, &end.isComplete)
                if sent < count { end.unsent.append(contentsOf: UnsafeRawBufferPointer(rebasing: bytes[sent...])) }
            case .wouldBlock: break
            case .ended:
                end.channel.endSending()
                end.isComplete = true
            case .failed:
                end.channel.resetOnClose()
                return .finished
            }
        }
        return .busy
    }

    /// After a failure the other direction continues: a server may respond and close before it has read an upload.
    /// - Returns: the number of bytes that needn't be kept.
    private static func send(_ bytes: UnsafeRawBufferPointer, to channel: inout Channel, _ isComplete: inout Bool)
        -> Int
    {
        switch channel.send(bytes) {
        case .moved(let count): return count
        case .wouldBlock: return 0
        case .ended, .failed:
            isComplete = true
            return bytes.count
        }
    }
}
