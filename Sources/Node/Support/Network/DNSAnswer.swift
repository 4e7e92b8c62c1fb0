// DNSAnswer: parses a DNS response (RFC 1035, 4) into addresses and SRV records, and derives server weights (RFC 2782).

import Gossip
import ProxySystem

struct DNSAnswer: Equatable {
    /// The supported record types, by their numbers.
    enum Kind: Int, Sendable {
        case address = 1
        case addressV6 = 28
        case service = 33
    }

    /// The addresses of A and AAAA records, with port 0.
    private(set) var addresses: [SocketAddress] = []
    private(set) var services: [ServiceRecord] = []
    /// An SRV record was skipped because it has no target or no port.
    private(set) var hasUnusableService = false

    private static let headerBytes = 12
    /// Limits on a name's length (RFC 1035, 2.3.4) and on its compression pointers.
    private static let nameBytesMax = 255
    private static let jumpsMax = 16

    /// An empty response: there are no records of the type.
    init() {}

    /// nil if the response is truncated or malformed.
    init?(_ bytes: [UInt8]) {
        guard let records = Self.records(in: bytes, sections: 1) else { return nil }
        for record in records {
            guard addRecord(Kind(rawValue: record.type), bytes, record.data, count: record.count) else { return nil }
        }
    }

    /// A record's type, the offsets of its name and its data, and the length of the data.
    typealias RecordFields = (type: Int, owner: Int, data: Int, count: Int)

    /// Locates the records of a message; nil if it is truncated or malformed.
    /// - Parameter sections: how many to read of the answer, authority and additional sections.
    static func records(in bytes: [UInt8], sections: Int) -> [RecordFields]? {
        guard let questions = bytes.number(4, count: 2), bytes.count >= headerBytes else { return nil }
        var (at, records) = (headerBytes, [RecordFields]())
        for _ in 0..<questions {
            guard let end = endOfName(bytes, at) else { return nil }
            at = end +| 4
        }
        let count = [6, 8, 10].prefix(sections).compactMap { bytes.number($0, count: 2) }.reduce(0, +|)
        for _ in 0..<count {
            // The name, type, class, TTL and length, followed by the data.
            guard let start = endOfName(bytes, at), let type = bytes.number(start, count: 2),
                let length = bytes.number(start +| 8, count: 2)
            else { return nil }
            records.append((type, at, start +| 10, length))
            at = start +| 10 +| length
            guard at <= bytes.count else { return nil }
        }
        return records
    }

    /// Adds one record; false if it is malformed.
    private mutating func addRecord(_ kind: Kind?, _ bytes: [UInt8], _ data: Int, count: Int) -> Bool {
        switch kind {
        case nil: break
        case .address:
            guard count == 4 else { return false }
            let high = Self.number(bytes.part(data, count: 4)) << 32
            addresses.append(SocketAddress(high: high, low: 0, port: 0, isIPv6: false))
        case .addressV6:
            guard count == 16 else { return false }
            let (high, low) = (bytes.part(data, count: 8), bytes.part(data +| 8, count: 8))
            addresses.append(
                SocketAddress(high: Self.number(high), low: Self.number(low), port: 0, isIPv6: true))
        case .service:
            guard let priority = bytes.number(data, count: 2), let weight = bytes.number(data +| 2, count: 2),
                let port = bytes.number(data +| 4, count: 2), let target = Self.name(bytes, data +| 6)
            else { return false }
            // A dot alone says that there is no such service.
            if target.isEmpty || port == 0 {
                hasUnusableService = true
                break
            }
            services.append(
                ServiceRecord(priority: priority, weight: weight, port: UInt16(clamping: port), target: target))
        }
        return true
    }

    private static func number(_ bytes: ArraySlice<UInt8>) -> UInt64 {
        bytes.reduce(0) { $0 << 8 | UInt64(truncatingIfNeeded: $1) }
    }

    /// The offset after the name that begins at `start`, without following a compression pointer.
    static func endOfName(_ bytes: [UInt8], _ start: Int) -> Int? {
        var at = start
        while let length = bytes.byte(at), at -| start <= nameBytesMax {
            switch length {
            case 0: return at +| 1
            case 0xc0...: return bytes.byte(at +| 1) == nil ? nil : at +| 2
            case 1..<64: at = at +| 1 +| Int(truncatingIfNeeded: length)
            default: return nil
            }
        }
        return nil
    }

    /// Decodes the name at `start`; nil if it isn't a valid host name.
    static func name(_ bytes: [UInt8], _ start: Int) -> String? {
        var (at, jumps, name) = (start, 0, [UInt8]())
        while let length = bytes.byte(at), name.count <= nameBytesMax, jumps <= jumpsMax {
            switch length {
            case 0: return String(decoding: name, as: UTF8.self)
            case 0xc0...:
                guard let offset = bytes.number(at, count: 2) else { return nil }
                at = offset & 0x3fff
                jumps += 1
            case 1..<64:
                let label = bytes.part(at +| 1, count: Int(truncatingIfNeeded: length))
                guard label.count == length, label.allSatisfy(isOfHosts) else { return nil }
                if !name.isEmpty { name.append(UInt8(ascii: ".")) }
                name.append(contentsOf: label)
                at = at +| 1 +| label.count
            default: return nil
            }
        }
        return nil
    }

    static func isOfHosts(_ byte: UInt8) -> Bool {
        switch byte {
        case UInt8(ascii: "a")...UInt8(ascii: "z"), UInt8(ascii: "A")...UInt8(ascii: "Z"): true
        case UInt8(ascii: "0")...UInt8(ascii: "9"), UInt8(ascii: "-"), UInt8(ascii: "_"): true
        default: false
        }
    }
}

struct ServiceRecord: Equatable {
    /// The lowest comes first.
    let priority: Int
    let weight: Int
    let port: UInt16
    /// A fully qualified host name, without the trailing dot.
    let target: String
}

/// A server's weight and backup role, derived from SRV records.
package struct ServerShare: Sendable, Hashable {
    package var weight: Int
    package var isBackup: Bool

    package init(weight: Int = 1, isBackup: Bool = false) { (self.weight, self.isBackup) = (weight, isBackup) }

    /// The share of each address of the records' targets. Targets below the best priority are backups. Within a
    /// priority, weights are relative, and 0 gets a minimal share. A target's addresses split its share.
    static func all(_ targets: [(record: ServiceRecord, addresses: [SocketAddress])]) -> [SocketAddress: ServerShare] {
        let groups = Dictionary(grouping: targets.filter { !$0.addresses.isEmpty }) { $0.record.priority }
        let best = groups.keys.min()
        var shares: [SocketAddress: ServerShare] = [:]
        for (priority, group) in groups.sorted(by: { $0.key < $1.key }) {
            let most = group.map { $0.record.weight }.max() ?? 0
            let areFine =
                most <= Limits.weightMax && group.allSatisfy { $0.record.weight > 0 && $0.addresses.count == 1 }
            for (record, addresses) in group {
                let share = record.weight *| Limits.weightMax / max(1, most *| addresses.count)
                let weight = most == 0 ? 1 : areFine ? record.weight : max(1, share)
                for address in addresses where shares[address] == nil {
                    shares[address] = ServerShare(weight: weight, isBackup: priority != best)
                }
            }
        }
        return shares
    }
}
