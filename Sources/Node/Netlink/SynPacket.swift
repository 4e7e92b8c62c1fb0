// SynPacket: builds the TCP SYN of a port probe, and parses the answer (RFC 9293, 3.1). Pure.

package import ProxySystem

package enum SynPacket {
    private static let (reset, syn): (UInt8, UInt8) = (0x04, 0x02)

    /// A TCP segment without an IP header.
    package static func bytes(from source: SocketAddress, to target: SocketAddress, sequence: UInt32) -> [UInt8] {
        // Ports, sequence and acknowledgement numbers, header length and flags, window, checksum, urgent pointer. The
        // last two words are the MSS option, because anti-DDoS rules drop a SYN without one.
        var words: [UInt16] = [
            source.port, target.port, UInt16(truncatingIfNeeded: sequence >> 16), UInt16(truncatingIfNeeded: sequence),
            0, 0, 0x6002, 64_240, 0, 0, 0x0204, 1_220,
        ]
        // The pseudo-header has the same sum in both families: the addresses, the protocol (6) and the length (24).
        var sum: UInt64 = 30
        for half in [source.high, source.low, target.high, target.low] {
            for shift in [0, 16, 32, 48] { sum &+= half >> shift & 0xffff }
        }
        for word in words { sum &+= UInt64(truncatingIfNeeded: word) }
        while sum > 0xffff { sum = (sum & 0xffff) &+ (sum >> 16) }
        words[8] = ~UInt16(truncatingIfNeeded: sum)
        return words.flatMap { [UInt8(truncatingIfNeeded: $0 >> 8), UInt8(truncatingIfNeeded: $0)] }
    }

    /// The port that answered, and whether it is open; nil for a packet that is neither a SYN-ACK nor a reset.
    /// - Parameter packet: as a raw socket delivers it: with the IP header for IPv4, without it for IPv6.
    package static func answer(in packet: [UInt8], isIPv6: Bool) -> (port: UInt16, isOpen: Bool)? {
        let start = isIPv6 ? 0 : Int(clamping: (packet.first ?? 0) & 0x0f) &* 4
        let header = packet.dropFirst(start)
        guard let flags = header.dropFirst(13).first, flags & (syn | reset) != 0 else { return nil }
        return (header.prefix(2).reduce(0) { $0 << 8 | UInt16(truncatingIfNeeded: $1) }, flags & reset == 0)
    }

    /// The sequence number of the SYN that a packet acknowledges; nil if it is too short.
    /// - Parameter packet: with its IP header, in either family.
    package static func answeredSequence(in packet: ArraySlice<UInt8>, isIPv6: Bool) -> UInt32? {
        let start = isIPv6 ? 40 : Int(clamping: (packet.first ?? 0) & 0x0f) &* 4
        let number = packet.dropFirst(start &+ 8).prefix(4)
        guard number.count == 4 else { return nil }
        return number.reduce(0) { $0 << 8 | UInt32(truncatingIfNeeded: $1) } &- 1
    }
}
