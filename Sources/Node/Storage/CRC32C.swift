// CRC32C: the Castagnoli checksum (RFC 3720, appendix B.4) for stored data. It detects corruption, not tampering.

enum CRC32C {
    /// The remainder of each byte, for the reflected polynomial 0x82f63b78.
    private static let table: [UInt32] = (UInt32(0)..<256).map { byte in
        var remainder = byte
        for _ in 0..<8 { remainder = remainder & 1 == 1 ? remainder >> 1 ^ 0x82f6_3b78 : remainder >> 1 }
        return remainder
    }

    static func checksum(_ bytes: ArraySlice<UInt8>) -> UInt32 {
        let table = table
        var remainder: UInt32 = 0xffff_ffff
        for byte in bytes {
            remainder = remainder >> 8 ^ table[Int(truncatingIfNeeded: UInt8(truncatingIfNeeded: remainder) ^ byte)]
        }
        return ~remainder
    }

    static func checksum(_ bytes: [UInt8]) -> UInt32 { checksum(bytes[...]) }
}
