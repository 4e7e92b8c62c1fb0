// NeighbourTable: deletes an entry from the kernel's neighbour cache (RTM_DELNEIGH, rtnetlink(7)), so that the next
// packet triggers a new ARP or NDP lookup. Needs CAP_NET_ADMIN.

import CLinux
import Glibc
import NodeSupport
import Proxy

final class NeighbourTable {
    private let socket: Int32
    private let interface: UInt32

    init(interface name: String) throws(LabError) {
        guard let found = Subprocess.interface(name) else { throw LabError("interface \(name) doesn't exist") }
        interface = UInt32(found.index)
        socket = clinux_netlink_socket(0, 0)  // NETLINK_ROUTE
        if socket < 0 { throw LabError(call: "netlink") }
    }

    deinit { System.close(socket) }

    /// Deletes the entry for `address`, if there is one.
    func forget(_ address: SocketAddress) {
        let bytes = (0..<16).map { index in
            UInt8(truncatingIfNeeded: (index < 8 ? address.high : address.low) >> (56 - 8 * UInt64(index % 8)))
        }
        let target = Array(bytes.prefix(address.isIPv6 ? 16 : 4))
        // nlmsghdr: length, type 29, NLM_F_REQUEST. ndmsg: family, interface. One attribute: NDA_DST.
        let attribute = native(UInt16(4 + target.count)) + native(UInt16(1)) + target
        let body = [UInt8(address.family), 0, 0, 0] + native(interface) + [0, 0, 0, 0] + attribute
        let head = native(UInt32(16 + body.count)) + native(UInt16(29)) + native(UInt16(1)) + native(UInt32(0))
        _ = LabSystem.send(socket, head + native(UInt32(0)) + body)
        // Discard error replies, which mean that there was no entry.
        var (refusals, scratch): ([UInt8], [UInt8]) = ([], [UInt8](repeating: 0, count: 512))
        while case .moved = LabSystem.receive(socket, appendTo: &refusals, scratch: &scratch) {}
    }

    private func native<Number: FixedWidthInteger>(_ number: Number) -> [UInt8] {
        (0..<Number.bitWidth / 8).map { UInt8(truncatingIfNeeded: number.littleEndian >> (8 * Number($0))) }
    }
}
