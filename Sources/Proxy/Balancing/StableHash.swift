// StableHash: hashes that are equal on every node and across restarts, for choices that nodes must agree on. Pure.
//
// FNV-1a over the bytes, finished with SplitMix64's mixer (Steele, Lea & Flood, 2014), which spreads the result over
// all 64 bits. The hash has no key, so a client can find keys that map to one server; the load bound limits the harm.

package struct StableHash: BitwiseCopyable {
    private var state: UInt64 = 0xcbf2_9ce4_8422_2325

    @inline(__always) mutating func combine(_ byte: UInt8) { state = (state ^ UInt64(byte)) &* 0x100_0000_01b3 }

    /// Never 0, which stands for "no key".
    @inline(__always) var value: UInt64 { max(Self.mix(state), 1) }

    package static func of(_ bytes: some Sequence<UInt8>) -> UInt64 {
        var hash = StableHash()
        for byte in bytes { hash.combine(byte) }
        return hash.value
    }

    /// Hashes an address without its port.
    static func of(_ address: SocketAddress) -> UInt64 {
        let family: UInt64 = address.isIPv6 ? 6 : 4
        return max(mix(mix(address.high ^ family) &+ address.low), 1)
    }

    /// A bijection in which every bit of the result depends on every bit of `value`.
    @inline(__always) package static func mix(_ value: UInt64) -> UInt64 {
        var mixed = value &+ step
        mixed = (mixed ^ mixed >> 30) &* 0xbf58_476d_1ce4_e5b9
        mixed = (mixed ^ mixed >> 27) &* 0x94d0_49bb_1331_11eb
        return mixed ^ mixed >> 31
    }

    /// 2^64 divided by the golden ratio: its multiples are spread evenly.
    static let step: UInt64 = 0x9e37_79b9_7f4a_7c15
}
