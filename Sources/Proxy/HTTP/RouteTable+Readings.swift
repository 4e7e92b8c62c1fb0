// RouteTable+Readings: checks that every reading of a path leads to the backend that gets the request. Pure except for
// buffers.
//
// Otherwise `/api/../admin` would take the route `/api`, and its server would serve `/admin`, which has no route or
// belongs to another backend.

/// The backend that a frontend's rules, routes or default have chosen for a request.
struct BackendChoice {
    let backend: Int32
    let isByRule: Bool
    /// The frontend's entries in the route table.
    let routes: Range<Int>
    /// The part of the path that the frontend's rules examine for the request's host.
    let attention: RuleTable.Attention
}

extension RouteTable {
    /// Whether every reading of the request's path leads to the chosen backend, or to the same servers.
    /// - Parameters:
    ///   - ruled: returns the backend that the frontend's rules choose for a reading; -1: none.
    ///   - routed: returns the backend for the result of a route lookup, which may be the default one; nil: none.
    ///   - isProtected: returns a backend's `RuleList.protectsServers`.
    ///   - serversHash: returns a backend's `BackendRules.serversHash`.
    func allReadings(
        of request: RuleRequest, leadTo choice: BackendChoice, _ pool: borrowing BufferPool,
        ruled: (RuleRequest) -> Int32, routed: (Int32?) -> Int32?, isProtected: (Int32) -> Bool,
        serversHash: (Int32) -> UInt64?
    ) -> Bool {
        // A rule that doesn't examine the path chooses its backend for all readings.
        if choice.isByRule, choice.attention == .none { return true }
        guard let ambiguities = RuleTable.ambiguities(of: request, under: choice.attention, pool) else {
            return choice.attention == .none && staysOnOneRoute(request, of: choice.routes, pool)
        }
        let buffer = pool.acquire()
        defer { pool.release(buffer) }
        var reading = request
        // The rules have already judged the usual reading.
        var number = choice.isByRule ? 1 : 0
        while let habits = ambiguities.reading(number) {
            RuleTable.read(&reading, habits, buffer, pool)
            let byRule = number > 0 && choice.attention != .none ? ruled(reading) : -1
            let found =
                byRule >= 0
                ? byRule : routed(route(of: reading, hasDots: ambiguities.contains(.dots), choice.routes, pool))
            guard let found else { return false }
            // `/a.css;jsessionid=1` follows a rule for `.css`, unless that could take it past a backend's rules.
            let mayDiffer =
                habits.contains(.parameters) && choice.isByRule && !isProtected(found) && !isProtected(choice.backend)
            let hasSameServers = serversHash(found).map { $0 == serversHash(choice.backend) } ?? false
            guard found == choice.backend || hasSameServers || mayDiffer else { return false }
            number += 1
        }
        return true
    }

    private func route(of reading: RuleRequest, hasDots: Bool, _ routes: Range<Int>, _ pool: borrowing BufferPool)
        -> Int32?
    {
        pool.bytes(reading.head) { head in
            pool.bytes(reading.path.part(0..<reading.pathNameEnd)) { path in
                backend(head, host: reading.host, normalPath: path, sent: hasDots ? nil : reading.target, of: routes)
            }
        }
    }

    /// For a path such as `/bucket/a/..%2Fb`, whose readings can't be listed: whether one route has all that it can mean.
    private func staysOnOneRoute(_ request: RuleRequest, of routes: Range<Int>, _ pool: borrowing BufferPool) -> Bool {
        let target = request.head.part(request.target)
        let directory = target.part(0..<pool.bytes(target, RequestPath.stableEnd))
        return pool.bytes(request.head) { head in
            pool.bytes(directory) { !splits(directory: $0, head, host: request.host, of: routes) }
        }
    }
}
