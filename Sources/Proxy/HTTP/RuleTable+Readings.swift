// RuleTable+Readings: evaluates rules for a path that servers interpret in several ways (`PathHabits`). Pure except for
// buffers.
//
// The strictest result wins: a request that is denied under one interpretation is denied. So no server gets a request
// that the rules forbid under its own interpretation of the path.

extension RuleTable {
    /// Evaluates the rules for a request; nil if it must be rejected because its path is ambiguous.
    /// - Parameters:
    ///   - rules: all rules of a frontend.
    ///   - scratch: a buffer for normalized paths.
    func judge(
        _ rules: Range<Int>, _ request: inout RuleRequest, _ fields: FieldTable, admitted: Int = -1, scratch: Int32,
        _ pool: borrowing BufferPool
    ) -> Verdict? {
        let attention = self.rules[rules.lowerBound].attention
        let target = request.head.part(request.target)
        // An absolute target may have no path.
        if target.isEmpty { pool.store(UInt8(ascii: "/"), scratch, 0) }
        request.path = target.isEmpty ? BufferRange(buffer: scratch, start: 0, end: 1) : target
        guard attention != .none, pool.bytes(target, { RequestPath.isOdd($0, 0..<$0.count) }) else {
            return judge(rules, request, fields, admitted: admitted, pool)
        }
        guard var ambiguities = pool.bytes(target, RequestPath.ambiguities) else { return nil }
        if attention != .ends { ambiguities.remove(.parameters) }
        guard ambiguities.rawValue.nonzeroBitCount <= PathHabits.countMax else { return nil }
        Self.read(&request, target, .usual, scratch, pool)
        var verdict = judge(rules, request, fields, admitted: admitted, pool)
        var subset = ambiguities.rawValue
        while !ambiguities.isEmpty {
            let habits = PathHabits.usual.subtracting(ambiguities).union(PathHabits(rawValue: subset))
            if habits != .usual {
                Self.read(&request, target, habits, scratch, pool)
                guard verdict.merge(judge(rules, request, fields, admitted: admitted, pool)) else { return nil }
            }
            if subset == 0 { break }
            subset = (subset - 1) & ambiguities.rawValue
        }
        return verdict
    }

    /// The rules whose conditions hold for the usual reading of a request that `judge` has accepted. Allocates.
    func matching(
        _ rules: Range<Int>, _ request: RuleRequest, _ fields: FieldTable, scratch: Int32, _ pool: borrowing BufferPool
    ) -> [Int] {
        var request = request
        let target = request.head.part(request.target)
        if !target.isEmpty, request.path.buffer == scratch { Self.read(&request, target, .usual, scratch, pool) }
        return rules.filter { fits(self.rules[$0], request, fields, pool) }
    }

    /// Normalizes the path into `scratch`, as servers with these habits interpret it.
    private static func read(
        _ request: inout RuleRequest, _ target: BufferRange, _ habits: PathHabits, _ scratch: Int32,
        _ pool: borrowing BufferPool
    ) {
        pool.copy(target.buffer, Int(truncatingIfNeeded: target.start), to: scratch, 0, count: target.count)
        let copy = BufferRange(buffer: scratch, start: 0, end: Int32(truncatingIfNeeded: target.count))
        let (end, nameEnd) = pool.change(copy) { RequestPath.normalize(&$0, habits) }
        request.path = BufferRange(buffer: scratch, start: 0, end: Int32(truncatingIfNeeded: end))
        request.pathNameEnd = nameEnd
    }
}

extension RuleTable.Verdict {
    /// Merges in the stricter parts of another interpretation's result. Returns false if only that interpretation would
    /// choose a backend or change request headers.
    fileprivate mutating func merge(_ other: RuleTable.Verdict) -> Bool {
        if other.asking >= 0 || asking >= 0 {
            // Keep the earlier rule; -1 means none.
            if asking < 0 || 0..<asking ~= other.asking { asking = other.asking }
            return true
        }
        if answer != nil { return true }
        if other.answer != nil {
            (answer, backend, decider) = (other.answer, -1, other.decider)
            return true
        }
        return (other.backend < 0 || !other.isByPath || other.backend == backend)
            && other.fittingRequests & ~fittingRequests == 0
    }
}
