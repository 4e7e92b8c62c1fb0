// SiteRun: sends a site's requests through the real `Dispatcher` of each worker, on a simulated clock.
//
// It stands in for the clients, the health checks and the control thread. `SiteWorker` stands in for sockets and timers.

@testable import Proxy

final class SiteRun {
    /// A server that the status has shown as avoided for two seconds.
    struct Alarm: Hashable {
        /// Why the report is true even on a healthy site.
        enum Truth {
            /// All threads were taken, now or during the last half minute.
            case blocked
            /// The server is slow, because it has lost its cache.
            case coldCache
        }

        let server: Int
        let cause: Avoidance
        let truth: Truth?
    }

    /// A failed health check.
    private struct Verdict {
        let sinceMs: Int64
        var mayBeBusy = false
        var saysNo = false
    }

    let site: Site
    let exchanges: [SiteExchange]
    let agenda: Agenda
    let adaptive: Adaptive
    let balancing: BalancingTable
    let counters = Counters()
    var servers: [SiteServer]
    /// By user.
    var cookies: [UInt32: Int] = [:]
    private(set) var workers: [SiteWorker] = []
    private(set) var table = BackendSlots(slot: 0, servers: [])
    private(set) var alarms: Set<Alarm> = []
    private(set) lazy var invariants = SiteInvariants(self)

    private let isAdaptive: Bool
    private let tables = AdaptiveTables()
    private var verdicts: [Int: Verdict] = [:]
    private var isFirstServerDrained = false
    private var secondsReported: [Int]
    private var blockedAt: [Double]

    var now: Double { agenda.now }
    var nowUs: UInt64 { UInt64((now + 1_000) * 1e6) }
    var nowMs: UInt64 { nowUs / 1_000 }

    /// The time at which a worker's timer for this deadline expires.
    func time(ofMs deadlineMs: UInt64) -> Double { Double(deadlineMs) / 1_000 - 1_000 + 0.0005 }

    init(_ site: Site, _ requests: [SiteRequest], isAdaptive: Bool) {
        self.site = site
        self.isAdaptive = isAdaptive
        adaptive = tables.handle
        balancing = BalancingTable(ConcurrencyTable(workers: site.workers))
        exchanges = requests.map(SiteExchange.init)
        servers = site.servers.indices.map { SiteServer($0, of: site) }
        secondsReported = site.servers.map { _ in 0 }
        blockedAt = site.servers.map { _ in -.infinity }
        agenda = Agenda(start: -site.warmUp)
        start()
        for exchange in exchanges {
            agenda.run(until: exchange.request.time)
            workers[exchange.request.worker].receive(exchange)
        }
        // A request that is still open by then has broken an invariant.
        agenda.run(until: site.seconds + site.longestWait + 120)
        invariants.checkEnd()
        agenda.cancel()
    }

    private func start() {
        let settings = site.settings(isAdaptive: isAdaptive)
        workers = (0..<site.workers).map { SiteWorker($0, of: self, settings) }
        for (slot, server) in site.servers.enumerated() where site.isLimited {
            balancing.shared.concurrency.limit(.server(slot), to: server.threads)
        }
        publish()
        let restartAt = site.fault == .coldStart ? 0 : site.restartAt
        if restartAt.isFinite {
            agenda.at(restartAt) { self.drainFirstServer(true) }
            agenda.at(restartAt + 3) { self.drainFirstServer(false) }
        }
        if site.fault == .failedChecks { agenda.at(0, failAllChecks) }
        if site.fault == .allFrozen { agenda.at(6, failAllChecks) }
        for outage in site.outages { plan(outage) }
        if isAdaptive { for second in stride(from: 0, to: site.seconds, by: 1) { agenda.at(second, readStatus) } }
    }

    // MARK: health

    private func plan(_ outage: Outage) {
        if outage.kind.endsConnections {
            agenda.at(outage.time.lowerBound) {
                for worker in self.workers { worker.loseConnections(to: outage.server) }
            }
        }
        guard let delay = site.checkDelay else { return }
        agenda.at(outage.time.lowerBound + delay) { self.check(outage.server) }
        agenda.at(outage.time.upperBound + delay) { self.check(outage.server) }
    }

    /// A worker suspects the server, which is checked at once.
    func suspect(_ server: Int) {
        if let delay = site.checkDelay { agenda.at(now + delay / 4) { self.check(server) } }
    }

    private func check(_ server: Int) {
        let kind = site.outage(of: server, at: now)?.kind
        guard (kind == nil) != (verdicts[server] == nil) else { return }
        verdicts[server] = kind.map {
            Verdict(sinceMs: Int64(nowMs), mayBeBusy: $0 == .hangs, saysNo: $0 == .checkSaysNo)
        }
        publish()
    }

    private func failAllChecks() {
        for server in servers.indices { verdicts[server] = Verdict(sinceMs: Int64(nowMs), mayBeBusy: true) }
        publish()
    }

    private func drainFirstServer(_ isDrained: Bool) {
        isFirstServerDrained = isDrained
        publish()
    }

    private func publish() {
        table.servers = site.servers.enumerated().map { slot, server in
            let verdict = verdicts[slot]
            let isDrained = slot == 0 && isFirstServerDrained
            return ServerSlot(
                slot: slot, key: StableHash.mix(UInt64(slot)),
                address: SocketAddress(high: 0, low: 0, port: 0, isIPv6: false), weight: server.weight,
                usable: verdict == nil && !isDrained, isBackup: server.isBackup, upSinceMs: 0,
                connectionsMax: site.isLimited ? server.threads : 0, isDown: verdict != nil, failsCheck: verdict != nil,
                mayBeBusy: verdict?.mayBeBusy ?? false,
                lastResortSinceMs: isAdaptive && !isDrained ? verdict?.sinceMs : nil,
                isUnavailable: verdict?.saysNo ?? false)
        }
        invariants.noteTable()
        for worker in workers { worker.install(table) }
    }

    private func readStatus() {
        for slot in servers.indices {
            if servers[slot].blockedUntil > now + 1 { blockedAt[slot] = now }
            let cause = adaptive.reportedAvoidance(of: slot, nowMs: nowMs)
            secondsReported[slot] = cause == nil ? 0 : secondsReported[slot] + 1
            guard let cause, cause != .recovering, secondsReported[slot] > 2 else { continue }
            let isBlocked = cause != .errors && now < blockedAt[slot] + 30
            let isCold = cause == .slow && slot == 0 && now > site.cacheLostAt
            alarms.insert(Alarm(server: slot, cause: cause, truth: isBlocked ? .blocked : isCold ? .coldCache : nil))
        }
    }
}
