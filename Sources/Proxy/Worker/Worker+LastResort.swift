// Worker+LastResort: fails open. When health checks have taken away all servers of an adaptive backend, HTTP requests
// still go to those that failed last, because the check may be broken or the servers only busy.
//
// If these servers refuse connections or stop responding (`LastResort`), clients get 503 as if there were none.
//
// A server whose check says no (`FailureCause`) is no last resort. With `waitForServer`, the others first get that long
// to restart, because one that is starting may accept requests and fail them.

extension BackendSlots {
    /// A server that failed this much earlier than the last one has a fault of its own.
    private static var sameIncidentMs: Int64 { 60_000 }

    /// The slots of the servers that get requests although they fail their check; empty while any server is usable.
    var lastResorts: Set<Int> {
        guard !servers.contains(where: { $0.usable && $0.weight > 0 }) else { return [] }
        let eligible = servers.filter { $0.weight > 0 && $0.selection == .unrestricted }
        guard let latestMs = eligible.compactMap(\.lastResortSinceMs).max() else { return [] }
        let recent = eligible.filter { server in
            server.lastResortSinceMs.map { $0 >= latestMs -| Self.sameIncidentMs } ?? false
        }
        return Set(recent.filter { !$0.isUnavailable }.map(\.slot))
    }
}

extension Worker {
    /// Whether a request to a backend that fails open should try a server.
    @inline(never) mutating func triesLastResort(_ slot: ExchangeSlot) -> Bool {
        if exchanges[slot].isTCP || isStarting || mayBeRestarting(Int(exchanges[slot].backend)) { return false }
        let request = adaptiveRequest(slot, limits: nil)
        return adaptive.hasLastResort(for: request, &backends[request.backend].balancer, nowMs: nowMs)
    }

    private mutating func mayBeRestarting(_ backend: Int) -> Bool {
        guard let sinceMs = backends[backend].failingSinceMs else { return false }
        // Ends a little before the wait of the first request does.
        let waitMs = UInt64(backends[backend].rules.serverWaitMs) -| UInt64(5 * limits.queueTickMs)
        return nowMs < sinceMs + waitMs
    }

    /// A prompt refusal counts as a response. It costs no client a wait, so the balancer's shorter backoff is enough.
    mutating func noteRefusalOfLastResort(_ server: Int, _ slot: ExchangeSlot) {
        let isPrompt = nowUs &- exchanges[slot].chosenUs < LastResort.promptUs
        guard servers[server].isLastResort, isPrompt else { return }
        adaptive.ratings.noteLastResortResponse(server, hasServed: false, nowMs: nowMs)
    }
}
