// RouteTable+Readings: finds the backend to which every reading of a path leads. Pure except for buffers.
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

/// What the comparison of readings needs to know about a backend.
struct BackendTraits {
    /// See `RuleList.protectsServers`.
    let isProtected: Bool
    let serversHash: UInt64?
    let sharedServers: SharedServers?

    init(_ rules: BackendRules, _ list: RuleList) {
        isProtected = list.protectsServers
        serversHash = rules.serversHash
        sharedServers = rules.sharedServers
    }
}

/// Where a request goes after all readings of its path have been compared.
struct Destination {
    var backend: Int32
    /// The server must get the path as `RequestPath.writePlain` spells it, which has fewer readings.
    var needsPlainSpelling = false
}

extension RouteTable {
    /// The destination of a request; nil if the readings of its path disagree, even in its plain spelling.
    /// - Parameters:
    ///   - ruled: returns the backend that the frontend's rules choose for a reading; -1: none.
    ///   - routed: returns the backend for the result of a route lookup, which may be the default one; nil: none.
    ///   - protection: returns the strictest guard of a backend that a reading may meet; with false, for any path.
    func destination(
        of request: RuleRequest, _ choice: BackendChoice, _ pool: borrowing BufferPool, ruled: (RuleRequest) -> Int32,
        routed: (Int32?) -> Int32?, traits: (Int32) -> BackendTraits,
        protection: (Int32, RuleRequest, _ knowsPath: Bool) -> RuleTable.Protection
    ) -> Destination? {
        var destination = Destination(backend: choice.backend)
        // A rule that doesn't examine the path chooses its backend for all readings.
        if choice.isByRule, choice.attention == .none { return destination }
        let isOdd = request.hasOddPath(pool)
        guard var ambiguities = isOdd ? RuleTable.ambiguities(of: request, under: choice.attention, pool) : PathHabits()
        else {
            let stays = staysOnOneRoute(request, choice, pool, routed: routed, traits: traits, protection: protection)
            return stays && choice.attention == .none ? destination : nil
        }
        let buffer = pool.acquire()
        defer { pool.release(buffer) }
        func backend(
            by habits: PathHabits, among ambiguities: PathHabits, ignoresCase: Bool = false,
            _ pool: borrowing BufferPool
        ) -> Int32? {
            if habits == .usual, choice.isByRule, !ignoresCase { return choice.backend }
            var reading = request
            reading.ignoresCase = ignoresCase
            RuleTable.read(&reading, habits, buffer, pool)
            let byRule = choice.attention == .none ? -1 : ruled(reading)
            if byRule >= 0 { return byRule }
            return routed(route(of: reading, hasDots: ambiguities.contains(.dots), choice.routes, pool))
        }
        func allReadings(of ambiguities: PathHabits, leadTo wanted: Int32, _ pool: borrowing BufferPool) -> Bool {
            var number = 0
            while let habits = ambiguities.reading(number) {
                guard let found = backend(by: habits, among: ambiguities, pool) else { return false }
                // `/a.css;jsessionid=1` follows a rule for `.css`, unless that could take it past a backend's rules.
                let isUnprotected = !traits(found).isProtected && !traits(wanted).isProtected
                let mayDiffer = habits.contains(.parameters) && choice.isByRule && isUnprotected
                let hasSameServers = traits(found).serversHash.map { $0 == traits(wanted).serversHash } ?? false
                guard found == wanted || hasSameServers || mayDiffer else { return false }
                number += 1
            }
            return true
        }
        if isOdd, !allReadings(of: ambiguities, leadTo: choice.backend, pool) {
            guard Self.hasPlainSpelling(request, scratch: buffer, pool) else { return nil }
            ambiguities.subtract(.avoidable)
            guard let usual = backend(by: .usual, among: ambiguities, pool),
                allReadings(of: ambiguities, leadTo: usual, pool)
            else { return nil }
            destination = Destination(backend: usual, needsPlainSpelling: true)
        }
        guard let own = traits(destination.backend).sharedServers else { return destination }
        // A server that ignores case would serve `/Admin` without the guards of the backend for `/admin`.
        var number = 0
        while let habits = ambiguities.reading(number) {
            number += 1
            guard let found = backend(by: habits, among: ambiguities, ignoresCase: true, pool),
                found != destination.backend,
                let other = traits(found).sharedServers, own.evades(other)
            else { continue }
            let evaded = Self.strictest(request, ambiguities, buffer, pool) { protection(found, $0, true) }
            let met = Self.strictest(request, ambiguities, buffer, pool) { protection(destination.backend, $0, true) }
            guard evaded > .none, evaded >= met else { continue }
            // A request can't pass the guards of two backends, and another reading may not belong to the other one.
            if met < .access, ambiguities.isSubset(of: .parameters) {
                destination.backend = found
            } else if evaded == .access {
                return nil
            }
        }
        return destination
    }

    /// The strictest protection of any reading of the path.
    private static func strictest(
        _ request: RuleRequest, _ ambiguities: PathHabits, _ scratch: Int32, _ pool: borrowing BufferPool,
        of protection: (RuleRequest) -> RuleTable.Protection
    ) -> RuleTable.Protection {
        var found = RuleTable.Protection.none
        var reading = request
        var number = 0
        while let habits = ambiguities.reading(number) {
            RuleTable.read(&reading, habits, scratch, pool)
            found = max(found, protection(reading))
            number += 1
        }
        return found
    }

    /// Whether the path's plain spelling has none of the avoidable ambiguities.
    private static func hasPlainSpelling(_ request: RuleRequest, scratch: Int32, _ pool: borrowing BufferPool) -> Bool {
        var plain = HeadWriter(pool, scratch)
        pool.bytes(request.head.part(request.target)) { RequestPath.writePlain($0, pool, into: &plain) }
        return pool.bytes(plain.written(), RequestPath.ambiguities)?.isDisjoint(with: .avoidable) ?? false
    }

    private func route(of reading: RuleRequest, hasDots: Bool, _ routes: Range<Int>, _ pool: borrowing BufferPool)
        -> Int32?
    {
        pool.bytes(reading.head) { head in
            pool.bytes(reading.path.part(0..<reading.pathNameEnd)) { path in
                backend(
                    head, host: reading.host, normalPath: path, sent: hasDots ? nil : reading.target,
                    ignoresCase: reading.ignoresCase, of: routes)
            }
        }
    }

    /// For a path such as `/bucket/a/..%2Fb`, whose readings can't be listed: whether one route has all that it can mean.
    /// In another case, it must not reach an access guard of the same servers.
    private func staysOnOneRoute(
        _ request: RuleRequest, _ choice: BackendChoice, _ pool: borrowing BufferPool, routed: (Int32?) -> Int32?,
        traits: (Int32) -> BackendTraits, protection: (Int32, RuleRequest, Bool) -> RuleTable.Protection
    ) -> Bool {
        let target = request.head.part(request.target)
        let directory = target.part(0..<pool.bytes(target, RequestPath.stableEnd))
        return pool.bytes(request.head) { head in
            pool.bytes(directory) { directory in
                if splits(directory: directory, head, host: request.host, of: choice.routes) { return false }
                guard let own = traits(choice.backend).sharedServers else { return true }
                return !leads(inAnyCase: directory, head, host: request.host, of: choice.routes) { route in
                    guard let found = routed(route), let other = traits(found).sharedServers else { return false }
                    return own.evades(other) && protection(found, request, false) == .access
                }
            }
        }
    }
}

extension IncomingRequest {
    /// Whether a rule has changed the path that the client asked for.
    func isRewritten(from asked: RuleRequest) -> Bool {
        !pathStart.isEmpty || head.path.lowerBound != asked.target.lowerBound
    }

    /// Replaces the path to forward by its plain spelling, unless a rule has rewritten it.
    /// - Parameter scratch: the buffer that the rules were given. The spelling follows `asked.path` in it.
    mutating func spellPlainly(_ asked: RuleRequest, scratch: Int32, _ pool: borrowing BufferPool) throws(Refusal) {
        if isRewritten(from: asked) { return }
        let first = asked.path.buffer == scratch ? asked.path.count : 0
        var writer = HeadWriter(pool, scratch, at: first)
        pool.bytes(from.part(asked.target)) { RequestPath.writePlain($0, pool, into: &writer) }
        guard !writer.overflowed else { throw .targetLength }
        // The log and login services still get the path that the client sent.
        self.asked = asked
        pathStart = writer.written(from: first)
        head.path = asked.target.upperBound..<head.path.upperBound
        isPathReplaced = true
    }
}
