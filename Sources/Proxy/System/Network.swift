// Network: a range of addresses, such as 10.0.0.0/8, as a value that is compared without a loop.

/// A range of addresses: `10.0.0.0/8`.
public struct Network: BitwiseCopyable, Equatable, Hashable, Sendable, CustomStringConvertible {
    @usableFromInline let high: UInt64
    @usableFromInline let low: UInt64
    @usableFromInline let highMask: UInt64
    @usableFromInline let lowMask: UInt64
    @usableFromInline let isIPv6: Bool

    /// - Parameter prefix: 0 ... 32, or 0 ... 128 for IPv6. The address's host bits are ignored.
    @inlinable public init(_ address: SocketAddress, prefix: Int) {
        highMask = prefix >= 64 ? .max : prefix <= 0 ? 0 : ~(UInt64.max >> UInt64(prefix))
        lowMask = prefix >= 128 ? .max : prefix <= 64 ? 0 : ~(UInt64.max >> UInt64(prefix - 64))
        high = address.high & highMask
        low = address.low & lowMask
        isIPv6 = address.isIPv6
    }

    /// The first address, with port 0.
    public var address: SocketAddress { SocketAddress(high: high, low: low, port: 0, isIPv6: isIPv6) }

    /// The last address, with port 0.
    public var last: SocketAddress {
        let (ones, lowOnes): (UInt64, UInt64) = isIPv6 ? (.max, .max) : (.max << 32, 0)
        return SocketAddress(high: high | ones & ~highMask, low: low | lowOnes & ~lowMask, port: 0, isIPv6: isIPv6)
    }

    public var prefix: Int { highMask.nonzeroBitCount + lowMask.nonzeroBitCount }

    /// CIDR notation, also for a single address: `10.0.0.7/32`.
    public var description: String { "\(address.host)/\(prefix)" }

    /// The network address: `address` with its host bits cleared.
    @inlinable public static func first(of address: SocketAddress, prefix: Int) -> SocketAddress {
        let network = Network(address, prefix: prefix)
        return SocketAddress(high: network.high, low: network.low, port: address.port, isIPv6: address.isIPv6)
    }

    @inlinable @inline(__always) public func contains(_ address: SocketAddress) -> Bool {
        address.isIPv6 == isIPv6 && address.high & highMask == high && address.low & lowMask == low
    }
}

extension Network {
    /// Like `description`, but a single address has no prefix length.
    public var shortText: String { prefix == (isIPv6 ? 128 : 32) ? address.host : description }

    public func overlaps(_ other: Network) -> Bool { contains(other.address) || other.contains(address) }
}

extension SocketAddress {
    /// Whether it is a loopback, private (RFC 1918, 4193), link-local or CGNAT (RFC 6598) address.
    @inlinable public var isPrivate: Bool {
        @inline(__always) func isIn(_ first: UInt64, prefix: UInt64) -> Bool {
            (high ^ first << 48) >> (64 - prefix) == 0
        }
        if isIPv6 { return isIn(0xfc00, prefix: 7) || isIn(0xfe80, prefix: 10) || high == 0 && low == 1 }
        return isIn(10 << 8, prefix: 8) || isIn(172 << 8 | 16, prefix: 12) || isIn(192 << 8 | 168, prefix: 16)
            || isIn(127 << 8, prefix: 8) || isIn(169 << 8 | 254, prefix: 16) || isIn(100 << 8 | 64, prefix: 10)
    }
}
