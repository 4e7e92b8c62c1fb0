// Conntrack: reads and writes the kernel's connection tracking entries (linux/netfilter/nfnetlink_conntrack.h). The kernel
// executes a request during the write, so no call waits. One thread owns a value.

import CLinux
import Glibc
import Gossip
import NodeNetlink
import NodeSupport
import Proxy

struct Conntrack: ~Copyable {
    enum Request {
        /// Fails if another entry has one of the flow's tuples.
        case create(KernelFlow, seconds: UInt32)
        /// Disables the window checks of a TCP entry, and sets the timeout unless that is nil.
        case update(KernelFlow, seconds: UInt32?)
        case delete(KernelFlow)
        /// Deletes any entry with the flow's addresses on the server's side.
        case deleteAtServer(KernelFlow)
    }

    /// Readable when `readEvents` has something to return.
    let events: Int32
    private let requests: Int32
    private var listing: Int32?

    /// About 20,000 events.
    private static let eventBytes: Int32 = 16 << 20
    private static let requestsPerWrite = 128

    init() throws(SystemError) {
        // NFNLGRP_CONNTRACK_NEW, _UPDATE and _DESTROY.
        let subscribed = try Netlink.socket(Netlink.netfilter, groups: 0b111)
        var opened = [subscribed]
        do throws(SystemError) {
            opened.append(try Netlink.socket(Netlink.netfilter))
            let filter = Self.filter(ignoring: clinux_netlink_port(opened[1]))
            if clinux_attach_filter(subscribed, filter, UInt16(filter.count)) < 0 {
                throw SystemError(call: "setsockopt", code: clinux_errno())
            }
        } catch {
            opened.forEach(System.close)
            throw error
        }
        (events, requests) = (subscribed, opened[1])
        clinux_enlarge_receive_buffer(events, Self.eventBytes)
        clinux_enlarge_receive_buffer(requests, 1 << 20)
    }

    deinit {
        for descriptor in [events, requests, listing] { if let descriptor { System.close(descriptor) } }
    }

    /// Passes the events of entries with a translated destination, except those that the socket with this port has caused.
    private static func filter(ignoring port: UInt32) -> [sock_filter] {
        let lines: [(code: UInt16, ifTrue: UInt8, ifFalse: UInt8, k: UInt32)] = [
            // Load nlmsg_pid, and drop if it is the port.
            (0x20, 0, 0, 12), (0x15, 8, 0, port.bigEndian),
            // Find CTA_STATUS after the headers (SKF_AD_NLATTR), and drop if there is none.
            (0x00, 0, 0, 20), (0x01, 0, 0, 3), (0x20, 0, 0, 0xffff_f00c), (0x15, 4, 0, 0),
            // Load its value, and test the bit.
            (0x07, 0, 0, 0), (0x40, 0, 0, 4), (0x45, 0, 1, ConntrackEntry.translatedBit),
            // Pass; drop.
            (0x06, 0, 0, .max), (0x06, 0, 0, 0),
        ]
        return lines.map { sock_filter(code: $0.code, jt: $0.ifTrue, jf: $0.ifFalse, k: $0.k) }
    }

    /// - Returns: at most `limit` events, and whether the kernel has dropped some.
    func readEvents(limit: Int) -> (entries: [ConntrackEntry], hasLost: Bool) {
        var (entries, hasLost) = ([ConntrackEntry](), false)
        for _ in 0..<limit {
            switch Subprocess.read(events, max: 1_024) {
            // Each event is a datagram of its own, and its fifth byte tells the two kinds apart.
            case .bytes(let bytes):
                let kind = Kind.new | UInt16(bytes.byte(4) ?? 0xff)
                if let entry = ConntrackEntry(kind: kind, body: bytes.dropFirst(16)) { entries.append(entry) }
            case .failed(ENOBUFS): hasLost = true
            case .nothing, .ended, .failed: return (entries, hasLost)
            }
        }
        return (entries, hasLost)
    }

    var isListing: Bool { listing != nil }

    /// Starts to list the whole table, unless that is under way.
    mutating func startListing() {
        guard listing == nil, let socket = try? Netlink.socket(Netlink.netfilter) else { return }
        let flags = NetlinkMessage.flagRequest | NetlinkMessage.flagDump
        _ = Subprocess.write(
            socket, NetlinkMessage.request(kind: Kind.get, flags: flags, sequence: 1, body: [0, 0, 0, 0]))
        listing = socket
    }

    /// The next hundred or so entries of the listing.
    mutating func readListing() -> [ConntrackEntry] {
        guard let socket = listing else { return [] }
        var messages: [NetlinkMessage] = []
        if case .bytes(let bytes) = Subprocess.read(socket, max: NetlinkMessage.readBytes) {
            messages = NetlinkMessage.all(in: bytes)
        }
        if messages.last?.kind != Kind.new {
            System.close(socket)
            listing = nil
        }
        return messages.compactMap(ConntrackEntry.init)
    }

    /// The entry as it is now.
    func entry(of flow: KernelFlow) -> ConntrackEntry? {
        var writer = NetlinkWriter(reserving: 128)
        writer.message(Kind.get, 0, about: flow) { _ in }
        _ = Subprocess.write(requests, writer.bytes)
        guard case .bytes(let bytes) = Subprocess.read(requests, max: 1_024) else { return nil }
        return NetlinkMessage.all(in: bytes).first.flatMap(ConntrackEntry.init)
    }

    /// Executes the requests in order, and returns those that failed, with their errno.
    func execute(_ all: [Request]) -> [(request: Request, code: Int32)] {
        var failures: [(request: Request, code: Int32)] = []
        for start in stride(from: 0, to: all.count, by: Self.requestsPerWrite) {
            let indices = start..<min(start + Self.requestsPerWrite, all.count)
            var writer = NetlinkWriter(reserving: indices.count * 256)
            for index in indices { writer.write(all[index], number: index) }
            if case .failed(let code) = Subprocess.write(requests, writer.bytes) {
                failures += indices.map { (all[$0], code) }
            }
            while case .bytes(let bytes) = Subprocess.read(requests, max: 1_024) {
                for reply in NetlinkMessage.all(in: bytes)
                where reply.errorCode != 0 && indices.contains(Int(reply.sequence)) {
                    failures.append((all[Int(reply.sequence)], reply.errorCode))
                }
            }
        }
        return failures
    }

    typealias Kind = ConntrackEntry.Kind
}

extension NetlinkWriter {
    fileprivate mutating func write(_ request: Conntrack.Request, number: Int) {
        switch request {
        case .create(let flow, let seconds):
            // NLM_F_EXCL.
            message(Conntrack.Kind.new, flags: NetlinkMessage.flagCreate | 0x200, number, about: flow) { writer in
                // The kernel derives the reply tuple from the plain inverse and the NAT attributes. An entry that is given the
                // translated tuple passes nothing.
                writer.tuple(2, from: flow.path.front.address, to: flow.clientAddress, flow)
                writer.translation(13, to: flow.path.back.address)
                writer.translation(6, to: flow.sourceAddress)
                // CTA_STATUS: CONFIRMED and SEEN_REPLY. A full table may evict entries that aren't ASSURED, which suits UDP.
                writer.number(3, flow.path.isUDP ? 0b1010 : 0b1110, count: 4)
                writer.state(of: flow, seconds: seconds, isNew: true)
            }
        case .update(let flow, let seconds):
            message(Conntrack.Kind.new, number, about: flow) { $0.state(of: flow, seconds: seconds, isNew: false) }
        case .delete(let flow): message(Conntrack.Kind.delete, number, about: flow) { _ in }
        case .deleteAtServer(let flow):
            message(Conntrack.Kind.delete, sequence: UInt32(number), family: UInt8(flow.clientAddress.family)) {
                $0.tuple(1, from: flow.path.back.address, to: flow.sourceAddress, flow)
            }
        }
    }

    /// A message that names an entry by its client's side.
    fileprivate mutating func message(
        _ kind: UInt16, flags: UInt16 = 0, _ number: Int, about flow: KernelFlow, _ rest: (inout NetlinkWriter) -> Void
    ) {
        message(kind, flags: flags, sequence: UInt32(number), family: UInt8(flow.clientAddress.family)) { writer in
            writer.tuple(1, from: flow.clientAddress, to: flow.path.front.address, flow)
            rest(&writer)
        }
    }

    /// CTA_TUPLE_IP and CTA_TUPLE_PROTO.
    private mutating func tuple(_ kind: UInt16, from: SocketAddress, to: SocketAddress, _ flow: KernelFlow) {
        nest(kind) { tuple in
            tuple.nest(1) { hosts in
                hosts.host(from.isIPv6 ? 3 : 1, from)
                hosts.host(from.isIPv6 ? 4 : 2, to)
            }
            tuple.nest(2) { ports in
                ports.number(1, UInt64(flow.path.isUDP ? IPPROTO_UDP : IPPROTO_TCP), count: 1)
                ports.number(2, UInt64(from.port), count: 2)
                ports.number(3, UInt64(to.port), count: 2)
            }
        }
    }

    /// CTA_NAT_DST or _SRC: a range of one address (CTA_NAT_V4_MINIP or _V6_MINIP) and one port (CTA_NAT_PROTO).
    private mutating func translation(_ kind: UInt16, to address: SocketAddress) {
        nest(kind) { range in
            range.host(address.isIPv6 ? 4 : 1, address)
            range.nest(3) { for end: UInt16 in 1...2 { $0.number(end, UInt64(address.port), count: 2) } }
        }
    }

    /// CTA_TIMEOUT, and for TCP CTA_PROTOINFO, with BE_LIBERAL and SACK_PERM in both directions.
    ///
    /// A new entry is ESTABLISHED, and has the largest window scale because the real one is unknown. With a smaller one, a large transfer
    /// leaves the window, so the kernel misses its acknowledgement and uses the short timeout for unacknowledged data. An update
    /// clears that flag and MAXACK_SET, because the entry may have missed packets.
    private mutating func state(of flow: KernelFlow, seconds: UInt32?, isNew: Bool) {
        if let seconds { number(7, UInt64(seconds), count: 4) }
        if flow.path.isUDP { return }
        nest(4) { information in
            information.nest(1) { tcp in
                if isNew {
                    tcp.number(1, 3, count: 1)
                    for direction: UInt16 in 2...3 { tcp.number(direction, 14, count: 1) }
                }
                // The flags, and the mask of those to change.
                for direction: UInt16 in 4...5 { tcp.number(direction, isNew ? 0x0b0b : 0x0a3a, count: 2) }
            }
        }
    }

    private mutating func host(_ kind: UInt16, _ address: SocketAddress) {
        if address.isIPv6 { return number(kind, address.high, count: 8, low: address.low) }
        number(kind, address.high >> 32, count: 4)
    }
}
