// PacketLossTests: which measurements make a node lossy, and which don't.

import Gossip
import Proxy
import Testing

@testable import NodeDaemon
@testable import NodeStatus

@Suite struct PacketLossTests {
    private static let start = Instant(nanoseconds: 1)
    private static let clean = PathRound(sent: 20, received: 20, largeSent: 4, largeReceived: 4, largeBytes: 1500)
    private static let lossy = PathRound(sent: 20, received: 16, largeSent: 4, largeReceived: 3, largeBytes: 1500)
    private static let narrow = PathRound(sent: 20, received: 20, largeSent: 4, largeReceived: 0, largeBytes: 1500)
    private static let silent = PathRound(sent: 20, received: 0, largeSent: 4, largeReceived: 0, largeBytes: 1500)

    private func path(_ kind: NetworkPath.Kind, _ number: Int = 1) -> NetworkPath {
        NetworkPath(kind, SocketAddress(address: "10.0.0.\(number)", port: 0) ?? .nowhere)
    }

    private func reading(_ round: PathRound, count: Int = 10) -> PathReading {
        var history = PathHistory()
        for _ in 0..<count { history.record(round, isClose: true, now: Self.start) }
        return history.reading
    }

    private func symptoms(_ own: PathReading, _ other: PathReading) -> [PathFault.Symptom] {
        PathVerdict.faults(in: [path(.server): own], references: [[path(.server): other]]).map(\.symptom)
    }

    @Test(arguments: [(lossy, PathFault.Symptom.randomLoss), (narrow, .largePackets)])
    func aFaultCountsOnlyBesideANodeWithoutIt(_ round: PathRound, _ symptom: PathFault.Symptom) {
        #expect(symptoms(reading(round), reading(Self.clean)) == [symptom])
        #expect(symptoms(reading(round), reading(round)).isEmpty)
        #expect(symptoms(reading(round), reading(Self.silent)).isEmpty)
        #expect(symptoms(reading(round, count: 5), reading(Self.clean, count: 5)).isEmpty)
        #expect(symptoms(reading(round, count: 20), reading(Self.clean)).isEmpty)
    }

    /// All nodes lose 40% for three seconds, and then the host's rate limit takes a few echoes.
    @Test func aCommonFaultThatAStalledNodeMissedBlamesNobody() {
        var history = PathHistory()
        for lost in [0, 0, 0, 0, 8, 9, 7, 1, 0, 1, 0, 1, 0] {
            history.record(PathRound(sent: 20, received: 20 - lost), isClose: true, now: Self.start)
        }
        #expect(symptoms(history.reading, reading(Self.clean, count: 10)).isEmpty)
        #expect(symptoms(history.reading, reading(Self.clean, count: 12)) == [.randomLoss])
        #expect(symptoms(reading(Self.lossy, count: 13), reading(Self.clean, count: 10)) == [.randomLoss])
    }

    @Test func filteredProbesAreNoLoss() { #expect(symptoms(reading(Self.silent), reading(Self.clean)).isEmpty) }

    @Test func aLargerMTUThanTheOthersHaveIsNoFault() {
        var jumbo = Self.narrow
        jumbo.largeBytes = 9000
        #expect(symptoms(reading(jumbo), reading(Self.clean)).isEmpty)
    }

    @Test func lossBetweenTwoNodesBlamesNeither() {
        let references = [2, 3].map { [path(.node, $0): reading(Self.clean)] }
        var own = [path(.node, 2): reading(Self.lossy), path(.node, 3): reading(Self.clean)]
        #expect(PathVerdict.faults(in: own, references: references).isEmpty)
        own[path(.node, 3)] = reading(Self.lossy)
        #expect(PathVerdict.faults(in: own, references: references).count == 1)
    }

    @Test(arguments: [2, 5, 20, 50] as [UInt64]) func anHourOfSharedLossBlamesNobody(percent: UInt64) {
        var random = SplitMix64(state: percent)
        func received(of count: Int) -> Int { (0..<count).count { _ in random.next() % 100 >= percent } }
        var histories = [PathHistory(), PathHistory()]
        var verdicts = 0
        for _ in 0..<3600 {
            for index in histories.indices {
                let round = PathRound(
                    sent: 20, received: received(of: 20), largeSent: 4, largeReceived: received(of: 4))
                histories[index].record(round, isClose: true, now: Self.start)
            }
            verdicts += symptoms(histories[0].reading, histories[1].reading).count
        }
        #expect(verdicts == 0)
    }

    @Test func theBetterNodeMustBeNearlyLossless() {
        let heavy = PathRound(sent: 20, received: 8)
        #expect(symptoms(reading(heavy), reading(PathRound(sent: 20, received: 19))).isEmpty)
        #expect(symptoms(reading(heavy), reading(PathRound(sent: 1, received: 1))).isEmpty)
        #expect(symptoms(reading(heavy), reading(Self.clean)) == [.randomLoss])
    }

    /// Three nodes, whose seconds begin at random times, measure a host with a token bucket.
    @Test(arguments: 1...40 as ClosedRange<UInt64>) func aRateLimitBlamesNobody(seed: UInt64) {
        var random = SplitMix64(state: seed)
        let rate = Double(5 + random.next() % 100)
        let burst = Double(1 + random.next() % 30)
        let seconds = 40
        var echoes: [(slot: EchoSchedule.Slot, node: Int, second: Int)] = []
        for node in 0..<3 {
            let phase = Self.start.advanced(by: .milliseconds(random.next() % 1000))
            for second in 0..<seconds {
                var schedule = EchoSchedule(from: phase.advanced(by: .seconds(second)), isClose: true) { random.next() }
                while let slot = schedule.next(now: Instant(nanoseconds: .max)) { echoes.append((slot, node, second)) }
            }
        }
        var rounds = Array(repeating: Array(repeating: PathRound(sent: 0, received: 0), count: 3), count: seconds)
        var tokens = burst
        var filledAt = Self.start
        for (slot, node, second) in echoes.sorted(by: { $0.slot.at < $1.slot.at }) {
            tokens = min(burst, tokens + rate * filledAt.duration(to: slot.at).milliseconds / 1000)
            filledAt = slot.at
            let replies = tokens >= 1 ? 1 : 0
            tokens -= Double(replies)
            let large = PathRound(sent: 0, received: 0, largeSent: 1, largeReceived: replies)
            rounds[second][node].add(slot.isLarge ? large : PathRound(sent: 1, received: replies))
        }
        var histories = [PathHistory(), PathHistory(), PathHistory()]
        for second in rounds {
            for node in 0..<3 { histories[node].record(second[node], isClose: true, now: Self.start) }
            let readings = histories.map(\.reading)
            #expect(readings.allSatisfy { own in readings.allSatisfy { symptoms(own, $0).isEmpty } })
        }
    }

    @Test func aLastingFaultOfTheOtherHostIsRarelyMeasuredClosely() {
        var history = PathHistory()
        let secondsInDoubt = (0..<3600).count { second in
            history.record(Self.narrow, isClose: history.isInDoubt, now: Self.start.advanced(by: .seconds(second)))
            return history.isInDoubt
        }
        #expect((100...500).contains(secondsInDoubt))
    }

    @Test func eachSubnetOfServersIsProbed() {
        func spread(_ hosts: String...) -> [String] {
            PathTargets.spread(Set(hosts.compactMap { SocketAddress(address: $0, port: 0) })).map(\.host)
        }
        #expect(spread("10.0.0.3", "10.0.0.2", "10.0.0.1") == ["10.0.0.1", "10.0.0.2", "10.0.0.3"])
        let chosen = spread("10.0.0.1", "10.0.0.2", "10.0.0.3", "10.0.0.4", "10.0.1.1", "fd00::1")
        #expect(chosen == ["10.0.0.1", "10.0.1.1", "fd00::1", "10.0.0.2"])
    }

    @Test func gossipThatOvertakesAReportIsNoLoss() {
        var meter = LossMeter()
        let arrived = [40, 81, 120, 162, 200, 237].enumerated().compactMap { second, received in
            meter.record(sent: UInt64(40 * (second + 1)), received: UInt64(received))
            return meter.latest?.received
        }
        #expect(arrived == [40, 40, 40, 40, 37])
    }

    @Test func theReportOfSevenNodesFitsADatagram() {
        var report = PathReport()
        report.isLossy = true
        report.addresses = [path(.node).host, path(.node, 2).host]
        var sent = reading(Self.lossy, count: 20)
        sent.lostInBurst = 0
        for number in 1...29 { report.readings[path(.node, number)] = sent }
        let bytes = Bulletin.paths(report).encode()
        #expect(bytes.count <= Envelope.payloadBytesMax)
        #expect(Bulletin.decode(bytes) == .paths(report))
    }
}
