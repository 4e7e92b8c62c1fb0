// LossMeter: the packet loss from one peer, over the peer's last ten reports of how many datagrams it has sent. Pure.

package struct LossMeter: Sendable, Equatable {
    package init() {}

    static let samplesMax = 11

    private struct Sample: Sendable, Equatable {
        var sent: UInt64
        var received: UInt64

        var deficit: Int { Int(clamping: sent) - Int(clamping: received) }
    }

    private var samples: [Sample] = []

    /// - Parameters:
    ///   - sent: the datagrams that the peer reports having sent to this node so far.
    ///   - received: the authentic datagrams received from the peer so far.
    package mutating func record(sent: UInt64, received: UInt64) {
        // The peer has restarted, which reset its counter.
        if let last = samples.last, sent < last.sent { samples = [] }
        samples.append(Sample(sent: sent, received: received))
        if samples.count > Self.samplesMax { samples.removeFirst() }
    }

    /// The datagrams between the last two reports; nil until there are two.
    package var latest: (sent: Int, received: Int)? {
        guard let last = samples.last, let before = samples.dropLast().last else { return nil }
        let sent = Int(clamping: last.sent - before.sent)
        // A datagram that overtakes a report lowers the deficit only for a moment, so only a new maximum is a loss.
        let lost = last.deficit - (samples.dropLast().map(\.deficit).max() ?? 0)
        return (sent, sent - min(sent, max(0, lost)))
    }

    /// The fraction of datagrams lost, 0 to 1; nil until it is known.
    package var loss: Double? {
        guard let first = samples.first, let last = samples.last, last.sent > first.sent else { return nil }
        return max(0, 1 - Double(last.received &- first.received) / Double(last.sent - first.sent))
    }
}
