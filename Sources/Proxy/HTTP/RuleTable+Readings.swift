// RuleTable+Readings: evaluates rules for a path that servers interpret in several ways (`PathHabits`). Pure except for
// buffers.
//
// The strictest result wins: a request that is denied under one interpretation is denied. So no server gets a request
// that the rules forbid under its own interpretation of the path. RouteTable+Readings compares the backends.

extension RuleTable {
    /// Sets `request.path` to the usual reading, and returns the ambiguities that matter to the rules; nil if the path
    /// must be rejected.
    /// - Parameter scratch: a buffer for the normalized path.
    func prepare(
        _ request: inout RuleRequest, for list: RuleList, _ fields: FieldTable, scratch: Int32,
        _ pool: borrowing BufferPool
    ) -> PathHabits? {
        let target = request.spelledPath
        expressions.renewBudget()
        // An absolute target may have no path.
        if target.isEmpty { pool.store(UInt8(ascii: "/"), scratch, 0) }
        request.path = target.isEmpty ? BufferRange(buffer: scratch, start: 0, end: 1) : target
        guard list.attention != .none, request.hasOddPath(pool) else { return [] }
        let attention = attention(of: list, toHostOf: request, fields, pool)
        if attention == .none { return [] }
        Self.read(&request, .usual, scratch, pool)
        return Self.ambiguities(of: request, under: attention, pool)
    }

    /// The ambiguities of the path that matter to rules with this attention; nil if its readings can't be listed.
    static func ambiguities(of request: RuleRequest, under attention: Attention, _ pool: borrowing BufferPool)
        -> PathHabits?
    {
        guard var ambiguities = pool.bytes(request.spelledPath, RequestPath.ambiguities) else {
            return nil
        }
        if attention != .ends { ambiguities.remove(.parameters) }
        return ambiguities.rawValue.nonzeroBitCount <= PathHabits.countMax ? ambiguities : nil
    }

    /// The part of the path that the rules for the request's host examine. The rules of other sites don't count.
    func attention(of list: RuleList, toHostOf request: RuleRequest, _ fields: FieldTable, _ pool: borrowing BufferPool)
        -> Attention
    {
        var found = Attention.none
        for index in list.rules.range where rules[index].attention > found {
            if mayApply(rules[index], toHostOf: request, fields, pool) { found = rules[index].attention }
            if found == list.attention { break }
        }
        return found
    }

    /// Returns false if the host alone keeps the rule from matching, however a server reads it.
    private func mayApply(
        _ rule: Rule, toHostOf request: RuleRequest, _ fields: FieldTable, _ pool: borrowing BufferPool
    ) -> Bool {
        for index in rule.conditions where conditions[index].isOnHost {
            if !holds(conditions[index], by: .any, request, fields, pool) { return false }
        }
        for exception in rule.exceptions {
            var isExcepted = true
            for index in exceptions[exception] where isExcepted {
                isExcepted = conditions[index].isOnHost && holds(conditions[index], by: .every, request, fields, pool)
            }
            if isExcepted { return false }
        }
        return true
    }

    /// Returns false if the path has only one reading, and that alone keeps every rule of the list from matching.
    /// - Parameter target: a request head from its target on.
    @inline(__always) func mayApply(
        _ list: RuleList, toTarget target: BufferRange, of client: SocketAddress, _ fields: FieldTable,
        _ pool: borrowing BufferPool
    ) -> Bool {
        let plainEnd: Int? = pool.bytes(target) { bytes in
            let end = RequestPath.skipPlain(bytes, from: 0)
            return bytes[0] == UInt8(ascii: "/") && (bytes[end] == Bytes.space || bytes[end] == UInt8(ascii: "?"))
                ? end : nil
        }
        guard let plainEnd else { return true }
        let request = RuleRequest(head: target, target: 0..<plainEnd, path: target.part(0..<plainEnd), client: client)
        for index in list.rules.range {
            guard let path = rules[index].pathCondition, !holds(conditions[path], by: .any, request, fields, pool)
            else { return true }
        }
        return false
    }

    /// The backend that a rule chooses for one reading of a request that has passed all checkpoints; -1: none does.
    func backend(_ list: RuleList, for reading: RuleRequest, _ fields: FieldTable, _ pool: borrowing BufferPool)
        -> Int32
    {
        expressions.renewBudget()
        return evaluate(list, reading, fields, admitted: .max, pool).backend
    }

    /// The strictest guard of a backend that a request may meet.
    /// - Parameter knowsPath: the backend would see the reading's path.
    /// - Parameter knowsHost: likewise its host.
    func protection(
        by list: RuleList, for reading: RuleRequest, knowsPath: Bool, knowsHost: Bool, _ fields: FieldTable,
        _ pool: borrowing BufferPool
    ) -> Protection {
        // The frontend may still change the headers.
        func isFinal(_ part: Condition.Part) -> Bool {
            part == .source || part == .listed || part == .method || part == .path && knowsPath
        }
        expressions.renewBudget()
        var found = Protection.none
        for index in list.rules.range where rules[index].protection > found {
            var mayMeet = true
            if knowsHost { mayMeet = mayApply(rules[index], toHostOf: reading, fields, pool) }
            for index in rules[index].guarded where mayMeet && isFinal(conditions[index].part) {
                mayMeet = holds(conditions[index], by: .any, reading, fields, pool)
            }
            if mayMeet || expressions.isExhausted { found = rules[index].protection }
        }
        return found
    }

    /// Evaluates the rules for a request; nil if it must be rejected because its path is ambiguous.
    /// - Parameter scratch: a buffer for normalized paths. Afterwards `request.path` is the usual reading, perhaps in
    ///   there.
    func evaluate(
        _ list: RuleList, _ request: inout RuleRequest, _ fields: FieldTable, admitted: Int = -1, scratch: Int32,
        _ pool: borrowing BufferPool
    ) -> Verdict? {
        guard let ambiguities = prepare(&request, for: list, fields, scratch: scratch, pool) else { return nil }
        var verdict = evaluate(list, request, fields, admitted: admitted, pool)
        if !ambiguities.isEmpty {
            guard mergeReadings(into: &verdict, list, request, ambiguities, fields, admitted: admitted, pool)
            else { return nil }
        }
        if list.guardsRewrites {
            guard guardRewrittenPath(&verdict, list, request, ambiguities, fields, admitted: admitted, pool)
            else { return nil }
        }
        return verdict
    }

    /// Adds the results of the other readings to that of the usual one. Returns false if the request must be rejected.
    private func mergeReadings(
        into verdict: inout Verdict, _ list: RuleList, _ request: RuleRequest, _ ambiguities: PathHabits,
        _ fields: FieldTable, admitted: Int, _ pool: borrowing BufferPool
    ) -> Bool {
        let buffer = pool.acquire()
        defer { pool.release(buffer) }
        var (other, number) = (request, 1)
        var needsPlainSpelling = false
        while !verdict.isExhausted, let habits = ambiguities.reading(number) {
            Self.read(&other, habits, buffer, pool)
            let theirs = evaluate(list, other, fields, admitted: admitted, pool)
            guard verdict.merge(theirs) else { return false }
            let isForwarded = verdict.asking < 0 && verdict.answer == nil && !verdict.isExhausted
            if isForwarded {
                // The server would find a path that a rule rewrites, and that it therefore never gets in its plain spelling.
                let missesRewrite = verdict.path == nil && theirs.path != nil
                if missesRewrite || missesHeaders(list, request, readAs: other, fields, pool) {
                    // With one slash at its start, `//v1/api` can't be read as `/api` on the host `v1`.
                    guard habits.contains(.hosts), verdict.path == nil, !expressions.isExhausted else { return false }
                    needsPlainSpelling = true
                }
            }
            number += 1
        }
        if needsPlainSpelling { verdict.path = .plainSpelling }
        return true
    }

    /// Whether a rule may change request headers only in the other reading.
    private func missesHeaders(
        _ list: RuleList, _ request: RuleRequest, readAs other: RuleRequest, _ fields: FieldTable,
        _ pool: borrowing BufferPool
    ) -> Bool {
        guard list.changesRequests else { return false }
        var candidates = candidates(in: list, other, fields, pool)
        while let index = next(&candidates) {
            guard rules[index].attention != .none, !rules[index].requestChanges.isEmpty else { continue }
            let rule = rules[index]
            let needed = reach(of: rule, other, fields, pool)
            let isMissed = needed != .nothing && needed.rawValue > reach(of: rule, request, fields, pool).rawValue
            if isMissed || expressions.isExhausted { return true }
        }
        return false
    }

    /// The rules whose conditions hold for the usual reading of the path, counted within the list. Allocates.
    func matching(_ list: RuleList, _ request: RuleRequest, _ fields: FieldTable, _ pool: borrowing BufferPool) -> [Int]
    {
        expressions.renewBudget()
        var (candidates, found) = (candidates(in: list, request, fields, pool), [Int]())
        while let index = next(&candidates) {
            if reach(of: rules[index], request, fields, pool) != .nothing {
                found.append(index &- list.rules.range.lowerBound)
            }
        }
        return found
    }

    /// Normalizes the path into `scratch`, as servers with these habits interpret it.
    static func read(_ request: inout RuleRequest, _ habits: PathHabits, _ scratch: Int32, _ pool: borrowing BufferPool)
    {
        let target = request.spelledPath
        pool.copy(target.buffer, Int(truncatingIfNeeded: target.start), to: scratch, 0, count: target.count)
        let copy = BufferRange(buffer: scratch, start: 0, end: Int32(truncatingIfNeeded: target.count))
        let (end, nameEnd) = pool.change(copy) { RequestPath.normalize(&$0, habits) }
        request.path = BufferRange(buffer: scratch, start: 0, end: Int32(truncatingIfNeeded: end))
        request.pathNameEnd = nameEnd
    }
}

extension RuleTable.Verdict {
    /// Merges in the stricter parts of another interpretation's result. Returns false if only that interpretation would
    /// supply the captures of a redirect.
    fileprivate mutating func merge(_ other: RuleTable.Verdict) -> Bool {
        if other.isExhausted {
            self = other
            return true
        }
        if other.asking >= 0 || asking >= 0 {
            // Keep the earlier rule; -1 means none.
            if asking < 0 || 0..<asking ~= other.asking { asking = other.asking }
            return true
        }
        if answer != nil { return true }
        if other.answer != nil {
            (answer, backend, decider) = (other.answer, -1, other.decider)
            return answer?.hasCaptures == false
        }
        return true
    }
}
