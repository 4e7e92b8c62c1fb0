// UnackedBytes: checks that clients have acknowledged all data before a planned move takes the VIP away.
//
// After the proxy closes a connection, the kernel may hold megabytes for a slow client for a minute. The kernel's
// socket list (sock_diag) shows that. Reading it takes milliseconds on a busy machine, so it runs in the background.

import Glibc
import Gossip
import NodeNetlink
import NodeSupport
import Proxy
import Synchronization

/// A client whose connection was closed here, and who hasn't acknowledged everything.
struct Recipient: Equatable, Sendable {
    /// The kernel's unique id of the connection.
    var cookie: [UInt8]
    /// Some data is still unsent: the client's link is slow, or its receive window is full.
    var lacksBytes = false
    /// A retransmission or a zero-window probe is unanswered.
    var isAskedAgain = false
    /// A client that doesn't respond for this long counts as gone.
    var timeout = Duration.seconds(3)
}

/// Decides from the unacknowledged connections whether a move may continue. Pure.
///
/// The move doesn't wait for clients that are gone. A node that still accepts clients always has some with their last
/// bytes in flight, so the wait also ends when no client has been slow for a second.
struct DeliveryWait: Sendable {
    private struct Client {
        var foundAt: Instant
        var silentSince: Instant?
    }

    /// Data in flight on an ordinary link arrives within this time, even with one retransmission.
    static let arrival = Duration.seconds(1)

    private var known: [[UInt8]: Client] = [:]
    /// Since when no client has needed longer than `arrival`.
    private var calmSince: Instant?

    mutating func isOver(_ found: [Recipient], now: Instant) -> Bool {
        let before = known
        known = [:]
        var (isAwaited, isCalm) = (false, true)
        for recipient in found {
            var client = before[recipient.cookie] ?? Client(foundAt: now)
            client.silentSince = recipient.isAskedAgain ? client.silentSince ?? now : nil
            known[recipient.cookie] = client
            if let since = client.silentSince, since.duration(to: now) >= recipient.timeout { continue }
            isAwaited = true
            if recipient.lacksBytes || client.foundAt.duration(to: now) >= Self.arrival { isCalm = false }
        }
        calmSince = isCalm ? calmSince ?? now : nil
        return !isAwaited || calmSince.map { $0.duration(to: now) >= Self.arrival } ?? false
    }
}

struct UnackedBytes {
    /// The interval between scans; a result is reused for that long.
    private static let pause = Duration.milliseconds(100)
    private static let connectionsMax = 16_384

    private let table: any ConnectionTable
    private let task: BackgroundTask<(isOver: Bool, wait: DeliveryWait)>
    private var last = (isOver: false, wait: DeliveryWait())
    private var scannedAt = Instant(nanoseconds: 0)

    init(_ drivers: Drivers) { (table, task) = (drivers.connections, BackgroundTask("deliveries", on: drivers.tasks)) }

    /// Call it at the start of each move.
    mutating func reset() {
        (last, scannedAt) = ((false, DeliveryWait()), Instant(nanoseconds: 0))
        task.discard()
    }

    /// Call it in each tick.
    mutating func collect(now: Instant) { if let result = task.take() { (last, scannedAt) = (result, now) } }

    /// Whether the clients of these addresses have received everything. Poll it once the proxy has no connections.
    func areDelivered(from vips: [SocketAddress], now: Instant) -> Bool {
        if vips.isEmpty { return true }
        if task.isPending { return false }
        if scannedAt.duration(to: now) < Self.pause { return last.isOver }
        // Without a thread nothing is known, and nothing holds up the move.
        return !task.start { [table, before = last.wait] in
            var wait = before
            return (wait.isOver(table.unacknowledged(at: vips), now: now), wait)
        }
    }

    /// The closed connections at these addresses with unacknowledged data; empty when the kernel can't be queried.
    static func find(_ vips: [SocketAddress]) -> [Recipient] {
        var found: [Recipient] = []
        for vip in vips {
            // IPv4 connections of a dual-stack socket are listed under IPv6.
            for family in vip.isIPv6 ? [AF_INET6] : [AF_INET, AF_INET6] {
                guard let socket = try? Netlink.socket(Netlink.socketDiagnosis) else { continue }
                defer { System.close(socket) }
                let question = ConnectionList.request(
                    family: UInt8(truncatingIfNeeded: family), local: vip, states: ConnectionList.closedStates,
                    wantsMetrics: true)
                let answers = try? NetlinkMessage.dump(
                    ConnectionList.kind, body: question, sequence: 1, on: socket, limit: connectionsMax)
                found.append(contentsOf: (answers ?? []).compactMap { recipient($0.body) })
            }
        }
        return found
    }

    /// inet_diag_msg (72 bytes): unanswered retransmissions at 3, the connection's cookie at 44, bytes not acknowledged
    /// at 60. Then INET_DIAG_INFO, a tcp_info: the round trip in microseconds at 68, the bytes not sent at 144 (Linux
    /// 4.6 and later).
    static func recipient(_ body: ArraySlice<UInt8>) -> Recipient? {
        guard Netlink.uint32(body.dropFirst(60)) > 0 else { return nil }
        let metrics = Netlink.attributes(body.dropFirst(72)).first { $0.kind == 2 }?.value ?? []
        var recipient = Recipient(cookie: Array(body.part(44, count: 8)))
        recipient.lacksBytes = Netlink.uint32(metrics.dropFirst(144)) > 0
        recipient.isAskedAgain = body.byte(3) != 0
        // On a path with long queues, a response takes seconds.
        recipient.timeout = max(recipient.timeout, .microseconds(Netlink.uint32(metrics.dropFirst(68)) *| 4))
        return recipient
    }
}
