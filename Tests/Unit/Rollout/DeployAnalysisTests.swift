// DeployAnalysisTests: bad versions are found, and chance or one client's requests don't end a deploy.

import Testing

@testable import Gossip
@testable import NodeRollout
@testable import Proxy

@Suite struct DeployAnalysisTests {
    /// How many of 300 deploys find a regression, with a comparison after every ten requests.
    private func regressions(baseline: Int, _ oldPercent: UInt64, requests: Int, _ newPercent: UInt64) -> Int {
        var counter: UInt64 = 0
        func send(_ count: Int, _ percent: UInt64, to traffic: inout ServerTraffic) {
            for _ in 0..<count {
                counter += 1
                traffic.requests += 1
                if StableHash.mix(counter) % 100 < percent { traffic.failures += 1 }
            }
        }
        return (0..<300).count { _ in
            var (old, new) = (ServerTraffic(), ServerTraffic())
            send(baseline, oldPercent, to: &old)
            return (0..<requests / 10).contains { _ in
                send(10, newPercent, to: &new)
                return DeployAnalysis(old: Deploy.Baseline(old), new: new).regression != nil
            }
        }
    }

    @Test(arguments: [0, 40, 200, 3_000]) func anyBaselineTellsBadVersionsFromEqualOnes(size: Int) {
        #expect(regressions(baseline: size, 2, requests: 1_500, 2) <= 3)
        #expect(regressions(baseline: size, 2, requests: 400, 30) >= 297)
    }

    @Test func failuresMustAffectSeveralClientsOrHalfOfThem() {
        let cases: [(all: UInt32, failed: UInt32)] = [(0xff, 1), (0xff, 3), (0xff, 7), (1, 1), (3, 1), (0, 0)]
        let found: [Bool] = cases.map { all, failed in
            var new = ServerTraffic()
            (new.requests, new.failures, new.clients, new.failedClients) = (100, 60, all, failed)
            return DeployAnalysis(old: Deploy.Baseline(), new: new).regression != nil
        }
        #expect(found == [false, false, true, true, true, true])
    }

    @Test func longPollsAreNoStall() {
        var polls = ServerTraffic()
        (polls.requests, polls.waiting) = (100, 100)
        #expect(DeployAnalysis(old: Deploy.Baseline(polls), new: polls).stall(isOver: true) == nil)
        #expect(DeployAnalysis(old: Deploy.Baseline(), new: polls).stall(isOver: false) != nil)
    }

    @Test func aVersionNeedsOneSuccess() {
        func fails(
            old: ServerTraffic.History = .succeeded, isOver: Bool = true,
            _ change: (inout ServerTraffic) -> Void = { _ in }
        ) -> Bool {
            var new = ServerTraffic()
            (new.requests, new.responses, new.clients) = (2, 2, 1)
            change(&new)
            let analysis = DeployAnalysis(old: Deploy.Baseline(), new: new, oldHistory: old)
            return analysis.lackOfSuccess(after: .seconds(10), isOver: isOver) != nil
        }
        #expect(fails() && fails(old: .unused))
        #expect(fails { $0.failures = 2 })
        #expect(fails { $0.strayResponses = 1 })
        #expect(fails(isOver: false) { ($0.requests, $0.responses, $0.clients) = (50, 50, 0xff) })
        #expect(!fails(isOver: false) && !fails(old: .onlyErrors))
        #expect(!fails { $0.goodResponses = 1 })
        #expect(!fails { ($0.strayResponses, $0.clients) = (2, 3) }, "strangers")
        #expect(!fails { ($0.responses, $0.failures) = (0, 1) }, "one TCP connection of two")
        #expect(!fails { $0 = ServerTraffic() })
    }

    @Test func aRepairMayHaveErrorsAndLongPolls() {
        var new = ServerTraffic()
        (new.requests, new.responses, new.goodResponses, new.failures, new.waiting) = (100, 80, 50, 30, 20)
        for old in [ServerTraffic.History.succeeded, .onlyErrors] {
            let analysis = DeployAnalysis(old: Deploy.Baseline(), new: new, oldHistory: old)
            #expect((analysis.regression == nil) == (old == .onlyErrors))
            #expect((analysis.stall(isOver: false) == nil) == (old == .onlyErrors))
        }
    }

    @Test func a4xxIsNewsOnlyWhereTheOldVersionServed() {
        let table = ServedRequestsTable()
        func key(_ name: String) -> UInt64 { StableHash.mix(StableHash.of(name.utf8)) }
        for (client, path, status) in [
            ("regular", "/", 200), ("regular", "/api", 200), ("regular", "/cart", 200), ("stranger", "/api", 401),
            ("stranger", "/missing", 404), ("scanner", "/", 200),
        ] {
            table.requests.record(client: key(client), resource: key(path), wasServed: status < 400)
        }
        let news = ["regular", "stranger", "scanner", "new"].map { client in
            ["/", "/api", "/missing", "/new"].filter {
                table.requests.wouldServe(client: key(client), resource: key($0))
            }
        }
        #expect(news == [["/", "/api", "/new"], [], ["/", "/api"], ["/"]])
    }

    @Test(arguments: [0, 130]) func theResultNamesManyNew4xx(stray: Int) {
        var new = ServerTraffic()
        new.requests = 150
        new.responses = 150
        new.goodResponses = 15
        new.strayResponses = stray
        let analysis = DeployAnalysis(old: Deploy.Baseline(), new: new, oldHistory: .succeeded)
        #expect(analysis.verdict.contains("got status 4xx") == (stray == 0))
    }

    @Test func aQuietSiteNoticesAHang() {
        var new = ServerTraffic()
        (new.requests, new.waiting) = (1, 1)
        #expect(DeployAnalysis(old: Deploy.Baseline(), new: new, oldHistory: .succeeded).stall(isOver: true) != nil)
    }
}
