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
        for index in list.rules.range {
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
        tables.rebuild(&frontends, &backends, buffers)
        var adopted: [Int: Int] = [:]
        for slot in exchanges.slots where exchanges.isOccupied(slot) && !exchanges[slot].rules.replacements.isEmpty {
            tables.adopt(replacements: exchanges[slot].rules.replacements, from: earlier, &adopted, buffers)
        }
    }

    /// Keeps the Host of the client's head and that of the server's, for `repairsLocation`.
    mutating func keepHosts(_ slot: ExchangeSlot, _ request: IncomingRequest) {
        let asked = request.asked ?? ruleRequest(slot, request)
        let sent = exchanges[slot].request.part(Int(exchanges[slot].lineStart)..<exchanges[slot].request.count)
        let sentHost = buffers.bytes(sent) { Rewrite.value(after: "host:", in: $0) } ?? 0..<0
        exchanges[slot].rules.hosts.keep(asked.head.part(asked.authority), in: KeptTexts.host, buffers)
        exchanges[slot].rules.hosts.keep(sent.part(sentHost), in: KeptTexts.sentHost, buffers)
        exchanges[slot].rules.isClientSecure = asked.isSecure
    }

    /// Response phase: applies the rules to the written head of a server's response. If the result does not fit,
    /// `head` overflows. Returns false if the response has been replaced with an error.
    @inline(__always) mutating func changeResponse(_ slot: ExchangeSlot, _ head: inout HeadWriter) -> Bool {
        guard exchanges[slot].rules.isActive else { return true }
        if exchanges[slot].rules.changesRedirects {
            repairRedirect(slot, &head, in: .location)
            repairRedirect(slot, &head, in: .refresh)
        }
        guard exchanges[slot].rules.replacements.isEmpty || head.overflowed || replaceValues(slot, &head) else {
            return false
        }
        changeHeaders(slot, &head)
        return true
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
            guard changed.at + bodyBytes <= ProxyLimits.largeBufferBytes, let large = buffers.acquireLarge() else {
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

    @inline(__always)
    private mutating func repairRedirect(_ slot: ExchangeSlot, _ head: inout HeadWriter, in header: RedirectHeader) {
        if !exchanges[slot].rules.hosts.isEmpty, !head.overflowed { changeOrigin(slot, &head, in: header) }
        changeLocation(slot, &head, in: header, of: .backend)
        changeLocation(slot, &head, in: header, of: .frontend)
    }

    /// Repairs the scheme and host of a redirect.
    private mutating func changeOrigin(_ slot: ExchangeSlot, _ head: inout HeadWriter, in header: RedirectHeader) {
        guard buffers.bytes(head.written(), { Rewrite.url(of: header, in: $0) }) != nil else { return }
        let server = Int(links[exchanges[slot].link].server)
        var changed = HeadWriter(buffers, buffers.acquire())
        if let name = serverNames[server].host { for byte in name.utf8 { changed.append(buffers, byte: byte) } }
        let origin = RedirectOrigin(
            hosts: exchanges[slot].rules.hosts, isClientSecure: exchanges[slot].rules.isClientSecure,
            server: servers[server].address, serverName: changed.written())
        let start = changed.at
        let isChanged = Rewrite.origin(head.written(), in: header, origin, buffers, into: &changed)
        if isChanged { replace(&head, with: changed, from: start) }
        buffers.release(changed.buffer)
    }

    /// Maps a redirect back under the prefix that the client used, if a rule has `locationPrefix`.
    private mutating func changeLocation(
        _ slot: ExchangeSlot, _ head: inout HeadWriter, in header: RedirectHeader, of stage: RuleStage
    ) {
        let kept = exchanges[slot].rules.locations[Int(stage.rawValue)]
        guard !kept.isEmpty, !head.overflowed else { return }
        var changed = HeadWriter(buffers, buffers.acquire())
        let isChanged = Rewrite.location(head.written(), in: header, kept, buffers, into: &changed)
        if isChanged { replace(&head, with: changed) }
        buffers.release(changed.buffer)
    }

    private mutating func replace(_ head: inout HeadWriter, with changed: HeadWriter, from start: Int = 0) {
        if changed.overflowed { return }
        head.rewind(to: 0)
        head.append(buffers, changed.written(from: start))
    }
}
