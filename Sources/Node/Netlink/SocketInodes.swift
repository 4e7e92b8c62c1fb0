// SocketInodes: finds the TCP sockets that listen at an address, and the sockets that a process holds. An inode identifies
// a socket for as long as it is open. It reads /proc, so it never runs on the control thread.

import Glibc
import NodeSupport
package import ProxySystem

package enum SocketInodes {
    private typealias Listener = (address: SocketAddress, inode: UInt32)

    private static let listenState: UInt32 = 1 << 10

    /// nil if /proc doesn't tell them, which for another program's process takes CAP_SYS_PTRACE.
    /// - Parameter process: its name in /proc.
    package static func held(by process: String) -> Set<UInt32>? {
        let folder = "/proc/\(process)/fd"
        guard let descriptors = Disk.names(in: folder) else { return nil }
        let files = descriptors.compactMap { Disk.link(at: "\(folder)/\($0)") }
        if files.isEmpty, !descriptors.isEmpty { return nil }
        return Set(files.compactMap { UInt32($0.trimmingPrefix("socket:[").dropLast()) })
    }

    /// The sockets that may get a connection to `address`; nil if the kernel doesn't tell them.
    /// - Parameter process: one in the network namespace of the address; nil for this namespace, which is much faster.
    package static func listening(at address: SocketAddress, beside process: Int?) -> Set<UInt32>? {
        // The kernel prefers an IPv4 socket to a dual-stack one.
        for family in address.isIPv6 ? [AF_INET6] : [AF_INET, AF_INET6] {
            guard let all = listeners(family, port: address.port, beside: process) else { return nil }
            let found = all.filter { $0.address == address || $0.address.isAny }
            if !found.isEmpty { return Set(found.map(\.inode)) }
        }
        return []
    }

    /// The addresses that the port's listeners in this namespace are bound to.
    package static func addresses(withPort port: UInt16) -> [SocketAddress] {
        [AF_INET, AF_INET6].flatMap { listeners($0, port: port, beside: nil) ?? [] }.map(\.address)
    }

    private static func listeners(_ family: Int32, port: UInt16, beside process: Int?) -> [Listener]? {
        let dumped = process == nil ? dump(family, port: port) : nil
        return dumped ?? table(family, of: process)?.filter { $0.address.port == port }
    }

    /// nil if the kernel lacks sock_diag(7).
    private static func dump(_ family: Int32, port: UInt16) -> [Listener]? {
        guard let socket = try? Netlink.socket(Netlink.socketDiagnosis) else { return nil }
        defer { System.close(socket) }
        // inet_diag_req_v2, whose inet_diag_sockid starts with the local port in network order.
        var body: [UInt8] = [UInt8(truncatingIfNeeded: family), UInt8(IPPROTO_TCP), 0, 0]
        Netlink.append(listenState, to: &body)
        Netlink.append(port.byteSwapped, to: &body)
        body.append(contentsOf: repeatElement(0, count: 46))
        let messages = try? NetlinkMessage.dump(ConnectionList.kind, body: body, sequence: 1, on: socket, limit: .max)
        return messages?.compactMap { message in
            ConnectionList.flow(message.body).map { ($0.local, Netlink.uint32(message.body.dropFirst(68))) }
        }
    }

    /// Listeners come first in the file. It is read no further, because the kernel would visit all connections of the machine.
    private static func table(_ family: Int32, of process: Int?) -> [Listener]? {
        let path = "/proc/\(process?.description ?? "self")/net/\(family == AF_INET ? "tcp" : "tcp6")"
        guard let file = try? Disk().open(path, .read) else { return nil }
        defer { Disk().close(file) }
        var listeners: [Listener] = []
        // Each read returns whole lines.
        while let piece = try? Disk().readPiece(file) {
            if piece.isEmpty { return listeners }
            for line in piece.split(separator: 10) where line.contains(UInt8(ascii: ":")) {
                guard let listener = listener(in: line) else { return listeners }
                listeners.append(listener)
            }
        }
        return nil
    }

    /// Reads `0: 0100007F:1F40 00000000:0000 0A …`, in which an address consists of 32-bit words in host order.
    private static func listener(in line: ArraySlice<UInt8>) -> Listener? {
        let fields = line.split(separator: 32).map { String(decoding: $0, as: UTF8.self) }
        guard fields.count > 9, fields[3] == "0A", let inode = UInt32(fields[9]),
            let words = [UInt8](hexadecimal: String(fields[1].dropLast(5))), words.count.isMultiple(of: 4),
            let port = UInt16(fields[1].suffix(4), radix: 16)
        else { return nil }
        let host = words.indices.map { words[$0 ^ 3] }
        return ConnectionList.unmapped(host[...], port: port).map { ($0, inode) }
    }
}
