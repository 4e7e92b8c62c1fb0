// UsageReport: one node's use of a group of servers, which the nodes exchange while they drain or compare servers.
//
// A report is one or two rows of the same layout. The second row has further numbers under the watch id 0, which no
// watch has, so nodes that don't know these numbers ignore it.

import Gossip
package import Proxy

package struct UsageReport: Equatable, Sendable {
    /// This many reports always fit into a datagram.
    package static let perDatagram = 8
    private static let supplementID: UInt64 = 0
    private static var columns: [WritableKeyPath<ServerTraffic, Int>] {
        [\.sessions, \.waiting, \.requests, \.failures, \.responses, \.latencyUs]
    }

    package let watch: UInt64
    /// The term in which the node's data plane acknowledged the watch.
    package let term: UInt64
    package private(set) var traffic: ServerTraffic

    package init(watch: UInt64, term: UInt64, _ traffic: ServerTraffic) {
        (self.watch, self.term, self.traffic) = (watch, term, traffic)
    }

    var bytes: [UInt8] {
        let isImplied =
            traffic.goodResponses == traffic.responses && traffic.strayResponses == 0 && traffic.history == .unused
        if isImplied { return row }
        var supplement = ServerTraffic()
        supplement.responses = traffic.goodResponses
        supplement.failures = traffic.strayResponses
        supplement.requests = traffic.history.rawValue
        return [self, Self(watch: Self.supplementID, term: 0, supplement)].flatMap(\.row)
    }

    /// Merges each supplement into the row before it.
    static func reports(from rows: [Self]) -> [Self] {
        var reports: [Self] = []
        for row in rows {
            if row.watch != supplementID {
                reports.append(row)
            } else if var report = reports.popLast() {
                report.traffic.goodResponses = row.traffic.responses
                report.traffic.strayResponses = row.traffic.failures
                report.traffic.history = ServerTraffic.History(rawValue: row.traffic.requests) ?? .unused
                reports.append(report)
            }
        }
        return reports
    }

    private var row: [UInt8] {
        var writer = ByteWriter(reserving: 96)
        writer.varint(watch)
        writer.varint(term)
        for number in Self.columns { writer.varint(traffic[keyPath: number]) }
        for bits in [traffic.clients, traffic.failedClients] { writer.varint(UInt64(truncatingIfNeeded: bits)) }
        return writer.bytes
    }

    /// Reads one row.
    init(from reader: inout ByteReader) {
        self.init(watch: reader.varint(), term: reader.ordinal(), ServerTraffic())
        for number in Self.columns { traffic[keyPath: number] = reader.count(limit: .max) }
        traffic.goodResponses = traffic.responses
        traffic.clients = UInt32(clamping: reader.varint())
        traffic.failedClients = UInt32(clamping: reader.varint())
    }
}
