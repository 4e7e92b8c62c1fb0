// SharedBalancingTests: the balancers of several workers choose as one balancer does.

import Testing

@testable import Proxy

@Suite struct SharedBalancingTests {
    private func workers(_ count: Int, _ balance: Balance = .roundRobin, _ servers: [Balancer.Server]) -> [Balancer] {
        var first = Balancer(balance)
        first.use(servers)
        return Array(repeating: first, count: count)
    }

    private func servers(_ weights: [Int]) -> [Balancer.Server] {
        weights.enumerated().map { Balancer.Server(slot: $0, key: UInt64($0), weight: $1) }
    }

    @Test func equalServersGoInTheTablesOrderWhicheverWorkerChooses() {
        var all = workers(16, .roundRobin, servers([2, 2, 2, 2, 2]))
        var dice = Dice(seed: 1)
        let chosen = (0..<500).map { all[dice.below(16)].choose(nowMs: UInt64($0), tried: TriedServers()) }
        #expect(chosen == (0..<500).map { $0 % 5 })
    }

    @Test(arguments: UInt64(1)...20) func anyRunOfTheWeightsSumHasEachWeight(seed: UInt64) {
        var dice = Dice(seed: seed)
        let weights = (0...dice.below(12)).map { _ in dice.pick(1, 1, 2, 3, 10, 256) }
        var balancer = workers(1, .roundRobin, servers(weights))[0]
        _ = balancer.next(dice.below(300))
        let found = balancer.next(weights.reduce(0, +))
        #expect(weights.indices.map { found[$0] } == weights)
    }

    @Test func busyWorkersClaimBatchesStayEvenAndRotateExactlyAfterwards() {
        var all = workers(4, .roundRobin, servers([1, 1, 2]))
        var dice = Dice(seed: 2)
        var counts = [0, 0, 0]
        for request in 0..<40_000 {
            counts[all[dice.below(4)].choose(nowMs: UInt64(request / 200), tried: TriedServers()) ?? 0] += 1
        }
        #expect(all.allSatisfy { $0.claims.isBusy })
        #expect(zip(counts, [10_000, 10_000, 20_000]).allSatisfy { abs($0 - $1) < 50 }, "\(counts)")
        let later = (0..<40).map { all[dice.below(4)].choose(nowMs: 300 + UInt64($0), tried: TriedServers()) }
        #expect(later[4...] == later[..<36])
    }

    @Test func theCohortsOfADeployEachRotate() {
        var table = servers([1, 1, 1, 1])
        for index in table.indices { table[index].cohort = index < 2 ? .old : .new }
        var balancer = workers(1, .roundRobin, table)[0]
        let chosen = (0..<8).map {
            balancer.choose(nowMs: 0, tried: TriedServers(), shunned: $0 % 2 == 0 ? .new : .old)
        }
        #expect(chosen == [0, 2, 1, 3, 0, 2, 1, 3])
    }

    @Test func oneWorkersFailedConnectionMakesAllAvoidTheServer() {
        var all = workers(2, .roundRobin, servers([1, 1, 1]))
        all[0].failed(1, nowMs: 1_000)
        #expect(all[1].next(10, nowMs: 1_001) == [0: 5, 2: 5])
        all[0].connected(1)
        #expect(all[1].next(9, nowMs: 1_002) == [0: 3, 1: 3, 2: 3])
    }

    @Test func aClosedConnectionMovesOnlyUnpinnedRequests() {
        var balancer = workers(1, .hash, servers([1, 1, 1]))[0]
        let owner = balancer.choose(nowMs: 1_000, tried: TriedServers(), key: 7) ?? -1
        balancer.shared.backOffUnpinned(owner, backend: balancer.backend, nowMs: 1_000)
        #expect(balancer.next(10, nowMs: 1_001)[owner] == nil)
        #expect(balancer.choose(nowMs: 1_001, tried: TriedServers(), key: 7) == owner)
        #expect(balancer.choose(nowMs: 1_001, tried: TriedServers(), preferred: Int32(owner)) == owner)
        #expect(balancer.next(9, nowMs: 1_250)[owner] == 3)
    }

    @Test func theClosesOfOneCrashOrOfOneClientCountOnce() {
        let shared = Balancer(.hash).shared
        #expect([10, 11, 12].map { shared.countClose(by: 0, client: $0, sentUs: $0, nowUs: 20) } == [1, 0, 0])
        #expect(shared.countClose(by: 0, client: 1, sentUs: 21, nowUs: 25) == 2)
        #expect(shared.countClose(by: 0, client: 1, sentUs: 26, nowUs: 30) == 0)
        shared.forgetCloses(by: 0, nowMs: 1_000)
        #expect(shared.countClose(by: 0, client: 1, sentUs: 31, nowUs: 40) == 1)
    }

    @Test func silencesEndWithAResponseOrAfterAMinute() {
        let shared = Balancer(.first).shared
        shared.beginSilences(of: 12, for: 0, nowMs: 1_000)
        _ = shared.countClose(by: 0, client: 1, sentUs: 10, nowUs: 20)
        #expect([1_000, 60_999, 61_000].map { shared.silenceMs(for: 0, nowMs: $0) } == [12, 12, 0])
        shared.forgetCloses(by: 0, nowMs: 1_000)
        #expect(shared.silenceMs(for: 0, nowMs: 1_000) == 0)
        _ = shared.countClose(by: 0, client: 1, sentUs: 30, nowUs: 40)
        for (nowMs, expected) in [(UInt64(2_999), UInt8(0)), (3_000, 12)] {
            shared.beginSilences(of: 12, for: 0, nowMs: nowMs)
            #expect(shared.silenceMs(for: 0, nowMs: nowMs) == expected)
        }
    }

    @Test(arguments: [(1, 16, 16), (4, 16, 4), (16, 16, 1), (4, nil, 1)] as [(Int, Int?, Int)])
    func fewerWorkersThanCoresKeepTheDefaultTotals(workers: Int, cores: Int?, factor: Int) {
        var settings = ProxySettings(frontends: [], backends: ["usual", "chosen"].map { BackendSettings(name: $0) })
        settings.backends[1].isQueueExplicit = true
        let scaled = DefaultLimits(workers: workers, cores: cores).applied(to: settings)
        #expect(scaled.backends.map(\.rules.queueMax) == [1_024 * factor, 1_024])
        #expect(scaled.limits.connectionsMax == 20_000 * factor && scaled.limits.nominalWorkers == workers * factor)
        settings.limits.areConnectionsExplicit = true
        #expect(DefaultLimits(workers: workers, cores: cores).applied(to: settings).limits.connectionsMax == 20_000)
    }

    @Test func theOtherServersShareTheTurnsOfALoadedOneEvenly() {
        var all = workers(2, .leastConnections, servers([1, 1, 1, 1]))
        all[0].count(1, 1)
        #expect(all[1].next(30) == [0: 10, 2: 10, 3: 10])
    }

    @Test func aBusyWorkerKeepsAThousandServersEven() {
        var balancer = workers(1, .leastConnections, servers(Array(repeating: 1, count: 1_000)))[0]
        for request in 0..<6_500 {
            balancer.count(balancer.choose(nowMs: UInt64(request / 20), tried: TriedServers()) ?? 0, 1)
        }
        #expect(balancer.claims.isBusy && balancer.loads.allSatisfy { 5...8 ~= $0 })
    }

    @Test func aClientsRequestsAreSplitNoSoonerThanOneWorkerWouldHaveSixteen() {
        let shared = Balancer(.hash).shared
        let tables = AdaptiveTables()
        let counters = Counters()
        var limits = ProxyLimits()
        limits.nominalWorkers = 8
        for key in [HashOn.source, .cookie("session"), .uri] {
            var settings = BackendSettings(name: "api", balance: .hash)
            settings.hashOn = key
            var dispatcher = Dispatcher(worker: 0, capacity: 1, limits, shared, tables.handle, counters.writer)
            dispatcher.adopt(settings, slot: 0, ProxyTimeouts(), seed: 1)
            let floor = dispatcher.backends[0].balancer.boundFloor
            #expect(floor == 128)
        }
    }
}
