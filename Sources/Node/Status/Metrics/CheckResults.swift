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

    package init(server: UInt64, failureBits: UInt64) {
        self.server = server
        failures = UInt32(truncatingIfNeeded: failureBits)
    }

    /// Some checks have passed, and some have failed.
    package var isMixed: Bool { failures != 0 && failures != .max }

    /// Whether a node whose checks fail as often as those of `other` could have had this node's current run of failures.
    package func isChance(beside other: CheckResults) -> Bool {
        guard isMixed, other.failureRate > 0, isIntermittent || other.isIntermittent else { return false }
        let run = (~failures).trailingZeroBitCount
        return repeatElement(other.failureRate, count: run).reduce(1, *) > Self.chanceMin
    }

    /// There are several runs of failures, unlike after one restart of the server.
    private var isIntermittent: Bool { (failures & ~(failures << 1)).nonzeroBitCount > 1 }

    /// The last eight checks show a fault that has just begun.
    private var failureRate: Double {
        let latest = Double(UInt8(truncatingIfNeeded: failures).nonzeroBitCount) / 8
        return isIntermittent ? max(latest, Double(failures.nonzeroBitCount) / 32) : latest
    }

    var bytes: [UInt8] {
        var writer = ByteWriter()
        writer.fixed64(server)
        writer.varint(UInt64(clamping: failures))
        return writer.bytes
    }

    init(from reader: inout ByteReader) { self.init(server: reader.fixed64(), failureBits: reader.varint()) }
}
