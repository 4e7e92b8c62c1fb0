// Worker+Cohorts: assigns clients to the old or the new servers of a deploy, and records how their requests end.
//
// A client's rank comes from its address and is equal on all nodes. So a growing share moves clients one way only.

extension Worker {
    /// The cohort that this request uses only as a last resort.
    mutating func shunnedCohort(_ slot: ExchangeSlot) -> Cohort {
        // A bad version fails on all its servers, and would use up the retries.
        guard exchanges[slot].attempts.tried.isEmpty else { return .new }
        let (backend, stuck) = (Int(exchanges[slot].backend), Int(exchanges[slot].stuck))
        if backends[backend].stickName.hasBuffer, stuck >= 0, servers[stuck].cohort == .new { return .old }
        return StableHash.of(exchanges[slot].client) % 100 < UInt64(backends[backend].newPercent) ? .old : .new
    }

    /// Records the result of an attempt, once.
    @inline(__always) mutating func endWait(_ slot: ExchangeSlot, _ link: LinkSlot, hasFailed: Bool) {
        guard links[link].isWaiting else { return }
        links[link].isWaiting = false
        let server = Int(links[link].server)
        counters.add(attempts: .waiting, slot: server, -1)
        guard servers[server].cohort == .new else { return }
        counters.mark(client: StableHash.of(exchanges[slot].client), hasFailed: hasFailed, slot: server)
    }

    /// Tells a scanner's 404 from one for a site's only client, such as a proxy.
    @inline(__always) mutating func countStray(_ slot: ExchangeSlot, _ server: Int, status: Int) {
        let backend = Int(exchanges[slot].backend)
        let client = exchanges[slot].client.high ^ exchanges[slot].client.low
        if status < 400 {
            backends[backend].lastServedClient = client
        } else if status == 404, servers[server].cohort == .new, client != backends[backend].lastServedClient {
            counters.add(attempts: .strayResponses, slot: server)
        }
    }
}
