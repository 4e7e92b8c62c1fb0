// VIPConnections: whether the kernel has TCP connections at the VIPs.
//
// The kernel walks its whole connection table to answer (sock_diag), which takes milliseconds. So each query runs on a
// short-lived thread, as in `UnackedBytes`, and the control thread never waits.

import Gossip
import NodeNetlink
import Proxy
import Synchronization

final class VIPConnections: Sendable {
    enum Side: Sendable {
        /// Connections whose local address is a VIP, until the client has acknowledged their end.
        case atVIP
        /// Like `atVIP`, without this machine's own programs, whose source address is the VIP, and without the
        /// owner's, whose packets no longer leave that machine.
        case fromOutside
    }

    private struct Query: Sendable {
        var isRunning = false
        var startedAt = Instant(nanoseconds: 0)
        var isEmpty: Bool?
    }

    /// An older result says nothing about the present.
    private static let validity: Duration = .milliseconds(500)

    private let side: Side
    private let query = Mutex(Query())

    init(_ side: Side) { self.side = side }

    /// True when a recent query found no connection. Starts the next query if the last one is older than `interval`.
    /// - Parameter owner: the address of the VIP's owner, for `fromOutside`.
    func areAbsent(_ vips: [SocketAddress], owner: SocketAddress? = nil, interval: Duration, now: Instant) -> Bool {
        query.withLock { query in
            let age = query.startedAt.duration(to: now)
            if query.isEmpty == true, age < Self.validity { return true }
            if query.isRunning || age < interval { return false }
            let thread = try? BackgroundThread(name: "vip connections") { [self] in run(vips, owner) }
            query = Query(isRunning: thread != nil, startedAt: now)
            return false
        }
    }

    private func run(_ vips: [SocketAddress], _ owner: SocketAddress?) {
        let isEmpty =
            switch side {
            case .atVIP: ConnectionList.find(local: vips, limit: 1).isEmpty
            case .fromOutside: !ConnectionList.hasOutsideClient(at: vips, except: owner)
            }
        query.withLock { ($0.isRunning, $0.isEmpty) = (false, isEmpty) }
    }
}
