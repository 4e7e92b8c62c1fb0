// FlowReplicationTests: a peer's copy of a node's connections converges, whatever the network does to the datagrams.

import Testing

@testable import Gossip

@Suite struct FlowReplicationTests {
    private static func flow(_ number: Int) -> FlowRecord {
        let (isIPv6, host) = (number % 3 == 0, UInt64(number / 1000))
        return FlowRecord(
            client: .init(high: host << 32, low: isIPv6 ? host : 0, port: UInt16(60_000 + number % 1000)),
            vip: .init(high: 0xfd00_0064 << 32, low: isIPv6 ? 100 : 0, port: 443), isIPv6: isIPv6)
    }

    /// A node and one peer. Time passes in steps of 10 ms.
    private struct Link {
        var slots = FlowSlots()
        var log = FlowLog()
        var sender = FlowSender()
        var replica = FlowReplica()
        var random: SplitMix64
        var lossPercent: UInt64
        var delayStepsMax: UInt64
        var step: UInt64 = 0
        var inFlight: [(step: UInt64, bytes: [UInt8])] = []

        mutating func list(_ numbers: some Sequence<Int>) {
            log.apply(slots.update(to: numbers.map(FlowReplicationTests.flow))[...])
        }

        mutating func send(_ message: FlowMessage) {
            #expect(message.bytes.count < Envelope.payloadBytesMax)
            for _ in 0..<(random.next() % 10 == 0 ? 2 : 1) where random.next() % 100 >= lossPercent {
                inFlight.append((step + random.next() % (delayStepsMax + 1), message.bytes))
            }
        }

        mutating func advance() {
            step += 1
            for delta in sender.deltas(of: log, now: Instant(nanoseconds: step * 10_000_000)) { send(.delta(delta)) }
            while let index = inFlight.firstIndex(where: { $0.step <= step }) {
                var reader = ByteReader(inFlight.remove(at: index).bytes)
                switch FlowMessage(from: &reader) {
                case .received(let version): sender.acknowledge(upTo: version)
                case .delta(let delta):
                    replica.receive(delta)
                    send(.received(upTo: replica.version))
                }
                #expect(reader.finished)
            }
        }

        mutating func settle() { while sender.isBehind(log), step < 100_000 { advance() } }
    }

    @Test(arguments: 1...10 as ClosedRange<UInt64>) func convergesDespiteLossDuplicatesAndReordering(seed: UInt64) {
        var link = Link(random: SplitMix64(state: seed), lossPercent: 30, delayStepsMax: 25)
        var open: [Int] = []
        for round in 0..<20 {
            let share = link.random.next() % 100
            open = (0..<1000).filter { _ in link.random.next() % 100 < share }
            link.list(open + open.prefix(3))
            for _ in 0..<link.random.next() % 30 { link.advance() }
            // The peer restarts.
            if round == 12 { (link.sender, link.replica, link.inFlight) = (FlowSender(), FlowReplica(), []) }
        }
        link.settle()
        #expect(link.replica.records.sorted() == open.map(Self.flow).sorted())
        #expect(link.replica.count == open.count && link.log.count == open.count)
    }

    @Test func aHundredThousandFlowsArriveWithinFiveSeconds() {
        var link = Link(random: SplitMix64(state: 1), lossPercent: 0, delayStepsMax: 0)
        link.list(0..<100_000)
        link.settle()
        #expect(link.replica.count == 100_000 && link.step < 500)
    }

    @Test func onlyChangesAreSent() {
        var slots = FlowSlots()
        let lists: [Range<Int>] = [0..<100, 0..<100, 1..<101, 1..<100]
        let changes = lists.map { slots.update(to: $0.map(Self.flow)).map(\.record) }
        #expect(changes[0].count == 100 && changes[1].isEmpty)
        #expect(changes[2] == [Self.flow(100)] && changes[3] == [nil])
    }

    @Test func laterVersionsMayAddKindsAndFields() {
        let record: [UInt8] = [1, 10, 0, 0, 50, 10, 0, 0, 100, 0x9c, 0x40, 0, 80]
        var reader = ByteReader([1, 0, 2, 2, 0, 15] + record + [7, 7, 1, 2, 99, 1])
        var replica = FlowReplica()
        if case .delta(let delta) = FlowMessage(from: &reader) { replica.receive(delta) }
        #expect(reader.finished && replica.version == 2)
        #expect(replica.records.map(\.client.port) == [40_000])
    }
}
