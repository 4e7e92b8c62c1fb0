// Worker+Logins: forward authentication. A request waits, with its head and body unconsumed, while its exchange sends a
// question to the login service. The question uses the service's backend like any request: balancing, pooled
// connections, retries, queues and timeouts.
//
//   the service's response   the client's request
//   2xx                      starts again from its head, with the identity headers, and passes this rule; the client
//                            gets the service's cookies with the response
//   any other status         ends with that response, which is streamed like a server's
//   none, or an invalid one  ends with 503
//
// The service is asked about the path as it was sent, and then about each other reading of it. All must be allowed.
// For a backend's rule too it is asked about the client's request, because it sends the client back to that URL.

/// An exchange's progress through forward authentication.
struct LoginState: BitwiseCopyable {
    /// The size of the client's head, which is still at the start of `input`; 0 while no service is involved.
    var headBytes: Int32 = 0
    /// The rule whose service is being asked, counted within its list, and that list's `PassedCheckpoints.version`.
    var rule: Int16 = -1
    var version: Int32 = 0
    /// The slot of the backend that has the rule; -1 if the frontend has it.
    var owner: Int32 = -1
    /// The questions for that rule that have been allowed. The first is about the path as it was sent.
    var step: Int8 = 0
    /// The service's final response hasn't arrived.
    var isPending = false
    /// The client's request has a body, which the service must not get.
    var withholdsBody = false
    /// The request has been counted in the metrics.
    var isCounted = false

    var stage: RuleStage { owner < 0 ? .frontend : .backend }
}

extension Worker {
    /// The next question for a rule's service; nil if it has allowed all, so that the request continues.
    /// - Parameter asked: the request as the client sent it.
    mutating func nextQuestion(_ slot: ExchangeSlot, rule: Int16, of stage: RuleStage, _ asked: RuleRequest)
        -> RuleStop?
    {
        let version = exchanges[slot].rules[stage].version
        if exchanges[slot].login.rule != rule || exchanges[slot].login.version != version {
            (exchanges[slot].login.rule, exchanges[slot].login.version, exchanges[slot].login.step) = (rule, version, 0)
        }
        exchanges[slot].login.owner = stage == .backend ? exchanges[slot].backend : -1
        let target = asked.head.part(asked.target)
        let found = RuleTable.ambiguities(forLogin: asked, buffers)
        if case .failure(let refusal) = found { return .refusal(refusal) }
        guard exchanges[slot].login.step > 0 else { return .question(reading: BufferRange()) }
        guard case .success(let ambiguities?) = found else { return nil }
        var reading = HeadWriter(buffers, buffers.acquire())
        while RuleTable.writeReading(
            Int(exchanges[slot].login.step) - 1, of: ambiguities, asked, scratch: scratch, buffers, into: &reading),
            !reading.overflowed
        {
            guard buffers.bytes(target, { buffers.equals($0, 0..<$0.count, reading.written()) }) else {
                return .question(reading: reading.written())
            }
            exchanges[slot].login.step += 1
            reading.rewind(to: 0)
        }
        buffers.release(reading.buffer)
        return reading.overflowed ? .refusal(.targetLength) : nil
    }

    /// The next question about a published file's other paths, for a rule whose service has allowed the client's URL; nil
    /// if all have been asked.
    /// - Parameter path: the file's decoded path, as the client would send it.
    mutating func nextQuestion(
        _ slot: ExchangeSlot, aboutFile path: BufferRange, _ spellings: FileSpellings, rule: Int16, of stage: RuleStage
    ) -> RuleStop? {
        var other = HeadWriter(buffers, buffers.acquire())
        defer { buffers.release(other.buffer) }
        if spellings.isSubstitute, !exchanges[slot].rules[stage].askedAboutSubstitute.contains(rule) {
            exchanges[slot].rules[stage].askedAboutSubstitute.insert(rule)
            other.append(buffers, path)
        } else if spellings.isIndex, !exchanges[slot].rules[stage].askedAboutTwin.contains(rule) {
            exchanges[slot].rules[stage].askedAboutTwin.insert(rule)
            FilePath.writeTwin(of: path, buffers, into: &other)
        }
        if other.overflowed { return .refusal(.targetLength) }
        if other.at == 0 { return nil }
        var reading = HeadWriter(buffers, buffers.acquire())
        buffers.bytes(other.written()) { URLPart.path.write($0, buffers, into: &reading) }
        guard !reading.overflowed else {
            buffers.release(reading.buffer)
            return .refusal(.targetLength)
        }
        exchanges[slot].login.rule = rule
        exchanges[slot].login.version = exchanges[slot].rules[stage].version
        exchanges[slot].login.owner = stage == .backend ? exchanges[slot].backend : -1
        // The identity comes from the first question.
        exchanges[slot].login.step = 1
        return .question(reading: reading.written())
    }

    /// The service of the rule that `nextQuestion` has noted; nil if the rules have changed since.
    private mutating func pendingLogin(_ slot: ExchangeSlot) -> RuleTable.Login? {
        let state = exchanges[slot].login
        let list =
            state.owner < 0 ? frontends[Int(exchanges[slot].frontend)].ruleList : backends[Int(state.owner)].ruleList
        guard list.version == state.version else { return nil }
        return tables.rules.logins[Int(tables.rules.rules[Int(list.rules.first) + Int(state.rule)].login)]
    }

    /// Sends the question that `nextQuestion` has returned.
    /// - Parameter reading: the path to ask about; without a buffer, the one that the client sent.
    mutating func ask(_ slot: ExchangeSlot, about reading: BufferRange, _ request: IncomingRequest) {
        guard let login = pendingLogin(slot) else { preconditionFailure("the rules changed within a turn") }
        let asked = request.asked ?? ruleRequest(slot, request)
        let uri = reading.hasBuffer ? reading : request.from.part(asked.target)
        exchanges[slot].backend = login.backend
        exchanges[slot].rules.hasWaited = true
        // The service's own redirects aren't those of the application.
        exchanges[slot].rules.forgetLocations(buffers)
        var writer = beginHead(slot)
        tables.rules.writeQuestion(
            login, request, asked, uri: uri, renewed: exchanges[slot].rules.cookies, fields, buffers, into: &writer)
        endHead(slot, &writer, writesID: exchanges[slot].id.count > 0)
        guard adoptRequest(slot, writer) else { return }
        adoptHead(slot, request.head)
        exchanges[slot].hasBackend = true
        var request = request
        logHead(slot, &request)
        findKey(slot, &request)
        findStick(slot, request.from)
        identifyResource(slot, &request)
        exchanges[slot].login.headBytes = Int32(request.from.count)
        exchanges[slot].login.isPending = true
        exchanges[slot].login.isCounted = true
        exchanges[slot].login.withholdsBody = !request.head.framing.isDone
        // If the request ends here, its unread body could not be told apart from the next request.
        if exchanges[slot].login.withholdsBody { exchanges[slot].keepsAlive = false }
        exchanges[slot].requestFramer = .empty
        exchanges[slot].awaitsContinue = false
        exchanges[slot].upgrades = false
        exchanges[slot].method = .get
        awaitOutcome(slot)
        requestServer(slot)
    }

    // MARK: the service's response

    /// Response phase: acts on the final response of a login service. Returns true if it goes on to the client.
    @inline(__always) mutating func handleLoginResponse(_ slot: ExchangeSlot, _ response: inout IncomingResponse)
        -> Bool
    {
        guard exchanges[slot].login.isPending else { return true }
        let status = response.head.status
        if status < 300 {
            if keepIdentity(slot, response), keepCookies(slot, response) { resumeAfterLogin(slot, response) }
            return false
        }
        exchanges[slot].login.isPending = false
        if status < 500 {
            counters.add(.loginsDenied, frontend: Int(exchanges[slot].frontend))
            counters.ruleResponse(status: status, frontend: exchanges[slot].frontend)
            beginResponding(slot)
            settle(slot, as: .refused)
        } else {
            countFailedLogin(slot)
        }
        logRule(slot, Int(exchanges[slot].login.rule), of: exchanges[slot].login.stage)
        return true
    }

    /// Returns false if the request has ended, because the identity headers are invalid or too large.
    private mutating func keepIdentity(_ slot: ExchangeSlot, _ response: IncomingResponse) -> Bool {
        // After a change of the rules, the request starts from the first rule again.
        guard exchanges[slot].login.step == 0, let login = pendingLogin(slot) else { return true }
        let stage = exchanges[slot].login.stage
        var writer = HeadWriter(buffers, continuing: exchanges[slot].rules[stage].identity)
        let isValid = tables.rules.writeIdentity(login, response.from, fields, buffers, into: &writer)
        exchanges[slot].rules[stage].identity = writer.written()
        exchanges[slot].rules[stage].firstLogin = min(
            exchanges[slot].rules[stage].firstLogin, exchanges[slot].login.rule)
        if isValid, !writer.overflowed { return true }
        badResponse(slot, isValid ? .headSize : .fieldLine)
        return false
    }

    /// Returns false if the request has ended, because the cookies are invalid or too large.
    private mutating func keepCookies(_ slot: ExchangeSlot, _ response: IncomingResponse) -> Bool {
        let earlier = exchanges[slot].rules.cookies
        var writer = HeadWriter(buffers, continuing: earlier)
        let isValid = RuleTable.writeCookies(response.from, fields, buffers, into: &writer)
        let isKept = isValid && !writer.overflowed
        // The service is asked again after a reload, and about other readings of the path. It may repeat its cookies.
        let (added, kept) = (writer.written(from: earlier.count), writer.written().part(0..<earlier.count))
        let isRepeated =
            isKept && !added.isEmpty && added.count <= kept.count
            && buffers.bytes(kept) { buffers.equals($0, $0.count &- added.count..<$0.count, added) }
        if !isKept || isRepeated { writer.rewind(to: earlier.count) }
        exchanges[slot].rules.cookies = writer.written()
        if writer.at == 0 { buffers.release(&exchanges[slot].rules.cookies) }
        if !isKept { badResponse(slot, isValid ? .headSize : .fieldLine) }
        return isKept
    }

    /// Returns the exchange to the state in which its head had just arrived.
    private mutating func resumeAfterLogin(_ slot: ExchangeSlot, _ response: IncomingResponse) {
        discardResponse(slot, response)
        buffers.release(&exchanges[slot].request)
        counters.add(.loginsAllowed, frontend: Int(exchanges[slot].frontend))
        noteServerResponse(slot, status: response.head.status)
        settle(slot, as: .served)
        endWaiting(slot)
        endRequest(slot)
        logLogin(slot)
        dispatcher.close(exchanges[slot].dispatched, hadServer: false)
        exchanges[slot].restart()
        exchanges[slot].login.step += 1
        timers.set(slot.timer, deadlineMs: nowMs + UInt64(clientTimeouts(slot).requestMs))
        serveLater(exchanges[slot].connection)
    }

    private func countFailedLogin(_ slot: ExchangeSlot) {
        counters.add(.loginsFailed, frontend: Int(exchanges[slot].frontend))
        counters.add(.failed, of: exchanges[slot].client, frontend: Int(exchanges[slot].frontend))
    }

    /// Counts a question that got no valid response. Returns the response for the client.
    mutating func failLogin(_ slot: ExchangeSlot) -> LocalAnswer {
        exchanges[slot].login.isPending = false
        countFailedLogin(slot)
        logRule(slot, Int(exchanges[slot].login.rule), of: exchanges[slot].login.stage)
        exchanges[slot].cause = .authFailed
        return .noServer
    }
}

extension Exchange {
    /// Forgets the question to the login service and its attempts. The exchange must have no link and no request or
    /// response buffer.
    fileprivate mutating func restart() {
        state = .head
        (login.headBytes, login.isPending, login.withholdsBody) = (0, false, false)
        requestSent = 0
        interims = 0
        dispatched = .missing
        hasBackend = false
    }
}
