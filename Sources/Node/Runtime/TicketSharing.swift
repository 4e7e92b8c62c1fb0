// TicketSharing: the keys of TLS tickets that all nodes have, so that clients resume their sessions at the next leader.
//
// The leader makes them at random and tells them to each node, sealed for that node's process (`KeyExchange`). They are in memory
// only. A new leader goes on with those it has. Three are known: nodes don't change them at the same moment, and a client comes
// back with a ticket of the last one. A cluster that was started anew has new keys, and its clients make whole handshakes.

import Gossip
import Proxy
import NodeConfiguration
import NodeReport

struct TicketSharing {
    /// A ticket is good for as long (`TLSLimits.ticketSeconds`), so none of its keys goes before it.
    static let rotation = Duration.seconds(7_200)

    /// nil without OpenSSL.
    private let exchange: KeyExchange?
    /// The previous key, the one that seals, and the next; at first only the second.
    private var keys: [TLSTicketKey]
    private var changedAt: Instant
    /// The other nodes' processes, by index.
    private var peers: [[UInt8]]

    /// - Parameter ring: what frontends take the keys from.
    init(nodeCount: Int, ring: TLSTicketRing, now: Instant) {
        exchange = try? KeyExchange()
        keys = [.random(), ring.current, .random()]
        changedAt = now
        peers = Array(repeating: [], count: nodeCount)
    }

    /// As leader: replaces the oldest key when its time has come. True when it did.
    mutating func rotate(now: Instant) -> Bool {
        guard changedAt.duration(to: now) >= Self.rotation else { return false }
        keys = [keys[1], keys[2], .random()]
        changedAt = now
        return true
    }

    /// From now on these count for clients.
    func install(in ring: TLSTicketRing) { ring.replace(previous: keys[0], current: keys[1], next: keys[2]) }

    /// What another node is told: this one's public key, and as leader the ticket keys, once the other's is known.
    func note(for member: MemberID, leads: Bool, now: Instant) -> TicketNote? {
        guard let exchange else { return nil }
        var note = TicketNote(publicKey: exchange.publicKey)
        guard leads, !peers[member.index].isEmpty else { return note }
        var writer = ByteWriter()
        writer.varint(UInt64(max(0, changedAt.duration(to: now).milliseconds)))
        for key in keys { writer.raw(key.bytes) }
        note.sealed = exchange.seal(writer.bytes, for: peers[member.index]) ?? []
        return note
    }

    /// Whether it comes from a process that this node doesn't know yet.
    func isNew(_ note: TicketNote, from member: MemberID) -> Bool { peers[member.index] != note.publicKey }

    /// Takes in what another node told; true when there are new keys.
    /// - Parameter leads: it is the leader, whose keys count.
    mutating func take(_ note: TicketNote, from member: MemberID, leads: Bool, now: Instant) -> Bool {
        peers[member.index] = note.publicKey
        guard leads, !note.sealed.isEmpty, let bytes = exchange?.open(note.sealed, from: note.publicKey) else {
            return false
        }
        var reader = ByteReader(bytes)
        let ageMs = reader.ordinal()
        let told = keys.indices.compactMap { _ in TLSTicketKey(reader.raw(TLSTicketKey.byteCount)) }
        guard reader.finished, told.count == keys.count else { return false }
        changedAt = now.advanced(by: .zero - .milliseconds(Int64(min(ageMs, 1 << 40))))
        guard told != keys else { return false }
        keys = told
        return true
    }
}

extension Runtime {
    /// Once a second, where clients speak TLS.
    func shareTickets(now: Instant) {
        guard configuration.frontends.contains(where: { $0.settings.tls != nil }) else { return }
        let leads = core.role == .leader
        if leads, tickets.rotate(now: now) { tickets.install(in: Configuration.tickets) }
        for index in configuration.nodes.indices where index != me.index {
            // One of an earlier version would count it as garbage.
            guard overview.metrics.whole(of: index)?.metrics[.sharesTickets] == 1,
                let note = tickets.note(for: MemberID(index), leads: leads, now: now)
            else { continue }
            gossip.send(Bulletin.tickets(note).encode(), to: MemberID(index))
        }
    }

    func take(_ note: TicketNote, from member: MemberID, now: Instant) {
        let leads = core.knownLeader(now: now) == member
        let isNew = tickets.isNew(note, from: member)
        if tickets.take(note, from: member, leads: leads, now: now) { tickets.install(in: Configuration.tickets) }
        // It has just started, and may be the next leader.
        guard isNew, core.role == .leader, let answer = tickets.note(for: member, leads: true, now: now) else { return }
        gossip.send(Bulletin.tickets(answer).encode(), to: member)
    }
}
