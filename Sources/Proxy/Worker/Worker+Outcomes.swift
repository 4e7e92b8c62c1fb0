// Worker+Outcomes: counts one outcome for each request to a backend, however many attempts it takes.
//
//   none ─▶ waiting ─▶ responding ─▶ served, or failed if the server breaks off
//    │         ├─▶ failed      status 500 or above, from a server or for lack of one
//    │         ├─▶ abandoned   the client left first
//    └─────────┴─▶ refused     by a rule, a limit, a ban or a login service
//
// A tunnel is served when it opens. A question to a login service is a request to that service's backend.

/// A request's progress towards its outcome.
enum OutcomeStage: UInt8 {
    /// The request hasn't been sent to a backend, or its outcome has been counted.
    case none
    case waiting
    /// Still waiting, after an EOF that came with the request. Such a client usually reads the response.
    case halfClosed
    case responding

    @inline(__always) var isWaiting: Bool { self == .waiting || self == .halfClosed }
}

extension Worker {
    @inline(__always) mutating func awaitOutcome(_ slot: ExchangeSlot) {
        exchanges[slot].outcomeStage = .waiting
        exchanges[slot].waitingSinceMs = nowMs
        counters.add(.waiting, backend: Int(exchanges[slot].backend))
    }

    /// Counts the outcome, unless the request already has one.
    @inline(__always) mutating func settle(_ slot: ExchangeSlot, as outcome: BackendMetric) {
        guard exchanges[slot].outcomeStage != .none else { return }
        let backend = Int(exchanges[slot].backend)
        if exchanges[slot].outcomeStage.isWaiting { counters.add(.waiting, backend: backend, -1) }
        exchanges[slot].outcomeStage = .none
        counters.add(outcome, backend: backend)
        if outcome == .served {
            counters.add(.served, of: exchanges[slot].client, backend: backend)
            counters.add(.served, of: exchanges[slot].client, frontend: Int(exchanges[slot].frontend))
        } else if outcome == .failed {
            counters.add(.failed, of: exchanges[slot].client, backend: backend)
        }
    }

    /// Notes the head of a server's final response.
    @inline(__always) mutating func noteServerResponse(_ slot: ExchangeSlot, status: Int) {
        guard exchanges[slot].outcomeStage.isWaiting else { return }
        let backend = Int(exchanges[slot].backend)
        counters.response(status: status, backend: backend)
        guard status >= 500 else { return beginResponding(slot) }
        counters.add(.serverErrors, backend: backend)
        settle(slot, as: .failed)
    }

    @inline(__always) mutating func beginResponding(_ slot: ExchangeSlot) {
        guard exchanges[slot].outcomeStage.isWaiting else { return }
        let backend = Int(exchanges[slot].backend)
        let waitedMs = nowMs &- exchanges[slot].waitingSinceMs
        if waitedMs < WaitLimits.promptMs { counters.add(.promptResponses, backend: backend) }
        if waitedMs >= WaitLimits.longPollMs { counters.add(.lateResponses, backend: backend) }
        counters.add(.waiting, backend: backend, -1)
        exchanges[slot].outcomeStage = .responding
    }

    /// Notes a local response to a request that was meant for a server.
    mutating func noteLocalResponse(_ slot: ExchangeSlot, status: Int) {
        guard status >= 500 else { return settle(slot, as: .refused) }
        if exchanges[slot].outcomeStage.isWaiting {
            counters.response(status: status, backend: Int(exchanges[slot].backend))
        }
        settle(slot, as: .failed)
    }

    /// Counts a request that is refused before a server is chosen.
    func countRefusal(_ slot: ExchangeSlot, _ request: IncomingRequest) {
        if request.hasBackend { counters.add(.refused, backend: Int(exchanges[slot].backend)) }
    }

    /// Notes a client's EOF. The exchange may continue, but a response won't reach a client that has left.
    mutating func noteClientEOF(_ slot: ExchangeSlot) {
        if exchanges[slot].outcomeStage == .responding, exchanges[slot].responseFramer.kind != .length {
            // This is how an endless stream ends.
            settle(slot, as: .served)
        } else if exchanges[slot].outcomeStage == .waiting {
            let cameWithRequest = nowMs &- exchanges[slot].waitingSinceMs < WaitLimits.cancelMs
            if cameWithRequest { exchanges[slot].outcomeStage = .halfClosed } else { settleAbandoned(slot) }
        }
    }

    /// Whether an HTTP client has closed its connection well after its request, so that probably nobody reads the response.
    func hasClientLeft(_ slot: ExchangeSlot) -> Bool {
        connections[exchanges[slot].connection].channel.peerClosed && exchanges[slot].outcomeStage == .none
    }

    /// Counts the outcome of a request that ends without a failure.
    @inline(__always) mutating func settleAtEnd(_ slot: ExchangeSlot) {
        if exchanges[slot].outcomeStage.isWaiting { settleAbandoned(slot) } else { settle(slot, as: .served) }
    }

    private mutating func settleAbandoned(_ slot: ExchangeSlot) {
        let waitedMs = nowMs &- exchanges[slot].waitingSinceMs
        let wasUploading = exchanges[slot].state == .exchanging && exchanges[slot].waitsForClient
        if !wasUploading, WaitLimits.cancelMs..<WaitLimits.longPollMs ~= waitedMs {
            counters.add(.gaveUp, backend: Int(exchanges[slot].backend))
            counters.add(.gaveUp, of: exchanges[slot].client, backend: Int(exchanges[slot].backend))
        }
        settle(slot, as: .abandoned)
    }
}

/// The times that classify a client's wait for a response.
enum WaitLimits {
    /// A client that leaves sooner didn't leave because of the wait. Above `ProxyLimits.unwatchedMs`.
    static let cancelMs: UInt64 = 200
    static let promptMs: UInt64 = 2_500
    /// Just above the common client timeout of ten seconds.
    static let longPollMs: UInt64 = 11_000
}
