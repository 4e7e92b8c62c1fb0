// Worker+Checkpoints: the actions of a rule that a request must pass before later rules count: a rate limit, a password
// (Worker+Passwords) and forward authentication (Worker+Logins), in this order.
//
// A request that has waited for a password check or a login service starts again from its head. `PassedCheckpoints` makes
// sure that it is then neither counted nor authenticated a second time.

/// A request's progress through the checkpoints of one list of rules.
struct PassedCheckpoints: BitwiseCopyable {
    /// The `RuleList.version` that the indexes refer to; 0: the rules haven't seen the request.
    var version: Int32 = 0
    /// The rules whose rate limits have counted the request, those whose login services have allowed it, and the first of
    /// the latter. All are counted within the list.
    var counted = PassedRules()
    var authenticated = PassedRules()
    var firstLogin = Int16.max
    /// The rules whose services have also been asked about a published file's other paths: a substitute's own path, and
    /// the second path of a folder's page. A refusal ends the request.
    var askedAboutSubstitute = PassedRules()
    var askedAboutTwin = PassedRules()
    /// The headers that those services have supplied, as `HeaderEdits`.
    var identity = BufferRange()
}

/// The rules that a request has passed. They come in ascending order, unless a login's headers change the request's
/// rewrite, so that an earlier guard matches it only then.
struct PassedRules: BitwiseCopyable {
    private var first = InlineArray<4, Int16>(repeating: -1)
    /// The highest of the rules for which `first` had no room. It stands for all rules before it.
    private var last: Int16 = -1

    func contains(_ rule: Int16) -> Bool {
        for index in first.indices where first[index] == rule { return true }
        return rule <= last
    }

    mutating func insert(_ rule: Int16) {
        for index in first.indices where first[index] < 0 { return first[index] = rule }
        last = rule
    }
}

extension Worker {
    /// Returns nil if the request passes the rule.
    /// - Parameters:
    ///   - index: an index into the rule table.
    ///   - asked: the request as the rule sees it.
    ///   - original: the request as the client sent it.
    mutating func passCheckpoints(
        _ slot: ExchangeSlot, of index: Int, in list: RuleList, _ stage: RuleStage, _ asked: RuleRequest,
        original: RuleRequest
    ) -> RuleStop? {
        let (rule, number) = (tables.rules.rules[index], Int16(index - Int(list.rules.first)))
        if rule.limit >= 0, !exchanges[slot].rules[stage].counted.contains(number) {
            exchanges[slot].rules[stage].counted.insert(number)
            if let waitNs = count(slot, tables.rules.limits[Int(rule.limit)], of: index, stage, asked) {
                return rateLimited(slot, rule: Int(number), waitNs: waitNs)
            }
        }
        if rule.users >= 0 {
            switch admission(slot, to: Int(rule.users), asked.head) {
            case .admitted: break
            case .awaited: return .passwordCheck
            case .unclear: return .refusal(.credentialsCount)
            case .busy: return .answer(.error(.tooManyRequests, .passwordsBusy), rule: -1)
            case .refused:
                var line = HeadWriter(buffers, buffers.acquire())
                line.append(buffers, rule.challenge)
                return .answer(.error(.unauthorized, .unauthorized), rule: Int(number), line: line.written())
            }
        }
        guard rule.login >= 0, !exchanges[slot].rules[stage].authenticated.contains(number) else { return nil }
        if let stop = nextQuestion(slot, rule: number, of: stage, original) { return stop }
        exchanges[slot].rules[stage].authenticated.insert(number)
        return nil
    }

    /// Gives the rules the identity that login services have supplied, or starts over if the rules have changed while
    /// the request waited.
    mutating func resumeCheckpoints(
        _ slot: ExchangeSlot, of list: RuleList, _ stage: RuleStage, _ asked: inout RuleRequest
    ) {
        exchanges[slot].rules.isActive = true
        if exchanges[slot].rules[stage].version != list.version {
            buffers.release(&exchanges[slot].rules[stage].identity)
            exchanges[slot].rules[stage] = PassedCheckpoints(version: list.version)
        }
        asked.identity = exchanges[slot].rules[stage].identity
        asked.firstLogin = Int(list.rules.first) + Int(exchanges[slot].rules[stage].firstLogin)
        if list.dropsTrailers { exchanges[slot].rules.dropsTrailers = true }
    }

    // MARK: rate limits

    private mutating func rateLimited(_ slot: ExchangeSlot, rule: Int, waitNs: UInt64) -> RuleStop {
        counters.add(.rateLimited, frontend: Int(exchanges[slot].frontend))
        var line = HeadWriter(buffers, buffers.acquire())
        line.append(buffers, "Retry-After: ")
        line.append(buffers, number: max(1, Int((waitNs + 999_999_999) / 1_000_000_000)))
        line.append(buffers, "\r\n")
        return .answer(.error(.tooManyRequests, .rateLimited), rule: rule, line: line.written())
    }

    /// Counts the request. Returns nil if it is within the rate, or else the time to wait in nanoseconds.
    private mutating func count(
        _ slot: ExchangeSlot, _ limit: RuleTable.Limit, of rule: Int, _ stage: RuleStage, _ asked: RuleRequest
    ) -> UInt64? {
        let frontend = Int(exchanges[slot].frontend)
        // A backend's limit counts the requests from all frontends together.
        let owner = stage == .frontend ? frontend : ProxyLimits.frontendsMax + Int(exchanges[slot].backend)
        // With the interval in the key, a debt doesn't outlast a change of the rate.
        let realm = Bytes.mix(UInt64(owner) << 32 | UInt64(limit.number), limit.rate.intervalNs) >> 2
        let (counts, hash, nowNs) = (sourceCounts, sourceHash, nowMs * 1_000_000)
        var hasHeader = false
        // Every line of the header counts, because a server may read any of them.
        var values = HeaderValues(limit.header, at: rule, asked, buffers)
        while !limit.header.isEmpty, let value = values.next(asked.head, fields, buffers) {
            hasHeader = true
            let key = buffers.bytes(value) { hash.source($0, realm: realm) }
            if let waitNs = counts.charge(key, .requests, limit.rate, nowNs: nowNs) { return waitNs }
        }
        if hasHeader { return nil }
        let key = hash.source(asked.source, prefixV6: sourceLimits[frontend].prefixV6, realm: realm)
        return counts.charge(key, .requests, limit.rate, nowNs: nowNs)
    }
}
