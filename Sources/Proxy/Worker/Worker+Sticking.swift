// Worker+Sticking: sticky sessions. Sends a client to the server that its cookie names, and sets a new cookie if
// another server responds.
//
// A cookie is honoured only while its server receives requests. If the server is down, drained, in maintenance,
// removed, currently failing or an inactive backup, the request is balanced as if it had no cookie. The client then gets
// the cookie of the server that responded. A request waits for a server that is only full (Worker+ServerQueues).
// For a backend without a cookie, the cost is one comparison.

/// What a request's sticky cookie says.
struct RequestStick: BitwiseCopyable {
    /// Tells this client's cookie from those of other clients.
    var nonce: UInt64 = 0
    /// The slot of the server that the cookie selects; -1 if that server is unusable.
    var server: Int32 = -1
    /// The cookie need not be replaced if that server responds.
    var isFresh = false
    /// That server had no room for the request, but hadn't been full for long.
    var isInBurst = false
}

extension Worker {
    private struct ReceivedCookie {
        let meaning: StickTable.Meaning
        let nonce: UInt64
    }

    /// Rebuilds the mapping between cookie fingerprints and servers. Runs between events.
    mutating func updateStick(_ backend: BackendSlots) {
        guard backends[backend.slot].stickName.hasBuffer else { return }
        var members: ContiguousArray<StickTable.Member> = []
        members.reserveCapacity(backend.servers.count)
        for entry in backend.servers { members.append(.init(slot: Int32(entry.slot), key: entry.key)) }
        backends[backend.slot].stick.update(backends[backend.slot].stickKeys, members)
    }

    /// Records the server that the request's cookie selects. The head is in `from`, and its parsed fields are in
    /// `fields`.
    @inline(__always) mutating func findStick(_ slot: ExchangeSlot, _ from: BufferRange) {
        let backend = Int(exchanges[slot].backend)
        guard backends[backend].stickName.hasBuffer else { return }
        let cookie = stickCookie(backend, from)
        exchanges[slot].stick = RequestStick(
            nonce: cookie?.nonce ?? 0, server: cookie?.meaning.slot ?? -1, isFresh: cookie?.meaning.isFresh ?? false)
    }

    /// Whether the request belongs to this server, by a cookie, a hash or the servers' order.
    mutating func isPinned(_ slot: ExchangeSlot, to server: Int) -> Bool {
        let backend = Int(exchanges[slot].backend)
        let byCookie = backends[backend].stickName.hasBuffer && Int(exchanges[slot].stick.server) == server
        return byCookie || backends[backend].balancer.pins(key: exchanges[slot].key)
    }

    /// The server of the request's cookie, if it has a limit and nothing else keeps the request from it.
    mutating func limitedStickyServer(_ slot: ExchangeSlot) -> Int? {
        let backend = Int(exchanges[slot].backend)
        let stuck = exchanges[slot].stick.server
        guard backends[backend].stickName.hasBuffer, stuck >= 0, servers[Int(stuck)].isLimited,
            !backends[backend].isSingle, !backends[backend].failsOpen
        else { return nil }
        let closed = closedServers(for: slot, isPinned: true)
        return backends[backend].balancer.keeps(stuck, closed, nowMs: nowMs) ? Int(stuck) : nil
    }

    /// The servers that the request avoids, whether or not they are full.
    mutating func closedServers(for slot: ExchangeSlot, isPinned: Bool) -> Balancer.Closed {
        let backend = Int(exchanges[slot].backend)
        var filter = Balancer.RatingFilter(ratings: adaptive.ratings, nowMs: nowMs)
        if isPinned { filter.demand.pinnedForMs = UInt64(backends[backend].timeouts.serverMs) }
        return Balancer.Closed(
            tried: exchanges[slot].attempts.tried, avoids: true,
            cohort: backends[backend].newPercent == 0 ? nil : shunnedCohort(slot), filter: filter)
    }

    /// Decodes the first sticky cookie whose server receives requests. A browser sends two if one was set for a
    /// narrower path.
    private mutating func stickCookie(_ backend: Int, _ from: BufferRange) -> ReceivedCookie? {
        for index in 0..<fields.count where fields[index].name == .cookie {
            let field = fields[index]
            let found = buffers.bytes(from) { bytes -> ReceivedCookie? in
                var cursor = Int(field.valueStart)
                while let pair = Cookies.next(bytes, &cursor, Int(field.valueEnd)) {
                    guard buffers.equals(bytes, pair.name, backends[backend].stickName),
                        let value = StickValue(bytes, pair.value),
                        let meaning = backends[backend].stick.meaning(of: value),
                        backends[backend].balancer.serves(meaning.slot)
                    else { continue }
                    return ReceivedCookie(meaning: meaning, nonce: value.nonce)
                }
                return nil
            }
            if let found { return found }
        }
        return nil
    }

    /// Decides whether the response sets the sticky cookie, and to which value.
    @inline(__always) mutating func cookieOrder(_ slot: ExchangeSlot, _ head: ResponseHead, in from: BufferRange)
        -> CookieOrder
    {
        let backend = Int(exchanges[slot].backend)
        // Interim responses such as 100 and 103 get no cookie.
        guard backends[backend].stickName.hasBuffer, !head.isInterim || head.status == 101 else { return CookieOrder() }
        // An application that sets a cookie may have begun a new session on the responding server.
        let keepsCookie = exchanges[slot].stick.isInBurst && !Rewrite.hasField("set-cookie", fields, buffers, from)
        let server = Int(keepsCookie ? exchanges[slot].stick.server : links[exchanges[slot].link].server)
        var order = CookieOrder(
            name: backends[backend].stickName, isSecure: backends[backend].stickAttributes.isSecure,
            sameSite: backends[backend].stickAttributes.sameSite)
        if Int(exchanges[slot].stick.server) != server || !exchanges[slot].stick.isFresh {
            order.value = backends[backend].stick.value(for: servers[server].key, nonce: cookieNonce())
        }
        return order
    }

    /// A new nonce for each cookie. It does not reveal which worker or node generated it.
    private mutating func cookieNonce() -> UInt64 {
        cookieCount += 1
        return sourceHash.hash(cookieCount, UInt64(index), .max)
    }
}
