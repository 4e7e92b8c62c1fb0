// ConnectionList: lists this machine's TCP connections with a given local address.
//
// The list comes from sock_diag(7): one dump per address family, filtered by the kernel. TIME_WAIT connections are
// omitted, because there can be tens of thousands and they carry no more data. No call blocks.

import Glibc
import NodeBase
package import Proxy

/// A connection, as seen in its incoming packets.
package struct Flow: Hashable, Sendable {
    var remote: SocketAddress
    var local: SocketAddress
}

package enum ConnectionList {
    /// At most about `limit` connections; fewer than there are, or none, when the kernel doesn't answer.
    package static func find(local: [SocketAddress], limit: Int) -> [Flow] {
        find(local, isRemote: false, states: openStates, limit: limit)
    }

    /// Whether a program on this machine has an established connection to one of these addresses.
    package static func hasClient(of remote: [SocketAddress]) -> Bool {
        !find(remote, isRemote: true, states: 1 << 1, limit: Gate.flowsMax).isEmpty
    }

    /// The inode of the socket with these two addresses; nil if this machine has none, or if its program has closed it.
    package static func inode(ofSocketAt local: SocketAddress, to remote: SocketAddress) -> UInt32? {
        guard let socket = try? Netlink.socket(Netlink.socketDiagnosis) else { return nil }
        defer { System.close(socket) }
        var body: [UInt8] = [UInt8(truncatingIfNeeded: local.family), UInt8(IPPROTO_TCP), 0, 0]
        Netlink.append(openStates, to: &body)
        // inet_diag_sockid: the ports in network order, the addresses, any interface, no cookie.
        for end in [local, remote] { Netlink.append(end.port.byteSwapped, to: &body) }
        for end in [local, remote] {
            body.append(contentsOf: end.hostBytes)
            body.append(contentsOf: repeatElement(0, count: end.isIPv6 ? 0 : 12))
        }
        for word in [0, UInt32.max, UInt32.max] { Netlink.append(word, to: &body) }
        _ = Subprocess.write(
            socket, NetlinkMessage.request(kind: kind, flags: NetlinkMessage.flagRequest, sequence: 1, body: body))
        // The kernel returns a listener if no connection matches.
        guard case .bytes(let bytes) = Subprocess.read(socket, max: NetlinkMessage.readBytes),
            let found = NetlinkMessage.all(in: bytes).first, found.kind == kind,
            flow(found.body) == Flow(remote: remote, local: local)
        else { return nil }
        let inode = Netlink.word(found.body.dropFirst(68))
        return inode == 0 ? nil : inode
    }

    private static func find(_ addresses: [SocketAddress], isRemote: Bool, states: UInt32, limit: Int) -> [Flow] {
        var flows: [Flow] = []
        for address in addresses {
            // An IPv4 connection on a dual-stack socket is listed under IPv6.
            for family in address.isIPv6 ? [AF_INET6] : [AF_INET, AF_INET6] where flows.count < limit {
                guard let socket = try? Netlink.socket(Netlink.socketDiagnosis) else { continue }
                defer { System.close(socket) }
                let question = request(
                    family: UInt8(truncatingIfNeeded: family), local: address, orRemote: isRemote, states: states)
                let answers = try? NetlinkMessage.dump(
                    Self.kind, body: question, sequence: 1, on: socket, limit: limit &- flows.count)
                let found = (answers ?? []).compactMap { flow($0.body) }
                flows.append(contentsOf: found.filter { (isRemote ? $0.remote : $0.local).hasSameHost(as: address) })
            }
        }
        return Array(flows.prefix(limit))
    }

    /// SOCK_DIAG_BY_FAMILY.
    package static let kind: UInt16 = 20

    /// A bit for each state but TIME_WAIT (6), CLOSE (7) and LISTEN (10).
    static let openStates: UInt32 = 0b1_1011_0011_1110

    /// The states after a local close that the peer hasn't acknowledged: FIN_WAIT1 (4), LAST_ACK (9) and CLOSING (11).
    package static let closedStates: UInt32 = 0b1010_0001_0000

    /// inet_diag_req_v2 and its filter (INET_DIAG_REQ_BYTECODE).
    /// - Parameters:
    ///   - orRemote: also matches connections whose remote address is the given one.
    ///   - wantsMetrics: requests each connection's tcp_info (INET_DIAG_INFO).
    package static func request(
        family: UInt8, local: SocketAddress, orRemote: Bool = false, states: UInt32 = ConnectionList.openStates,
        wantsMetrics: Bool = false
    ) -> [UInt8] {
        var bytes: [UInt8] = [family, UInt8(IPPROTO_TCP), wantsMetrics ? 1 << 1 : 0, 0]
        Netlink.append(states, to: &bytes)
        bytes += [UInt8](repeating: 0, count: 48)
        // INET_DIAG_BC_S_COND and INET_DIAG_BC_D_COND. A jump past the end rejects the connection.
        var program = condition(7, local)
        if orRemote {
            let other = condition(8, local)
            // INET_DIAG_BC_JMP over the other condition, to the end.
            program += [1, 4]
            Netlink.append(UInt16(truncatingIfNeeded: 4 + other.count), to: &program)
            program.append(contentsOf: other)
        }
        bytes.append(contentsOf: Netlink.attribute(1, program))
        return bytes
    }

    /// One instruction: the jump offsets for a match and for a mismatch (4 more), followed by inet_diag_hostcond with
    /// these sizes in bytes: family 1, prefix 1, padding 2, port 4 (-1 for any), then the address.
    private static func condition(_ code: UInt8, _ address: SocketAddress) -> [UInt8] {
        let host = address.hostBytes
        let length = 4 + 8 + host.count
        var bytes: [UInt8] = [code, UInt8(truncatingIfNeeded: length)]
        Netlink.append(UInt16(truncatingIfNeeded: length + 4), to: &bytes)
        bytes += [UInt8(truncatingIfNeeded: address.family), address.isIPv6 ? 128 : 32, 0, 0]
        Netlink.append(UInt32.max, to: &bytes)
        bytes.append(contentsOf: host)
        return bytes
    }

    /// inet_diag_msg: family, state, timer, retransmissions, then ports in network order, source 16, destination 16.
    static func flow(_ body: ArraySlice<UInt8>) -> Flow? {
        guard body.count >= 40, let local = address(body, 8, port: 4), let remote = address(body, 24, port: 6) else {
            return nil
        }
        return Flow(remote: remote, local: local)
    }

    /// Reads an address and a port from their offsets in the message.
    private static func address(_ body: ArraySlice<UInt8>, _ place: Int, port: Int) -> SocketAddress? {
        let host = body.part(place, count: body.first == UInt8(AF_INET6) ? 16 : 4)
        let isMapped = host.starts(with: [0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0xff, 0xff])
        return Netlink.socketAddress(
            isMapped ? host.suffix(4) : host, port: UInt16(clamping: body.number(port, count: 2) ?? 0))
    }
}

extension SocketAddress {
    /// fe80::/10.
    var isLinkLocal: Bool { isIPv6 && high >> 54 == 0xfe80 >> 6 }
}
