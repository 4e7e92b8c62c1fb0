// UnackedBytes: whether clients have got everything that was written for them, asked before a planned move takes the VIP away.
//
// A connection isn't over when the proxy has closed it: for a client on a slow line the kernel may hold megabytes for a minute.
// The kernel's list of connections (sock_diag) knows. Reading it takes milliseconds on a busy machine, so a thread does that, which
// ends with each look. The control thread asks; it never waits.

import Glibc
import Gossip
import Proxy
import Synchronization
import NodeFence

/// A client whose connection was closed here, and who hasn't acknowledged everything.
struct Recipient: Equatable, Sendable {
    /// Names the connection and no later one.
    var cookie: [UInt8]
    /// Something wasn't sent even once: the client's line is slow, or it has no room.
    var lacksBytes = false
    /// The kernel has sent something again, or asked a client without room, and had no answer yet.
    var isAskedAgain = false
    /// Who doesn't answer for so long is gone.
    var patience = Duration.seconds(3)
}

/// When what is found means that a move may go on. Pure.
///
/// A client that took everything, or that is gone, is waited for no longer. A node that goes on serving new clients always has
/// some who took the last bytes a moment ago; so once it was calm for a second, only those are left out who answer slowly.
struct DeliveryWait: Sendable {
    private struct Client {
        var foundAt: Instant
        var silentSince: Instant?
    }

    /// What is on its way over an ordinary line arrives by then, also when it was lost once.
    static let arrival = Duration.seconds(1)

    private var known: [[UInt8]: Client] = [:]
    /// Since when nobody had to be waited for longer than `arrival`.
    private var calmSince: Instant?

    mutating func isOver(_ found: [Recipient], now: Instant) -> Bool {
        let before = known
        known = [:]
        var (isAwaited, isCalm) = (false, true)
        for recipient in found {
            var client = before[recipient.cookie] ?? Client(foundAt: now)
            client.silentSince = recipient.isAskedAgain ? client.silentSince ?? now : nil
            known[recipient.cookie] = client
            if let since = client.silentSince, since.duration(to: now) >= recipient.patience { continue }
            isAwaited = true
            if recipient.lacksBytes || client.foundAt.duration(to: now) >= Self.arrival { isCalm = false }
        }
        calmSince = isCalm ? calmSince ?? now : nil
        return !isAwaited || calmSince.map { $0.duration(to: now) >= Self.arrival } ?? false
    }
}

final class UnackedBytes: Sendable {
    private struct Work: Sendable {
        var isLooking = false
        /// The last look: when it began or, once it is over, ended, and what it means.
        var lookedAt = Instant(nanoseconds: 0)
        var isOver = false
        var wait = DeliveryWait()
    }

    /// Between two looks; a finding counts for as long.
    private static let pause = Duration.milliseconds(100)
    private static let connectionsMax = 16_384

    private let work = Mutex(Work())

    /// Whether clients of these addresses have everything. To be asked again and again from when the proxy has no connection.
    func areOver(from vips: [SocketAddress], now: Instant) -> Bool {
        work.withLock { work in
            if vips.isEmpty { return true }
            if work.isLooking { return false }
            if work.lookedAt.duration(to: now) < Self.pause { return work.isOver }
            (work.isLooking, work.lookedAt) = (true, now)
            let thread = try? BackgroundThread(name: "deliveries") { [self] in look(vips, now: now) }
            // Without a thread nothing is known, and nothing holds up the move.
            if thread == nil { (work.isLooking, work.isOver) = (false, true) }
            return thread == nil
        }
    }

    private func look(_ vips: [SocketAddress], now: Instant) {
        let found = Self.find(vips)
        work.withLock { work in
            work.isOver = work.wait.isOver(found, now: now)
            // From its end: a look may take longer than the pause.
            (work.isLooking, work.lookedAt) = (false, Instant(nanoseconds: System.bootNanoseconds()))
        }
    }

    /// Who still waits of the clients of these addresses; nobody when the kernel can't be asked.
    static func find(_ vips: [SocketAddress]) -> [Recipient] {
        var found: [Recipient] = []
        for vip in vips {
            // An IPv4 connection of a socket that is open for both is listed with IPv6.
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

    /// inet_diag_msg (72 bytes): questions without an answer at 3, the connection's cookie at 44, bytes not acknowledged at 60. Then
    /// INET_DIAG_INFO, a tcp_info: the round trip in microseconds at 68, the bytes not sent at 144 (Linux 4.6 and later).
    static func recipient(_ body: ArraySlice<UInt8>) -> Recipient? {
        guard Netlink.word(body.dropFirst(60)) > 0 else { return nil }
        let metrics = Netlink.attributes(body.dropFirst(72)).first { $0.kind == 2 }?.value ?? []
        var recipient = Recipient(cookie: Array(body.part(44, count: 8)))
        recipient.lacksBytes = Netlink.word(metrics.dropFirst(144)) > 0
        recipient.isAskedAgain = body.byte(3) != 0
        // Where queues on the way are long, an answer takes seconds.
        recipient.patience = max(recipient.patience, .microseconds(Netlink.word(metrics.dropFirst(68)) *| 4))
        return recipient
    }
}

extension Runtime {
    /// No client of this node waits for anything any more. Clients that it forwards to a canary node count, too.
    func isServed(_ move: Move, now: Instant) -> Bool {
        guard dataPlane.connections == 0, canaryPath.targets.isEmpty else { return false }
        return move.deliveries.areOver(from: vipAddresses, now: now)
    }
}
