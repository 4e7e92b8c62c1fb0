// TicketSharingTests: ticket keys go from the leader to the others, and nobody in between can read them.

import Glibc
import Gossip
import Proxy
import Testing

@testable import CommonTestSupport
@testable import NodeDaemon
@testable import NodeStatus
@testable import NodeSupport

@Suite("Ticket keys") final class TicketSharingTests {
    private static let start = Instant(nanoseconds: 1_000_000_000_000)
    private let rings = [TLSTicketRing(), TLSTicketRing()]
    private var nodes: [TicketSharing]

    init() {
        nodes = rings.map { TicketSharing(nodeCount: 2, ring: $0, now: Self.start) }
        for index in nodes.indices { nodes[index].begin() }
    }

    /// Node `from` tells the other one what it would tell now; whether that brought new keys.
    private func tell(_ from: Int, leads: Bool, now: Instant = start) throws -> Bool {
        let note = try #require(nodes[from].message(for: MemberID(1 - from), leads: leads, now: now))
        guard case .tickets(let received)? = Bulletin.decode(Bulletin.tickets(note).encode()) else { return false }
        let isNew = nodes[1 - from].apply(received, from: MemberID(from), leads: leads, now: now)
        if isNew { nodes[1 - from].install(in: rings[1 - from]) }
        return isNew
    }

    @Test func theLeadersKeysCount() throws {
        // Before it knows the other's public key it has nothing to say that only that one can read.
        #expect(try tell(0, leads: true) == false)
        #expect(try tell(1, leads: false) == false)
        #expect(rings[0].current != rings[1].current)
        #expect(try tell(0, leads: true))
        #expect(rings[0].current == rings[1].current)
        #expect(try tell(0, leads: true) == false)
    }

    /// A new leader goes on with the keys, and knows when they were changed.
    @Test func keysAreReplaced() throws {
        _ = try tell(1, leads: false)
        _ = try tell(0, leads: true)
        let almost = Self.start.advanced(by: TicketSharing.rotation - .seconds(1))
        _ = try tell(0, leads: true, now: almost)
        var isChanged = nodes[1].rotate(now: almost)
        #expect(!isChanged)
        let later = Self.start.advanced(by: TicketSharing.rotation)
        let former = rings[1].current
        isChanged = nodes[1].rotate(now: later)
        #expect(isChanged)
        nodes[1].install(in: rings[1])
        #expect(rings[1].current != former)
        _ = try tell(0, leads: false, now: later)
        #expect(try tell(1, leads: true, now: later))
        #expect(rings[0].current == rings[1].current)
    }

    @Test func aMachineWithoutX25519UsesP256() throws {
        let (usual, fips) = (try KeyExchange(), try KeyExchange(allowsX25519: false))
        let (text, fallback) = (Array("secret".utf8), usual.publicKey(for: fips.publicKey))
        #expect(fallback != usual.publicKey && fips.seal(text, for: usual.publicKey) == nil)
        #expect(usual.publicKey(for: try KeyExchange().publicKey) == usual.publicKey)
        #expect(fips.seal(text, for: fallback).flatMap { usual.open($0, from: fips.publicKey) } == text)
        #expect(usual.seal(text, for: fips.publicKey).flatMap { fips.open($0, from: fallback) } == text)
        // No point of the curve has this coordinate.
        #expect(usual.seal(text, for: Array(repeating: 0xff, count: 32)) == nil)
    }

    @Test func secrets() throws {
        let (one, other, third) = (try KeyExchange(), try KeyExchange(), try KeyExchange())
        let text = Array("secret".utf8)
        let sealed = try #require(one.seal(text, for: other.publicKey))
        #expect(other.open(sealed, from: one.publicKey) == text)
        #expect(third.open(sealed, from: one.publicKey) == nil)
        #expect(other.open(sealed, from: third.publicKey) == nil)
        #expect(one.seal(text, for: other.publicKey) != sealed)
        for index in sealed.indices {
            var changed = sealed
            changed[index] ^= 1
            #expect(other.open(changed, from: one.publicKey) == nil)
        }
        #expect(other.open([], from: one.publicKey) == nil && one.seal(text, for: []) == nil)
        // A point that makes every secret the same one (RFC 7748, 6.1).
        #expect(one.seal(text, for: Array(repeating: 0, count: 32)) == nil)
    }
}
