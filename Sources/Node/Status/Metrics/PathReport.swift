// PathReport: a node's measurements of packet loss, as it sends them to the other nodes (Daemon/Fitness/LOSS.md).

import Gossip
package import Proxy

/// The way between this node and another host.
package struct NetworkPath: Hashable, Comparable, Sendable {
    package enum Kind: UInt8, Sendable, CaseIterable {
        /// To another node's address.
        case node
        /// From another node, measured by its gossip.
        case gossip
        /// To another node's own address on a VIP's interface.
        case clientSide
        case gateway, server
    }

    package let kind: Kind
    package let host: SocketAddress

    package init(_ kind: Kind, _ host: SocketAddress) {
        self.kind = kind
        self.host = host
    }

    package static func < (left: Self, right: Self) -> Bool {
        (left.kind.rawValue, left.host.high, left.host.low) < (right.kind.rawValue, right.host.high, right.host.low)
    }
}

/// The totals of a path's recent rounds. A round lasts about a second.
package struct PathReading: Equatable, Sendable {
    package static let countMax = 1 << 20

    package var rounds = 0
    /// The small packets.
    package var sent = 0
    package var lost = 0
    /// Those of `lost` that would have opened a flow in a stateful firewall. This isn't sent.
    package var lostNew = 0
    /// Those of `lost` in the two worst rounds. This isn't sent either.
    package var lostInBurst = 0
    /// The rounds that lost small packets.
    package var lossyRounds = 0
    /// The rounds that lost all large packets, and the size of those.
    package var roundsWithoutLarge = 0
    package var largeBytes = 0

    package init() {}

    package var loss: Double { Double(lost) / Double(max(1, sent)) }
}

package struct PathReport: Equatable, Sendable {
    package static let addressesMax = 2
    /// These fit into one datagram.
    private static let readingsMax = 30

    /// The sender has lost packets, and asks all nodes to measure closely.
    package var isInDoubt = false
    /// The sender has found that it loses more than the others.
    package var isLossy = false
    /// The sender's own addresses on the VIPs' interfaces, other than its node address.
    package var addresses: [SocketAddress] = []
    package var readings: [NetworkPath: PathReading] = [:]

    package init() {}

    var bytes: [UInt8] {
        var writer = ByteWriter(reserving: 256)
        writer.flag(isInDoubt)
        writer.flag(isLossy)
        writer.varint(min(addresses.count, Self.addressesMax))
        for address in addresses.prefix(Self.addressesMax) { writer.address(address) }
        for (path, reading) in readings.sorted(by: { $0.key < $1.key }).prefix(Self.readingsMax) {
            writer.byte(path.kind.rawValue)
            writer.address(path.host)
            for field in Self.fields { writer.varint(min(reading[keyPath: field], PathReading.countMax)) }
        }
        return writer.bytes
    }

    init(from reader: inout ByteReader) {
        isInDoubt = reader.flag()
        isLossy = reader.flag()
        addresses = (0..<reader.count(limit: Self.addressesMax)).map { _ in reader.address() }
        while reader.remaining > 0, !reader.failed {
            let kind = NetworkPath.Kind(rawValue: reader.byte())
            let host = reader.address()
            var reading = PathReading()
            for field in Self.fields { reading[keyPath: field] = reader.count(limit: PathReading.countMax) }
            // A kind that only a later version knows is skipped.
            if let kind { readings[NetworkPath(kind, host)] = reading }
        }
    }

    /// The order is the wire format.
    private static var fields: [WritableKeyPath<PathReading, Int>] {
        [\.rounds, \.sent, \.lost, \.lossyRounds, \.roundsWithoutLarge, \.largeBytes]
    }
}
