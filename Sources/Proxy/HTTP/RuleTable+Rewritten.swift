// RuleTable+Rewritten: shows a list's guards the path to which that list rewrites a request. Pure except for buffers.
//
// Otherwise `/en/admin` would pass a guard for `/admin`, and then lose its prefix. Guards keep their order, whichever of
// the two paths they match, so a rate limit above a password still comes first.

extension RuleTable {
    /// Lets the first guard that matches the rewritten path stop the request, unless an earlier rule has stopped it.
    /// - Parameter ambiguities: those of the received path.
    /// - Returns: false if the request must be rejected, because the new path is ambiguous or too long.
    func guardRewrittenPath(
        _ verdict: inout Verdict, _ list: RuleList, _ request: RuleRequest, _ ambiguities: PathHabits,
        _ fields: FieldTable, admitted: Int, _ pool: borrowing BufferPool
    ) -> Bool {
        guard let edit = verdict.path, !verdict.isExhausted else { return true }
        // A redirect or a fixed response reaches no server, so the path isn't rewritten.
        if verdict.asking < 0, verdict.answer != nil, !rules[verdict.stoppingRule].refuses { return true }
        let scratch = pool.acquire()
        defer { pool.release(scratch) }
        // The caller's own rewrite fails in the same way, and it refuses the request with that reason.
        guard let target = try? rewrite(edit, request, fields, scratch: scratch, pool) else { return true }
        var writer = HeadWriter(pool, pool.acquire())
        defer { pool.release(writer.buffer) }
        Self.writePath(of: target, request, pool, into: &writer)
        guard !writer.overflowed else { return false }

        var rewritten = request
        rewritten.spelling = .rewritten(writer.written())
        rewritten.pathNameEnd = .max
        guard let habits = prepare(&rewritten, for: list, fields, scratch: scratch, pool) else { return false }
        var number = 1
        while true {
            var candidates = candidates(in: list, rewritten, fields, pool)
            while let index = next(&candidates), index < verdict.stoppingRule {
                let asks = rules[index].effect == .checks && index > admitted
                guard rules[index].guardsPath, asks || rules[index].refuses else { continue }
                let applies =
                    fits(rules[index], by: .any, rewritten, fields, pool)
                    && !isExempt(request, ambiguities, from: rules[index], fields, pool)
                let decider = Int32(truncatingIfNeeded: index)
                if expressions.isExhausted {
                    verdict = Verdict(decider: decider, isExhausted: true)
                    return true
                }
                if applies {
                    verdict = asks ? Verdict(asking: index) : Verdict(answer: rules[index].answer, decider: decider)
                }
            }
            guard let reading = habits.reading(number) else { return true }
            Self.read(&rewritten, reading, scratch, pool)
            number += 1
        }
    }

    /// Whether the received request meets an exception of the guard, in every reading of its path.
    private func isExempt(
        _ request: RuleRequest, _ ambiguities: PathHabits, from rule: Rule, _ fields: FieldTable,
        _ pool: borrowing BufferPool
    ) -> Bool {
        guard isExcepted(from: rule, by: .any, request, fields, pool) else { return false }
        if ambiguities.isEmpty { return true }
        let scratch = pool.acquire()
        defer { pool.release(scratch) }
        var other = request
        var number = 1
        while let habits = ambiguities.reading(number) {
            Self.read(&other, habits, scratch, pool)
            guard isExcepted(from: rule, by: .any, other, fields, pool) else { return false }
            number += 1
        }
        return true
    }

    /// Writes the result of `rewrite` without its query.
    private static func writePath(
        of target: (start: BufferRange, rest: Int), _ request: RuleRequest, _ pool: borrowing BufferPool,
        into writer: inout HeadWriter
    ) {
        let query = pool.bytes(target.start) { Bytes.find(UInt8(ascii: "?"), $0, 0..<$0.count) }
        writer.append(pool, target.start.part(0..<(query ?? target.start.count)))
        if query == nil, target.rest < request.target.upperBound {
            writer.append(pool, request.head, target.rest..<request.target.upperBound)
        }
        if writer.at == 0 { writer.append(pool, "/") }
    }
}

extension RuleTable.Verdict {
    /// The rule that responds or asks for its checkpoints; `Int.max`: none does.
    fileprivate var stoppingRule: Int {
        asking >= 0 ? asking : answer != nil ? Int(truncatingIfNeeded: decider) : .max
    }
}
