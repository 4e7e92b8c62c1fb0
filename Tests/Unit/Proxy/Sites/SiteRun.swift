// SiteRun: sends a site's requests through the real `Balancer`, `Adaptive` and `Attempts`, on a simulated clock.
//
// It stands in for the workers' sockets and timers. Not simulated: the network, failed connections, and health checks
// other than those that a `Site` schedules.

@testable import Proxy

final class SiteRun {
    /// A request, and what became of it.
    final class Exchange {
        let request: SiteRequest
        /// nil if the client has left first.
        fileprivate(set) var status: Int?
        fileprivate(set) var took = 0.0
        /// The server that has responded.
        fileprivate(set) var server: Int?
        /// The work of each attempt.
        fileprivate(set) var works: [Double] = []
        /// The client's cookie named a server in service, and another one has responded.
        fileprivate(set) var hasLostSession = false
        fileprivate var attempts = Attempts()
        fileprivate var watch = AttemptWatch()
        /// Counts the ends of attempts and of waits, so that their events are ignored afterwards.
        fileprivate var step = 0
        fileprivate var cookie: Int?
        fileprivate var wasQueued = false

        fileprivate init(_ request: SiteRequest) { self.request = request }
    }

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

    private struct Worker {
        var balancer: Balancer
        var budget: RetryBudget
        var pending: [PendingReports]
    }

    private static let backend = 0
    private static let policy = Attempts.Policy(retriesMax: 2, queueMs: 5_000)

    let exchanges: [Exchange]
    private(set) var alarms: Set<Alarm> = []

    private let site: Site
    private let isAdaptive: Bool
    private let tables = AdaptiveTables()
    private let adaptive: Adaptive
    private let concurrency = ConcurrencyTable(workers: 1)
    private let balancing: BalancingTable
    private var servers: [SiteServer]
    private var workers: [Worker] = []
    private let agenda: Agenda
    private var queue: [(exchange: Exchange, sinceUs: UInt64)] = []
    private var cookies: [UInt32: Int] = [:]
    private var isFirstServerUp = true
    private var areChecksFailing = false
    private var secondsReported: [Int]
    private var blockedAt: [Double]

    private var now: Double { agenda.now }
    private var nowUs: UInt64 { UInt64((now + 1_000) * 1e6) }
    private var nowMs: UInt64 { nowUs / 1_000 }
    private var limits: ConcurrencyLimits? { site.isLimited ? concurrency.limits : nil }

    init(_ site: Site, _ requests: [SiteRequest], isAdaptive: Bool) {
        self.site = site
        self.isAdaptive = isAdaptive
        adaptive = tables.handle
        balancing = BalancingTable(concurrency)
        exchanges = requests.map(Exchange.init)
        servers = site.servers.indices.map { SiteServer($0, of: site) }
        secondsReported = site.servers.map { _ in 0 }
        blockedAt = site.servers.map { _ in -.infinity }
        agenda = Agenda(start: -site.warmUp)
        start()
        for exchange in exchanges {
            agenda.run(until: exchange.request.time)
            exchange.cookie = site.users == nil ? nil : cookies[exchange.request.user]
            exchange.watch.url = exchange.request.isSafe ? exchange.request.path : nil
            workers[exchange.request.worker].budget.request()
            if queue.isEmpty { dispatch(exchange) } else { enqueue(exchange) }
        }
        agenda.run(until: .infinity)
    }

    // MARK: the site

    private func start() {
        workers = (0..<site.workers).map { number in
            Worker(
                balancer: Balancer(
                    site.balance, backend: Self.backend, shared: balancing.shared, seed: StableHash.mix(UInt64(number))),
                budget: RetryBudget(nowMs: nowMs),
                pending: servers.map { _ in PendingReports() })
        }
        for (slot, server) in site.servers.enumerated() {
            concurrency.limits.limit(.server(slot), to: server.threads)
            adaptive.paces.setCompared(isAdaptive, slot)
        }
        publish()
        let restartAt = site.fault == .coldStart ? 0 : site.restartAt
        if restartAt.isFinite {
            agenda.at(restartAt) { self.setFirstServer(isUp: false) }
            agenda.at(restartAt + 3) { self.setFirstServer(isUp: true) }
        }
        if site.fault == .failedChecks { agenda.at(0) { self.areChecksFailing = true } }
        if site.fault == .allFrozen { agenda.at(6) { self.areChecksFailing = true } }
        if isAdaptive { for second in stride(from: 0, to: site.seconds, by: 1) { agenda.at(second, readStatus) } }
    }

    private func setFirstServer(isUp: Bool) {
        isFirstServerUp = isUp
        if isUp { adaptive.noteReturn(of: 0, nowMs: nowMs) }
        publish()
        serveQueue()
    }

    private func publish() {
        for number in workers.indices {
            let table = site.servers.enumerated().map { slot, server in
                Balancer.Server(
                    slot: slot, key: UInt64(slot), weight: server.weight, isUsable: slot > 0 || isFirstServerUp)
            }
            workers[number].balancer.update(ContiguousArray(table), nowMs: nowMs, wallMs: 0)
        }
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

    // MARK: choosing

    private enum Choice {
        case server(Int)
        case full, none
    }

    private func choose(_ exchange: Exchange) -> Choice {
        let worker = exchange.request.worker
        let request = Adaptive.Request(
            backend: Self.backend, tried: exchange.attempts.tried, preferred: Int32(exchange.cookie ?? -1),
            concurrency: limits, url: exchange.watch.url, serverTimeoutMs: UInt64(site.serverTimeout * 1_000),
            failsOpen: areChecksFailing)
        if areChecksFailing {
            guard isAdaptive, adaptive.hasLastResort(for: request, &workers[worker].balancer, nowMs: nowMs) else {
                return .none
            }
        }
        let chosen =
            isAdaptive && (areChecksFailing || adaptive.mayIntervene(Self.backend, nowMs: nowMs))
            ? adaptive.choose(for: request, &workers[worker].balancer, nowMs: nowMs)
            : workers[worker].balancer.choose(
                nowMs: nowMs, tried: request.tried, preferred: request.preferred, concurrency: limits)
        if let chosen { return .server(chosen) }
        return workers[worker].balancer.isFull ? .full : .none
    }

    private func dispatch(_ exchange: Exchange) {
        switch choose(exchange) {
        case .server(let server): send(exchange, to: server)
        case .full: enqueue(exchange)
        case .none: finish(exchange, status: 503)
        }
    }

    private func enqueue(_ exchange: Exchange) {
        queue.append((exchange, nowUs))
        exchange.wasQueued = true
        let timeoutAt = now + Double(Self.policy.queueMs) / 1_000
        at(min(timeoutAt, exchange.request.time + exchange.request.patience), exchange) { [self] in
            queue.removeAll { $0.exchange === exchange }
            adaptive.ratings.updateQueueOrder(of: Self.backend) { $0.noteUnserved(nowMs: nowMs) }
            finish(exchange, status: 503)
        }
        serveQueue()
    }

    private func serveQueue() {
        while let oldest = queue.first {
            let isReversed =
                isAdaptive
                && adaptive.ratings.servingOrder(Self.backend, nowUs: nowUs).isReversed(oldestUs: oldest.sinceUs)
            let position = isReversed ? queue.count - 1 : 0
            let choice = choose(queue[position].exchange)
            if case .full = choice { return }
            let exchange = queue.remove(at: position).exchange
            exchange.step += 1
            if case .server(let server) = choice { send(exchange, to: server) } else { finish(exchange, status: 503) }
        }
    }

    // MARK: attempts

    /// Schedules an event of the exchange's present attempt or wait.
    private func at(_ time: Double, _ exchange: Exchange, _ action: @escaping () -> Void) {
        let step = exchange.step
        agenda.at(time) { if exchange.step == step { action() } }
    }

    private func send(_ exchange: Exchange, to server: Int) {
        let response = servers[server].serve(exchange.request, at: now)
        exchange.works.append(response.work)
        exchange.server = server
        concurrency.limits.add(.server(server))
        if areChecksFailing { adaptive.ratings.noteLastResortRequest(server, nowMs: nowMs) }
        let client = exchange.cookie == server ? exchange.request.user : 0
        exchange.watch.begin(
            server: server, backend: Int32(Self.backend), isRated: isAdaptive, client: client, nowMs: nowMs)
        _ = adaptive.deadline(&exchange.watch, isRequestSent: true, timeoutAtMs: .max, nowMs: nowMs)
        let timeoutAt = now + site.serverTimeout
        planReview(exchange, before: min(response.endAt, timeoutAt))
        guard response.headAt <= timeoutAt else {
            return at(timeoutAt, exchange) { self.timeOut(exchange, on: server) }
        }
        at(response.headAt, exchange) { self.receiveHead(exchange, response, from: server) }
    }

    private func planReview(_ exchange: Exchange, before end: Double) {
        guard exchange.watch.isDueForReview else { return }
        let time = Double(exchange.watch.deadlineMs) / 1_000 - 1_000 + 0.0005
        guard time < end else { return }
        at(time, exchange) { [self] in
            let server = Int(exchange.watch.server)
            adaptive.review(&exchange.watch, &workers[exchange.request.worker].pending[server], nowMs: nowMs)
            let leaves = exchange.watch.stage == .stalled && adaptive.leavesSilentServer(exchange.watch, nowMs: nowMs)
            if leaves, mayMove(exchange, from: server, hasResponse: false) { return move(exchange, from: server) }
            planReview(exchange, before: end)
        }
    }

    private func receiveHead(_ exchange: Exchange, _ response: SiteServer.Response, from server: Int) {
        let worker = exchange.request.worker
        let hasFailed = response.status >= 500
        let hasTrailers = site.isGRPC && response.headAt < response.endAt
        if isAdaptive {
            let status = site.isGRPC && hasFailed ? 200 : response.status
            let head = Adaptive.Head(status: status, hasFailed: hasFailed && !hasTrailers, awaitsTrailers: hasTrailers)
            adaptive.note(head, &exchange.watch, &workers[worker].pending[server], nowMs: nowMs)
            adaptive.ratings.noteLastResortResponse(server, hasServed: !hasFailed, nowMs: nowMs)
            if exchange.wasQueued {
                let isInVain = now > exchange.request.time + exchange.request.patience
                adaptive.ratings.updateQueueOrder(of: Self.backend) {
                    $0.noteResponse(isInVain: isInVain, nowMs: nowMs)
                }
            }
            if exchange.attempts.hasMoved {
                adaptive.ratings.updateRetryYield(of: Self.backend) { $0.end(hasHelped: !hasFailed) }
            } else if hasFailed,
                adaptive.retriesError(of: exchange.watch, asksForPause: false, backend: Self.backend, nowMs: nowMs),
                mayMove(exchange, from: server, hasResponse: true)
            {
                adaptive.ratings.updateRetryYield(of: Self.backend) { $0.begin(nowMs: nowMs) }
                return move(exchange, from: server)
            }
        }
        if exchange.cookie != server {
            let wasDrained = exchange.cookie == 0 && site.restartAt..<site.restartAt + 3 ~= exchange.request.time
            exchange.hasLostSession = exchange.cookie != nil && !wasDrained
            cookies[exchange.request.user] = server
        }
        at(response.endAt, exchange) { [self] in
            if exchange.watch.stage == .awaitingTrailers {
                adaptive.noteTrailers(
                    hasFailed: hasFailed, &exchange.watch, &workers[worker].pending[server], nowMs: nowMs)
            }
            detach(exchange, from: server)
            finish(exchange, status: response.status)
            serveQueue()
        }
    }

    private func timeOut(_ exchange: Exchange, on server: Int) {
        if isAdaptive {
            adaptive.noteFault(
                of: server, backend: Self.backend, client: exchange.watch.client,
                &workers[exchange.request.worker].pending[server], nowMs: nowMs)
        }
        detach(exchange, from: server)
        finish(exchange, status: 504)
        serveQueue()
    }

    private func mayMove(_ exchange: Exchange, from server: Int, hasResponse: Bool) -> Bool {
        let worker = exchange.request.worker
        guard exchange.cookie != server,
            exchange.attempts.mayMove(hasResponse: hasResponse, Self.policy, &workers[worker].budget, nowMs: nowMs)
        else { return false }
        var tried = exchange.attempts.tried
        tried.insert(Int32(server))
        return adaptive.hasWorkingServers(
            1, besides: tried, within: hasResponse ? limits : nil, &workers[worker].balancer, nowMs: nowMs)
    }

    private func move(_ exchange: Exchange, from server: Int) {
        detach(exchange, from: server)
        exchange.server = nil
        let step = exchange.attempts.next(
            after: .moved, on: Int32(server), Self.policy, &workers[exchange.request.worker].budget, nowMs: nowMs)
        precondition(step == .otherServer(isFree: false))
        dispatch(exchange)
        serveQueue()
    }

    private func detach(_ exchange: Exchange, from server: Int) {
        let worker = exchange.request.worker
        exchange.step += 1
        adaptive.end(&exchange.watch, &workers[worker].pending[server], nowMs: nowMs)
        concurrency.limits.release(.server(server))
    }

    private func finish(_ exchange: Exchange, status: Int) {
        let request = exchange.request
        exchange.step += 1
        exchange.took = max(min(now - request.time, request.patience), 1e-6)
        exchange.status = now < request.time + request.patience ? status : nil
    }
}
