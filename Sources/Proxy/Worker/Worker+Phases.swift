// Worker+Phases: the steps from a complete request head to a server, for both HTTP/1.1 and HTTP/2.
//
// `serveRequest` lists the phases in order. Each returns true if the request continues. Otherwise the request has been
// answered (`refuse`, `answer`), or it waits at a rule's checkpoint and restarts later. A phase stores its results in the
// `IncomingRequest`, or in the exchange if they are needed until the request ends. The later steps are:
//
//   requestServer   chooses a server or queues the request; else 502, 503 or 504   Worker+Dispatch, Dispatch/
//   send            takes a pooled connection or opens a new one                   Worker+Servers
//   pump            forwards the rest of the request body                          Worker+Requests
//   serveResponse   rewrites the response's head, and filters its body             Worker+ResponsePhases
//   finishExchange  keeps or closes both connections                               Worker+Exchanges

extension Worker {
    /// Runs the phases for the complete request head at the start of `input`.
    mutating func serveRequest(_ slot: ExchangeSlot, headBytes: Int) {
        let connection = exchanges[slot].connection
        let input = connections[connection].input
        let from = BufferRange(buffer: input.buffer, start: input.start, end: input.start + Int32(headBytes))
        // WHY every phase takes it `inout`: Swift copies a variable of this size for each call that takes it by value.
        var request = IncomingRequest(from: from, peer: connections[connection].peer)
        guard
            // Parse the head, and choose a backend by the frontend's routes.
            readHead(slot, &request),
            // Find the client's address, which a trusted proxy may report.
            findClient(slot, &request),
            // Remove forged identity headers, and note the frontend's response headers, which refusals get too.
            beginRules(slot, &request),
            // Refuse that client if it is banned.
            admitUnbanned(slot, &request),
            // Apply the client's rate limit.
            admitRequest(slot, &request),
            // Answer an ACME challenge.
            answerChallenge(slot, &request),
            // Apply the frontend's rules: their checkpoints, a local response, another backend or another path.
            applyFrontendRules(slot, &request),
            // Find the one backend to which all readings of the path lead, or refuse the request.
            admitRoute(slot, &request),
            // Refuse a body whose length exceeds the backend's limit.
            admitBodyLength(slot, &request),
            // If the backend has a published site, the request ends there (Worker+Files).
            answerFromFiles(slot, &request),
            // Write the head for the server, with the frontend's header changes.
            var head = writeHead(slot, &request),
            // Apply the backend's rules to that head.
            applyBackendRules(slot, &request, &head),
            // Make it the exchange's request.
            adoptRequest(slot, head),
            // Choose an encoding for the response, if the backend or the frontend compresses.
            negotiateEncoding(slot, &request),
            // Append the body bytes that have already arrived, or collect the whole body first (Worker+Bodies).
            beginBody(slot, &request)
        else { return }
        awaitOutcome(slot)
        requestServer(slot)
    }

    // MARK: the frontend

    @inline(__always) private mutating func readHead(_ slot: ExchangeSlot, _ request: inout IncomingRequest) -> Bool {
        let from = request.from
        guard from.count <= limits.headBytesMax else {
            refuse(slot, .headSize)
            return false
        }
        buffers.work(on: from, frontend: exchanges[slot].frontend, client: request.peer)
        let refusal = buffers.bytes(from) { bytes -> Refusal? in
            do throws(Refusal) {
                try request.head.read(bytes, into: &fields, bodyMax: bodyBytesMax)
                return nil
            } catch {
                return error
            }
        }
        if let refusal {
            refuse(slot, refusal)
            return false
        }
        let frontend = Int(exchanges[slot].frontend)
        let routed = frontends[frontend].routeCount == 0 ? nil : route(request.head, frontend, from)
        exchanges[slot].backend = routed ?? frontends[frontend].backend
        request.hasBackend = routed != nil || frontends[frontend].hasDefaultBackend
        return true
    }

    /// The slot of the backend of the first matching route.
    @inline(__always)
    private func route(_ head: RequestHead, _ frontend: Int, _ from: BufferRange) -> Int32? {
        let first = Int(frontends[frontend].firstRoute)
        let rules = first..<first + Int(frontends[frontend].routeCount)
        return buffers.bytes(from) { tables.routes.backend($0, head, of: rules) }
    }

    @inline(__always) private mutating func admitRoute(_ slot: ExchangeSlot, _ request: inout IncomingRequest) -> Bool {
        guard request.hasBackend else { return true }
        if request.head.hasPlainPath, backends[Int(exchanges[slot].backend)].rules.sharedServers == nil { return true }
        do throws(Refusal) {
            exchanges[slot].backend = try backendOfAllReadings(slot, &request)
            return true
        } catch {
            counters.ruleResponse(status: error.status, frontend: exchanges[slot].frontend)
            refuse(slot, error)
            return false
        }
    }

    @inline(never) private func backendOfAllReadings(_ slot: ExchangeSlot, _ request: inout IncomingRequest)
        throws(Refusal) -> Int32
    {
        let frontend = Int(exchanges[slot].frontend)
        let list = frontends[frontend].ruleList
        if frontends[frontend].routeCount == 0, list.attention == .none { return exchanges[slot].backend }
        let asked = request.asked ?? ruleRequest(slot, request)
        let first = Int(frontends[frontend].firstRoute)
        let fallback = frontends[frontend].hasDefaultBackend ? frontends[frontend].backend : nil
        let choice = BackendChoice(
            backend: exchanges[slot].backend, isByRule: request.isRoutedByRule,
            routes: first..<first + Int(frontends[frontend].routeCount),
            attention: tables.rules.attention(of: list, toHostOf: asked, fields, buffers))
        let isRewritten = request.isRewritten(from: asked)
        let destination = tables.routes.destination(
            of: asked, choice, buffers, ruled: { tables.rules.backend(list, for: $0, fields, buffers) },
            routed: { $0 ?? fallback }, traits: { BackendTraits(backends[Int($0)].rules, backends[Int($0)].ruleList) },
            protection: {
                tables.rules.protection(
                    by: backends[Int($0)].ruleList, for: $1, knowsPath: $2 && !isRewritten,
                    knowsHost: !list.changesHost, fields, buffers)
            })
        guard let destination else { throw .pathReadings }
        if destination.needsPlainSpelling { try request.spellPlainly(asked, scratch: scratch, buffers) }
        return destination.backend
    }

    // MARK: the client

    @inline(__always) private mutating func findClient(_ slot: ExchangeSlot, _ request: inout IncomingRequest) -> Bool {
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
        } else if fields.namesClient {
            countUntrustedForwarding(slot)
        }
        nameRequest(slot, &request)
        return true
    }

    /// Lets the status notice a proxy that `trustedProxies` lacks. A PROXY header has named the real client already.
    @inline(never) private func countUntrustedForwarding(_ slot: ExchangeSlot) {
        let connection = exchanges[slot].connection
        let peer = connections[connection].peer
        guard peer.isPrivate, !exchanges[slot].rules.hasWaited else { return }
        let parent = connections[connection].parent
        if connections[parent.isThere ? parent : connection].hasPreface { return }
        counters.add(.untrustedForwarding, of: peer, frontend: Int(exchanges[slot].frontend))
    }

    /// Takes the client's address from a trusted proxy, and records which forwarding headers that proxy wrote itself.
    private mutating func believeProxy(_ slot: ExchangeSlot, _ request: inout IncomingRequest) {
        let frontend = Int(exchanges[slot].frontend)
        exchanges[slot].client = client(of: &request, at: frontend)
        request.policy.rulesTestPeer = frontends[frontend].rules.rulesTestPeer
    }

    /// WHY not mutating: a closure that could change the worker would make the compiler retain `fields`.
    @inline(never) private func client(of request: inout IncomingRequest, at frontend: Int) -> SocketAddress {
        let (head, peer, written) = (request.head, request.peer, frontends[frontend].rules.proxyFields)
        var policy = request.policy
        defer { request.policy = policy }
        return buffers.bytes(request.from) { bytes in
            policy.believe(bytes, head, fields, peer: peer, written: written) { isTrusted($0, by: frontend) }
        }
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
    @inline(__always) private mutating func nameRequest(_ slot: ExchangeSlot, _ request: inout IncomingRequest) {
        let id = request.head.id
        if !id.isEmpty { exchanges[slot].id = buffers.bytes(request.from) { RequestID($0, id) } }
        generateID(slot)
    }

    /// Generates an id for a request that has none, unless its frontend turns that off.
    @inline(__always) mutating func generateID(_ slot: ExchangeSlot) {
        guard exchanges[slot].id.count == 0, frontends[Int(exchanges[slot].frontend)].rules.namesRequests else {
            return
        }
        idCount += 1
        exchanges[slot].id = RequestID(idStart, idHash.hash(idCount))
    }

    // MARK: the head and the body

    @inline(__always) private mutating func admitBodyLength(_ slot: ExchangeSlot, _ request: inout IncomingRequest)
        -> Bool
    {
        guard request.head.framing.kind == .length, request.hasBackend,
            request.head.framing.remaining > backends[Int(exchanges[slot].backend)].bodyBytesMax
        else { return true }
        exchanges[slot].hasBackend = true
        countRefusal(slot, request)
        refuse(slot, .bodySize)
        return false
    }

    mutating func writeHead(_ slot: ExchangeSlot, _ request: inout IncomingRequest) -> HeadWriter? {
        guard request.hasBackend else {
            answer(slot, .error(.notFound, .noRoute), request)
            return nil
        }
        let backend = Int(exchanges[slot].backend)
        var writer = beginHead(slot)
        request.policy.writesID = request.head.id.isEmpty && exchanges[slot].id.count > 0
        (request.host, request.ownCookie) = (backends[backend].host, backends[backend].stickName)
        Rewrite.request(request, fields, buffers, into: &writer)
        writer.reopen()
        endHead(slot, &writer, writesID: request.policy.writesID)
        guard request.hasRules, mayChangeHeaders(slot) else { return writer }
        return changeRequest(slot, &request, &writer) ? writer : nil
    }

    /// Takes a buffer for a request to the exchange's backend, and writes the PROXY header if its servers need one.
    @inline(__always) mutating func beginHead(_ slot: ExchangeSlot) -> HeadWriter {
        var writer = HeadWriter(buffers, buffers.acquire())
        // Connections to such a server carry one request: each begins with the header.
        exchanges[slot].sendsHeader = backends[Int(exchanges[slot].backend)].rules.sendProxy != nil
        if let header = requestHeader(slot) {
            writeHeader(header, of: exchanges[slot].connection, to: &writer)
        }
        exchanges[slot].lineStart = Int32(writer.at)
        return writer
    }

    /// Writes the request ID, the client's certificate and the empty line.
    @inline(__always) mutating func endHead(_ slot: ExchangeSlot, _ writer: inout HeadWriter, writesID: Bool) {
        let connection = exchanges[slot].connection
        if writesID {
            writer.append(buffers, "X-Request-Id: ")
            writer.append(buffers, exchanges[slot].id)
            writer.append(buffers, "\r\n")
        }
        if connections[connection].hasCertificate { writer.append(buffers, tls.certificates[connection.index].fields) }
        writer.append(buffers, "\r\n")
    }

    /// Makes the written head the exchange's request. Returns false if it was refused because the head didn't fit.
    @inline(__always) mutating func adoptRequest(_ slot: ExchangeSlot, _ writer: HeadWriter) -> Bool {
        exchanges[slot].request = writer.written()
        guard writer.overflowed else { return true }
        buffers.release(&exchanges[slot].request)
        refuse(slot, .headSize)
        return false
    }

    private mutating func beginBody(_ slot: ExchangeSlot, _ request: inout IncomingRequest) -> Bool {
        sampleRequest(slot, &request, status: 0)
        identifyResource(slot, &request)
        noteRequestedURL(slot, &request)
        finishHead(slot, &request)
        findKey(slot, &request)
        findStick(slot, request.from)
        if collectsBody(slot, &request) {
            beginCollecting(slot)
            return false
        }
        guard gatherBody(slot) else { return false }
        // RFC 9110, 7.6.2: with Max-Forwards 0, the proxy responds itself. It lists no options and does not echo TRACE.
        guard request.head.maxForwards == 0 else { return true }
        answer(
            slot, request.head.method == .options ? .ok : .error(.notImplemented, .invalidRequest), keepingAlive: true)
        return false
    }

    /// Consumes the parsed head. The bytes after it are the body or the next request.
    mutating func finishHead(_ slot: ExchangeSlot, _ request: inout IncomingRequest) {
        adoptHead(slot, request.head)
        exchanges[slot].hasBackend = request.hasBackend
        logHead(slot, &request)
        connections[exchanges[slot].connection].input.start += Int32(request.from.count)
    }

    /// Copies the head's properties into the exchange, and counts the request as in flight.
    @inline(__always) mutating func adoptHead(_ slot: ExchangeSlot, _ head: RequestHead) {
        if !exchanges[slot].login.isCounted { counters.add(.requests) }
        counters.add(.inFlight)
        counters.add(.inFlight, backend: Int(exchanges[slot].backend))
        dispatcher.countRequest(to: Int(exchanges[slot].backend))
        counters.add(.waiting, frontend: Int(exchanges[slot].frontend))
        exchanges[slot].isBusy = true
        exchanges[slot].isWaiting = true
        // A stream has one request.
        exchanges[slot].keepsAlive = head.keepsAlive && !connections[exchanges[slot].connection].parent.isThere
        exchanges[slot].isVersion10 = head.minorVersion == 0
        exchanges[slot].isHeadMethod = head.method == .head
        exchanges[slot].method = head.method
        exchanges[slot].signsIn = head.signsIn
        exchanges[slot].upgrades = head.upgrades
        exchanges[slot].requestFramer = head.framing
        exchanges[slot].requestFramer.trailers = exchanges[slot].rules.dropsTrailers ? .leftOut : .ofRequest
        exchanges[slot].requestFramer.trailerBytesMax = UInt32(limits.headBytesMax)
        exchanges[slot].awaitsContinue = head.expectsContinue && !head.framing.isDone
        exchanges[slot].minimumRate = initialMinimumRate(slot)
        exchanges[slot].prefersHTML = head.prefersHTML
    }

    /// Sends a local response to a request whose head has been parsed.
    mutating func answer(
        _ slot: ExchangeSlot, _ response: LocalResponse, _ request: IncomingRequest, line: BufferRange = BufferRange(),
        text: AnswerText? = nil, isByRule: Bool = false
    ) {
        var request = request
        // A text that no rule chose is for an ACME challenge, and no configuration changes that response.
        if text == nil || isByRule { sampleRequest(slot, &request, status: response.answer.status) }
        counters.ruleResponse(status: response.answer.status, frontend: exchanges[slot].frontend)
        finishHead(slot, &request)
        if response.cause != nil { countRefusal(slot, request) }
        answer(slot, response, keepingAlive: true, line: line, text: text)
    }
}
