// Worker+Cohorts: records how the requests to the old and the new servers of a deploy end.

extension Worker {
    /// Records the result of an attempt, once.
    @inline(__always) mutating func endWait(_ slot: ExchangeSlot, _ link: LinkSlot, hasFailed: Bool) {
        guard links[link].isWaiting else { return }
        links[link].isWaiting = false
        let server = Int(links[link].server)
        counters.add(attempts: .waiting, slot: server, -1)
        if links[link].isReported {
            links[link].isReported = false
            dispatcher.withdrawReport(exchanges[slot].dispatched)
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
        let isWatched = request.head.method.isGetOrHead && dispatcher.isAdaptive(backend)
        let (resource, url) = buffers.bytes(request.from) { bytes in
            let site = Bytes.hash(bytes, host, seed: UInt64(truncatingIfNeeded: backend))
            let query = Bytes.skipPath(bytes, target)..<target.upperBound
            let path = Bytes.hash(bytes, target.lowerBound..<query.lowerBound, seed: site)
            // A server may refuse the same path without credentials, or with another method.
            let resource = path ^ Bytes.hash(bytes, method, seed: credentials)
            return (resource, isWatched && !query.isEmpty ? Bytes.hash(bytes, query, seed: path) : path)
        }
        exchanges[slot].resource = resource
        exchanges[slot].url = isWatched ? url : nil
    }

    /// Remembers what the established servers serve, and counts the new servers' 4xx that are no change from that.
    @inline(__always) mutating func compareWithServed(_ slot: ExchangeSlot, _ server: Int, status: Int) {
        guard status < 500 else { return }
        let backend = UInt64(truncatingIfNeeded: exchanges[slot].backend)
        let client = StableHash.mix(StableHash.of(exchanges[slot].client) &+ backend)
        let resource = StableHash.mix(exchanges[slot].resource &+ backend)
        if servers[server].cohort != .new {
            // A rejected version is unusable while it finishes its last requests.
            if dispatcher.isUsable(server) {
                served.record(client: client, resource: resource, wasServed: status < 400)
            }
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
