// LocalClients: ends connections between a VIP and programs on this machine that can't go on, when the VIP leaves and when it
// comes.
//
// What the machine sends to an address of its own never gets to the network, and what comes from the network in the name of such
// an address is dropped. So where the VIP's owner changes, a program here that waits for an answer would wait for as long as
// it has patience. The kernel ends a connection on request (SOCK_DESTROY of sock_diag(7), with CONFIG_INET_DIAG_DESTROY), and
// the program may connect again, to the new owner. Connections of other machines are never touched: one whose client is here
// has both its ends in the kernel's list.
//
// The kernel goes through all connections of the machine to answer, 3 to 15 ms where the table is large, and nothing else runs on
// that processor meanwhile. The fence can't wait for that, so a thread of its own does it, which lives as long as there is something
// to do; and it begins a moment after the VIP has moved, when clients outside are served again.

import Glibc
import Gossip
import Proxy
import Synchronization
import NodeBase

final class LocalClients: Sendable {
    /// One end of a connection.
    struct End: Equatable, Sendable {
        let family: UInt8
        /// inet_diag_sockid, which names this socket and no later one.
        let id: [UInt8]
        let flow: Flow
    }

    private struct Look: Sendable {
        let vip: SocketAddress
        let hasLeft: Bool
    }

    private struct Work: Sendable {
        var looks: [Look] = []
        var thread: BackgroundThread?
        var isRunning = false
        var complaint: String?
    }

    static let endsMax = 16_384
    private static let pauseMicroseconds: UInt32 = 200_000
    static let remedy =
        "programs on this machine that use the VIP may hang when it moves: this kernel can't close their connections "
        + "(it was built without CONFIG_INET_DIAG_DESTROY); give them a timeout"

    private let work = Mutex(Work())

    /// Has what can't go on looked for and ended.
    /// - Parameter hasLeft: the VIP is gone from this machine; else it has come.
    func look(_ vip: SocketAddress, hasLeft: Bool) {
        work.withLock { work in
            // What was to be looked for before is out of date.
            work.looks.removeAll { $0.vip == vip }
            work.looks.append(Look(vip: vip, hasLeft: hasLeft))
            if work.isRunning { return }
            work.thread = try? BackgroundThread(name: "local clients") { [self] in run() }
            work.isRunning = work.thread != nil
        }
    }

    /// Waits until all is done.
    func finish() { work.withLock { $0.thread }?.join() }

    /// That the kernel can't do it.
    func takeComplaint() -> String? { work.withLock { $0.complaint.take() } }

    private func run() {
        usleep(Self.pauseMicroseconds)
        while let look = next() {
            guard let socket = try? Netlink.socket(Netlink.socketDiagnosis) else { continue }
            defer { System.close(socket) }
            for end in Self.stranded(Self.find(look.vip), look.vip, hasLeft: look.hasLeft)
            where Self.destroy(end, on: socket) == EOPNOTSUPP {
                work.withLock { $0.complaint = Self.remedy }
                break
            }
        }
    }

    private func next() -> Look? {
        work.withLock { work in
            work.isRunning = !work.looks.isEmpty
            return work.isRunning ? work.looks.removeFirst() : nil
        }
    }

    /// Of the ends that the kernel lists of connections from and to a VIP, those that wait in vain.
    static func stranded(_ ends: [End], _ vip: SocketAddress, hasLeft: Bool) -> [End] {
        let flows = Set(ends.map(\.flow))
        return ends.filter { end in
            let isInside = flows.contains(Flow(remote: end.flow.local, local: end.flow.remote))
            let (isFromVIP, isToVIP) = (end.flow.local.hasSameHost(as: vip), end.flow.remote.hasSameHost(as: vip))
            // A program that connected to the VIP while that was here was given the VIP as its own address, too.
            if hasLeft { return isInside || (isFromVIP && isToVIP) }
            return !isInside && !isFromVIP && isToVIP
        }
    }

    private static func find(_ vip: SocketAddress) -> [End] {
        var ends: [End] = []
        // An IPv4 connection of a socket that is open for both is listed with IPv6.
        for family in vip.isIPv6 ? [AF_INET6] : [AF_INET, AF_INET6] {
            guard let socket = try? Netlink.socket(Netlink.socketDiagnosis) else { continue }
            defer { System.close(socket) }
            let question = ConnectionList.request(family: UInt8(family), local: vip, orRemote: true)
            let answers = try? NetlinkMessage.dump(
                ConnectionList.kind, body: question, sequence: 1, on: socket, limit: endsMax)
            ends += (answers ?? []).compactMap { answer in
                guard let flow = ConnectionList.flow(answer.body), answer.body.count >= 52 else { return nil }
                return End(family: UInt8(family), id: Array(answer.body.dropFirst(4).prefix(48)), flow: flow)
            }
        }
        return ends
    }

    /// An errno, or 0. One that has ended by itself meanwhile is no problem.
    private static func destroy(_ end: End, on socket: Int32) -> Int32 {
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
