// RuleTable+Files: shows a list's guards the paths of a published file that the request hasn't named. Pure except for
// buffers.
//
// As for a rewritten path (RuleTable+Rewritten), only guards with a condition on the path apply to a further spelling,
// and not if the path that the list receives meets one of their exceptions. A login service may have such a condition
// of its own, so it counts as one.

/// The paths under which one list of rules knows a file, in their usual reading.
struct FileSpellings {
    /// The path as the list receives it, and after the list's rewrite. The second is empty if it doesn't differ.
    let received: BufferRange
    let rewritten: BufferRange
    /// The file is an `index.html`, so its folder's path finds it too.
    let isIndex: Bool
    /// The file stands in for a missing one, so the list has seen none of these paths.
    let isSubstitute: Bool

    init(
        received: BufferRange, rewritten: BufferRange, isIndex: Bool, isSubstitute: Bool = false,
        _ pool: borrowing BufferPool
    ) {
        let isSame = pool.bytes(rewritten) { pool.equals($0, 0..<$0.count, received) }
        self.received = received
        self.rewritten = isSame ? BufferRange() : rewritten
        self.isIndex = isIndex
        self.isSubstitute = isSubstitute
    }

    static let countMax = 4

    /// One of the spellings, or an empty range if there is none with this number. Number 0 is `received`.
    /// - Parameter buffer: may get the spelling.
    fileprivate func path(_ number: Int, in buffer: Int32, _ pool: borrowing BufferPool) -> BufferRange {
        let path = number < 2 ? received : rewritten
        if number % 2 == 0 || path.isEmpty { return path }
        var twin = HeadWriter(pool, buffer)
        if isIndex { FilePath.writeTwin(of: path, pool, into: &twin) }
        return twin.written()
    }
}

extension RuleTable {
    /// The first guard that stops a request for the file. The verdict is empty if none does.
    /// - Parameter admitted: the last rule whose checkpoints the request has passed; -1: none.
    func evaluateGuards(
        _ list: RuleList, _ request: RuleRequest, _ spellings: FileSpellings, _ fields: FieldTable, admitted: Int,
        _ pool: borrowing BufferPool
    ) -> Verdict {
        let buffer = pool.acquire()
        defer { pool.release(buffer) }
        expressions.renewBudget()
        let received = request.spelled(spellings.received)
        var (verdict, end) = (Verdict(), Int.max)
        for number in (spellings.isSubstitute ? 0 : 1)..<FileSpellings.countMax {
            let spelled = request.spelled(spellings.path(number, in: buffer, pool))
            if spelled.path.isEmpty { continue }
            var candidates = candidates(in: list, spelled, fields, pool)
            while let index = next(&candidates), index < end {
                let asks = rules[index].effect == .checks && index > admitted
                let isConcerned =
                    number == 0 ? rules[index].isGuard && rules[index].attention != .none : rules[index].guardsPath
                guard isConcerned || rules[index].login >= 0, asks || rules[index].refuses else { continue }
                let applies =
                    fits(rules[index], by: .any, spelled, fields, pool)
                    && !isExcepted(from: rules[index], by: .any, received, fields, pool)
                let decider = Int32(truncatingIfNeeded: index)
                if expressions.isExhausted { return Verdict(decider: decider, isExhausted: true) }
                guard applies else { continue }
                verdict = asks ? Verdict(asking: index) : Verdict(answer: rules[index].answer, decider: decider)
                end = index
            }
        }
        guard end == .max, spellings.isSubstitute, list.hasDefaultAnswer else { return verdict }
        // The rules that take requests from the default answer may not take the file's own path.
        let own = evaluate(list, received, fields, admitted: .max, pool)
        let isRefused = own.answer != nil && rules[Int(truncatingIfNeeded: own.decider)].isDefaultAnswer
        return own.isExhausted || isRefused ? own : verdict
    }

    /// Whether the host and the path alone put the file under a guard, whichever client asks for it.
    func isCovered(
        by list: RuleList, _ request: RuleRequest, _ spellings: FileSpellings, _ fields: FieldTable,
        _ pool: borrowing BufferPool
    ) -> Bool {
        let buffer = pool.acquire()
        defer { pool.release(buffer) }
        expressions.renewBudget()
        for number in 0..<FileSpellings.countMax {
            let spelled = request.spelled(spellings.path(number, in: buffer, pool))
            if spelled.path.isEmpty { continue }
            // A rule takes the path from the default answer for all clients.
            var isTaken = false
            var candidates = candidates(in: list, spelled, fields, pool)
            while let index = next(&candidates) {
                if number == 0 ? rules[index].isGuard : rules[index].guardsPath {
                    if covers(rules[index], spelled, fields, pool) { return true }
                } else if rules[index].isDefaultAnswer, number == 0, !isTaken {
                    return true
                }
                if rules[index].backend >= 0, rules[index].exceptions.isEmpty, list.hasDefaultAnswer, !isTaken {
                    isTaken = holdByPlace(rules[index].conditions, spelled, fields, pool)
                }
                if expressions.isExhausted { return true }
            }
        }
        return false
    }

    private func covers(_ rule: Rule, _ request: RuleRequest, _ fields: FieldTable, _ pool: borrowing BufferPool)
        -> Bool
    {
        for index in rule.guarded where conditions[index].isOnHost || conditions[index].part == .path {
            if !holds(conditions[index], by: .any, request, fields, pool) { return false }
        }
        for index in rule.exceptions where holdByPlace(exceptions[index], request, fields, pool) { return false }
        return true
    }

    /// Whether all of the conditions are on the host or the path, and hold.
    private func holdByPlace(
        _ part: Range<Int>, _ request: RuleRequest, _ fields: FieldTable, _ pool: borrowing BufferPool
    ) -> Bool {
        for index in part {
            guard conditions[index].isOnHost || conditions[index].part == .path,
                holds(conditions[index], by: .every, request, fields, pool)
            else { return false }
        }
        return true
    }
}

extension RuleRequest {
    /// The same request for another path, which is in its usual reading.
    fileprivate func spelled(_ path: BufferRange) -> RuleRequest {
        var request = self
        request.spelling = .rewritten(path)
        request.path = path
        request.pathNameEnd = .max
        return request
    }
}
