// Attempts: counts the attempts of one request, and decides what follows a failed one, by the table in DESIGN.md. Pure.

/// An attempt on a server that gave the client no response.
struct FailedAttempt: BitwiseCopyable {
    var server: Int32 = -1
    var ms: Int32 = 0
    var cause = ErrorCause.noServer
}

struct Attempts: BitwiseCopyable {
    enum Failure: Equatable {
        /// Nothing was sent, or with `waitForServer`, the server hasn't read a repeatable request.
        case notConnected(hasTimedOut: Bool)
        /// A pooled connection turned out to be closed, or had no room for the stream.
        case staleConnection(isRepeatable: Bool)
        /// The server closed or reset the connection before a byte of its response.
        case closed(isRepeatable: Bool)
        /// The request was taken away from a working connection, as `mayMove` allowed.
        case moved
    }

    enum Step: Equatable {
        case sameServer
        case otherServer(isFree: Bool)
        case wait
        case giveUp(isOverBudget: Bool)
    }

    /// What follows when the balancer has no untried server.
    enum Round: Equatable {
        case again, later, over
    }

    /// A backend's settings for retries and waits.
    struct Policy {
        /// Below `ProxyLimits.attemptsMax`.
        var retriesMax: Int
        var queueMs: UInt64
        /// Requests wait until any server accepts connections.
        var waitsForServers = false
        /// The backend uses one server at a time, and requests wait for that one.
        var isSingle = false
        /// How long a request may wait for a server to come up; 0: as long as for a busy one.
        var serverWaitMs: UInt64 = 0
        /// The backend has a usable server, even if that is busy.
        var hasServer = true
    }

    /// The pause after the last usable server has refused a connection.
    static var reconnectMs: UInt64 { 200 }

    private(set) var tried = TriedServers()
    /// The end of the latest wait in the queue; 0 if the request hasn't been queued.
    private(set) var queueEndMs: UInt64 = 0
    /// When a waiting request may try the same servers again; 0 if it has servers left to try.
    private var nextRoundMs: UInt64 = 0
    var lastFailure = FailedAttempt()
    /// The attempts that have counted against the budget.
    private(set) var retries: UInt8 = 0
    /// More than one, because with HTTP/2 the next connection can be stale too.
    private var freeRetries: UInt8 = 8
    /// A connection attempt has timed out and no server was reached since: the client gets 504 rather than 502.
    private(set) var hasTimedOut = false
    /// One of the servers in `tried` may only have lost the SYN.
    private var mayHaveLostSYN = false
    /// An earlier attempt may have delivered the request.
    private(set) var hasReachedServer = false
    private(set) var hasMoved = false
    /// A PUT or DELETE has used its one repetition.
    private(set) var hasRepeatedWrite = false
    /// The request's wait ends after `Policy.serverWaitMs`.
    private(set) var awaitsServer = false

    /// Whether a PUT or DELETE that may have reached a server can be sent again (RFC 9110, 9.2.2).
    func mayRepeatWrite(_ policy: Policy) -> Bool { !hasRepeatedWrite && policy.retriesMax > 0 }

    /// Like `mayRepeatWrite`, for a write that is about to be repeated.
    mutating func repeatWrite(_ policy: Policy) -> Bool {
        guard mayRepeatWrite(policy) else { return false }
        hasRepeatedWrite = true
        return true
    }

    mutating func next(
        after failure: Failure, on server: Int32, _ policy: Policy, _ budget: inout RetryBudget, nowMs: UInt64
    ) -> Step {
        switch failure {
        case .notConnected(let isTimeout):
            awaitServer(policy, nowMs: nowMs)
            if policy.isSingle, nowMs < queueDeadline(policy, nowMs: nowMs) {
                forgetTimeout()
                return .wait
            }
            hasTimedOut = hasTimedOut || isTimeout
            mayHaveLostSYN = mayHaveLostSYN || isTimeout
            tried.insert(server)
            let isWaiting = policy.waitsForServers && nowMs < queueDeadline(policy, nowMs: nowMs)
            if isWaiting, tried.count < ProxyLimits.attemptsMax { return .otherServer(isFree: true) }
        case .staleConnection(isRepeatable: true) where freeRetries > 0:
            noteReachedServer()
            freeRetries -= 1
            return .sameServer
        case .staleConnection(let isRepeatable), .closed(let isRepeatable):
            noteReachedServer()
            tried.insert(server)
            guard isRepeatable else { return .giveUp(isOverBudget: false) }
        case .moved:
            noteReachedServer()
            hasMoved = true
            tried.insert(server)
        }
        guard hasRetry(policy, servers: tried.count) else { return .giveUp(isOverBudget: false) }
        guard budget.spend(nowMs: nowMs) else { return .giveUp(isOverBudget: true) }
        retries += 1
        return .otherServer(isFree: false)
    }

    /// Whether `next(after: .moved)` would lead to another server.
    /// - Parameter hasResponse: the client can get an error response instead, so the budget's reserve isn't used.
    func mayMove(hasResponse: Bool, _ policy: Policy, _ budget: inout RetryBudget, nowMs: UInt64) -> Bool {
        !hasMoved && !policy.isSingle && hasRetry(policy, servers: tried.count + 1)
            && budget.allowsRetry(nowMs: nowMs, keepingReserve: hasResponse)
    }

    /// Decides whether the servers in `tried` get another attempt, and forgets them if so.
    mutating func nextRound(_ policy: Policy, nowMs: UInt64) -> Round {
        // Linux retransmits a lost SYN after a second (RFC 6298, 2), when `timeouts.connect` has just expired.
        if !mayHaveLostSYN {
            guard policy.waitsForServers else { return .over }
            if tried.isEmpty { return .later }
            if nextRoundMs == 0 { nextRoundMs = nowMs + Self.reconnectMs }
            guard nowMs >= nextRoundMs else { return .later }
        }
        tried = TriedServers()
        mayHaveLostSYN = false
        nextRoundMs = 0
        return .again
    }

    /// The end of the request's wait in the queue. Repeated waits for an unavailable server share one timeout.
    mutating func queueDeadline(_ policy: Policy, nowMs: UInt64) -> UInt64 {
        if !policy.hasServer { awaitServer(policy, nowMs: nowMs) }
        let sharesTimeout = policy.isSingle || policy.waitsForServers
        if queueEndMs == 0 || !sharesTimeout { queueEndMs = nowMs + policy.queueMs }
        return queueEndMs
    }

    /// A later end for a wait that has timed out, if the busy servers have gone down meanwhile.
    mutating func extendedDeadline(_ policy: Policy, nowMs: UInt64) -> UInt64? {
        if awaitsServer || policy.hasServer { return nil }
        awaitServer(policy, nowMs: nowMs)
        return awaitsServer ? queueEndMs : nil
    }

    private mutating func awaitServer(_ policy: Policy, nowMs: UInt64) {
        guard policy.serverWaitMs > 0, !awaitsServer else { return }
        awaitsServer = true
        queueEndMs = nowMs + policy.serverWaitMs
    }

    private func hasRetry(_ policy: Policy, servers: Int) -> Bool {
        Int(retries) < policy.retriesMax && servers < ProxyLimits.attemptsMax
    }

    private mutating func noteReachedServer() {
        hasReachedServer = true
        forgetTimeout()
    }

    private mutating func forgetTimeout() {
        hasTimedOut = false
        mayHaveLostSYN = false
    }
}
