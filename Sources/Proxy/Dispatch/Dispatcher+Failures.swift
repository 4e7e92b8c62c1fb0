// Dispatcher+Failures: `judge` says what follows a failed attempt, and `charge` what the failure costs the server.

/// How an attempt has ended without a response for the client.
enum AttemptEnd {
    /// The connection was refused, has timed out or was given up. Nothing was sent.
    case notConnected(ErrorCause)
    /// No connection could be started for the step `send`, or for `reconnect`. The shell has reported any fault.
    case notOpened, notReopened
    case closed(ServerClose, AttemptProgress)
    /// The shell has carried out the step `move`.
    case moved(ErrorCause)
}

/// A connection that has closed before a byte of the response.
struct ServerClose {
    enum Kind {
        /// The connection had been idle, and was closed or had no room for the stream.
        case stale
        /// A new connection was reset, or bytes remain unacknowledged, so the server hasn't read the whole request.
        case unread
        case other
    }

    let kind: Kind
    let mayHaveArrived: Bool
    /// This node has cut the connection, so the server may still execute the request.
    let isCut: Bool
    /// The time since the request was sent.
    let afterMs: UInt64
}

/// How a server has failed an attempt.
enum ServerFault {
    /// The connection attempt was refused or has timed out, or the server closed a connection that carried no request.
    case notConnected
    /// The server closed the connection before its response, this long after the request.
    case closed(afterMs: UInt64)
    /// A response timed out or was cut off, or a tunnel broke.
    case interrupted
    case invalidResponse
    /// The server is silent or down, and the request has moved to another.
    case unanswered
    /// This node lacks descriptors, ports or memory, which says nothing about the server.
    case localShortage
}

/// A server that should be checked now. Every node checks an outlier.
struct Suspicion {
    let server: Int
    var isOutlier = false
}

extension Dispatcher {
    private typealias Failure = Attempts.Failure

    mutating func judge(_ end: AttemptEnd, _ slot: RequestSlot, on server: Int) -> (Attempts.Step, ServerFault?) {
        switch end {
        case .notConnected(let cause):
            let step = next(slot, after: .notConnected(hasTimedOut: cause == .connectTimeout), on: server)
            return (step, cause == .outOfResources ? .localShortage : .notConnected)
        case .notOpened: return (next(slot, after: .notConnected(hasTimedOut: false), on: server), nil)
        case .notReopened: return (next(slot, after: .closed(isRepeatable: true), on: server), nil)
        case .closed(let close, let progress):
            let step = next(slot, after: failure(close, progress, slot), on: server)
            return (step, step == .sameServer ? nil : .closed(afterMs: close.afterMs))
        case .moved(let why): return (next(slot, after: .moved, on: server), why == .serverError ? nil : .unanswered)
        }
    }

    private mutating func failure(_ close: ServerClose, _ progress: AttemptProgress, _ slot: RequestSlot) -> Failure {
        let isRepeatable = progress.isKept && (!close.mayHaveArrived || isRepeated(slot, close, progress))
        if close.kind == .stale { return .staleConnection(isRepeatable: isRepeatable) }
        // A published port of Docker closes connections unread until its application listens. A server that has read
        // the request may have crashed because of it, and must not get it again and again.
        let isStartingUp = close.kind == .unread && backends[requests[slot].backend].rules.serverWaitMs > 0
        return isStartingUp && isRepeatable ? .notConnected(hasTimedOut: false) : .closed(isRepeatable: isRepeatable)
    }

    /// Whether a request that may have reached its server is sent again.
    private mutating func isRepeated(_ slot: RequestSlot, _ close: ServerClose, _ progress: AttemptProgress) -> Bool {
        if requests[slot].method.isSafe { return !progress.hasClientLeft }
        guard requests[slot].method.isIdempotent, !close.isCut else { return false }
        let policy = retryPolicy(slot)
        return requests[slot].attempts.repeatWrite(policy)
    }

    /// Whether the method would allow a repetition, if the server closed the connection just as the request was sent.
    @inline(__always) mutating func mayRepeat(_ slot: RequestSlot) -> Bool {
        if requests[slot].method.isSafe { return true }
        let policy = retryPolicy(slot)
        return requests[slot].method.isIdempotent && requests[slot].attempts.mayRepeatWrite(policy)
    }

    private mutating func next(_ slot: RequestSlot, after failure: Failure, on server: Int) -> Attempts.Step {
        let backend = requests[slot].backend
        let policy = retryPolicy(slot)
        var attempts = requests[slot].attempts
        let step = attempts.next(after: failure, on: Int32(server), policy, &backends[backend].budget, nowMs: nowMs)
        requests[slot].attempts = attempts
        if step == .otherServer(isFree: false) { counters.add(.retries) }
        if step == .otherServer(isFree: false) || step == .sameServer { counters.add(.retries, slot: server) }
        if step == .giveUp(isOverBudget: true) { counters.add(.retriesDenied) }
        if step == .wait { backends[backend].reconnectAtMs = nowMs + Attempts.reconnectMs }
        return step
    }

    /// The latest failure becomes the request's cause if no further attempt follows.
    mutating func record(_ last: FailedAttempt, _ slot: RequestSlot) { requests[slot].attempts.lastFailure = last }

    mutating func retryPolicy(_ slot: RequestSlot) -> Attempts.Policy {
        let backend = requests[slot].backend
        let serverWaitMs = UInt64(backends[backend].rules.serverWaitMs)
        return Attempts.Policy(
            retriesMax: min(backends[backend].rules.retries.max ?? limits.retriesMax, ProxyLimits.attemptsMax - 1),
            queueMs: UInt64(backends[backend].timeouts.queueMs),
            waitsForServers: backends[backend].rules.waitsForServers || serverWaitMs > 0,
            isSingle: backends[backend].isSingle, serverWaitMs: serverWaitMs,
            hasServer: backends[backend].hasHealthyServer)
    }

    private static var closesMax: Int { 3 }
    /// A close that takes longer isn't awaited, because a healthy server's clients would notice the delay.
    private static var promptCloseMs: UInt64 { 100 }
    /// Added to the silence, for a machine that is busy.
    private static var silenceMarginMs: UInt64 { 10 }

    mutating func charge(_ server: Int, with fault: ServerFault, _ slot: RequestSlot) -> Suspicion? {
        counters.add(.errors, slot: server)
        var client = requests[slot].watch.client
        switch fault {
        case .localShortage: return nil
        case .unanswered: return suspect(server)
        case .invalidResponse: return recordError(server, client: client)
        case .interrupted: break
        case .closed(let afterMs): backOff(afterCloseBy: server, afterMs: afterMs, slot)
        case .notConnected:
            // No request can be the cause, and the server may be restarting.
            client = 0
            if servers[server].isRated { adaptive.paces.noteRestart(server, nowMs: nowMs) }
            // A prompt refusal costs no client a wait, so it counts as a response. The shorter backoff is enough.
            if servers[server].isLastResort, nowUs &- requests[slot].chosenUs < LastResort.promptUs {
                adaptive.ratings.noteLastResortResponse(server, hasServed: false, nowMs: nowMs)
            }
            backOff(server)
        }
        let outlier = recordError(server, client: client)
        let failure = suspect(server)
        return outlier ?? failure
    }

    private mutating func backOff(_ server: Int) {
        balancing.backOff(server, backend: Int(servers[server].backend), nowMs: nowMs)
    }

    private mutating func backOff(afterCloseBy server: Int, afterMs: UInt64, _ slot: RequestSlot) {
        balancing.backOffUnpinned(server, backend: Int(servers[server].backend), nowMs: nowMs)
        // A write that waits for a restart must not lose its last attempt to a port whose application isn't listening yet.
        let awaitsRestart = requests[slot].attempts.hasRepeatedWrite && requests[slot].attempts.awaitsServer
        guard awaitsRestart || isPinned(slot, to: server) else { return }
        if afterMs <= Self.promptCloseMs {
            balancing.beginSilences(of: UInt8(afterMs * 3 / 2 + Self.silenceMarginMs), for: server, nowMs: nowMs)
        }
        // An IPv6 client may use any address of its /64.
        let client = requests[slot].client.high
        let closes = balancing.countClose(by: server, client: client, sentUs: requests[slot].chosenUs, nowUs: nowUs)
        if closes >= Self.closesMax { backOff(server) }
    }

    /// At most ten times a second.
    private mutating func suspect(_ server: Int) -> Suspicion? {
        guard nowMs >= servers[server].suspectedMs + 100 else { return nil }
        servers[server].suspectedMs = nowMs
        return Suspicion(server: server)
    }

    /// - Parameter client: as in `RecentClients`.
    private mutating func recordError(_ server: Int, client: UInt32) -> Suspicion? {
        if servers[server].isRated { rate(.broke(client: client), server: server, sentMs: nowMs) }
        if servers[server].isLastResort { adaptive.ratings.noteLastResortFault(server) }
        return countOutlierError(server)
    }

    mutating func countOutlierError(_ server: Int) -> Suspicion? {
        let threshold = backends[Int(servers[server].backend)].outlierErrors
        guard threshold > 0 else { return nil }
        let run = concurrency.failed(server: server)
        guard run >= threshold else { return nil }
        backOff(server)
        guard run == threshold else { return suspect(server) }
        counters.add(.outlier, slot: server)
        return Suspicion(server: server, isOutlier: true)
    }
}
