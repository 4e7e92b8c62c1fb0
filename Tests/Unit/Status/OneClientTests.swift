// OneClientTests: a single client raises no outage while others are served, and real outages are still reported.

import Gossip
import Proxy
import Testing

@testable import NodeStatus

/// Visitors that come at uneven times and send bursts of uneven size. The last group is left for another client.
private struct Visitors {
    static let stranger = ClientGroups.count - 1

    private var random: SplitMix64
    private let count: Int
    private let visitsPerSecond: Double
    private let burstMax: Int
    private var quietSeconds = Int.max

    init(seed: UInt64) {
        random = SplitMix64(state: seed)
        count = [1, 2, 5, 20, Self.stranger][Int(random.next() % 5)]
        visitsPerSecond = [0.1, 0.3, 1, 5, 20][Int(random.next() % 5)]
        burstMax = [1, 5, 40][Int(random.next() % 3)]
    }

    mutating func draw(below limit: Int) -> Int { Int(random.next() % UInt64(limit)) }

    /// One second of visits. Nobody can be known to be served without a visit in every half minute.
    /// - Parameter failing: how requests fail, and how many in a hundred.
    mutating func visit(failing: (event: ClientEvent, percent: Int)) -> [(ClientEvent, count: Int, client: Int)] {
        var visits = (0..<40).count { _ in Double(draw(below: 4_000)) < visitsPerSecond * 100 }
        if quietSeconds >= 30 { visits = max(1, visits) }
        quietSeconds = visits > 0 ? 0 : quietSeconds + 1
        return (0..<visits).flatMap { _ in
            let client = draw(below: count)
            let requests = 1 + draw(below: burstMax)
            let failed = (0..<requests).count { _ in draw(below: 100) < failing.percent }
            return [(ClientEvent.served, requests - failed, client), (failing.event, failed, client)]
        }
    }
}

@Suite struct OneClientTests {
    private static let failures: [ClientEvent] = [.failed, .gaveUp, .rejected]

    @Test(arguments: failures) func anOnlyClientThatFailsIsAnOutage(failure: ClientEvent) {
        var traffic = ClientTraffic()
        for second in 0..<50 {
            traffic.add(second < 30 ? .served : failure, 10, from: 1)
            traffic.endSecond()
        }
        #expect(traffic.hasOutage)
    }

    @Test(arguments: failures) func oneClientIsNoOutageUntilAnotherFailsToo(failure: ClientEvent) {
        var traffic = ClientTraffic()
        for second in 0..<60 {
            if second.isMultiple(of: 5) { traffic.add(.served, 1, from: 1) }
            traffic.add(failure, 10, from: 2)
            traffic.endSecond()
            #expect(!traffic.hasOutage)
        }
        // Giving up is ordinary for a search that runs while the user types.
        #expect(traffic.problems.map { $0.text.hasPrefix("one client of ") } == (failure == .gaveUp ? [] : [true]))
        for _ in 0..<20 {
            traffic.add(failure, 1, from: 1)
            traffic.add(failure, 10, from: 2)
            traffic.endSecond()
        }
        #expect(traffic.hasOutage)
    }

    @Test(arguments: [false, true]) func failedLoginsOfOneClientAreAnOutageOnlyWithoutOthers(hasOthers: Bool) {
        var traffic = ClientTraffic()
        for _ in 0..<5 {
            if hasOthers { traffic.add(.served, 1, from: 1) }
            traffic.failLogins(30, from: 2)
            traffic.endSecond()
        }
        #expect(traffic.problems.map(\.level) == [hasOthers ? .warning : .outage])
    }

    @Test func randomHealthyTrafficWithOneFailingClientRaisesNoOutage() {
        var controlOutages = 0
        for seed in UInt64(0)..<60 {
            var visitors = Visitors(seed: seed)
            var sites = [ClientTraffic(), ClientTraffic(knowsClients: false)]
            let failure = Self.failures[visitors.draw(below: 3)]
            let rateMax = [2, 10, 300][visitors.draw(below: 3)]
            var hadOutage = [false, false]
            for second in 0..<100 {
                // A few visitors navigate away before the response.
                var events = visitors.visit(failing: (.gaveUp, 2))
                if second >= 30 {
                    events.append((failure, visitors.draw(below: rateMax + 1), Visitors.stranger))
                    events.append((.served, visitors.draw(below: 2), Visitors.stranger))
                }
                for index in sites.indices {
                    for (event, count, client) in events { sites[index].add(event, count, from: client) }
                    sites[index].endSecond()
                    if sites[index].hasOutage { hadOutage[index] = true }
                }
            }
            #expect(!hadOutage[0] && sites[0].rows.map(\.text) == [], "seed \(seed)")
            if hadOutage[1] { controlOutages += 1 }
        }
        #expect(controlOutages >= 20)
    }

    @Test func randomRealOutagesAreReportedSoonAfterTheControl() {
        for seed in UInt64(0)..<60 {
            var visitors = Visitors(seed: seed)
            var sites = [ClientTraffic(), ClientTraffic(knowsClients: false)]
            let failure = Self.failures[visitors.draw(below: 3)]
            let percent = [70, 100][visitors.draw(below: 2)]
            var reportedAt: [Int?] = [nil, nil]
            var visitsSinceControl = 0
            for second in 0..<150 where reportedAt[0] == nil {
                let events = visitors.visit(failing: (failure, second < 30 ? 0 : percent))
                for index in sites.indices {
                    for (event, count, client) in events { sites[index].add(event, count, from: client) }
                    sites[index].endSecond()
                    if sites[index].hasOutage, reportedAt[index] == nil { reportedAt[index] = second }
                }
                if reportedAt[1] != nil, !events.isEmpty { visitsSinceControl += 1 }
            }
            // Telling one client from all takes the failures of a few more.
            #expect(visitsSinceControl <= 12, "seed \(seed): \(reportedAt)")
        }
    }
}
