// Worker+Cohorts: assigns clients to the old or the new servers of a deploy, and records how their requests end.
//
// A client's rank comes from its address and is equal on all nodes. So a growing share moves clients one way only.

extension Worker {
    /// The cohort that this request uses only as a last resort.
    mutating func shunnedCohort(_ slot: ExchangeSlot) -> Cohort {
        // A bad version fails on all its servers, and would use up the retries.
        guard exchanges[slot].attempts.tried.isEmpty else { return .new }
        let (backend, stuck) = (Int(exchanges[slot].backend), Int(exchanges[slot].stick.server))
        if backends[backend].stickName.hasBuffer, stuck >= 0, servers[stuck].cohort == .new { return .old }
        return StableHash.of(exchanges[slot].client) % 100 < UInt64(backends[backend].newPercent) ? .old : .new
    }

    /// Records the result of an attempt, once.
    @inline(__always) mutating func endWait(_ slot: ExchangeSlot, _ link: LinkSlot, hasFailed: Bool) {
        guard links[link].isWaiting else { return }
        links[link].isWaiting = false
        let server = Int(links[link].server)
        counters.add(attempts: .waiting, slot: server, -1)
        if links[link].isReported {
            links[link].isReported = false
            balancing.withdrawWaiting(on: server, sinceUs: exchanges[slot].chosenUs)
        }
        guard servers[server].cohort == .new else { return }
        counters.mark(client: StableHash.of(exchanges[slot].client), hasFailed: hasFailed, slot: server)
    }

    /// Identifies what the request asks for, for deploys and for adaptive balancing.
    @inline(always) mutating func identifyResource(_ slot: ExchangeSlot, _ request: inout IncomingRequest) {
        let backend = Int(exchanges[slot].backend)
        let host = request.head.namedHost
        let target = request.head.path
        let method = 0..<request.head.methodEnd
        let credentials: UInt64 = request.head.hasCredentials ? 1 : 2
        let isWatched = request.head.method.isGetOrHead && backends[backend].isAdaptive
        let (resource, url) = buffers.bytes(request.from) { bytes in
            let site = Bytes.hash(bytes, host, seed: UInt64(truncatingIfNeeded: backend))
            let query = Bytes.skipPath(bytes, target)..<target.upperBound
            let path = Bytes.hash(bytes, target.lowerBound..<query.lowerBound, seed: site)
            // A server may refuse the same path without credentials, or with another method.
            let resource = path ^ Bytes.hash(bytes, method, seed: credentials)
            return (resource, isWatched && !query.isEmpty ? Bytes.hash(bytes, query, seed: path) : path)
        }
        exchanges[slot].resource = resource
        exchanges[slot].watch.url = isWatched ? url : nil
    }

    /// Remembers what the established servers serve, and counts the new servers' 4xx that are no change from that.
    @inline(__always) mutating func compareWithServed(_ slot: ExchangeSlot, _ server: Int, status: Int) {
        guard status < 500 else { return }
        let backend = UInt64(truncatingIfNeeded: exchanges[slot].backend)
        let client = StableHash.mix(StableHash.of(exchanges[slot].client) &+ backend)
        let resource = StableHash.mix(exchanges[slot].resource &+ backend)
        if servers[server].cohort != .new {
            // A rejected version is unusable while it finishes its last requests.
            if servers[server].isUsable { served.record(client: client, resource: resource, wasServed: status < 400) }
        } else if status >= 400, !served.wouldServe(client: client, resource: resource) {
            counters.add(attempts: .strayResponses, slot: server)
        }
    }

    /// Lets a canary tell the 3xx and 4xx of a few busy clients from those of many.
    @inline(__always) mutating func countByClient(_ slot: ExchangeSlot, status: Int) {
        guard 300..<500 ~= status, !exchanges[slot].login.isPending else { return }
        let event = status < 400 ? ClientEvent.redirected : .refused
        counters.add(event, of: exchanges[slot].client, frontend: Int(exchanges[slot].frontend))
    }
}
