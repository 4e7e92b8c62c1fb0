// Worker+ResponseRules: applies rules to responses, a server's as well as Triad's own.
//
// The header changes are written down when the request is read, before anything can refuse it. The response gets those,
// whatever happens to the configuration in between.

extension Worker {
    /// Notes the response headers of the matching rules. They are applied before those that were noted earlier.
    mutating func recordResponseEdits(_ slot: ExchangeSlot, of list: RuleList, _ asked: inout RuleRequest) -> RuleStop?
    {
        guard list.changesResponses else { return nil }
        if asked.head.hasBuffer { _ = tables.rules.prepare(&asked, for: list, fields, scratch: scratch, buffers) }
        var edits = HeadWriter(buffers, buffers.acquire())
        let exhausted = tables.rules.writeEdits(list, ofResponse: true, asked, fields, buffers, into: &edits)
        edits.append(buffers, exchanges[slot].rules.responseEdits)
        // The server's own headers need room too.
        guard !edits.overflowed, edits.at <= buffers.smallBytes * 3 / 4 else {
            buffers.release(edits.buffer)
            return .refusal(.ruleHeaders)
        }
        buffers.release(&exchanges[slot].rules.responseEdits)
        if edits.at > 0 { exchanges[slot].rules.responseEdits = edits.written() } else { buffers.release(edits.buffer) }
        if let exhausted { return .patternLimit(rule: exhausted - Int(list.rules.first)) }
        return list.readsResponses && asked.head.hasBuffer ? recordRepairs(slot, of: list, &asked) : nil
    }

    /// Notes what the matching rules do with the values of the server's headers.
    private mutating func recordRepairs(_ slot: ExchangeSlot, of list: RuleList, _ asked: inout RuleRequest)
        -> RuleStop?
    {
        var noted = HeadWriter(buffers, buffers.acquire())
        var candidates = tables.rules.candidates(in: list, asked, fields, buffers)
        while let index = tables.rules.next(&candidates) {
            let rule = tables.rules.rules[index]
            guard rule.repairsLocation || !rule.replacements.isEmpty else { continue }
            let matches = tables.rules.fits(rule, by: rule.readers, asked, fields, buffers)
            if tables.rules.expressions.isExhausted {
                buffers.release(noted.buffer)
                return .patternLimit(rule: index - Int(list.rules.first))
            }
            guard matches else { continue }
            if rule.repairsLocation { exchanges[slot].rules.repairsLocation = true }
            for index in rule.replacements { ReplacementTable.append(index: index, buffers, to: &noted) }
        }
        noted.append(buffers, exchanges[slot].rules.replacements)
        buffers.release(&exchanges[slot].rules.replacements)
        if noted.at > 0 { exchanges[slot].rules.replacements = noted.written() } else { buffers.release(noted.buffer) }
        return noted.overflowed ? .refusal(.ruleHeaders) : nil
    }

    /// Rebuilds the tables for new settings. Requests in flight keep the replacements that they have noted.
    mutating func rebuildTables() {
        let earlier = tables.rules.replacements
        let pages = tables.pages
        tables.rebuild(&frontends, &backends, buffers)
        adoptPages(from: pages)
        var adopted: [Int: Int] = [:]
        for slot in exchanges.slots where exchanges.isOccupied(slot) && !exchanges[slot].rules.replacements.isEmpty {
            tables.adopt(replacements: exchanges[slot].rules.replacements, from: earlier, &adopted, buffers)
        }
    }

    /// Response phase: applies the rules to the written head of a server's response. If the result does not fit,
    /// `head` overflows. Returns false if the response has been replaced with an error.
    @inline(__always) mutating func changeResponse(_ slot: ExchangeSlot, _ head: inout HeadWriter, status: Int) -> Bool
    {
        guard exchanges[slot].rules.isActive else { return true }
        let isRedirect = fields.has(.redirect)
        let isRepairedByRule = exchanges[slot].rules.changesRedirects
        if isRedirect, isRepairedByRule { repairRedirects(slot, &head, status: status) }
        guard exchanges[slot].rules.replacements.isEmpty || head.overflowed || replaceValues(slot, &head) else {
            return false
        }
        // Without such a rule, the replacements are written for the server's own text.
        if isRedirect, !isRepairedByRule { repairRedirects(slot, &head, status: status) }
        changeHeaders(slot, &head)
        return true
    }

    /// Applies the rules to the head of a published file's response. Returns false if that has been replaced with an
    /// error.
    mutating func changeFileResponse(_ slot: ExchangeSlot, _ head: inout HeadWriter) -> Bool {
        guard exchanges[slot].rules.replacements.isEmpty || replaceValues(slot, &head) else { return false }
        changeHeaders(slot, &head)
        guard head.overflowed else { return true }
        answer(slot, .error(LocalAnswer(.ruleHeaders), .ruleLimit), keepingAlive: true)
        return false
    }

    /// A replacement may protect a cookie, so the client doesn't get a response to which it can't be applied.
    private mutating func replaceValues(_ slot: ExchangeSlot, _ head: inout HeadWriter) -> Bool {
        guard let rule = tables.rules.replacements.apply(exchanges[slot].rules.replacements, to: &head, buffers) else {
            return true
        }
        counters.add(.patternLimits, frontend: Int(exchanges[slot].frontend))
        notice(slot, .patternLimit(rule: rule + 1))
        dropLink(slot)
        buffers.release(&exchanges[slot].response)
        answer(slot, .error(LocalAnswer(.ruleHeaders), .ruleLimit), keepingAlive: true)
        return false
    }

    /// Applies the rules to the head of a local response, and leaves room for the body.
    mutating func changeAnswer(_ slot: ExchangeSlot, _ head: inout HeadWriter, bodyBytes: Int) {
        let list = frontends[Int(exchanges[slot].frontend)].ruleList
        if !exchanges[slot].rules.isActive, list.changesResponses {
            // The request couldn't be read, so only the rules without conditions apply.
            var unread = RuleRequest(client: exchanges[slot].client)
            (unread.id, exchanges[slot].rules.isActive) = (exchanges[slot].id, true)
            _ = recordResponseEdits(slot, of: list, &unread)
        }
        guard exchanges[slot].rules.isActive, exchanges[slot].rules.growth > 0 else { return }
        var changed = HeadWriter(buffers, buffers.acquire())
        changed.append(buffers, head.written())
        changeHeaders(slot, &changed)
        defer { buffers.release(changed.buffer) }
        if changed.overflowed { return }
        if changed.at + bodyBytes > buffers.size(head.buffer) {
            guard changed.at + bodyBytes <= ProxyLimits.largeBufferBytes, let large = buffers.acquireLarge(leaving: 0)
            else {
                return
            }
            buffers.release(head.buffer)
            exchanges[slot].response.buffer = large
        }
        head = HeadWriter(buffers, exchanges[slot].response.buffer)
        head.append(buffers, changed.written())
    }

    private mutating func changeHeaders(_ slot: ExchangeSlot, _ head: inout HeadWriter) {
        let (edits, cookies) = (exchanges[slot].rules.responseEdits, exchanges[slot].rules.cookies)
        if !edits.isEmpty { HeaderEdits(edits).apply(to: &head, buffers) }
        if !cookies.isEmpty { Rewrite.renew(cookies: cookies, in: &head, buffers) }
    }
}
