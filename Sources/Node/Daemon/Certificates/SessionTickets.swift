// SessionTickets: shares TLS session ticket keys among the nodes, so that clients can resume their sessions after a
// failover.
//
// The leader generates the keys and sends them to each node, encrypted for that node's process (`KeyExchange`). They
// exist only in memory, and a new leader keeps those it has. There are three keys, because nodes don't rotate at the
// same moment and clients return with tickets of the previous key. After a restart of the whole cluster, clients need
// full handshakes.

import Gossip
import NodeConfiguration
import NodeStatus
import Proxy

final class SessionTickets: Component {
    private let ring: TLSTicketRing
    private var sharing: TicketSharing
    /// Each note costs a key exchange, and a node's last one supersedes the others.
    private var received: [MemberID: TicketMessage] = [:]

    init(ring: TLSTicketRing = Configuration.tickets, now: Instant) {
        (self.ring, sharing) = (ring, TicketSharing(nodeCount: Limits.memberSlotsMax, ring: ring, now: now))
    }

    override func step(_ event: NodeEvent, _ view: NodeView) {
        switch event {
        case .secondElapsed where view.configuration.frontends.contains { $0.settings.tls != nil }:
            sharing.begin()
            if view.leads, sharing.rotate(now: view.now) { sharing.install(in: ring) }
            for member in view.otherMembers { share(with: member, view) }
        case .bulletin(.tickets(let message), let sender, _): received[sender] = message
        case .tick where !received.isEmpty:
            for (member, message) in exchange(&received, with: [:]).sorted(by: { $0.key < $1.key }) {
                let isNew = sharing.isNew(message, from: member)
                if sharing.apply(message, from: member, leads: view.leader == member, now: view.now) {
                    sharing.install(in: ring)
                }
                // The sender has just started and may be the next leader.
                if isNew, view.leads { share(with: member, view) }
            }
        default: break
        }
    }

    private func share(with member: MemberID, _ view: NodeView) {
        if let message = sharing.message(for: member, leads: view.leads, now: view.now) {
            send(.tickets(message), to: [member])
        }
    }
}

struct TicketSharing {
    /// Equal to a ticket's lifetime (`TLSLimits.ticketSeconds`), so that no key is dropped before its tickets expire.
    static let rotation = Duration.seconds(7_200)

    /// nil until `begin`, and without OpenSSL.
    private var exchange: KeyExchange?
    /// The previous key, the one that seals, and the next; at first only the second.
    private var keys: [TLSTicketKey]
    private var changedAt: Instant
    /// The public keys of the other nodes' processes, by member id.
    private var peers: [[UInt8]]

    /// - Parameter ring: what frontends take the keys from.
    init(nodeCount: Int, ring: TLSTicketRing, now: Instant) {
        keys = [.random(), ring.current, .random()]
        changedAt = now
        peers = Array(repeating: [], count: nodeCount)
    }

    /// Generates this process's keys. Call it only where TLS is in use, because OpenSSL takes a megabyte of memory.
    mutating func begin() { exchange = exchange ?? (try? KeyExchange()) }

    /// As leader: replaces the oldest key when its time has come. True when it did.
    mutating func rotate(now: Instant) -> Bool {
        guard changedAt.duration(to: now) >= Self.rotation else { return false }
        keys = [keys[1], keys[2], .random()]
        changedAt = now
        return true
    }

    /// Makes the frontends use the current keys.
    func install(in ring: TLSTicketRing) { ring.replace(previous: keys[0], current: keys[1], next: keys[2]) }

    /// The note for a peer: this node's public key and, on the leader, the ticket keys once the peer's public key is
    /// known.
    func message(for member: MemberID, leads: Bool, now: Instant) -> TicketMessage? {
        guard let exchange else { return nil }
        var message = TicketMessage(publicKey: exchange.publicKey(for: peers[member.index]))
        guard leads, !peers[member.index].isEmpty else { return message }
        var writer = ByteWriter()
        writer.varint(UInt64(max(0, changedAt.duration(to: now).milliseconds)))
        for key in keys { writer.raw(key.bytes) }
        message.sealed = exchange.seal(writer.bytes, for: peers[member.index]) ?? []
        return message
    }

    /// Whether the note comes from a process that this node doesn't know yet.
    func isNew(_ message: TicketMessage, from member: MemberID) -> Bool { peers[member.index] != message.publicKey }

    /// Applies a peer's note. Returns true when the ticket keys changed.
    /// - Parameter leads: the sender is the leader; only its keys are adopted.
    mutating func apply(_ message: TicketMessage, from member: MemberID, leads: Bool, now: Instant) -> Bool {
        peers[member.index] = message.publicKey
        guard leads, !message.sealed.isEmpty, let bytes = exchange?.open(message.sealed, from: message.publicKey) else {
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
