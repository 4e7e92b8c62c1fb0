// CheckResults: whether each of one node's last 32 health checks of one server has failed. Pure.
// "Servers that fail at random" in Daemon/Fitness/DESIGN.md explains the rule.

import Gossip

package struct CheckResults: Equatable, Sendable {
    /// A run of failures that is less likely than this has a cause in the node.
    private static let chanceMin = 0.0001

    /// The hash of the server's ID.
    package let server: UInt64
    /// As in `ProbeView.failureBits`.
    private let failures: UInt32
    /// As in `ProbeView.errorResponseBits`, for the last 31 checks: with one more, a full bulletin wouldn't fit a datagram.
    private let errorResponses: UInt32

    package init(server: UInt64, failureBits: UInt64, errorResponseBits: UInt64 = 0) {
        self.server = server
        failures = UInt32(truncatingIfNeeded: failureBits)
        errorResponses = UInt32(truncatingIfNeeded: errorResponseBits) & (.max >> 1)
    }

    /// Some checks have passed, and some have failed.
    package var isMixed: Bool { failures != 0 && failures != .max }

    /// Whether a node whose checks fail as often as those of `other` could have had this node's current run of failures.
    /// A server's error responses to `other` don't explain why this node gets no response at all.
    package func isChance(beside other: CheckResults) -> Bool {
        let areLastTwoUnanswered = unanswered.failures & 0b11 == 0b11
        return areLastTwoUnanswered ? unanswered.resembles(other.unanswered) : resembles(other)
    }

    /// The results if every response counted as a pass.
    private var unanswered: CheckResults {
        CheckResults(server: server, failureBits: UInt64(clamping: failures & ~errorResponses))
    }

    private func resembles(_ other: CheckResults) -> Bool {
        let isFarWorse = count > 2 &* other.count &+ 8
        guard isMixed, other.failureRate > 0, !isFarWorse else { return false }
        let run = (~failures).trailingZeroBitCount
        return repeatElement(other.failureRate, count: run).reduce(1, *) > Self.chanceMin
    }

    private var count: Int { failures.nonzeroBitCount }

    /// The number of unbroken series of failures.
    private var runs: Int { (failures & ~(failures << 1)).nonzeroBitCount }

    /// The last eight checks show a fault that has just begun. One or two earlier runs may be restarts of the server.
    private var failureRate: Double {
        let latest = Double(UInt8(truncatingIfNeeded: failures).nonzeroBitCount) / 8
        return runs > 2 ? max(latest, Double(count) / 32) : latest
    }

    var bytes: [UInt8] {
        var writer = ByteWriter()
        writer.fixed64(server)
        writer.varint(UInt64(clamping: errorResponses) << 32 | UInt64(clamping: failures))
        return writer.bytes
    }

    init(from reader: inout ByteReader) {
        let server = reader.fixed64()
        let bits = reader.varint()
        self.init(server: server, failureBits: bits, errorResponseBits: bits >> 32)
    }
}
