// TrafficSample: one node's sample of recent requests and connections, and its encoding for other nodes. A value for
// any thread.
//
// Format: a version byte, then entries until the end. A line of a head is either 0 and its text, or the number (from 1)
// of an earlier line.

import Gossip
package import NodeConfiguration
import Proxy

package struct TrafficSample: Sendable, Equatable {
    enum Limit {
        static let bytes = 1 << 20
        static let entries = 4_096
        /// The text of one entry. Invalid UTF-8 triples the size that the data plane stores.
        static let textBytes = 3_072
        /// Distinct header lines of all entries together. Beyond it an entry loses its new lines, so that more entries
        /// fit.
        static let fieldBytes = 384 << 10
        static let weight = 1 << 40
        /// With this many hosts, some sets of the data plane's table are full and displace others.
        static let hosts = 700
    }

    private static let version: UInt8 = 1

    /// The most important entries come first.
    var entries: [SampleEntry] = []

    init() {}

    /// Waits briefly for the workers, so the control thread must not call it. Leaves out ports that have been closed
    /// since.
    package init(_ dataPlane: any DataPlaneInspector, _ configuration: Configuration) {
        let ports = Set(configuration.frontends.map(\.port))
        entries = dataPlane.trafficSample().filter { ports.contains($0.request.local.port) }
    }

    var mayLackHosts: Bool { Set(entries.map(\.request.host)).count >= Limit.hosts }

    /// At most `Limit.bytes`; the last entries are omitted if necessary.
    var bytes: [UInt8] {
        var writer = ByteWriter()
        writer.byte(Self.version)
        var numbers: [String: Int] = [:]
        var fieldBytes = 0
        for entry in entries.prefix(Limit.entries) where writer.bytes.count < Limit.bytes -| 2 *| Limit.textBytes {
            var request = entry.request
            if fieldBytes > Limit.fieldBytes {
                // The request line and Host always stay.
                request.head = request.head.enumerated().filter { $0 < 2 || numbers[$1] != nil }.map(\.element)
                if request.head.count < entry.request.head.count { request.traits.insert(.truncated) }
            }
            for address in [request.local, request.sender, request.peer] { Self.write(address, to: &writer) }
            for number in [Int(clamping: request.traits.rawValue), request.status, entry.weight, entry.hits] {
                writer.varint(min(number, Limit.weight))
            }
            writer.varint(entry.firstMs)
            writer.varint(entry.lastMs -| entry.firstMs)
            writer.string(request.backend)
            writer.string(request.serverName)
            writer.varint(request.head.count)
            for (index, line) in request.head.enumerated() {
                writer.varint(numbers[line] ?? 0)
                guard numbers[line] == nil else { continue }
                writer.string(line)
                numbers[line] = numbers.count + 1
                if index >= 2 { fieldBytes = fieldBytes +| line.utf8.count }
            }
        }
        return writer.bytes
    }

    /// nil if the bytes are malformed or of a later version.
    init?(_ bytes: [UInt8]) {
        var reader = ByteReader(bytes)
        guard bytes.count <= Limit.bytes, reader.byte() == Self.version else { return nil }
        var lines: [String] = []
        while reader.remaining > 0, !reader.failed, entries.count < Limit.entries {
            let (local, sender, peer) = (Self.address(&reader), Self.address(&reader), Self.address(&reader))
            let traits = SampledRequest.Traits(rawValue: UInt16(clamping: reader.count(limit: 0xffff)))
            var entry = SampleEntry(SampledRequest(local: local, client: peer, traits: traits), weight: 0)
            entry.request.sender = sender
            entry.request.status = reader.count(limit: 999)
            entry.weight = reader.count(limit: Limit.weight)
            entry.hits = reader.count(limit: Limit.weight)
            entry.firstMs = reader.varint()
            entry.lastMs = entry.firstMs +| reader.varint()
            entry.request.backend = reader.string(limit: Limits.nameBytesMax)
            entry.request.serverName = reader.string(limit: Limit.textBytes)
            var textBytes = entry.request.serverName.utf8.count
            for _ in 0..<reader.count(limit: 256) {
                let number = reader.count(limit: lines.count)
                if number == 0 { lines.append(reader.string(limit: Limit.textBytes)) }
                let line = lines[number == 0 ? lines.count - 1 : number - 1]
                textBytes = textBytes +| line.utf8.count
                entry.request.head.append(line)
            }
            if textBytes > Limit.textBytes { return nil }
            entries.append(entry)
        }
        guard reader.finished else { return nil }
    }

    private static func write(_ address: SocketAddress, to writer: inout ByteWriter) {
        writer.flag(address.isIPv6)
        writer.fixed64(address.high)
        if address.isIPv6 { writer.fixed64(address.low) }
        writer.varint(Int(clamping: address.port))
    }

    private static func address(_ reader: inout ByteReader) -> SocketAddress {
        let isIPv6 = reader.flag()
        let (high, low) = (reader.fixed64(), isIPv6 ? reader.fixed64() : 0)
        return SocketAddress(high: high, low: low, port: UInt16(clamping: reader.count(limit: 0xffff)), isIPv6: isIPv6)
    }
}

extension SampledRequest {
    var method: String { String(head.first?.prefix { $0 != " " } ?? "") }

    /// The path and the query.
    var target: String { String(head.first?.split(separator: " ").dropFirst().first ?? "") }

    /// The host without its port, in lower case; the server name for a connection.
    var host: String {
        guard let line = head.dropFirst().first, line.hasPrefix("Host: ") else { return serverName.lowercased() }
        return RequestURL("http://\(line.dropFirst(6))")?.host ?? ""
    }
}
