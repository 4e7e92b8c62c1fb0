// SiteWorker: a dispatcher's shell, as `Worker` is. It carries out steps on a simulated network, and decides nothing.

@testable import Proxy

final class SiteWorker: DispatchShell {
    private static let roundTrip = 0.0005

    var dispatcher: Dispatcher
    /// The requests that have not ended, by slot.
    private(set) var exchanges: [SiteExchange?] = []

    private unowned let run: SiteRun
    private let site: Site
    /// By server.
    private var idleConnections: [Int]
    /// By user: the server of its idle bound connection.
    private var boundServers: [UInt32: Int] = [:]
    private var isTickPlanned = false
    private var isWoken = false
    private var plannedReviewMs = UInt64.max

    private var now: Double { run.now }
    /// The shell's events are `mutating`, as a struct needs them.
    private var shell: SiteWorker {
        get { self }
        set {}
    }

    init(_ number: Int, of run: SiteRun, _ settings: BackendSettings) {
        self.run = run
        site = run.site
        idleConnections = run.servers.map { _ in 0 }
        dispatcher = Dispatcher(
            worker: number, capacity: run.exchanges.count, ProxyLimits(), run.balancing.shared, run.adaptive,
            run.counters.writer)
        dispatcher.advance(toUs: run.nowUs)
        dispatcher.adopt(settings, slot: 0, settings.timeouts ?? ProxyTimeouts(), seed: StableHash.mix(UInt64(number)))
    }

    // MARK: turns

    private func turn(_ event: () -> Void) {
        dispatcher.advance(toUs: run.nowUs)
        event()
        if dispatcher.hasQueuedRequests { _ = shell.tickQueues() }
        if run.nowMs >= dispatcher.healthReviewMs { reviewHealth(isRepeat: true) }
        while dispatcher.hasDueQueues { shell.serveQueues() }
        if dispatcher.hasQueuedRequests, !isTickPlanned {
            isTickPlanned = true
            at(now + 0.0205) { self.isTickPlanned = false }
        }
        if dispatcher.healthReviewMs != plannedReviewMs {
            plannedReviewMs = dispatcher.healthReviewMs
            at(run.time(ofMs: plannedReviewMs)) {}
        }
        run.invariants.checkStep()
    }

    private func at(_ time: Double, _ event: @escaping () -> Void) { run.agenda.at(time) { self.turn(event) } }

    /// Plans an event of the exchange's present attempt or wait.
    private func at(_ time: Double, _ exchange: SiteExchange, _ event: @escaping () -> Void) {
        let step = exchange.step
        run.agenda.at(time) { if exchange.step == step { self.turn(event) } }
    }

    private func setTimer(_ exchange: SiteExchange, deadlineMs: UInt64) {
        exchange.timer += 1
        let timer = exchange.timer
        at(run.time(ofMs: deadlineMs), exchange) { if exchange.timer == timer { self.expire(exchange) } }
    }

    // MARK: events

    func receive(_ exchange: SiteExchange) {
        turn {
            let request = exchange.request
            if site.users != nil, let cookie = run.cookies[request.user], dispatcher.serves(Int32(cookie), in: 0) {
                exchange.cookie = cookie
            }
            let user = UInt64(request.user)
            let url = request.method == .get && dispatcher.isAdaptive(0) ? request.path : nil
            dispatcher.countRequest(to: 0)
            exchange.slot = dispatcher.open(
                RequestRecord(
                    owner: 0, backend: 0, client: SocketAddress(high: user, low: 0, port: 0, isIPv6: true),
                    method: request.method, isTCP: false, key: site.balance == .hash ? request.path | 1 : 0,
                    stick: RequestStick(nonce: user, server: Int32(exchange.cookie ?? -1)),
                    watch: AttemptWatch(url: url)))
            if exchange.slot.index == exchanges.count { exchanges.append(nil) }
            exchanges[exchange.slot.index] = exchange
            shell.findServer(exchange.slot)
        }
    }

    func install(_ table: BackendSlots) {
        turn {
            dispatcher.beginTable()
            for entry in table.servers { _ = dispatcher.adopt(entry, backend: 0, isOther: false) }
            dispatcher.balance(table, hasLease: false, wallMs: 0)
            let changed = table.servers.filter { dispatcher.changesHealth($0) }
            for entry in changed { _ = dispatcher.adoptHealth(entry, backend: 0) }
            for entry in table.servers where !entry.usable { idleConnections[entry.slot] = 0 }
            if !changed.isEmpty { reviewHealth(isRepeat: false) }
            dispatcher.scheduleQueues()
        }
    }

    /// The server's process has ended.
    func loseConnections(to server: Int) {
        turn {
            idleConnections[server] = 0
            boundServers = boundServers.filter { $0.value != server }
            for case let exchange? in exchanges where exchange.isOnServer && exchange.attempt.server == server {
                if !exchange.attempt.isWaiting {
                    breakOff(exchange, status: 502)
                } else if exchange.attempt.sentAt != nil {
                    closed(exchange, exchange.attempt.isReused ? .stale : .other)
                }
            }
        }
    }

    private func reviewHealth(isRepeat: Bool) {
        dispatcher.healthReviewMs = .max
        let waiting = exchanges.compactMap { $0 }.filter { $0.isOnServer && $0.attempt.isWaiting }
        for exchange in waiting where dispatcher.reportIfDown(exchange.slot) { exchange.attempt.isReported = true }
        for exchange in waiting {
            let step = dispatcher.reviewHealth(exchange.slot, progress(exchange), isRepeat: isRepeat)
            if let step { carryOut(step, for: exchange.slot) }
        }
    }

    private func expire(_ exchange: SiteExchange) {
        if exchange.queuedAt != nil { return shell.queueTimedOut(exchange.slot) }
        let progress = progress(exchange)
        let step = dispatcher.review(exchange.slot, progress) ?? dispatcher.leaveDownServer(exchange.slot, progress)
        if let step { carryOut(step, for: exchange.slot) } else { breakOff(exchange, status: 504) }
    }

    // MARK: the shell

    func carryOut(_ step: DispatchStep, for slot: RequestSlot) {
        let exchange = exchange(slot)
        run.invariants.check(step, exchange)
        if case .wait = step {} else { exchange.queuedAt = nil }
        switch step {
        case .send(let server): connect(exchange, to: server, mayReuse: true)
        case .reconnect(let server): connect(exchange, to: server, mayReuse: false)
        case .wait(let untilMs):
            exchange.queuedAt = exchange.queuedAt ?? now
            setTimer(exchange, deadlineMs: untilMs)
            at(exchange.leavesAt, exchange) { self.finish(exchange, status: nil) }
        case .stay(let untilMs): setTimer(exchange, deadlineMs: untilMs)
        case .move(let cause) where exchange.attempt.sentAt == nil: notConnected(exchange, cause)
        case .move(let cause): fail(exchange, cause == .serverDown ? .failedCheck : .silence, cause, .moved(cause))
        case .fail(let answer, _): finish(exchange, status: answer.status)
        case .abort: finish(exchange, status: nil)
        }
    }

    func boundServer(of slot: RequestSlot) -> Int? { boundServers[exchange(slot).request.user] }

    func findDescriptor(for slot: RequestSlot) -> Bool { true }

    func hasClientClosed(_ slot: RequestSlot) -> Bool { now >= exchange(slot).leavesAt }

    func report(_ suspicion: Suspicion) { run.suspect(suspicion.server) }

    func wake(worker: Int) {
        let other = run.workers[worker]
        // An eventfd merges the signals that it gets before it is read.
        guard !other.isWoken else { return }
        other.isWoken = true
        run.invariants.noteWake()
        other.at(now + 0.0002) {
            other.isWoken = false
            other.dispatcher.scheduleQueues()
        }
    }

    private func exchange(_ slot: RequestSlot) -> SiteExchange {
        guard let exchange = exchanges[slot.index] else { preconditionFailure("a step for a request that has ended") }
        return exchange
    }

    private func progress(_ exchange: SiteExchange) -> AttemptProgress {
        AttemptProgress(
            isConnecting: exchange.attempt.sentAt == nil, isWaiting: exchange.attempt.isWaiting,
            hasResponse: exchange.status != nil, hasClientLeft: now >= exchange.leavesAt,
            isBound: exchange.attempt.isBound)
    }

    // MARK: the network

    private func connect(_ exchange: SiteExchange, to server: Int, mayReuse: Bool) {
        let outage = site.outage(of: server, at: now)?.kind
        let isBound = mayReuse && boundServers[exchange.request.user] == server
        if isBound { boundServers[exchange.request.user] = nil }
        let isPooled = mayReuse && !isBound && idleConnections[server] > 0
        if isPooled { idleConnections[server] -= 1 }
        exchange.step += 1
        exchange.attempts.append(SiteExchange.Attempt(server: server, isReused: isBound || isPooled, isBound: isBound))
        run.invariants.noteAttempt(exchange)
        dispatcher.beginAttempt(exchange.slot, on: server)
        if exchange.attempt.isReused { return send(exchange) }
        switch outage {
        case .refuses: at(now + Self.roundTrip, exchange) { self.notConnected(exchange, .connectFailed) }
        case .unreachable: at(now + site.connectTimeout, exchange) { self.notConnected(exchange, .connectTimeout) }
        default: at(now + Self.roundTrip, exchange) { self.connected(exchange, isClosing: outage == .closesUnread) }
        }
    }

    private func connected(_ exchange: SiteExchange, isClosing: Bool) {
        let silence = Double(dispatcher.silenceMs(for: exchange.attempt.server)) / 1_000
        dispatcher.noteConnected(exchange.attempt.server)
        guard silence > 0 else { return send(exchange) }
        guard isClosing else { return at(now + silence, exchange) { self.send(exchange) } }
        at(now + Self.roundTrip, exchange) { self.notConnected(exchange, .serverClosed) }
    }

    private func send(_ exchange: SiteExchange) {
        let request = exchange.request
        let server = exchange.attempt.server
        let outage = site.outage(of: server, at: now)
        exchange.attempt.sentAt = now
        exchange.attempt.mayBeExecuted = outage?.kind != .closesUnread
        run.invariants.checkDelivery(exchange)
        let timeoutAtMs = run.nowMs + UInt64(site.serverTimeout * 1_000)
        setTimer(exchange, deadlineMs: dispatcher.deadline(exchange.slot, isSent: true, timeoutAtMs: timeoutAtMs))
        let meetsIdleClose = request.meetsIdleClose && exchange.attempt.isReused && dispatcher.mayRepeat(exchange.slot)
        if meetsIdleClose || outage?.kind == .resetsStreams {
            return at(now + Self.roundTrip, exchange) { self.closed(exchange, .stale) }
        }
        if outage?.kind == .closesUnread {
            return at(now + Self.roundTrip, exchange) { self.closed(exchange, .unread) }
        }
        if request.isDropped || outage?.kind == .crashes || outage?.kind == .refuses {
            return at(now + request.work, exchange) {
                self.closed(exchange, exchange.attempt.isReused ? .stale : .other)
            }
        }
        let isStopped = outage?.kind == .hangs || outage?.kind == .unreachable
        let response = run.servers[server].serve(request, at: isStopped ? outage?.time.upperBound ?? now : now)
        exchange.attempt.work = response.work
        at(response.headAt, exchange) { self.receiveHead(exchange, response) }
    }

    private func receiveHead(_ exchange: SiteExchange, _ response: SiteServer.Response) {
        let slot = exchange.slot
        let server = exchange.attempt.server
        let hasFailed = response.status >= 500
        let hasTrailers = site.isGRPC && response.headAt < response.endAt
        let status = site.isGRPC && hasFailed ? 200 : response.status
        endWait(exchange)
        run.invariants.noteResponse(exchange, status: status)
        let suspicion = dispatcher.noteResponse(
            slot, ResponseVerdict(status: status, hasFailed: hasFailed && !hasTrailers, awaitsTrailers: hasTrailers),
            keepsAlive: exchange.attempt.isReused ? nil : site.keepsAlive, hasClientClosed: hasClientClosed(slot))
        if let suspicion { report(suspicion) }
        if dispatcher.mayReplaceResponse(slot, isServerFault: status >= 500),
            dispatcher.retriesError(slot, progress(exchange), asksForPause: false)
        {
            return fail(exchange, .errorResponse, .serverError, .moved(.serverError))
        }
        exchange.status = response.status
        exchange.hasLostSession = exchange.cookie != nil && exchange.cookie != server
        if exchange.cookie != server, !dispatcher.isInBurst(slot) { run.cookies[exchange.request.user] = server }
        // The body keeps coming, so it doesn't time out.
        setTimer(exchange, deadlineMs: dispatcher.deadline(slot, isSent: true, timeoutAtMs: run.nowMs + 10_000_000))
        at(response.endAt, exchange) { [self] in
            detach(exchange, .other, call: hasFailed ? .failed : HTTP2Stream.Call.none)
            if site.bindsConnections {
                boundServers[exchange.request.user] = server
            } else if site.keepsAlive, dispatcher.isUsable(server) {
                idleConnections[server] += 1
            }
            finish(exchange, status: response.status)
        }
    }

    // MARK: ends

    private func notConnected(_ exchange: SiteExchange, _ cause: ErrorCause) {
        fail(exchange, .notConnected, cause, .notConnected(cause))
    }

    private func closed(_ exchange: SiteExchange, _ kind: ServerClose.Kind) {
        let afterMs = UInt64((now - (exchange.attempt.sentAt ?? now)) * 1_000)
        let close = ServerClose(kind: kind, mayHaveArrived: true, isCut: false, afterMs: afterMs)
        fail(exchange, kind == .stale ? .stale : .closed, .serverClosed, .closed(close, progress(exchange)))
    }

    private func fail(
        _ exchange: SiteExchange, _ end: SiteExchange.Attempt.End, _ cause: ErrorCause, _ event: AttemptEnd
    ) {
        let server = exchange.attempt.server
        dispatcher.record(FailedAttempt(server: Int32(server), cause: cause), exchange.slot)
        detach(exchange, end)
        shell.endAttempt(exchange.slot, on: server, event)
    }

    private func breakOff(_ exchange: SiteExchange, status: Int) {
        shell.blame(exchange.attempt.server, for: .interrupted, exchange.slot)
        detach(exchange, .other)
        finish(exchange, status: status)
    }

    private func endWait(_ exchange: SiteExchange) {
        if exchange.attempt.isWaiting, exchange.attempt.isReported { dispatcher.withdrawReport(exchange.slot) }
        exchange.attempt.isWaiting = false
    }

    private func detach(_ exchange: SiteExchange, _ end: SiteExchange.Attempt.End, call: HTTP2Stream.Call? = nil) {
        endWait(exchange)
        exchange.step += 1
        exchange.attempt.end = end
        run.invariants.noteEndOfAttempt(exchange)
        dispatcher.endWatch(exchange.slot, call: call)
    }

    private func finish(_ exchange: SiteExchange, status: Int?) {
        if exchange.attempts.last?.end == .other { dispatcher.releasePermit(exchange.slot) }
        dispatcher.close(exchange.slot, hadServer: false)
        exchanges[exchange.slot.index] = nil
        exchange.slot = .missing
        exchange.queuedAt = nil
        exchange.step += 1
        exchange.took = max(min(now, exchange.leavesAt) - exchange.request.time, 1e-6)
        exchange.status = now < exchange.leavesAt ? status : nil
    }
}
