// Worker+Rules: evaluates rules for each request and applies them. Rules can respond, redirect, choose a backend, and
// rewrite paths and header fields.
//
// The frontend's rules see the client's head. Then the head for the server is written and parsed again, and the
// backend's rules see that one. So whichever way a request has come, they judge what the server would get.
// Their conditions also see the client's hop-by-hop headers (RuleTable+Withheld).

/// The owner of a list of rules.
enum RuleStage: UInt8 { case frontend, backend }

/// What rules have found out about a request. It outlasts a wait at a checkpoint, and a change of the configuration.
struct RuleProgress: BitwiseCopyable {
    /// A rule has seen the request, or its URL is kept. So the following may hold buffers.
    var isActive = false
    /// The request has waited at a checkpoint, and started again.
    var hasWaited = false
    var dropsTrailers = false
    /// A rule of the backend has replaced the whole path, not only a prefix.
    var isPathReplaced = false
    private var checkpoints = InlineArray<2, PassedCheckpoints>(repeating: PassedCheckpoints())
    /// The response's header changes, as `HeaderEdits`: the backend's, followed by the frontend's.
    var responseEdits = BufferRange()
    /// The replacements in the server's headers, in the same order: see `ReplacementTable`.
    var replacements = BufferRange()
    /// The Set-Cookie lines of the login services that have allowed the request.
    var cookies = BufferRange()
    /// By `RuleStage`: the texts for mapping a redirect back.
    var locations = InlineArray<2, KeptTexts>(repeating: KeptTexts())
    /// A matching rule has `repairsLocation`.
    var repairsLocation = false
    /// The URL that the client has asked for: see Worker+Redirects.
    var isClientSecure = false
    var hosts = KeptTexts()
    var targetHash: UInt64 = 0

    @inline(__always) init() {}

    subscript(stage: RuleStage) -> PassedCheckpoints {
        get { checkpoints[Int(stage.rawValue)] }
        set { checkpoints[Int(stage.rawValue)] = newValue }
    }

    /// A rule asks for a repair of redirects.
    @inline(__always) var changesRedirects: Bool { repairsLocation || !locations[0].isEmpty || !locations[1].isEmpty }

    /// An upper bound on the bytes that rules add to the response's head. For replacements it is an estimate.
    var growth: Int {
        let prefixes = (locations[0].isEmpty ? 0 : 1) + (locations[1].isEmpty ? 0 : 1)
        return responseEdits.count + (cookies.isEmpty ? 0 : cookies.count + 128)
            + prefixes * PathChange.locationPrefixBytesMax + (replacements.isEmpty ? 0 : 1_024)
    }

    mutating func forgetLocations(_ pool: borrowing BufferPool) {
        for stage in locations.indices { locations[stage].release(pool) }
        hosts.release(pool)
        repairsLocation = false
    }

    mutating func release(_ pool: borrowing BufferPool) {
        for stage in checkpoints.indices { pool.release(&checkpoints[stage].identity) }
        pool.release(&responseEdits)
        pool.release(&replacements)
        pool.release(&cookies)
        forgetLocations(pool)
        isActive = false
    }
}

/// Why a request doesn't continue past a list of rules. Rules are counted within the list, and each range owns its
/// buffer.
enum RuleStop {
    case refusal(Refusal)
    /// The regular expressions hit a limit, so it is unknown whether the rule applies.
    case patternLimit(rule: Int)
    /// `line` is an extra header line, and `body` is as in `RuleTable.Answer`.
    case answer(LocalResponse, rule: Int, line: BufferRange = BufferRange(), body: Int32 = -1)
    /// The request waits for a password check.
    case passwordCheck
    /// A login service must be asked about this reading of the path.
    case question(reading: BufferRange)
}

extension Worker {
    // MARK: the frontend's rules

    /// Request phase: prepares the request for the frontend's rules, and notes their response headers.
    @inline(__always) mutating func beginRules(_ slot: ExchangeSlot, _ request: inout IncomingRequest) -> Bool {
        let frontend = Int(exchanges[slot].frontend)
        if frontends[frontend].ruleList.isEmpty, frontends[frontend].identityNames.count == 0,
            !exchanges[slot].rules.isActive
        {
            return true
        }
        return prepareRules(slot, &request)
    }

    private mutating func prepareRules(_ slot: ExchangeSlot, _ request: inout IncomingRequest) -> Bool {
        let frontend = Int(exchanges[slot].frontend)
        let (list, names) = (frontends[frontend].ruleList, frontends[frontend].identityNames)
        // The request may have waited at a checkpoint.
        buffers.release(&exchanges[slot].rules.responseEdits)
        buffers.release(&exchanges[slot].rules.replacements)
        exchanges[slot].rules.forgetLocations(buffers)
        exchanges[slot].rules.dropsTrailers = names.count > 0
        if names.count > 0 || list.readsCertificate {
            tables.rules.dropIdentity(names.range, request, &fields, buffers)
        }
        if list.isEmpty { return true }
        var asked = ruleRequest(slot, request)
        if list.readsCertificate { asked.certificate = certificateEdits(slot) }
        resumeCheckpoints(slot, of: list, .frontend, &asked)
        let stop = recordResponseEdits(slot, of: list, &asked)
        request.asked = asked
        return proceed(slot, unless: stop, of: .frontend, &request)
    }

    /// The request as the client sent it.
    @inline(__always) func ruleRequest(_ slot: ExchangeSlot, _ request: IncomingRequest) -> RuleRequest {
        var asked = RuleRequest(request, client: exchanges[slot].client, fields, buffers)
        asked.id = exchanges[slot].id
        return asked
    }

    /// The headers that describe the client's certificate, as `HeaderEdits`.
    private mutating func certificateEdits(_ slot: ExchangeSlot) -> BufferRange {
        let connection = exchanges[slot].connection
        guard connections[connection].hasCertificate else { return BufferRange() }
        var (lines, edits) = (HeadWriter(buffers, scratch), HeadWriter(buffers, certificateScratch))
        lines.append(buffers, tls.certificates[connection.index].fields)
        HeaderEdits.append(setting: lines.written(), buffers, to: &edits)
        return edits.overflowed ? BufferRange() : edits.written()
    }

    /// Request phase: evaluates the frontend's rules, and applies all but their header changes.
    @inline(__always) mutating func applyFrontendRules(_ slot: ExchangeSlot, _ request: inout IncomingRequest) -> Bool {
        guard request.hasRules, var asked = request.asked else { return true }
        let list = frontends[Int(exchanges[slot].frontend)].ruleList
        var decision = Decision()
        let stop = decide(slot, by: list, .frontend, &asked, original: asked, &decision)
        guard proceed(slot, unless: stop, of: .frontend, &request) else { return false }
        request.asked = asked
        if decision.backend >= 0 { (exchanges[slot].backend, request.hasBackend) = (decision.backend, true) }
        request.isRoutedByRule = decision.backend >= 0
        if let (start, rest) = decision.target {
            (request.pathStart, request.head.path) = (start, rest..<request.head.path.upperBound)
            request.isPathReplaced = decision.isPathReplaced
        }
        return true
    }

    /// The frontend has rules for request headers, or a login service may have supplied some.
    @inline(__always) func mayChangeHeaders(_ slot: ExchangeSlot) -> Bool {
        frontends[Int(exchanges[slot].frontend)].ruleList.changesRequests || exchanges[slot].rules.hasWaited
    }

    /// Applies the frontend's header changes to the written head. If it returns false, it has released the head.
    mutating func changeRequest(_ slot: ExchangeSlot, _ request: inout IncomingRequest, _ head: inout HeadWriter)
        -> Bool
    {
        guard let asked = request.asked else { return true }
        let stop = change(slot, &head, by: frontends[Int(exchanges[slot].frontend)].ruleList, asked)
        if stop != nil { buffers.release(head.buffer) }
        return proceed(slot, unless: stop, of: .frontend, &request)
    }

    // MARK: the backend's rules

    /// Request phase: applies the backend's rules to the written head. If it returns false, it has released the head.
    @inline(__always) mutating func applyBackendRules(
        _ slot: ExchangeSlot, _ request: inout IncomingRequest, _ head: inout HeadWriter
    ) -> Bool {
        if backends[Int(exchanges[slot].backend)].ruleList.isEmpty || head.overflowed { return true }
        return runBackendRules(slot, &request, &head)
    }

    @inline(never) private mutating func runBackendRules(
        _ slot: ExchangeSlot, _ request: inout IncomingRequest, _ head: inout HeadWriter
    ) -> Bool {
        guard backendRulesMayApply(slot, &request, head) else {
            if backends[Int(exchanges[slot].backend)].ruleList.dropsTrailers {
                exchanges[slot].rules.dropsTrailers = true
            }
            return true
        }
        let original = request.asked ?? ruleRequest(slot, request)
        var withheld = HeadWriter(buffers, buffers.acquire())
        let front = frontends[Int(exchanges[slot].frontend)].ruleList
        tables.rules.writeWithheld(request, behind: front, original, fields, buffers, into: &withheld)
        swap(&fields, &sentFields)
        let stop =
            withheld.overflowed
            ? .refusal(.headSize) : evaluateBackendRules(slot, &head, original: original, withheld: withheld.written())
        buffers.release(withheld.buffer)
        swap(&fields, &sentFields)
        if stop != nil { buffers.release(head.buffer) }
        return proceed(slot, unless: stop, of: .backend, &request)
    }

    /// Returns false if all rules are for other paths than that of the written head, which then needn't be parsed. A head
    /// with values from rules or login services is always parsed, because that also validates it.
    private func backendRulesMayApply(_ slot: ExchangeSlot, _ request: inout IncomingRequest, _ head: HeadWriter)
        -> Bool
    {
        let list = backends[Int(exchanges[slot].backend)].ruleList
        guard list.isForFewPaths, request.pathStart.isEmpty, !mayChangeHeaders(slot) else { return true }
        let target = head.written(from: Int(exchanges[slot].lineStart) + request.head.methodEnd + 1)
        return tables.rules.mayApply(list, toTarget: target, of: request.peer, fields, buffers)
    }

    private mutating func evaluateBackendRules(
        _ slot: ExchangeSlot, _ head: inout HeadWriter, original: RuleRequest, withheld: BufferRange
    ) -> RuleStop? {
        let list = backends[Int(exchanges[slot].backend)].ruleList
        switch original.asSent(head.written(from: Int(exchanges[slot].lineStart)), &fields, buffers) {
        case .failure(let refusal): return .refusal(refusal)
        case .success(var asked):
            asked.withheld = withheld
            resumeCheckpoints(slot, of: list, .backend, &asked)
            var decision = Decision()
            if let stop = recordResponseEdits(slot, of: list, &asked) { return stop }
            if let stop = decide(slot, by: list, .backend, &asked, original: original, &decision) { return stop }
            exchanges[slot].rules.isPathReplaced = decision.isPathReplaced
            return change(slot, &head, by: list, asked, target: decision.target)
        }
    }

    // MARK: either list

    /// Where a request goes that has passed a list of rules.
    private struct Decision {
        /// The slot of the backend that a rule chose; -1: none did.
        var backend: Int32 = -1
        /// The result of `RuleTable.rewrite`.
        var target: (start: BufferRange, rest: Int)?
        var isPathReplaced = false
    }

    /// Evaluates the rules, and passes the checkpoints of those that match.
    private mutating func decide(
        _ slot: ExchangeSlot, by list: RuleList, _ stage: RuleStage, _ asked: inout RuleRequest, original: RuleRequest,
        _ decision: inout Decision
    ) -> RuleStop? {
        var admitted = -1
        while true {
            guard
                let verdict = tables.rules.evaluate(list, &asked, fields, admitted: admitted, scratch: scratch, buffers)
            else { return .refusal(.pathReadings) }
            let decider = Int(verdict.decider - list.rules.first)
            if verdict.isExhausted { return .patternLimit(rule: decider) }
            if verdict.asking < 0 {
                if let answer = verdict.answer { return stop(answer, rule: decider, asked) }
                decision.backend = verdict.backend
                guard let edit = verdict.path else { return nil }
                decision.isPathReplaced = edit.replacesAll
                return changePath(slot, edit, stage, asked, &decision)
            }
            admitted = verdict.asking
            if let stop = passCheckpoints(slot, of: admitted, in: list, stage, asked, original: original) {
                return stop
            }
        }
    }

    private mutating func changePath(
        _ slot: ExchangeSlot, _ edit: RuleTable.PathEdit, _ stage: RuleStage, _ asked: RuleRequest,
        _ decision: inout Decision
    ) -> RuleStop? {
        do throws(Refusal) {
            decision.target = try tables.rules.rewrite(edit, asked, fields, scratch: scratch, buffers)
        } catch {
            return .refusal(error)
        }
        guard !edit.locationPrefix.isEmpty, let start = decision.target?.start, start.count <= KeptTexts.textBytesMax
        else { return nil }
        var kept = KeptTexts()
        kept.keep(asked.head.part(asked.authority), in: KeptTexts.host, buffers)
        kept.keep(edit.locationPrefix, in: KeptTexts.clientPrefix, buffers)
        kept.keep(start, in: KeptTexts.serverPrefix, buffers)
        exchanges[slot].rules.locations[Int(stage.rawValue)] = kept
        return nil
    }

    private mutating func change(
        _ slot: ExchangeSlot, _ head: inout HeadWriter, by list: RuleList, _ asked: RuleRequest,
        target: (start: BufferRange, rest: Int)? = nil
    ) -> RuleStop? {
        let connection = exchanges[slot].connection
        let certificate = connections[connection].hasCertificate ? tls.certificates[connection.index] : nil
        let exhausted = tables.rules.changeRequest(
            &head, from: Int(exchanges[slot].lineStart), by: list, asked, fields, certificate: certificate, buffers,
            target: target)
        return exhausted.map { .patternLimit(rule: $0 - Int(list.rules.first)) }
    }

    /// The response or redirect that a rule specifies.
    private mutating func stop(_ ruled: RuleTable.Answer, rule: Int, _ asked: RuleRequest) -> RuleStop {
        guard ruled.target != nil else { return .answer(.ruled(ruled.answer), rule: rule, body: ruled.body) }
        if ruled.needsHost, asked.host.isEmpty { return .refusal(.hostCount) }
        var line = HeadWriter(buffers, buffers.acquire())
        line.append(buffers, "Location: ")
        tables.rules.writeTarget(ruled, asked, fields, buffers, into: &line)
        line.append(buffers, "\r\n")
        // The Location line must fit into the buffer of the local response.
        if !line.overflowed, line.at <= buffers.smallBytes / 2 {
            return .answer(.ruled(ruled.answer), rule: rule, line: line.written())
        }
        buffers.release(line.buffer)
        return .refusal(.targetLength)
    }

    /// Returns true if there is no stop. Otherwise the request is answered, or it waits.
    @inline(__always) private mutating func proceed(
        _ slot: ExchangeSlot, unless stop: RuleStop?, of stage: RuleStage, _ request: inout IncomingRequest
    ) -> Bool {
        guard let stop else { return true }
        perform(slot, stop, of: stage, request)
        return false
    }

    mutating func perform(
        _ slot: ExchangeSlot, _ stop: RuleStop, of stage: RuleStage, _ request: IncomingRequest
    ) {
        switch stop {
        case .refusal(let refusal):
            counters.ruleResponse(status: refusal.status, frontend: exchanges[slot].frontend)
            refuse(slot, refusal)
        case .patternLimit(let rule):
            counters.add(.refused)
            counters.add(.patternLimits, frontend: Int(exchanges[slot].frontend))
            notice(slot, .patternLimit(rule: rule + 1), line: request.from)
            logRule(slot, rule, of: stage)
            answer(slot, .error(.badRequest, .ruleLimit), request)
        case .answer(let local, let rule, var line, let body):
            logRule(slot, rule, of: stage)
            answer(
                slot, local, request, line: line, text: body >= 0 ? tables.rules.bodies[Int(body)] : nil, isByRule: true
            )
            buffers.release(&line)
        case .passwordCheck: break
        case .question(var reading):
            ask(slot, about: reading, request)
            buffers.release(&reading)
        }
    }
}
