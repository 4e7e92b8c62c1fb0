// Worker+Rules: evaluates a frontend's rules for each request and applies them. Rules can respond, redirect, choose a
// backend, and rewrite paths and header fields.

extension Worker {
    /// Request phase: evaluates the rules, and authenticates the client if a rule requires a password.
    mutating func askRules(_ slot: ExchangeSlot, _ request: inout IncomingRequest) -> Bool {
        let frontend = Int(exchanges[slot].frontend)
        if frontends[frontend].ruleCount == 0 { return true }
        var asked = RuleRequest(request, client: exchanges[slot].client, fields, buffers)
        asked.id = exchanges[slot].id
        let first = Int(frontends[frontend].firstRule)
        let rules = first..<first + Int(frontends[frontend].ruleCount)
        var admitted = -1
        while true {
            guard let verdict = tables.rules.judge(rules, &asked, fields, admitted: admitted, scratch: scratch, buffers)
            else {
                refuseByRule(slot, .pathReadings)
                return false
            }
            guard verdict.asking >= 0 else {
                request.ruled = (asked, verdict)
                return true
            }
            let asking = tables.rules.rules[verdict.asking]
            switch admission(slot, to: Int(asking.users), request.from) {
            case .admitted:
                admitted = verdict.asking
                continue
            case .awaited: break
            case .unclear: refuseByRule(slot, .credentialsCount)
            case .refused: answer(slot, .unauthorized, request, line: asking.challenge)
            case .busy: answer(slot, .tooManyRequests, request)
            }
            return false
        }
    }

    /// Request phase: applies the result of `askRules`.
    mutating func applyRules(_ slot: ExchangeSlot, _ request: inout IncomingRequest) -> Bool {
        guard let (asked, verdict) = request.ruled else { return true }
        exchanges[slot].fitting = verdict.fitting
        exchanges[slot].ruleset = frontends[Int(exchanges[slot].frontend)].ruleset
        if let ruled = verdict.answer {
            answer(slot, ruled, asked, request)
            return false
        }
        if verdict.backend >= 0 { exchanges[slot].backend = verdict.backend }
        guard let edit = verdict.path, let rest = asked.rest(behind: edit.from, buffers) else { return true }
        if buffers.bytes(request.from, { RequestPath.climbs($0, rest..<asked.target.upperBound) }) {
            refuseByRule(slot, .pathReadings)
            return false
        }
        request.head.path = rest..<request.head.path.upperBound
        request.pathStart = edit.to
        return true
    }

    /// Refuses a request that the frontend's rules cannot be applied to.
    private mutating func refuseByRule(_ slot: ExchangeSlot, _ refusal: Refusal) {
        counters.ruleResponse(status: refusal.status, frontend: exchanges[slot].frontend)
        refuse(slot, refusal)
    }

    /// Sends the response or redirect that a rule specifies.
    private mutating func answer(
        _ slot: ExchangeSlot, _ ruled: RuleTable.Answer, _ asked: RuleRequest, _ request: IncomingRequest
    ) {
        var line = BufferRange()
        if ruled.target != nil {
            if ruled.needsHost, asked.host.isEmpty { return refuseByRule(slot, .hostCount) }
            line.buffer = buffers.take()
            var writer = HeadWriter(buffers, line.buffer)
            writer.append(buffers, "Location: ")
            tables.rules.writeTarget(ruled, asked, buffers, into: &writer)
            writer.append(buffers, "\r\n")
            line.end = Int32(writer.at)
            // The Location line must fit into the buffer of the local response.
            guard !writer.overflowed, writer.at <= buffers.smallBytes / 2 else {
                buffers.release(&line)
                return refuseByRule(slot, .targetLength)
            }
        }
        answer(slot, ruled.answer, request, line: line)
        buffers.release(&line)
    }

    // MARK: fields

    /// Applies the frontend's header rules to a request head. If the result does not fit, `writer` overflows.
    mutating func changeRequest(_ slot: ExchangeSlot, _ writer: inout HeadWriter, _ asked: RuleRequest) {
        let changes = frontends[Int(exchanges[slot].frontend)].requestChanges
        guard changes.count > 0, exchanges[slot].fitting != 0 else { return }
        let start = Int(exchanges[slot].lineStart)
        change(&writer, from: start, changes, of: exchanges[slot].fitting, asked, bytesMax: .max)
    }

    /// Applies the header rules to a local or forwarded response. The head is left unchanged if the result would exceed
    /// `bytesMax`.
    @inline(__always) mutating func changeResponse(_ slot: ExchangeSlot, _ writer: inout HeadWriter, bytesMax: Int) {
        let changes = frontends[Int(exchanges[slot].frontend)].responseChanges
        if changes.count > 0 { change(slot, &writer, changes, bytesMax: bytesMax) }
    }

    private mutating func change(_ slot: ExchangeSlot, _ writer: inout HeadWriter, _ changes: TablePart, bytesMax: Int)
    {
        let frontend = Int(exchanges[slot].frontend)
        // If the request was refused early, or was matched against an older rule set, only unconditional rules apply.
        let isAsked = exchanges[slot].ruleset == frontends[frontend].ruleset
        let fitting = isAsked ? exchanges[slot].fitting : frontends[frontend].commonRules
        if fitting == 0 { return }
        var request = RuleRequest(client: exchanges[slot].client)
        request.id = exchanges[slot].id
        change(&writer, from: 0, changes, of: fitting, request, bytesMax: bytesMax)
    }

    /// Rewrites the head that begins at `start`. If the result does not fit, `writer` overflows when `bytesMax` is
    /// `.max`, and is otherwise left unchanged.
    private mutating func change(
        _ writer: inout HeadWriter, from start: Int, _ changes: TablePart, of fitting: UInt64, _ request: RuleRequest,
        bytesMax: Int
    ) {
        guard !writer.overflowed else { return }
        var changed = HeadWriter(buffers, buffers.take())
        let head = BufferRange(buffer: writer.buffer, start: Int32(start), end: Int32(writer.at))
        tables.rules.write(head, with: changes.range, of: fitting, request, buffers, into: &changed)
        if changed.overflowed || changed.at > bytesMax {
            if bytesMax == .max { writer.overflow() }
        } else {
            writer.rewind(to: start)
            writer.append(buffers, changed.buffer, 0..<changed.at)
        }
        buffers.give(changed.buffer)
    }
}
