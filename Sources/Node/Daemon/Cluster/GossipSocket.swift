// GossipSocket: sends and receives the members' UDP messages, each in its authenticated envelope.
// Control thread only; never blocks. A datagram that can't be sent is counted and forgotten: the protocol repeats.
//
// Against floods: the kernel drops what isn't from a member's address (PacketFilter); a turn of the loop takes a
// bounded number of datagrams for a bounded time; replays cost no hashing (Envelope) and few answers
// (`isWorthAnAnswer`).

import Gossip
import NodeStatus
import NodeSupport
import Proxy

final class GossipSocket {
    /// Datagrams taken in one turn of the loop, so that a flood can't keep heartbeats waiting.
    static let datagramsPerTurn = 64
    /// The time limit for receiving in one turn, so that datagrams that are slow to reject can't delay heartbeats.
    static let nanosecondsPerTurn: UInt64 = 4_000_000
    /// The minimum interval between identical hellos to a member. Without it every replayed datagram would trigger one.
    static let helloPauseNanoseconds: UInt64 = 5_000_000

    let ports: any DatagramPorts
    private let clock: any NodeClock
    private(set) var addresses: GossipAddresses
    /// A member's address changed, so `listen` must be called.
    private(set) var hasMoved = false
    private var envelope: Envelope
    private(set) var counters = StatusReport.Gossip()
    /// Datagrams sent to each member, and authentic ones received.
    private(set) var sent: [UInt64]
    private(set) var received: [UInt64]
    /// `received` when each member's latest totals arrived. More may be read before those are handled.
    private(set) var receivedUntilTotals: [MemberID: UInt64] = [:]
    /// The last datagram that was rejected because of a misconfiguration at either end, and when (boot clock).
    private(set) var refusal: (reason: DropReason, atNanoseconds: UInt64)?
    private(set) var faults: GossipFaults
    private(set) var duplicates: DuplicateNode
    /// Authenticated datagrams that don't decode, as from another version.
    private(set) var undecodable: UInt64 = 0
    /// Received bulletins, for `drainBulletins`; bounded by the datagrams of one turn.
    private var bulletins: [(bulletin: Bulletin, from: MemberID, boot: UInt64)] = []
    /// The last accepted datagram. If its duplicate arrives at another local address, that address works too.
    private var last: (datagram: [UInt8], sender: MemberID)?
    /// The last hello to each member: which boot it named, and when.
    private var hellos: [(boot: UInt64, at: UInt64)]

    /// No socket is opened before `listen`.
    /// - Parameter named: each member's gossip addresses, by index.
    init(_ named: [GossipAddresses.Named], envelope: Envelope, _ ports: any DatagramPorts, _ clock: any NodeClock) {
        (self.ports, self.clock) = (ports, clock)
        addresses = GossipAddresses(named, me: envelope.me)
        self.envelope = envelope
        hellos = Array(repeating: (0, 0), count: named.count)
        faults = GossipFaults(memberCount: named.count)
        duplicates = DuplicateNode(memberCount: named.count)
        sent = Array(repeating: 0, count: named.count)
        received = sent
    }

    /// Opens and closes sockets to match the addresses.
    /// - Returns: the local addresses that can't be bound, with their errors.
    func listen() -> [(address: SocketAddress, error: SystemError)] {
        hasMoved = false
        let failures = ports.listen(at: addresses.listening, to: addresses.accepted)
        let before = addresses
        addresses.adoptAlone(listensAt: ports.addresses)
        return addresses == before ? failures : listen()
    }

    var knownBoots: [UInt64] { envelope.knownBoots }

    /// The latest finished boot of this node that the members know; 0: none.
    func formerBoot(now: UInt64) -> UInt64 { max(envelope.namedBoot, duplicates.former(now: now) ?? 0) }

    /// Continues under a later boot, which must already be on disk.
    func raiseBoot(to boot: UInt64) {
        envelope.raiseBoot(to: boot)
        duplicates.endLater()
    }

    /// Applies a change of members or their addresses. Call `listen` afterwards. This node keeps its member id.
    func setMembers(_ named: [GossipAddresses.Named], _ naming: Naming) {
        let newcomers = named.indices.filter { $0 != envelope.me.index && naming.name($0) != envelope.name($0) }
        for index in newcomers {
            (hellos[index], sent[index], received[index]) = ((0, 0), 0, 0)
            faults.forget(MemberID(index))
            duplicates.forget(MemberID(index))
        }
        envelope.name(naming)
        addresses.name(named, newcomers: newcomers)
    }

    /// Signs with the first key, and accepts datagrams signed with any of them.
    func use(keys: [[UInt8]]) { envelope.use(keys: keys) }

    /// Which of the keys a member signed with lately, from 0.
    func key(of member: MemberID) -> Int? { envelope.key(of: member) }

    func drops(_ reason: DropReason) -> UInt64 { envelope.drops(reason) }

    func status() -> StatusReport.Gossip {
        var status = counters
        status.drops = DropReason.allCases.map { StatusReport.Drop(reason: String(describing: $0), count: drops($0)) }
        status.drops.append(StatusReport.Drop(reason: "undecodable", count: undecodable))
        status.drops.append(StatusReport.Drop(reason: "byKernel", count: ports.dropsOfKernel()))
        return status
    }

    func send(_ message: Message, to member: MemberID) { send(message.encode(), to: member) }

    func send(_ payload: [UInt8], to member: MemberID) {
        transmit(envelope.seal(payload, to: member), to: member)
    }

    private func transmit(_ datagram: [UInt8], to member: MemberID) {
        var best: Transfer?
        for target in addresses.targets[member.index] {
            let outcome = ports.send(datagram, from: addresses.sources[member.index], to: target)
            if best != .moved(datagram.count) { best = outcome ?? best }
        }
        guard let outcome = best else { return }
        faults.sent(to: member, outcome, now: clock.now.nanoseconds)
        if case .moved = outcome {
            counters.datagramsSent += 1
            sent[member.index] += 1
            counters.bytesSent += UInt64(datagram.count)
        } else {
            counters.sendErrors += 1
        }
    }

    /// The next accepted message; nil when none is waiting. Also answers hellos.
    /// - Parameter end: when to leave the rest for the next turn.
    func receive(
        budget: inout Int, until end: UInt64
    ) -> (message: Message, from: MemberID, boot: UInt64, isFromFence: Bool)? {
        while budget > 0, clock.now.nanoseconds < end {
            budget -= 1
            guard let (datagram, source, target) = ports.receive() else { return nil }
            counters.datagramsReceived += 1
            counters.bytesReceived += UInt64(datagram.count)
            switch envelope.open(datagram) {
            case .message(let sender, let boot, let payload, let isFromFence):
                if addresses.recordContact(sender, from: isFromFence ? nil : source, at: target) { hasMoved = true }
                last = (datagram, sender)
                faults.understood(sender)
                duplicates.recordContact(sender, now: clock.now.nanoseconds)
                received[sender.index] += 1
                guard let message = Message.decode(payload), !isFromFence || message.isAllowedFromFence else {
                    keepBulletin(isFromFence ? [] : payload, sender, boot)
                    continue
                }
                guard let message = envelope.countsAlike ? message : message.withoutNumbers else { continue }
                return (message, sender, boot, isFromFence)
            case .hello(let sender, let boot):
                if addresses.recordContact(sender, from: nil, at: target) { hasMoved = true }
                faults.greeted(by: sender, now: clock.now.nanoseconds)
                duplicates.record(datagram, now: clock.now.nanoseconds)
                received[sender.index] += 1
                if isWorthAnAnswer(sender, boot) { transmit(envelope.hello(to: sender, boot: boot), to: sender) }
            case .dropped(let reason):
                if let last, last.datagram == datagram, addresses.recordContact(last.sender, from: nil, at: target) {
                    hasMoved = true
                }
                faults.refused(datagram, reason, now: clock.now.nanoseconds)
                if reason == .oldBoot { duplicates.record(datagram, now: clock.now.nanoseconds) }
                if reason.remedy != nil { refusal = (reason, clock.now.nanoseconds) }
            case .elsewhere(let boot, let payload): recordLaterBoot(boot, payload)
            case .introduced: continue
            }
        }
        return nil
    }

    /// The boot of a second machine that runs as that member; nil: there is none. A member that has just restarted
    /// isn't a duplicate, although its boot was unknown until a moment ago.
    func second(of member: MemberID, now: UInt64) -> UInt64? {
        let second = duplicates.second(of: member, now: now)
        return second == envelope.knownBoots[member.index] ? nil : second
    }

    private func recordLaterBoot(_ boot: UInt64, _ payload: [UInt8]) {
        var age: Duration?
        if envelope.countsAlike, case .summary(let summary) = Message.decode(payload),
            summary.known.indices.contains(envelope.me.index)
        {
            age = summary.known[envelope.me.index].age
        }
        duplicates.record(later: boot, age: age, now: clock.now.nanoseconds)
    }

    private func keepBulletin(_ payload: [UInt8], _ sender: MemberID, _ boot: UInt64) {
        if let bulletin = Bulletin.decode(payload) {
            bulletins.append((bulletin, sender, boot))
            if case .metrics(let rows) = bulletin, rows.contains(where: \.name.isEmpty) {
                receivedUntilTotals[sender] = received[sender.index]
            }
        } else {
            undecodable += 1
        }
    }

    /// The bulletins that `receive` came across since the last call.
    func drainBulletins() -> [(bulletin: Bulletin, from: MemberID, boot: UInt64)] {
        defer { bulletins.removeAll(keepingCapacity: true) }
        return bulletins
    }

    /// A boot lower than one already answered belongs to a process that has ended, and needs no answer.
    private func isWorthAnAnswer(_ sender: MemberID, _ boot: UInt64) -> Bool {
        let (last, now) = (hellos[sender.index], clock.now.nanoseconds)
        guard boot > last.boot || boot == last.boot && now >= last.at + Self.helloPauseNanoseconds else { return false }
        hellos[sender.index] = (boot, now)
        return true
    }
}

extension Message {
    /// Whether a fence may send this message on behalf of its dead main process.
    fileprivate var isAllowedFromFence: Bool {
        if case .released = self { return true }
        return false
    }
}
