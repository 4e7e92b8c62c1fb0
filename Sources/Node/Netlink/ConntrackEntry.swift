// ConntrackEntry: a TCP or UDP entry of the kernel's connection tracking table, read from an event or a listing.

import CLinux
import Glibc
package import Gossip

package struct ConntrackEntry {
    package enum Stage {
        /// The event doesn't tell.
        case unknown
        /// Before the server's SYN-ACK, and before the client's ACK.
        case connecting, opening
        case open, closed
        /// The kernel has deleted the entry.
        case destroyed
    }

    /// IPCTNL_MSG_CT_NEW, _GET and _DELETE.
    package enum Kind {
        package static let new: UInt16 = 0x100
        package static let get: UInt16 = 0x101
        package static let delete: UInt16 = 0x102
    }

    /// IPS_DST_NAT and IPS_SRC_NAT.
    package static let translatedBit: UInt32 = 1 << 5
    static let sourceTranslatedBit: UInt32 = 1 << 4

    /// Its start is unknown, and 0.
    package var flow: KernelFlow
    package let stage: Stage
    package let isTranslated: Bool
    package let hasReply: Bool
    /// IPS_ASSURED: a UDP flow has more than one exchange.
    package let isAssured: Bool
    /// Another program's rule has put the entry into a conntrack zone.
    package let hasZone: Bool
    /// From and to the client, with headers; 0 unless nf_conntrack_acct is set.
    package let bytes: (in: UInt64, out: UInt64)

    package init?(_ message: NetlinkMessage) { self.init(kind: message.kind, body: message.body) }

    package init?(kind: UInt16, body: ArraySlice<UInt8>) {
        guard kind == Kind.new || kind == Kind.delete else { return nil }
        let reader = AttributeReader(bytes: body)
        // After nfgenmsg: CTA_TUPLE_ORIG, CTA_TUPLE_REPLY and CTA_STATUS.
        let all = body.dropFirst(4).indices
        guard let original = reader.tuple(reader.value(1, in: all)), let reply = reader.tuple(reader.value(2, in: all)),
            original.transport == IPPROTO_TCP || original.transport == IPPROTO_UDP
        else { return nil }
        let (status, isUDP) = (reader.number(3, in: all), original.transport == IPPROTO_UDP)
        let path = KernelFlow.Path(vip: original.to, server: reply.from, isIPv6: original.isIPv6, isUDP: isUDP)
        flow = KernelFlow(client: original.from, source: reply.to, path: path, startMs: 0)
        (isTranslated, hasReply) = (status & UInt64(truncatingIfNeeded: Self.translatedBit) != 0, status & 0b10 != 0)
        isAssured = status & 0b100 != 0
        // CTA_ZONE, and CTA_TUPLE_ZONE for one direction.
        hasZone = reader.number(18, in: all) != 0 || reader.number(3, in: reader.value(1, in: all)) != 0
        // CTA_COUNTERS_ORIG and _REPLY › CTA_COUNTERS_BYTES.
        bytes = (reader.number(2, in: reader.value(9, in: all)), reader.number(2, in: reader.value(10, in: all)))
        // CTA_PROTOINFO › CTA_PROTOINFO_TCP › CTA_PROTOINFO_TCP_STATE.
        stage =
            switch reader.number(1, in: reader.value(1, in: reader.value(4, in: all))) {
            case _ where kind == Kind.delete: .destroyed
            case _ where isUDP: .open
            case 1: .connecting
            case 2: .opening
            // ESTABLISHED, and the states in which one side may still send.
            case 3...6: .open
            case 7, 8: .closed
            default: .unknown
            }
    }
}

/// Finds attributes without allocating, unlike `Netlink.attributes`: a connection causes eight events. All ranges are indices of
/// `bytes`.
private struct AttributeReader {
    let bytes: ArraySlice<UInt8>

    /// Empty if there is no such attribute.
    func value(_ kind: Int, in range: Range<Int>) -> Range<Int> {
        var start = range.lowerBound
        while start &+ 4 <= range.upperBound {
            let end = start &+ half(at: start)
            guard end >= start &+ 4, end <= range.upperBound else { break }
            if half(at: start &+ 2) & 0x3fff == kind { return start &+ 4..<end }
            start = start &+ ((end &- start &+ 3) & ~3)
        }
        return range.upperBound..<range.upperBound
    }

    /// In network order; 0 if there is no such attribute.
    func number(_ kind: Int, in range: Range<Int>) -> UInt64 { number(value(kind, in: range)) }

    /// CTA_TUPLE_IP and CTA_TUPLE_PROTO.
    func tuple(_ range: Range<Int>) -> (
        from: FlowRecord.Endpoint, to: FlowRecord.Endpoint, isIPv6: Bool, transport: Int
    )? {
        let (hosts, ports) = (value(1, in: range), value(2, in: range))
        let isIPv6 = value(1, in: hosts).isEmpty
        guard let from = endpoint(value(isIPv6 ? 3 : 1, in: hosts), port: number(2, in: ports)),
            let to = endpoint(value(isIPv6 ? 4 : 2, in: hosts), port: number(3, in: ports))
        else { return nil }
        return (from, to, isIPv6, Int(truncatingIfNeeded: number(1, in: ports)))
    }

    private func endpoint(_ host: Range<Int>, port: UInt64) -> FlowRecord.Endpoint? {
        let port = UInt16(truncatingIfNeeded: port)
        if host.count == 4 { return .init(high: number(host) << 32, low: 0, port: port) }
        return host.count == 16 ? .init(high: number(host.prefix(8)), low: number(host.suffix(8)), port: port) : nil
    }

    private func number(_ range: Range<Int>) -> UInt64 {
        var number: UInt64 = 0
        for index in range { number = number << 8 | UInt64(truncatingIfNeeded: bytes[index]) }
        return number
    }

    private func half(at index: Int) -> Int {
        Int(truncatingIfNeeded: bytes[index]) | Int(truncatingIfNeeded: bytes[index &+ 1]) << 8
    }
}
