// HandshakeTests: only fresh messages with the right key pass between a node and a relay.

import Glibc
import Proxy
import Testing

@Suite struct HandshakeTests {
    /// The number of messages that pass.
    /// - Parameter carry: gets each message with its number, and returns what arrives.
    private func passed(relayKey: UInt64 = 1, _ carry: (Int, [UInt8]) -> [UInt8]) -> Int {
        var pair: [Int32] = [-1, -1]
        socketpair(AF_UNIX, Int32(SOCK_STREAM.rawValue | SOCK_NONBLOCK.rawValue), 0, &pair)
        defer { for descriptor in pair { close(descriptor) } }
        var (near, far) = (Channel(pair[0]), Channel(pair[1]))
        var sides = [1, relayKey].map { RelayHandshake(RelayKey(high: 0, low: $0)) }
        for number in 0..<3 {
            var message: [UInt8] = []
            _ = (sides[number % 2].send(on: &near), far.receive(onto: &message, atMost: 64))
            _ = far.send(carry(number, message), from: 0)
            if sides[1 - number % 2].receive(on: &near) != .passed { return number }
        }
        return 3
    }

    @Test func forgedAndReplayedMessagesFail() {
        var recorded: [[UInt8]] = []
        let genuine = passed {
            recorded.append($1)
            return $1
        }
        let counts = [
            genuine, passed(relayKey: 2) { $1 }, passed { Array($1.dropLast()) }, passed { $0 == 1 ? recorded[1] : $1 },
            passed { $0 == 2 ? recorded[2] : $1 },
        ]
        #expect(counts == [3, 0, 0, 1, 2])
    }
}
