// UsageReport: one node's use of a group of servers, which the nodes exchange while they drain or compare servers.

import Gossip
package import Proxy

package struct UsageReport: Equatable, Sendable {
    /// This many reports always fit into a datagram.
    package static let perDatagram = 10

    package let watch: UInt64
    /// The term in which the node's data plane acknowledged the watch.
    package let term: UInt64
    package private(set) var traffic: ServerTraffic

    package init(watch: UInt64, term: UInt64, _ traffic: ServerTraffic) {
        (self.watch, self.term, self.traffic) = (watch, term, traffic)
    }

    var bytes: [UInt8] {
        var writer = ByteWriter(reserving: 96)
        writer.varint(watch)
        writer.varint(term)
        for number in ServerTraffic.numbers { writer.varint(traffic[keyPath: number]) }
        for bits in [traffic.clients, traffic.failedClients] { writer.varint(UInt64(truncatingIfNeeded: bits)) }
        return writer.bytes
    }

    init(from reader: inout ByteReader) {
        self.init(watch: reader.varint(), term: reader.ordinal(), ServerTraffic())
        for number in ServerTraffic.numbers { traffic[keyPath: number] = reader.count(limit: .max) }
        traffic.clients = UInt32(clamping: reader.varint())
        traffic.failedClients = UInt32(clamping: reader.varint())
    }
}
