// ConnectionList: lists this machine's TCP connections with a given local address.
//
// The list comes from sock_diag(7): one dump for all addresses, filtered by the kernel. TIME_WAIT connections are
// omitted, because there can be tens of thousands and they carry no more data. No call blocks.

import Glibc
package import Gossip
import NodeSupport
package import ProxySystem

/// A connection, as seen in its incoming packets.
package struct Flow: Hashable, Sendable {
    package var remote: SocketAddress
    package var local: SocketAddress

    package init(remote: SocketAddress, local: SocketAddress) { (self.remote, self.local) = (remote, local) }
}

extension Flow {
    package init(_ record: FlowRecord) {
        remote = SocketAddress(record.client, isIPv6: record.isIPv6)
        local = SocketAddress(record.vip, isIPv6: record.isIPv6)
    }
}

extension SocketAddress {
    package init(_ end: FlowRecord.Endpoint, isIPv6: Bool) {
        self.init(high: end.high, low: end.low, port: end.port, isIPv6: isIPv6)
    }
}

package enum ConnectionList {
    /// At most about `limit` connections; fewer than there are, or none, when the kernel doesn't answer.
    package static func find(in scope: ConnectionScope, limit: Int) -> [Flow] {
        records(in: scope, limit: limit)?.map(Flow.init) ?? []
    }

    /// At most `limit` connections; nil when the kernel doesn't answer.
    /// - Parameter hasSocket: omit the connections that NAT passes on (`TranslatedConnections`).
    package static func records(
        in scope: ConnectionScope, states: UInt32 = ConnectionList.openStates, hasSocket: Bool = false, limit: Int
    ) -> [FlowRecord]? {
        let conditions = scope.vips.map { condition(7, $0) }
        guard let own = dump(matching: conditions, states: states, limit: limit) else { return nil }
        if hasSocket || own.count >= limit { return own }
        return Array([own, TranslatedConnections.records(in: scope, limit: limit &- own.count)].joined())
    }

    /// Whether a connection in the scope comes from a machine other than this one and `host`. True
    /// if that is unknown.
    package static func hasOutsideClient(in scope: ConnectionScope, except host: SocketAddress?) -> Bool {
        let limit = 1024
        guard let found = records(in: scope, limit: limit), found.count < limit else { return true }
        let flows = found.map(Flow.init).filter {
            !$0.remote.hasSameHost(as: $0.local) && host?.hasSameHost(as: $0.remote) != true
        }
        guard !flows.isEmpty, let host, var watch = try? AddressWatch(), let own = try? watch.listAddresses() else {
            return !flows.isEmpty
        }
        // The host's other addresses, such as those of the other IP version, have its MAC address.
        for flow in flows {
            guard let index = own.first(where: { $0.address.hasSameHost(as: flow.local) })?.interfaceIndex,
                let hardware = watch.hardware(of: flow.remote, on: index),
                hardware == watch.hardware(of: host, on: index)
            else { return true }
        }
        return false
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
        let inode = Netlink.uint32(found.body.dropFirst(68))
        return inode == 0 ? nil : inode
    }

    /// WHY TCPDIAG_GETSOCK (18): unlike its successor, it lists both address families in one walk of the kernel's table.
    private static func dump(matching conditions: [[UInt8]], states: UInt32, limit: Int) -> [FlowRecord]? {
        if conditions.isEmpty { return [] }
        guard let socket = try? Netlink.socket(Netlink.socketDiagnosis) else { return nil }
        defer { System.close(socket) }
        // inet_diag_req: 4 bytes of options, inet_diag_sockid, the states, and an unused word.
        var body = [UInt8](repeating: 0, count: 52)
        for word in [states, 0] { Netlink.append(word, to: &body) }
        body.append(contentsOf: filter(anyOf: conditions))
        let flags = NetlinkMessage.flagRequest | NetlinkMessage.flagDump
        _ = Subprocess.write(socket, NetlinkMessage.request(kind: 18, flags: flags, sequence: 1, body: body))
        var records: [FlowRecord] = []
        while case .bytes(let bytes) = Subprocess.read(socket, max: NetlinkMessage.readBytes) {
            // WHY not `NetlinkMessage.dump`: it keeps all messages in memory, and this list may be very long.
            var reader = ByteReader(bytes)
            while reader.remaining > 0 {
                // nlmsghdr: length 4, type 2, flags 2, and 8 more bytes.
                let (header, _) = (reader.fixed64().byteSwapped, reader.fixed64())
                let kind = UInt16(truncatingIfNeeded: header >> 32)
                if kind == NetlinkMessage.done || records.count >= limit { return records }
                records.append(record(from: &reader))
                _ = reader.raw((Int(clamping: header & 0xffff_ffff) &+ 3) & ~3 &- 56)
                if kind == NetlinkMessage.error || reader.failed { return nil }
            }
        }
        return nil
    }

    /// Reads the first 40 bytes of an inet_diag_msg: see `flow`.
    private static func record(from reader: inout ByteReader) -> FlowRecord {
        let head = reader.fixed64()
        let (local, remote) = ((reader.fixed64(), reader.fixed64()), (reader.fixed64(), reader.fixed64()))
        // An IPv4 connection on a dual-stack socket has addresses of the form ::ffff:a.b.c.d.
        let isMapped = local.0 == 0 && local.1 >> 32 == 0xffff
        let isIPv6 = head >> 56 == AF_INET6 && !isMapped
        func endpoint(_ address: (UInt64, UInt64), port: UInt64) -> FlowRecord.Endpoint {
            let high = isIPv6 ? address.0 : isMapped ? address.1 << 32 : address.0 & ~0xffff_ffff
            return FlowRecord.Endpoint(high: high, low: isIPv6 ? address.1 : 0, port: UInt16(truncatingIfNeeded: port))
        }
        return FlowRecord(client: endpoint(remote, port: head), vip: endpoint(local, port: head >> 16), isIPv6: isIPv6)
    }

    /// SOCK_DIAG_BY_FAMILY.
    package static let kind: UInt16 = 20

    /// A bit for each state but TIME_WAIT (6), CLOSE (7) and LISTEN (10).
    package static let openStates: UInt32 = 0b1_1011_0011_1110

    /// The states in which a client may wait for data: ESTABLISHED (1), FIN_WAIT1 (4), CLOSE_WAIT (8) and LAST_ACK (9).
    package static let connectedStates: UInt32 = 0b11_0001_0010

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
        bytes.append(contentsOf: filter(anyOf: (orRemote ? [7, 8] : [7]).map { condition($0, local) }))
        return bytes
    }

    /// The attribute INET_DIAG_REQ_BYTECODE. A jump past the program's end rejects the connection.
    private static func filter(anyOf conditions: [[UInt8]]) -> [UInt8] {
        var program: [UInt8] = []
        for var start in conditions.reversed() {
            if !program.isEmpty {
                // INET_DIAG_BC_JMP over the other conditions, to the end.
                start += [1, 4]
                Netlink.append(UInt16(truncatingIfNeeded: 4 + program.count), to: &start)
            }
            program.insert(contentsOf: start, at: 0)
        }
        return Netlink.attribute(1, program)
    }

    /// One instruction: the jump offsets for a match and for a mismatch (4 more), followed by inet_diag_hostcond with
    /// these sizes in bytes: family 1, prefix 1, padding 2, port 4 (-1 for any), then the address.
    /// - Parameter code: INET_DIAG_BC_S_COND (7) for the local address, or INET_DIAG_BC_D_COND (8) for the remote one.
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
    package static func flow(_ body: ArraySlice<UInt8>) -> Flow? {
        guard body.count >= 40, let local = address(body, 8, port: 4), let remote = address(body, 24, port: 6) else {
            return nil
        }
        return Flow(remote: remote, local: local)
    }

    /// Reads an address and a port from their offsets in the message.
    private static func address(_ body: ArraySlice<UInt8>, _ offset: Int, port: Int) -> SocketAddress? {
        let host = body.part(offset, count: body.first == UInt8(AF_INET6) ? 16 : 4)
        return unmapped(host, port: UInt16(clamping: body.number(port, count: 2) ?? 0))
    }

    /// A dual-stack socket has its IPv4 addresses in the form ::ffff:a.b.c.d.
    static func unmapped(_ host: ArraySlice<UInt8>, port: UInt16) -> SocketAddress? {
        let isMapped = host.starts(with: [0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0xff, 0xff])
        return Netlink.socketAddress(isMapped ? host.suffix(4) : host, port: port)
    }
}

extension SocketAddress {
    /// fe80::/10.
    package var isLinkLocal: Bool { isIPv6 && high >> 54 == 0xfe80 >> 6 }
}
