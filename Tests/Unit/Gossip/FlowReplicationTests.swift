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
        var flows = FlowList()
        var sender = FlowSender()
        var replica = FlowReplica()
        var random: SplitMix64
        var lossPercent: UInt64
        var delayStepsMax: UInt64
        var step: UInt64 = 0
        var inFlight: [(step: UInt64, bytes: [UInt8])] = []

        var log: FlowLog { flows.log }

        mutating func list(_ numbers: some Sequence<Int>) {
            flows.beginScan()
            flows.endScan(found: numbers.map(FlowReplicationTests.flow))
            flows.continueMerge(limit: .max)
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
        #expect(link.flows.scannedCount == open.count)
    }

    @Test func aHundredThousandFlowsArriveWithinFiveSeconds() {
        var link = Link(random: SplitMix64(state: 1), lossPercent: 0, delayStepsMax: 0)
        link.list(0..<100_000)
        link.settle()
        #expect(link.replica.count == 100_000 && link.step < 500)
    }

    @Test func onlyChangesAreSent() {
        var link = Link(random: SplitMix64(state: 1), lossPercent: 0, delayStepsMax: 0)
        link.flows.insert(Self.flow(7))
        link.list(0..<100)
        link.flows.insert(Self.flow(8))
        link.flows.remove(Self.flow(100))
        link.list(0..<100)
        #expect(link.log.version == 100)
        link.list(1..<100)
        #expect(link.log.delta(after: 100).changes.map(\.record) == [nil])
    }

    /// Clients reuse a few ports, and half of the ends aren't reported.
    @Test(arguments: 1...10 as ClosedRange<UInt64>) func anOutdatedScanRemovesNoOpenFlow(seed: UInt64) throws {
        var random = SplitMix64(state: seed)
        var flows = FlowList()
        var open: Set<FlowRecord> = []
        func listed() -> [FlowRecord] { (0..<flows.log.slotCount).compactMap { flows.log[$0] } }
        func churn() {
            for _ in 0..<random.next() % 6 {
                let flow = Self.flow(Int(random.next() % 20))
                if open.remove(flow) == nil {
                    open.insert(flow)
                    flows.insert(flow)
                } else if random.next() % 2 == 0 {
                    flows.remove(flow)
                }
            }
        }
        for _ in 0..<50 {
            flows.beginScan()
            let found = open.sorted()
            churn()
            flows.endScan(found: found)
            while flows.isMerging {
                let version = flows.log.version
                flows.continueMerge(limit: 4)
                try #require(flows.log.version <= version + 4 && open.isSubset(of: listed()))
                churn()
            }
        }
        flows.beginScan()
        flows.endScan(found: open.sorted())
        flows.continueMerge(limit: .max)
        #expect(listed().sorted() == open.sorted() && flows.log.slotCount <= 20)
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
