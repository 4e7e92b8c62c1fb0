// SiteInvariants: what must hold at every step of every site. It judges by the manual and by what the simulated servers
// and clients have seen, not by the dispatcher's own records.

@testable import Proxy

final class SiteInvariants {
    /// A wake-up can be lost, and the ticks that replace it take this long.
    private static let grace = 0.15

    /// The first few.
    private(set) var violations: [String] = []

    private unowned let run: SiteRun
    private let site: Site
    /// By server: its attempts, and since when any request could have used it.
    private var attempts: [Int]
    private var freeSince: [Double]
    /// The URLs that have had a good response within 500 ms.
    private var quickURLs: Set<UInt64> = []
    private var deniedRetries = 0
    /// The wake-ups between workers since the last step, within one tick.
    private var wakes = (since: 0.0, count: 0)

    private var now: Double { run.now }

    init(_ run: SiteRun) {
        self.run = run
        site = run.site
        attempts = site.servers.map { _ in 0 }
        freeSince = site.servers.map { _ in -.infinity }
    }

    private func require(_ holds: Bool, _ violation: @autoclosure () -> String, _ exchange: SiteExchange? = nil) {
        guard !holds, violations.count < 3 else { return }
        let attempts = exchange?.attempts.suffix(6).map { "\($0.server) \($0.end.map { "\($0)" } ?? "open")" } ?? []
        let request = exchange.map { " (\($0.request.method) of \($0.request.time)s, attempts \(attempts))" }
        violations.append("at \(now)s: \(violation())\(request ?? "")")
    }

    // MARK: no request that may have been executed is sent again

    func noteResponse(_ exchange: SiteExchange, status: Int) {
        if status < 400, now - (exchange.attempt.sentAt ?? now) < 0.501 { quickURLs.insert(exchange.request.path) }
    }

    func checkDelivery(_ exchange: SiteExchange) {
        let executions = exchange.attempts.filter(\.mayBeExecuted)
        guard exchange.attempt.mayBeExecuted, executions.count > 1 else { return }
        let method = exchange.request.method
        require(method.isSafe || method.isIdempotent && executions.count == 2, "a write was sent again", exchange)
        let staleMax = 8
        let stale = min(executions.count { $0.end == .stale }, staleMax)
        require(executions.count <= 1 + site.retries + stale, "more repetitions than retries allows", exchange)
    }

    /// Checks that the proxy may take a request away from a server that still has it.
    func noteEndOfAttempt(_ exchange: SiteExchange) {
        let attempt = exchange.attempt
        attempts[attempt.server] -= 1
        let moves: [SiteExchange.Attempt.End?] = [.silence, .failedCheck, .errorResponse]
        guard moves.contains(attempt.end) else { return }
        require(exchange.request.method.isSafe, "a write was taken from its server", exchange)
        require(exchange.attempts.count { moves.contains($0.end) } == 1, "a request has moved twice", exchange)
        require(now < exchange.leavesAt, "a request has moved after its client had left", exchange)
        if attempt.end == .failedCheck {
            return require(
                run.table.servers[attempt.server].failsCheck, "a request has left a healthy server", exchange)
        }
        require(exchange.cookie != attempt.server, "a request has left its cookie's server", exchange)
        let wasQuick = attempt.end == .errorResponse && now - (attempt.sentAt ?? now) < 0.501
        require(wasQuick || quickURLs.contains(exchange.request.path), "a URL that may work once has moved", exchange)
    }

    // MARK: no server exceeds its limit, and every permit returns

    func noteAttempt(_ exchange: SiteExchange) {
        let server = exchange.attempt.server
        attempts[server] += 1
        // A reconnection inherits the permit of a bound connection.
        let inherits = exchange.attempts.contains(where: \.isBound) && exchange.attempts.dropLast().last?.end == .stale
        guard site.isLimited, !exchange.attempt.isBound, !inherits else { return }
        require(attempts[server] <= site.servers[server].threads, "server \(server) exceeds its limit", exchange)
    }

    func checkStep() {
        let concurrency = run.balancing.shared.concurrency
        for server in attempts.indices where site.isLimited || site.balance.comparesLoads {
            let permits = concurrency.count(.server(server))
            require(
                permits == attempts[server], "server \(server) has \(attempts[server]) requests, but \(permits) permits"
            )
        }
        guard run.workers.contains(where: { $0.dispatcher.hasQueuedRequests }) else { return }
        for server in attempts.indices {
            if !isFree(server) { freeSince[server] = now }
            if now > freeSince[server] + Self.grace { checkWaits(besideFree: server) }
        }
    }

    func checkEnd() {
        for exchange in run.exchanges { require(!exchange.slot.isThere, "a request never ends", exchange) }
        for server in attempts.indices {
            require(run.balancing.shared.concurrency.count(.server(server)) == 0, "server \(server) has lost a permit")
        }
    }

    // MARK: no request waits while a server that it may use has room

    func noteWake() {
        if now > wakes.since + 0.02 { wakes = (now, 0) }
        wakes.count += 1
        require(wakes.count < 50, "workers keep waking each other")
    }

    func noteTable() { for server in freeSince.indices { freeSince[server] = now } }

    /// Whether the server is in service, has room, and isn't avoided.
    private func isFree(_ server: Int) -> Bool {
        if site.isLimited, attempts[server] >= site.servers[server].threads { return false }
        let entry = run.table.servers[server]
        guard entry.usable, entry.isBackup == !run.table.servers.contains(where: { $0.usable && !$0.isBackup }) else {
            return false
        }
        let avoidsWrites = run.adaptive.writeRatings.restriction(of: server).cause(nowMs: run.nowMs) != nil
        return !avoidsWrites && !run.adaptive.isAvoided(server, nowMs: run.nowMs)
            && !run.balancing.shared.isAvoided(server, nowMs: run.nowMs)
    }

    private func checkWaits(besideFree server: Int) {
        for worker in run.workers {
            for case let exchange? in worker.exchanges where now > (exchange.queuedAt ?? now) + Self.grace {
                let isSticky = exchange.cookie.map { $0 != server && run.table.servers[$0].usable } ?? false
                let hasTried = exchange.attempts.contains { $0.server == server }
                require(isSticky || hasTried, "a request waits while server \(server) has room", exchange)
            }
        }
    }

    // MARK: every request ends within its timeouts, and not before its retries

    func check(_ step: DispatchStep, _ exchange: SiteExchange) {
        wakes.count = 0
        if let queuedAt = exchange.queuedAt {
            require(
                now < queuedAt + site.queueTimeout + site.serverWait + 0.01, "a wait outlasts its timeout", exchange)
        }
        if exchange.status == nil {
            require(now < exchange.request.time + site.longestWait, "a request outlasts its timeouts", exchange)
        }
        let wasExecuted = exchange.attempts.last?.mayBeExecuted == true && exchange.queuedAt == nil
        switch step {
        case .send, .reconnect:
            let isInVain = wasExecuted && exchange.request.method.isSafe && now >= exchange.leavesAt
            require(!isInVain, "a request is repeated after its client has left", exchange)
        case .fail(let answer, _) where answer != .noServer: checkGivingUp(exchange)
        default: break
        }
    }

    private func checkGivingUp(_ exchange: SiteExchange) {
        let denied = run.counters.read(.retriesDenied)
        defer { deniedRetries = denied }
        let hasRetry = denied == deniedRetries && exchange.attempts.count <= site.retries
        guard hasRetry, exchange.attempts.allSatisfy({ $0.end == .notConnected }) else { return }
        for entry in run.table.servers where entry.usable {
            let hasTried = exchange.attempts.contains { $0.server == entry.slot }
            require(hasTried, "a request fails without trying server \(entry.slot)", exchange)
        }
    }
}
