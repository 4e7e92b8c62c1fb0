// GoodChangeTests: on random quiet and busy sites with strangers, deploys and canaries pass every good change and every
// repair, and still stop a version that refuses everyone. The judges are the real ones, on simulated time.
//
//     TRIAD_SEED=7 Tests/run --filter GoodChangeTests      one seed; TRIAD_SEEDS=5000 runs more

import Testing

@testable import CommonTestSupport
@testable import Gossip
@testable import NodeRollout
@testable import Proxy

@Suite struct GoodChangeTests {
    @Test func noGoodChangeIsRefused() throws {
        for seed in Seeds.requested ?? Array(1...200) {
            var site = RandomSite(seed: seed, isBusy: seed % 4 < 2)
            if seed % 2 == 0 {
                let failure = try site.deploy { $0 }
                #expect(failure == "", "TRIAD_SEED=\(seed)")
            } else {
                let result = site.canary(before: { $0 }, after: { $0 })
                #expect(result?.name != "failed", "TRIAD_SEED=\(seed): \(result?.text ?? "")")
            }
        }
    }

    @Test(arguments: [503, 404]) func noRepairIsRefused(status: Int) {
        for seed in Seeds.requested ?? Array(1...10) {
            var site = RandomSite(seed: seed, isBusy: true)
            let result = site.canary(before: { $0.isForShop ? $0.failing(with: status) : $0 }, after: { $0 })
            #expect(result?.name != "failed", "TRIAD_SEED=\(seed): \(result?.text ?? "")")
        }
    }

    @Test(arguments: [400, 403, 404, 500]) func aVersionThatRefusesEveryoneIsStopped(status: Int) throws {
        for seed: UInt64 in 1...5 {
            var site = RandomSite(seed: seed, isBusy: true)
            let failure = try site.deploy { $0.failing(with: status) }
            let result = site.canary(before: { $0 }, after: { $0.failing(with: status) })
            #expect(failure != "" && result?.name == "failed", "seed \(seed): \(result?.text ?? "")")
        }
    }
}

private struct RandomSite {
    struct Request {
        let client: UInt64
        let resource: UInt64
        var status: Int
        var us: UInt64
        var isForShop = false

        func failing(with status: Int) -> Request {
            Request(client: client, resource: resource, status: status, us: 500, isForShop: isForShop)
        }
    }

    private static let tickMs: UInt64 = 250

    private var random: SplitMix64
    /// Visits in a thousand ticks.
    private var rate: UInt64 = 0
    /// In percent of the visits.
    private var scanners: UInt64 = 0
    private var keyless: UInt64 = 0
    private var shoppers: UInt64 = 0
    private var errorsPerMille: UInt64 = 0
    private var pageUs: UInt64 = 0
    /// The remaining requests of each visit.
    private var visits: [[Request]] = []

    init(seed: UInt64, isBusy: Bool) {
        random = SplitMix64(state: seed)
        rate = isBusy ? number(1_500...4_000) : number(2...40)
        scanners = number(isBusy ? 0...3 : 0...40)
        keyless = number(isBusy ? 0...10 : 0...50)
        shoppers = number(10...45)
        errorsPerMille = isBusy ? number(0...5) : 0
        pageUs = number(5_000...300_000)
    }

    /// Runs the watching phase.
    /// - Returns: why the deploy failed; empty if it didn't.
    mutating func deploy(_ newVersion: (Request) -> Request) throws -> String {
        let table = ServedRequestsTable()
        defer { withExtendedLifetime(table) {} }
        var seen = DeployMachine.Observation()
        seen.servers = [(.old, .usable), (.new, .usable)]
        var (history, recent) = (ServerTraffic(), ServerTraffic())
        let ticks = max(100, 60_000 / rate)
        for tick in 0..<ticks {
            for request in nextRequests() {
                history.count(request)
                if ticks - tick <= 240 { recent.count(request) }
                guard request.status < 500 else { continue }
                table.requests.record(
                    client: request.client, resource: request.resource, wasServed: request.status < 400)
            }
        }
        seen.old = history.since(history)
        var progress = Deploy.Progress()
        (progress.phase, progress.percent, progress.baseline) = (.watching, 100, Deploy.Baseline(recent))
        let deploy = Deploy(plan: .init(backend: "api", origin: .command), progress: progress, id: 1, revision: 1)
        var machine = DeployMachine(deploy, now: Instant(nanoseconds: 0))
        for tick: UInt64 in 1...200 {
            for request in nextRequests().map(newVersion) {
                seen.new.count(request)
                let isNews = table.requests.wouldServe(client: request.client, resource: request.resource)
                if 400..<500 ~= request.status, !isNews { seen.new.strayResponses += 1 }
            }
            if let next = machine.step(seen, now: Instant(nanoseconds: tick * Self.tickMs * 1_000_000)) {
                return next.failure
            }
        }
        throw ServerLeader.Failure(description: "the watching phase doesn't end")
    }

    mutating func canary(before: (Request) -> Request, after: (Request) -> Request) -> CanaryResult? {
        let lastMinute = (0..<240).reduce(0) { count, _ in count + nextRequests().count }
        let connections = Int(rate * 240 / 1_000)
        let reason = CanaryAnalysis.skipReason(
            requestsPerMinute: lastMinute, connectionsPerMinute: connections, busiestClientShare: 0)
        if let reason { return .skipped(because: reason) }
        let port = TrafficStats.Port(number: 80)
        var (owner, canary) = (TrafficStats.Counts(), TrafficStats.Counts())
        for tick: UInt64 in 1...240 {
            for request in nextRequests() {
                let isDiverted = StableHash.mix(request.client) % UInt64(TrafficSplit.clients) == 0
                if isDiverted { canary.count(after(request)) } else { owner.count(before(request)) }
            }
            let analysis = CanaryAnalysis(
                baseline: TrafficStats(ports: [port: owner]), canary: TrafficStats(ports: [port: canary]))
            if let result = analysis.result(on: "n2", after: .milliseconds(tick * Self.tickMs)) { return result }
        }
        return nil
    }

    /// The requests of the next tick.
    private mutating func nextRequests() -> [Request] {
        for _ in 0..<(rate + number(0...999)) / 1_000 { visits.append(visit()) }
        let requests = visits.flatMap { $0.prefix(6) }
        visits = visits.filter { $0.count > 6 }.map { Array($0.dropFirst(6)) }
        return requests
    }

    private mutating func visit() -> [Request] {
        let client = random.next()
        let isForShop = number(1...100) <= shoppers
        func request(_ path: UInt64, _ status: Int, us: UInt64 = 1_000) -> Request {
            let resource = StableHash.mix(2 * path + (isForShop ? 1 : 0))
            return Request(client: client, resource: resource, status: status, us: us, isForShop: isForShop)
        }
        let kind = number(1...100)
        if kind <= scanners {
            let front = number(0...1) == 0 ? [request(0, 200, us: pageUs)] : []
            return front + (0..<number(1...200)).map { _ in request(number(1_000...9_999), 404) }
        }
        // The same URL with a key is another resource.
        if kind <= scanners + keyless { return (0..<number(1...3)).map { _ in request(500, 401) } }
        let isReturning = number(0...1) == 0
        let page = request(number(0...20), number(1...1_000) <= errorsPerMille ? 500 : 200, us: pageUs)
        let files = (0..<number(0...12)).map { _ in request(number(100...140), isReturning ? 304 : 200) }
        let calls = (0..<number(0...6)).map { _ in request(number(200...210), 200, us: pageUs / 2) }
        return [page] + (isReturning ? [] : [request(404, 404)]) + files + calls
    }

    private mutating func number(_ range: ClosedRange<UInt64>) -> UInt64 {
        range.lowerBound + random.next() % (range.upperBound - range.lowerBound + 1)
    }
}

extension ServerTraffic {
    fileprivate mutating func count(_ request: RandomSite.Request) {
        let client = UInt32(1) << UInt32(request.client >> 59)
        requests += 1
        responses += 1
        clients |= client
        if request.status < 400 { goodResponses += 1 }
        guard request.status >= 500 else { return }
        failures += 1
        failedClients |= client
    }
}

extension TrafficStats.Counts {
    fileprivate mutating func count(_ request: RandomSite.Request) {
        let group = Int(request.client % UInt64(ClientGroups.count))
        requests += 1
        latency.counts[LatencyMetrics.bucket(us: request.us)] += 1
        switch request.status {
        case 300..<400:
            redirected += 1
            redirectedByClient[group] += 1
        case 400..<500:
            refused += 1
            refusedByClient[group] += 1
        case 500...: failed += 1
        default: break
        }
    }
}
