// ForeignSender: sends TCP segments whose source isn't an address of this machine. It needs CAP_NET_RAW.

import Glibc
import Gossip
package import ProxySystem

package struct ForeignSender: ~Copyable {
    private static let hopLimit: UInt8 = 64

    private let socket: Int32

    package init(isIPv6: Bool) throws(SystemError) {
        socket = try System.socket(isIPv6 ? AF_INET6 : AF_INET, SOCK_RAW.rawValue, Int32(IPPROTO_RAW))
    }

    deinit { System.close(socket) }

    /// A segment that can't be sent counts as lost.
    package func send(_ segment: [UInt8], from source: SocketAddress, to target: SocketAddress) {
        var header: [UInt8]
        if source.isIPv6 {
            header = [0x60, 0, 0, 0, 0, UInt8(segment.count), UInt8(IPPROTO_TCP), Self.hopLimit]
        } else {
            // The kernel fills in the length, the identification and the checksum.
            header = [0x45, 0, 0, 0, 0, 0, 0, 0, Self.hopLimit, UInt8(IPPROTO_TCP), 0, 0]
        }
        for address in [source, target] {
            var writer = ByteWriter(reserving: 16)
            writer.fixed64(address.high)
            writer.fixed64(address.low)
            header += writer.bytes.prefix(address.isIPv6 ? 16 : 4)
        }
        _ = System.send(socket, header + segment, to: target.at(0))
    }
}
