// Worker+Phases: a request's way from its whole head to its server, whether it came over HTTP/1.1 or on a stream of HTTP/2.
//
// `serveRequest` lists the phases in their order. Each returns whether the request goes on. Otherwise it has its answer (`refuse`, `answer`),
// or it waits for a password and begins anew. What a phase finds out stands in the `IncomingRequest`, and in the exchange what is needed
// until its end. Where a request goes from here:
//
//   findServer     a server that may have it, or a place in the queue; 502, 503 or 504   Worker+Servers, Worker+Queues
//   send           a connection that is there, or a new one                              Worker+Servers
//   pump           the rest of its body upwards                                          Worker+Requests
//                  its response downwards, rewritten on the way                          Worker+Responses
//   finishExchange its connections go on, or are closed                                  Worker+Exchanges

extension Worker {
    /// A request's head is complete, at the start of `input`.
    mutating func serveRequest(_ slot: ExchangeSlot, headBytes: Int) {
        guard
            // What it asks for, and which backend the frontend's routes say.
            var request = readHead(slot, headBytes),
            // Who asks, as far as a proxy in front can be believed.
            findClient(slot, &request),
            // Whether that client asks too often.
            admitRequest(slot, request),
            // An authority that looks whether a name leads here gets its answer.
            answerChallenge(slot, request),
            // What the frontend's rules say; a password, where one wants it.
            askRules(slot, &request),
            // An answer, a redirection, another backend or another path.
            applyRules(slot, &request),
            // The head that the server gets.
            writeHead(slot, &request),
            // What of the body is here already.
            takeBody(slot, request)
        else { return }
        findServer(slot)
    }

    // MARK: the frontend

    private mutating func readHead(_ slot: ExchangeSlot, _ headBytes: Int) -> IncomingRequest? {
        let connection = exchanges[slot].connection
        guard headBytes <= limits.headBytesMax else {
            refuse(slot, .headSize)
            return nil
        }
        let input = connections[connection].input
        let from = BufferRange(buffer: input.buffer, start: input.start, end: input.start + Int32(headBytes))
        buffers.work(on: from, frontend: exchanges[slot].frontend, client: connections[connection].peer)
        let outcome = buffers.bytes(from) { bytes -> Result<RequestHead, Refusal> in
            do throws(Refusal) {
                return .success(
                    try RequestHead.parse(bytes, into: &fields, bodyMax: limits.requestBodyBytesMax))
            } catch {
                return .failure(error)
            }
        }
        switch outcome {
        case .failure(let refusal):
            refuse(slot, refusal)
            return nil
        case .success(let head):
            exchanges[slot].backend = backend(of: head, Int(exchanges[slot].frontend), from)
            return IncomingRequest(head: head, from: from, peer: connections[connection].peer)
        }
    }

    /// The slot of the backend that the frontend's routes say, or its own.
    @inline(__always)
    private func backend(of head: RequestHead, _ frontend: Int, _ from: BufferRange) -> Int32 {
        if frontends[frontend].routeCount == 0 { return frontends[frontend].backend }
        let first = Int(frontends[frontend].firstRoute)
        let rules = first..<first + Int(frontends[frontend].routeCount)
        return buffers.bytes(from) { tables.routes.backend($0, head, of: rules) } ?? frontends[frontend].backend
    }

    // MARK: the client

    private mutating func findClient(_ slot: ExchangeSlot, _ request: inout IncomingRequest) -> Bool {
        let connection = exchanges[slot].connection
        let frontend = Int(exchanges[slot].frontend)
        let rules = frontends[frontend].rules
        request.policy = FieldPolicy(
            style: rules.forwarded, trustsSender: connections[connection].trustsSender,
            isSecure: rules.isClientSecure || connections[connection].isSecure)
        request.policy.trustsPeer = frontends[frontend].networkCount > 0 && isTrusted(request.peer, by: frontend)
        if request.policy.trustsPeer || request.policy.trustsSender {
            believeProxy(slot, &request)
        } else if request.head.isSecure, !request.policy.isSecure {
            // RFC 9110, 7.4: only a proxy that we trust can have received it over TLS.
            refuse(slot, .secureTarget)
            return false
        }
        nameRequest(slot, request)
        return true
    }

    /// Notes whom a trusted proxy names, and which of the fields that say so it wrote itself.
    private mutating func believeProxy(_ slot: ExchangeSlot, _ request: inout IncomingRequest) {
        let frontend = Int(exchanges[slot].frontend)
        let (head, peer, written) = (request.head, request.peer, frontends[frontend].rules.proxyFields)
        var policy = request.policy
        let client = buffers.bytes(request.from) { bytes in
            policy.believe(bytes, head, fields, peer: peer, written: written) { isTrusted($0, by: frontend) }
        }
        request.policy = policy
        exchanges[slot].client = client
    }

    func isTrusted(_ address: SocketAddress, by frontend: Int) -> Bool {
        let first = Int(frontends[frontend].firstNetwork)
        for index in first..<first + Int(frontends[frontend].networkCount)
        where tables.networks[index].contains(address) {
            return true
        }
        return false
    }

    /// Gives the request its id.
    @inline(__always) private mutating func nameRequest(_ slot: ExchangeSlot, _ request: IncomingRequest) {
        let id = request.head.id
        if !id.isEmpty { exchanges[slot].id = buffers.bytes(request.from) { RequestID($0, id) } }
        guard exchanges[slot].id.count == 0, frontends[Int(exchanges[slot].frontend)].rules.namesRequests else {
            return
        }
        idCount += 1
        exchanges[slot].id = RequestID(idStart, idHash.hash(idCount))
    }

    // MARK: the head and the body

    private mutating func writeHead(_ slot: ExchangeSlot, _ request: inout IncomingRequest) -> Bool {
        let connection = exchanges[slot].connection
        let backend = Int(exchanges[slot].backend)
        let buffer = buffers.take()
        var writer = HeadWriter(buffers, buffer)
        // Connections to such a server carry one request: each begins with the header.
        exchanges[slot].sendsHeader = backends[backend].rules.sendProxy != nil
        if let header = requestHeader(slot) {
            ProxyHeader.append(header, addresses(of: connection), buffers, to: &writer)
        }
        exchanges[slot].lineStart = Int32(writer.at)
        request.policy.writesID = exchanges[slot].id.count > 0
        (request.host, request.ownCookie) = (backends[backend].host, backends[backend].stickName)
        Rewrite.request(request, fields, buffers, into: &writer)
        writer.reopen()
        if request.policy.writesID {
            writer.append(buffers, "X-Request-Id: ")
            writer.append(buffers, exchanges[slot].id)
            writer.append(buffers, "\r\n")
        }
        if connections[connection].hasCertificate { writer.append(buffers, certificates[connection.index]) }
        writer.append(buffers, "\r\n")
        if let ruled = request.ruled { changeRequest(slot, &writer, ruled.asked) }
        exchanges[slot].request = BufferRange(buffer: buffer, start: 0, end: Int32(writer.at))
        guard writer.overflowed else { return true }
        buffers.release(&exchanges[slot].request)
        refuse(slot, .headSize)
        return false
    }

    private mutating func takeBody(_ slot: ExchangeSlot, _ request: IncomingRequest) -> Bool {
        sampleRequest(slot, request, status: 0)
        finishHead(slot, request)
        findKey(slot, request)
        findStick(slot, request.from)
        guard gatherBody(slot) else { return false }
        // RFC 9110, 7.6.2: it is for us then. We know no OPTIONS worth telling, and reflect nothing.
        guard request.head.maxForwards == 0 else { return true }
        answer(slot, request.head.method == .options ? .ok : .notImplemented, keepingAlive: true)
        return false
    }

    /// The head is understood: what follows it is a body, or the next request.
    mutating func finishHead(_ slot: ExchangeSlot, _ request: IncomingRequest) {
        take(slot, request.head)
        logHead(slot, request.head, request.from)
        connections[exchanges[slot].connection].input.start += Int32(request.from.count)
    }

    /// Notes what the head says, and that a request is being worked on.
    private mutating func take(_ slot: ExchangeSlot, _ head: RequestHead) {
        counters.add(.requests)
        counters.add(.inFlight)
        counters.add(.inFlight, backend: Int(exchanges[slot].backend))
        backends[Int(exchanges[slot].backend)].budget.request()
        counters.add(.waiting, frontend: Int(exchanges[slot].frontend))
        exchanges[slot].isBusy = true
        exchanges[slot].isWaiting = true
        // A stream has one request.
        exchanges[slot].keepsAlive = head.keepsAlive && !connections[exchanges[slot].connection].trunk.isThere
        exchanges[slot].isVersion10 = head.minorVersion == 0
        exchanges[slot].isHeadMethod = head.method == .head
        exchanges[slot].isIdempotent = head.method.isIdempotent
        exchanges[slot].signsIn = head.signsIn
        exchanges[slot].upgrades = head.upgrades
        exchanges[slot].requestFramer = head.framing
        // Servers may put trailers with the head's fields: what rules say there would be said again by the client.
        let isRuled = frontends[Int(exchanges[slot].frontend)].requestChanges.count > 0
        exchanges[slot].requestFramer.trailers = isRuled ? .leftOut : .ofRequest
        exchanges[slot].requestFramer.trailerBytesMax = UInt32(limits.headBytesMax)
        exchanges[slot].awaitsContinue = head.expectsContinue && !head.framing.isDone
        exchanges[slot].patience = freshPatience
        exchanges[slot].prefersHTML = head.prefersHTML
    }

    /// Answers a request whose head is understood in place of a server.
    mutating func answer(
        _ slot: ExchangeSlot, _ answer: LocalAnswer, _ request: IncomingRequest, line: BufferRange = BufferRange(),
        text: AnswerText? = nil
    ) {
        // Only ACME challenges have a text of their own, and no configuration changes their response.
        if text == nil { sampleRequest(slot, request, status: answer.status) }
        counters.ruleResponse(status: answer.status, frontend: exchanges[slot].frontend)
        finishHead(slot, request)
        if answer.status >= 400 { logCause(slot, .proxy, .request) }
        self.answer(slot, answer, keepingAlive: true, line: line, text: text)
    }
}
