// LocalClients: closes local programs' connections to a VIP, which break when the VIP leaves or arrives.
//
// Packets to a local address never reach the network, and incoming packets with a local source address are dropped. So
// when the VIP's owner changes, a local client would hang until its own timeout. The kernel closes a connection on
// request (SOCK_DESTROY in sock_diag(7), with CONFIG_INET_DIAG_DESTROY), and the client can reconnect to the new owner.
// Remote clients are never affected: a local client's connection is recognised by having both ends in the kernel's
// list.
//
// To list them, the kernel walks all connections of the machine, which occupies one CPU for 3 to 15 ms with a large
// table. The fence can't block for that long, so a temporary thread does the work. It starts shortly after the move,
// when remote clients are being served again.

import Glibc
import Gossip
import NodeNetlink
import NodeSupport
import ProxySystem
import Synchronization

final class LocalClients: Sendable {
    /// One end of a connection.
    struct End: Equatable, Sendable {
        let family: UInt8
        /// inet_diag_sockid, which identifies this socket and can't match a later one.
        let id: [UInt8]
        let flow: Flow
    }

    private struct Scan: Sendable {
        let vip: SocketAddress
        let hasLeft: Bool
    }

    private struct Work: Sendable {
        var scans: [Scan] = []
        var thread: BackgroundThread?
        var isRunning = false
        var warning: String?
    }

    static let endsMax = 16_384
    private static let pauseMicroseconds: UInt32 = 200_000
    static let remedy =
        "programs on this machine that use the VIP may hang when it moves: this kernel can't close their connections "
        + "(it was built without CONFIG_INET_DIAG_DESTROY); give them a timeout"

    private let work = Mutex(Work())

    /// Schedules a search for broken connections, and closes them.
    /// - Parameter hasLeft: true if the VIP left this machine, false if it arrived.
    func scheduleScan(_ vip: SocketAddress, hasLeft: Bool) {
        work.withLock { work in
            // This request supersedes an earlier one for the same VIP.
            work.scans.removeAll { $0.vip == vip }
            work.scans.append(Scan(vip: vip, hasLeft: hasLeft))
            if work.isRunning { return }
            work.thread = try? BackgroundThread(name: "local clients") { [self] in run() }
            work.isRunning = work.thread != nil
        }
    }

    /// Waits until the thread has finished.
    func finish() { work.withLock { $0.thread }?.join() }

    /// Returns a pending warning that the kernel can't close connections.
    func pollWarning() -> String? { work.withLock { $0.warning.take() } }

    private func run() {
        usleep(Self.pauseMicroseconds)
        while let scan = next() {
            guard let socket = try? Netlink.socket(Netlink.socketDiagnosis) else { continue }
            defer { System.close(socket) }
            for end in Self.stranded(Self.find(scan.vip), scan.vip, hasLeft: scan.hasLeft)
            where Self.destroy(end, on: socket) == EOPNOTSUPP {
                work.withLock { $0.warning = Self.remedy }
                break
            }
        }
    }

    private func next() -> Scan? {
        work.withLock { work in
            work.isRunning = !work.scans.isEmpty
            return work.isRunning ? work.scans.removeFirst() : nil
        }
    }

    /// Selects the sockets whose connection from or to the VIP was broken by the move.
    static func stranded(_ ends: [End], _ vip: SocketAddress, hasLeft: Bool) -> [End] {
        let flows = Set(ends.map(\.flow))
        return ends.filter { end in
            let isInside = flows.contains(Flow(remote: end.flow.local, local: end.flow.remote))
            let (isFromVIP, isToVIP) = (end.flow.local.hasSameHost(as: vip), end.flow.remote.hasSameHost(as: vip))
            // A program that connected while the VIP was here also got the VIP as its source address.
            if hasLeft { return isInside || (isFromVIP && isToVIP) }
            return !isInside && !isFromVIP && isToVIP
        }
    }

    /// The sockets that have the VIP at either end.
    static func find(_ vip: SocketAddress, limit: Int = endsMax) -> [End] {
        var ends: [End] = []
        // An IPv4 connection on a dual-stack socket is listed under IPv6.
        for family in vip.isIPv6 ? [AF_INET6] : [AF_INET, AF_INET6] {
            guard let socket = try? Netlink.socket(Netlink.socketDiagnosis) else { continue }
            defer { System.close(socket) }
            let question = ConnectionList.request(family: UInt8(family), local: vip, orRemote: true)
            let answers = try? NetlinkMessage.dump(
                ConnectionList.kind, body: question, sequence: 1, on: socket, limit: limit)
            ends += (answers ?? []).compactMap { answer in
                guard let flow = ConnectionList.flow(answer.body), answer.body.count >= 52 else { return nil }
                return End(family: UInt8(family), id: Array(answer.body.dropFirst(4).prefix(48)), flow: flow)
            }
        }
        return ends
    }

    /// Closes the socket, and returns an errno or 0. A socket that has closed in the meantime is harmless.
    static func destroy(_ end: End, on socket: Int32) -> Int32 {
        var body: [UInt8] = [end.family, UInt8(IPPROTO_TCP), 0, 0]
        Netlink.append(UInt32.max, to: &body)
        let request = NetlinkMessage.request(
            kind: destroyKind, flags: NetlinkMessage.flagRequest | NetlinkMessage.flagAcknowledge, sequence: 1,
            body: body + end.id)
        _ = Subprocess.write(socket, request)
        guard case .bytes(let bytes) = Subprocess.read(socket, max: NetlinkMessage.readBytes) else { return 0 }
        return NetlinkMessage.all(in: bytes).first?.errorCode ?? 0
    }

    private static let destroyKind: UInt16 = 21
}
