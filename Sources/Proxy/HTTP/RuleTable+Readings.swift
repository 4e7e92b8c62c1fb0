// RuleTable+Readings: evaluates rules for a path that servers interpret in several ways (`PathHabits`). Pure except for
// buffers.
//
// The strictest result wins: a request that is denied under one interpretation is denied. So no server gets a request
// that the rules forbid under its own interpretation of the path.

extension RuleTable {
    /// Sets `request.path` to the usual reading, and returns the ambiguities that matter to the rules; nil if the path
    /// must be rejected.
    /// - Parameter scratch: a buffer for the normalized path.
    func prepare(_ request: inout RuleRequest, for list: RuleList, scratch: Int32, _ pool: borrowing BufferPool)
        -> PathHabits?
    {
        let target = request.head.part(request.target)
        expressions.renewBudget()
        // An absolute target may have no path.
        if target.isEmpty { pool.store(UInt8(ascii: "/"), scratch, 0) }
        request.path = target.isEmpty ? BufferRange(buffer: scratch, start: 0, end: 1) : target
        guard list.attention != .none, pool.bytes(target, { RequestPath.isOdd($0, 0..<$0.count) }) else { return [] }
        Self.read(&request, .usual, scratch, pool)
        guard var ambiguities = pool.bytes(target, RequestPath.ambiguities) else { return nil }
        if list.attention != .ends { ambiguities.remove(.parameters) }
        return ambiguities.rawValue.nonzeroBitCount <= PathHabits.countMax ? ambiguities : nil
    }

    /// Evaluates the rules for a request; nil if it must be rejected because its path is ambiguous.
    /// - Parameter scratch: a buffer for normalized paths. Afterwards `request.path` is the usual reading, perhaps in
    ///   there.
    func evaluate(
        _ list: RuleList, _ request: inout RuleRequest, _ fields: FieldTable, admitted: Int = -1, scratch: Int32,
        _ pool: borrowing BufferPool
    ) -> Verdict? {
        guard let ambiguities = prepare(&request, for: list, scratch: scratch, pool) else { return nil }
        var verdict = evaluate(list, request, fields, admitted: admitted, pool)
        if ambiguities.isEmpty { return verdict }
        let buffer = pool.acquire()
        defer { pool.release(buffer) }
        var (other, number) = (request, 1)
        while !verdict.isExhausted, let habits = ambiguities.reading(number) {
            Self.read(&other, habits, buffer, pool)
            let theirs = evaluate(list, other, fields, admitted: admitted, pool)
            guard verdict.merge(theirs) else { return nil }
            // Such a server reads another start or end of the path, which the rules of the backend for that path never see.
            let mayBypass = !habits.contains(.dots) || habits.contains(.hosts) || habits.contains(.parameters)
            if hasProtectedBackend, mayBypass, verdict.isByPath, verdict.backend >= 0, verdict.asking < 0,
                theirs.backend != verdict.backend
            {
                return nil
            }
            if list.changesRequests, verdict.asking < 0, verdict.answer == nil, !verdict.isExhausted {
                for index in list.rules.range where rules[index].dependsOnPath && !rules[index].requestChanges.isEmpty {
                    let rule = rules[index]
                    let needed = reach(of: rule, other, fields, pool)
                    let isMissed =
                        needed != .nothing && needed.rawValue > reach(of: rule, request, fields, pool).rawValue
                    if isMissed || expressions.isExhausted { return nil }
                }
            }
            number += 1
        }
        return verdict
    }

    /// The rules whose conditions hold for the usual reading of the path, counted within the list. Allocates.
    func matching(_ list: RuleList, _ request: RuleRequest, _ fields: FieldTable, _ pool: borrowing BufferPool) -> [Int]
    {
        expressions.renewBudget()
        return list.rules.range.enumerated().filter { reach(of: rules[$1], request, fields, pool) != .nothing }
            .map(\.offset)
    }

    /// Normalizes the path into `scratch`, as servers with these habits interpret it.
    static func read(_ request: inout RuleRequest, _ habits: PathHabits, _ scratch: Int32, _ pool: borrowing BufferPool)
    {
        let target = request.head.part(request.target)
        pool.copy(target.buffer, Int(truncatingIfNeeded: target.start), to: scratch, 0, count: target.count)
        let copy = BufferRange(buffer: scratch, start: 0, end: Int32(truncatingIfNeeded: target.count))
        let (end, nameEnd) = pool.change(copy) { RequestPath.normalize(&$0, habits) }
        request.path = BufferRange(buffer: scratch, start: 0, end: Int32(truncatingIfNeeded: end))
        request.pathNameEnd = nameEnd
    }
}

extension RuleTable.Verdict {
    /// Merges in the stricter parts of another interpretation's result. Returns false if only that interpretation would
    /// choose a backend or supply the captures of a redirect.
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
        return other.backend < 0 || !other.isByPath || other.backend == backend
    }
}
