// NetlinkWriter: builds netfilter messages with nested attributes in a single buffer. `Netlink` describes the format.

package struct NetlinkWriter {
    package private(set) var bytes: [UInt8] = []

    package init(reserving capacity: Int) { bytes.reserveCapacity(capacity) }

    /// nlmsghdr, then nfgenmsg: family, version, resource in network order.
    package mutating func message(
        _ kind: UInt16, flags: UInt16 = 0, sequence: UInt32 = 0, family: UInt8 = 0, resource: UInt8 = 0,
        _ body: (inout NetlinkWriter) -> Void = { _ in }
    ) {
        record { writer in
            // The upper half of the length comes first, and the port after the sequence.
            writer.littleEndian(UInt64(kind) << 16 | UInt64(NetlinkMessage.flagRequest | flags) << 32, count: 6)
            writer.littleEndian(UInt64(sequence), count: 8)
            writer.littleEndian(UInt64(family) | UInt64(resource) << 24, count: 4)
            body(&writer)
        }
    }

    /// An attribute whose value is made of attributes (NLA_F_NESTED).
    package mutating func nest(_ kind: UInt16, _ value: (inout NetlinkWriter) -> Void) {
        attribute(kind | 0x8000, value)
    }

    /// An attribute with a number of `count` bytes in network order.
    /// - Parameter low: eight more bytes, for an IPv6 address.
    package mutating func number(_ kind: UInt16, _ value: UInt64, count: Int, low: UInt64? = nil) {
        attribute(kind) { writer in
            writer.littleEndian(value.byteSwapped >> UInt64(64 - 8 * count), count: count)
            if let low { writer.littleEndian(low.byteSwapped, count: 8) }
        }
    }

    package mutating func data(_ kind: UInt16, _ value: [UInt8]) { attribute(kind) { $0.bytes += value } }

    private mutating func attribute(_ kind: UInt16, _ value: (inout NetlinkWriter) -> Void) {
        record { writer in
            writer.littleEndian(UInt64(kind), count: 2)
            value(&writer)
        }
    }

    /// Writes a 16-bit length that includes itself, the content, and padding to a multiple of four bytes.
    private mutating func record(_ content: (inout NetlinkWriter) -> Void) {
        let start = bytes.count
        littleEndian(0, count: 2)
        content(&self)
        let length = bytes.count - start
        (bytes[start], bytes[start + 1]) = (UInt8(length & 0xff), UInt8(length >> 8))
        littleEndian(0, count: -length & 3)
    }

    private mutating func littleEndian(_ value: UInt64, count: Int) {
        for index in 0..<count { bytes.append(UInt8(truncatingIfNeeded: value &>> UInt64(8 * index))) }
    }
}
