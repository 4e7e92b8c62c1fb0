// ProbeReport: a node's results of probing ports, as it sends them to the other nodes (Daemon/Fitness/PROBES.md).

import Gossip
package import Proxy

package struct ProbeReport: Equatable, Sendable {
    package enum Result: UInt8, Sendable { case answers, silent, refused }

    /// Together they fit into one datagram.
    private static let limit = (wanted: 8, results: 40)

    /// The sender's term, which identifies the owner that was probed.
    package var term: UInt64
    package var results: [SocketAddress: Result] = [:]
    /// The ports that were blocked while the sender owned the VIP, at its own address. It asks the others to probe
    /// them.
    package var wanted: [SocketAddress] = []

    /// The sender is restarting, and asks the others to forget their results too.
    package var isReset = false

    package init(term: UInt64 = 0) { self.term = term }

    package var isEmpty: Bool { results.isEmpty && wanted.isEmpty }

    /// The port numbers for which the sender needs the other nodes' results.
    package var doubtedPorts: [UInt16] {
        [results.filter { $0.value != .answers }.map(\.key), wanted].joined().map(\.port)
    }

    var bytes: [UInt8] {
        var writer = ByteWriter(reserving: 128)
        writer.varint(term)
        writer.flag(isReset)
        writer.varint(min(wanted.count, Self.limit.wanted))
        for address in wanted.prefix(Self.limit.wanted) { writer.address(address) }
        // Sorted, so that all nodes send the same ports if not all fit.
        func rank(_ key: SocketAddress) -> (UInt16, UInt64, UInt64, Int) {
            (key.port, key.high, key.low, key.isIPv6 ? 1 : 0)
        }
        let sorted = results.sorted { rank($0.key) < rank($1.key) }
        for (address, result) in sorted.prefix(Self.limit.results) {
            writer.address(address)
            writer.byte(result.rawValue)
        }
        return writer.bytes
    }

    init(from reader: inout ByteReader) {
        term = reader.varint()
        isReset = reader.flag()
        wanted = (0..<reader.count(limit: Self.limit.wanted)).map { _ in reader.address() }
        while reader.remaining > 0, !reader.failed {
            let address = reader.address()
            // A result that only a later version knows is skipped.
            results[address] = Result(rawValue: reader.byte())
        }
    }
}

extension ByteWriter {
    mutating func address(_ address: SocketAddress) {
        fixed64(address.high)
        fixed64(address.low)
        varint(UInt64(truncatingIfNeeded: address.port))
        flag(address.isIPv6)
    }
}

extension ByteReader {
    mutating func address() -> SocketAddress {
        SocketAddress(high: fixed64(), low: fixed64(), port: UInt16(truncatingIfNeeded: varint()), isIPv6: flag())
    }
}
