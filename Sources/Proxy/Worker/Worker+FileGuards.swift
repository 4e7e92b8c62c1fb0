// Worker+FileGuards: applies the guards of a published file's other paths, after the request has passed those of its own.
//
// `/a/` and `/a/index.html` are one file, and the fallback and `404.html` have paths of their own. Checkpoints that the
// request has already passed neither count it nor ask about it again (`PassedCheckpoints`).

extension Worker {
    enum FileAccess {
        /// `isCovered`: the file is immutable, and the host and path of a guard cover it.
        case passed(isCovered: Bool)
        /// The request has been answered, or it waits at a checkpoint.
        case ended
        /// The client must not see the site's `404.html`.
        case withheld
    }

    /// Whether `applyGuards` may have anything to do.
    @inline(__always) mutating func hasGuards(_ slot: ExchangeSlot, for found: FoundFile) -> Bool {
        guard
            frontends[Int(exchanges[slot].frontend)].ruleList.protectsServers
                || backends[Int(exchanges[slot].backend)].ruleList.protectsServers
        else { return false }
        return found.role != .requested || found.isImmutable || FilePath.isIndex(found.path, buffers)
    }

    @inline(never) mutating func applyGuards(
        _ slot: ExchangeSlot, to found: FoundFile, _ request: inout IncomingRequest, _ asked: SiteRequest
    ) -> FileAccess {
        var paths = (client: asked.clientPath, backend: asked.backendPath, file: asked.path)
        var (client, backend) = (HeadWriter(buffers, buffers.acquire()), HeadWriter(buffers, buffers.acquire()))
        defer {
            buffers.release(client.buffer)
            buffers.release(backend.buffer)
        }
        if found.role != .requested {
            FilePath.writeOrigin(of: found.path, before: asked.backendPath, after: asked.path, buffers, into: &backend)
            FilePath.writeOrigin(
                of: backend.written(), before: asked.clientPath, after: asked.backendPath, buffers, into: &client)
            guard !client.overflowed, !backend.overflowed else {
                return access(slot, after: .refusal(.targetLength), of: .frontend, to: found, &request)
            }
            paths = (client.written(), backend.written(), found.path)
        }
        let (isIndex, isSubstitute) = (FilePath.isIndex(found.path, buffers), found.role != .requested)
        var isCovered = false
        let front = frontends[Int(exchanges[slot].frontend)].ruleList
        let original = request.asked ?? ruleRequest(slot, request)
        if front.protectsServers {
            let spellings = FileSpellings(
                received: paths.client, rewritten: paths.backend, isIndex: isIndex, isSubstitute: isSubstitute, buffers)
            if let stop = passGuards(slot, of: front, .frontend, spellings, original, original: original, paths.client)
            {
                return access(slot, after: stop, of: .frontend, to: found, &request)
            }
            isCovered = found.isImmutable && tables.rules.isCovered(by: front, original, spellings, fields, buffers)
        }
        guard backends[Int(exchanges[slot].backend)].ruleList.protectsServers else {
            return .passed(isCovered: isCovered)
        }
        let spellings = FileSpellings(
            received: paths.backend, rewritten: paths.file, isIndex: isIndex, isSubstitute: isSubstitute, buffers)
        var withheld = HeadWriter(buffers, buffers.acquire())
        defer { buffers.release(withheld.buffer) }
        tables.rules.writeWithheld(request, behind: front, original, fields, buffers, into: &withheld)
        swap(&fields, &sentFields)
        var stop: RuleStop?
        switch withheld.overflowed ? .failure(.headSize) : original.asSent(asked.seen, &fields, buffers) {
        case .failure(let refusal): stop = .refusal(refusal)
        case .success(var seen):
            let list = backends[Int(exchanges[slot].backend)].ruleList
            seen.withheld = withheld.written()
            resumeCheckpoints(slot, of: list, .backend, &seen)
            stop = passGuards(slot, of: list, .backend, spellings, seen, original: original, paths.client)
            if found.isImmutable, !isCovered {
                isCovered = tables.rules.isCovered(by: list, seen, spellings, fields, buffers)
            }
        }
        swap(&fields, &sentFields)
        guard let stop else { return .passed(isCovered: isCovered) }
        return access(slot, after: stop, of: .backend, to: found, &request)
    }

    /// Returns nil if the request passes all guards of one list.
    private mutating func passGuards(
        _ slot: ExchangeSlot, of list: RuleList, _ stage: RuleStage, _ spellings: FileSpellings, _ asked: RuleRequest,
        original: RuleRequest, _ clientPath: BufferRange
    ) -> RuleStop? {
        var admitted = -1
        while spellings.isIndex || spellings.isSubstitute {
            let verdict = tables.rules.evaluateGuards(list, asked, spellings, fields, admitted: admitted, buffers)
            let decider = Int(verdict.decider - list.rules.first)
            if verdict.isExhausted { return .patternLimit(rule: decider) }
            if let ruled = verdict.answer { return .answer(.ruled(ruled.answer), rule: decider, body: ruled.body) }
            guard verdict.asking >= 0 else { break }
            admitted = verdict.asking
            if let stop = passCheckpoints(slot, of: admitted, in: list, stage, asked, original: original) {
                return stop
            }
            guard tables.rules.rules[admitted].login >= 0 else { continue }
            let number = Int16(admitted - Int(list.rules.first))
            if let stop = nextQuestion(slot, aboutFile: clientPath, spellings, rule: number, of: stage) { return stop }
        }
        return nil
    }

    /// The client gets the guard's response, except for `404.html`: a missing file is no reason to ask for a login.
    private mutating func access(
        _ slot: ExchangeSlot, after stop: RuleStop, of stage: RuleStage, to found: FoundFile,
        _ request: inout IncomingRequest
    ) -> FileAccess {
        guard found.role == .notFoundPage else {
            perform(slot, stop, of: stage, request)
            return .ended
        }
        switch stop {
        case .passwordCheck: return .ended
        case .answer(_, _, var text, _), .question(var text): buffers.release(&text)
        case .refusal, .patternLimit: break
        }
        return .withheld
    }
}
