// PacketFilter: builds a classic BPF program (McCanne and Jacobson 1993) that lets a socket receive only from certain
// addresses, such as the members'. Other packets use no buffer space and no thread time. It isn't authentication: a
// host on the same link can spoof any source address.

package import CLinux
package import ProxySystem

package enum PacketFilter {
    /// Offsets at or above it count from the packet's network header (SKF_NET_OFF).
    private static let networkHeader: UInt32 = 0xfff0_0000
    private static let load: UInt16 = 0x20  // BPF_LD | BPF_W | BPF_ABS
    private static let jumpIfEqual: UInt16 = 0x15  // BPF_JMP | BPF_JEQ | BPF_K
    private static let finish: UInt16 = 0x06  // BPF_RET | BPF_K
    private static let accept = sock_filter(code: finish, jt: 0, jf: 0, k: .max)
    package static let refuse = sock_filter(code: finish, jt: 0, jf: 0, k: 0)

    /// - Parameter addresses: all in the socket's family, at most one per member.
    package static func program(accepting addresses: [SocketAddress]) -> [sock_filter] {
        addresses.flatMap { $0.isIPv6 ? six($0) : four($0) } + [refuse]
    }

    /// Accepts every packet except those that have `word` at `offset` from their start.
    package static func program(refusing word: UInt32, at offset: UInt32) -> [sock_filter] {
        [
            sock_filter(code: load, jt: 0, jf: 0, k: offset), sock_filter(code: jumpIfEqual, jt: 0, jf: 1, k: word),
            refuse, accept,
        ]
    }

    /// Matches an IPv4 source address (RFC 791, 3.1).
    private static func four(_ address: SocketAddress) -> [sock_filter] {
        match([UInt32(truncatingIfNeeded: address.high >> 32)], at: 12)
    }

    /// Matches an IPv6 source address (RFC 8200, 3).
    private static func six(_ address: SocketAddress) -> [sock_filter] {
        match([address.high, address.low].flatMap { [UInt32($0 >> 32), UInt32(truncatingIfNeeded: $0)] }, at: 8)
    }

    /// Accepts the packet if `words` are at `offset` from the network header; otherwise falls through.
    package static func match(_ words: [UInt32], at offset: UInt32) -> [sock_filter] {
        var lines: [sock_filter] = []
        for (index, word) in words.enumerated() {
            // On a mismatch, skips the remaining instruction pairs and `accept`.
            let rest = UInt8(2 * (words.count - index - 1) + 1)
            lines.append(sock_filter(code: load, jt: 0, jf: 0, k: networkHeader + offset + 4 * UInt32(index)))
            lines.append(sock_filter(code: jumpIfEqual, jt: 0, jf: rest, k: word))
        }
        return lines + [accept]
    }
}
