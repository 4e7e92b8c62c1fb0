// GossipAddressesTests: during an address change, gossip uses the last working address until the agreed one works.

import Gossip
import Proxy
import Testing

@testable import NodeDaemon

@Suite struct GossipAddressesTests {
    private static func at(_ node: Int, _ port: UInt16) -> SocketAddress {
        SocketAddress(address: "10.0.0.1\(node)", port: port) ?? .nowhere
    }

    private static func named(agreed: UInt16, file: UInt16, count: Int = 3) -> [GossipAddresses.Named] {
        (0..<count).map { GossipAddresses.Named(agreed: at($0, agreed), file: at($0, file)) }
    }

    private var addresses = GossipAddresses(named(agreed: 1, file: 1), me: MemberID(0))
    private var listening: [UInt16] { addresses.listening.map(\.port).sorted() }

    init() { for node in [1, 2] { hear(node, from: 1, at: 1) } }

    private mutating func hear(_ node: Int, from source: UInt16, at target: UInt16) {
        _ = addresses.recordContact(MemberID(node), from: Self.at(node, source), at: Self.at(0, target))
    }

    private func targets(_ node: Int) -> [UInt16] { addresses.targets[node].map(\.port).sorted() }

    @Test mutating func oneFileTakesNothingAway() {
        addresses.name(Self.named(agreed: 1, file: 2), newcomers: [])
        #expect(listening == [1, 2] && targets(1) == [1, 2])
        hear(1, from: 1, at: 2)
        #expect(addresses.sources[1].port == 1 && addresses.current(0).port == 1)
        addresses.name(Self.named(agreed: 1, file: 1), newcomers: [])
        #expect(listening == [1] && targets(1) == [1])
    }

    @Test mutating func theFormerPortStaysUntilAllHaveReachedTheAgreedOne() {
        addresses.name(Self.named(agreed: 2, file: 2), newcomers: [])
        hear(1, from: 1, at: 1)
        #expect(listening == [1, 2] && addresses.sources[1].port == 1, "a firewall may close the new one")
        hear(1, from: 1, at: 2)
        #expect(addresses.sources[1].port == 2 && targets(1) == [1, 2], "nothing says that it is reached")
        hear(1, from: 2, at: 2)
        #expect(targets(1) == [2] && addresses.current(1).port == 2)
        #expect(listening == [1, 2] && targets(2) == [1, 2], "the third one is away, and knows only the former")
        hear(2, from: 2, at: 2)
        #expect(listening == [2] && addresses.accepted.allSatisfy { $0.port == 2 })
    }

    @Test mutating func anAddressThatNobodyNamesIsNotTaken() {
        hear(1, from: 9, at: 1)
        #expect(targets(1) == [1])
    }

    @Test mutating func aNewMemberInheritsNoAddressFromItsPredecessor() {
        addresses.name(Self.named(agreed: 2, file: 2), newcomers: [2])
        #expect(targets(2) == [2])
    }

    @Test func aNodeThatIsAloneMovesOnceItCan() {
        var alone = GossipAddresses(Self.named(agreed: 1, file: 1, count: 1), me: MemberID(0))
        alone.name(Self.named(agreed: 2, file: 2, count: 1), newcomers: [])
        alone.adoptAlone(listensAt: [Self.at(0, 1)])
        #expect(alone.listening.map(\.port) == [1, 2])
        alone.adoptAlone(listensAt: alone.listening)
        #expect(alone.listening.map(\.port) == [2])
    }
}
