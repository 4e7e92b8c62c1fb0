// ReachSurveyTests: a survey in several steps finds what a plain count finds, and ends although the site keeps changing.

import Testing

@testable import Gossip

@Suite struct ReachSurveyTests {
    private struct Site {
        static let members = (0..<3).map { MemberID($0) }

        var servers: [ServerID] = []
        var views = members.map { _ in View(boot: 1) }
        var backends: [UsedBackend] = []

        /// - Parameter health: by member index, for each server in turn.
        mutating func add(_ count: Int, health: (Int) -> Health) {
            let name = "b\(100_000 + backends.count)"
            backends.append(UsedBackend(name: name, checkSkew: .seconds(1), recheckSkew: .seconds(1)))
            for number in 0..<count {
                let server = ServerID(backend: name, server: "s\(100_000 + number)")
                servers.append(server)
                for index in views.indices {
                    _ = views[index].observe(Observation(server: server, health: health(index), reason: ""))
                }
            }
        }

        func advance(_ survey: inout ReachSurvey) -> Bool {
            survey.advance(
                over: servers, views: views, table: BackendTable(), withoutAddress: [],
                rules: LeadershipRules(usedBackends: backends))
        }

        func isUp(_ server: ServerID, for member: Int) -> Bool { views[member][server]?.health == .up }
    }

    @Test(arguments: UInt64(1)...6) func itsStepsAddUpToAPlainCount(seed: UInt64) {
        var random = SplitMix64(state: seed)
        let upPercent: [UInt64] = [seed % 3 * 40, 90, 90]
        var site = Site()
        while site.servers.count < 2 * ReachSurvey.serversPerStep + 100 {
            site.add(Int(1 + random.next() % 6)) { random.next() % 100 < upPercent[$0] ? .up : .down }
        }
        var survey = ReachSurvey(members: Site.members)
        #expect((1...3).map { _ in site.advance(&survey) } == [false, false, true])
        #expect(survey.reach == seed % 3)
        let served = site.views.indices.map { member in
            Set(site.servers.filter { site.isUp($0, for: member) }.map(\.backend))
        }
        let names = site.backends.map(\.name).filter { name in Set(served.map { $0.contains(name) }).count > 1 }
        #expect(survey.differences.map(\.backend.name) == names)
        #expect(
            survey.differences.map(\.results) == names.map { name in served.map { .init(isMet: $0.contains(name)) } })
    }

    @Test func membersThatAgreeDontDifferWhileServersComeAndGo() {
        var site = Site()
        for number in 0..<1_500 { site.add(4) { _ in number % 3 == 0 ? .down : .up } }
        var survey = ReachSurvey(members: Site.members)
        var steps = 1
        while !site.advance(&survey), steps < 10 {
            site.servers.removeFirst(401)
            site.add(7) { _ in .up }
            steps += 1
        }
        #expect(steps == 3)
        #expect(survey.reach == 2 && survey.differences.isEmpty)
    }
}
