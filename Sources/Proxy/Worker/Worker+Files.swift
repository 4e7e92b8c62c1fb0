// Worker+Files: the last request phases of a backend with a published site: find the file, apply the guards of its other
// paths (Worker+FileGuards), and write the response's head. Worker+StoredBodies sends the body.
//
// The request's head stays unconsumed until the guards have been passed, because the request may wait at one and start
// again. A head for the backend is written only if rules may examine or change it.

/// A request for a file after all rules have been applied to it. The paths are in their usual reading.
struct SiteRequest {
    /// The head that selects the encoding and the range.
    var head: BufferRange
    /// The head that the backend's rules have seen; no buffer if the backend has no rules.
    var seen = BufferRange()
    /// `head` is not the client's own, so `sentFields` describes it.
    var isRewritten = false
    /// The path that the client has sent, the one after the frontend's rules, and the one to look up. They begin their
    /// buffers, and are the same range unless a rule has changed the path.
    var clientPath = BufferRange()
    var backendPath = BufferRange()
    var path = BufferRange()

    mutating func release(_ pool: borrowing BufferPool) {
        if path.buffer != backendPath.buffer { pool.release(&path) }
        if backendPath.buffer != clientPath.buffer { pool.release(&backendPath) }
        pool.release(&clientPath)
        pool.release(&seen)
        if isRewritten { pool.release(&head) }
    }
}

extension Worker {
    /// Request phase: responds if the backend has files. Returns true if it has servers.
    @inline(__always) mutating func answerFromFiles(_ slot: ExchangeSlot, _ request: inout IncomingRequest) -> Bool {
        guard backends[Int(exchanges[slot].backend)].servesFiles, request.hasBackend else { return true }
        serveFiles(slot, &request)
        return false
    }

    @inline(never) private mutating func serveFiles(_ slot: ExchangeSlot, _ request: inout IncomingRequest) {
        var asked = SiteRequest(head: request.from)
        defer { asked.release(buffers) }
        guard readPaths(&request, &asked) else { return refuse(slot, .targetLength) }
        let hasRules = !backends[Int(exchanges[slot].backend)].ruleList.isEmpty
        if hasRules || request.hasRules && mayChangeHeaders(slot) {
            guard applyRemainingRules(slot, &request, &asked) else { return }
        }
        guard request.head.method.isGetOrHead else {
            return answerForSite(slot, .methodNotAllowed, &request, line: "Allow: GET, HEAD\r\n")
        }
        let site = files.sites[Int(exchanges[slot].backend)]
        guard site.index != nil else { return failSite(slot, .notPublished, &request) }
        guard let found = site.file(at: asked.path, files.prefixes, buffers) else {
            return serveMissing(slot, site, &request, &asked)
        }
        // `/docs` with `stripPath: "/docs"` finds the site's first page, whose relative links need the slash too.
        let isReplaced = request.isPathReplaced || exchanges[slot].rules.isPathReplaced
        if found.path.count > asked.path.count, !isReplaced, lacksSlash(asked) {
            return redirectToFolder(slot, &request, asked)
        }
        serve(slot, found, of: site, &request, asked)
    }

    // MARK: the request

    /// Returns false if a path doesn't fit into a buffer.
    @inline(__always) private mutating func readPaths(_ request: inout IncomingRequest, _ asked: inout SiteRequest)
        -> Bool
    {
        guard readPath(request.from.part(request.sentPath), into: &asked.clientPath) else { return false }
        asked.backendPath = asked.clientPath
        defer { asked.path = asked.backendPath }
        if request.pathStart.isEmpty, request.head.path == request.sentPath { return true }
        return readPath(prefix: request.pathStart, request.from.part(request.head.path), into: &asked.backendPath)
    }

    /// Gives `path` a new buffer, even if this fails. It leaves room for a slash and `index.html`.
    @inline(__always) private mutating func readPath(
        prefix: BufferRange = BufferRange(), _ target: BufferRange, into path: inout BufferRange
    ) -> Bool {
        path = BufferRange(buffer: buffers.acquire())
        guard let read = FilePath.read(prefix: prefix, target, into: path.buffer, buffers) else { return false }
        path = read
        return read.count + 11 <= buffers.smallBytes
    }

    /// Applies the frontend's header changes and the backend's rules, as for a server.
    @inline(never) private mutating func applyRemainingRules(
        _ slot: ExchangeSlot, _ request: inout IncomingRequest, _ asked: inout SiteRequest
    ) -> Bool {
        guard var head = writeHead(slot, &request) else { return false }
        let start = Int(exchanges[slot].lineStart)
        if !backends[Int(exchanges[slot].backend)].ruleList.isEmpty {
            var seen = HeadWriter(buffers, buffers.acquire())
            seen.append(buffers, head.written(from: start))
            asked.seen = seen.written()
        }
        guard applyBackendRules(slot, &request, &head) else { return false }
        asked.head = head.written(from: start)
        asked.isRewritten = true
        let original = request.asked ?? ruleRequest(slot, request)
        switch head.overflowed ? .failure(.headSize) : original.asSent(asked.head, &sentFields, buffers) {
        case .failure(let refusal):
            refuse(slot, refusal)
            return false
        case .success(let sent):
            guard readPath(sent.head.part(sent.target), into: &asked.path) else {
                refuse(slot, .targetLength)
                return false
            }
            let isSame = buffers.bytes(asked.path) { buffers.equals($0, 0..<$0.count, asked.backendPath) }
            guard isSame else { return true }
            buffers.release(asked.path.buffer)
            asked.path = asked.backendPath
            return true
        }
    }

    @inline(__always) private func lacksSlash(_ asked: SiteRequest) -> Bool {
        !FilePath.endsWithSlash(asked.clientPath, buffers)
    }

    /// Answers a path at which the site has no file: with a folder's page, the fallback, or 404.
    @inline(never) private mutating func serveMissing(
        _ slot: ExchangeSlot, _ site: ServedSite, _ request: inout IncomingRequest, _ asked: inout SiteRequest
    ) {
        var folder = HeadWriter(buffers, continuing: asked.path)
        folder.append(buffers, "/")
        if !FilePath.endsWithSlash(asked.path, buffers),
            let found = site.file(at: folder.written(), files.prefixes, buffers)
        {
            if lacksSlash(asked) { return redirectToFolder(slot, &request, asked) }
            // A rule has removed the client's slash, so a redirect would loop.
            if asked.backendPath.buffer == asked.path.buffer { asked.backendPath = folder.written() }
            asked.path = folder.written()
            return serve(slot, found, of: site, &request, asked)
        }
        let buffer = buffers.acquire()
        defer { buffers.release(buffer) }
        if site.hasFallback, namesHTML(asked),
            let found = site.substitute(.fallback, in: buffer, files.prefixes, buffers)
        {
            return serve(slot, found, of: site, &request, asked)
        }
        if let found = site.substitute(.notFoundPage, in: buffer, files.prefixes, buffers) {
            return serve(slot, found, of: site, &request, asked)
        }
        answerNotFound(slot, site, &request)
    }

    private func namesHTML(_ asked: SiteRequest) -> Bool {
        buffers.bytes(asked.head) {
            asked.isRewritten ? FileRequest.namesHTML($0, sentFields) : FileRequest.namesHTML($0, fields)
        }
    }

    /// WHY not mutating: a closure that could change the worker would make the compiler retain `fields`.
    @inline(__always) private func response(
        with found: FoundFile, in index: SiteIndex, to asked: SiteRequest, isGet: Bool
    ) -> FileResponse {
        buffers.bytes(asked.head) { bytes in
            asked.isRewritten
                ? FileResponse(found, in: index, bytes, sentFields, isGet: isGet)
                : FileResponse(found, in: index, bytes, fields, isGet: isGet)
        }
    }

    // MARK: a file's response

    private mutating func serve(
        _ slot: ExchangeSlot, _ found: FoundFile, of site: ServedSite, _ request: inout IncomingRequest,
        _ asked: SiteRequest
    ) {
        guard let index = site.index else { return }
        var response = response(with: found, in: index, to: asked, isGet: request.head.method == .get)
        if hasGuards(slot, for: found) {
            switch applyGuards(slot, to: found, &request, asked) {
            case .passed(let isCovered): response.isPrivate = isCovered
            case .ended: return
            case .withheld: return answerNotFound(slot, site, &request)
            }
        }
        if response.content.isDamaged { return failSite(slot, .fileUnreadable, &request) }
        beginSiteResponse(slot, &request)
        var head = beginLocalResponse(slot, keepingAlive: true)
        response.writeHead(in: index, hasFallback: site.hasFallback, buffers, into: &head)
        endLocalHead(slot, &head)
        if exchanges[slot].rules.isActive { guard changeFileResponse(slot, &head) else { return } }
        exchanges[slot].response = head.written()
        exchanges[slot].hasResponseHead = true
        let body = exchanges[slot].isHeadMethod ? 0..<0 : response.body
        guard !body.isEmpty, let file = response.content.file else {
            exchanges[slot].ready = Int32(head.at)
            exchanges[slot].responseDone = true
            countFileResponse(slot, status: response.status)
            return pumpResponse(slot)
        }
        sendStored(
            slot,
            StoredBody(
                origin: .file(file), offset: response.content.offset + body.lowerBound, remaining: body.count,
                uncountedStatus: Int16(response.status)))
    }

    /// Consumes the request's head, and counts it as a request to the backend.
    /// - Parameter sampledStatus: as in `sampleRequest`.
    @inline(__always) private mutating func beginSiteResponse(
        _ slot: ExchangeSlot, _ request: inout IncomingRequest, sampledStatus: Int = 0
    ) {
        sampleRequest(slot, &request, status: sampledStatus)
        finishHead(slot, &request)
        awaitOutcome(slot)
    }

    /// Counts and logs the head of a file's response, which no error can replace any more.
    @inline(__always) mutating func countFileResponse(_ slot: ExchangeSlot, status: Int) {
        countByClient(slot, status: status)
        noteServerResponse(slot, status: status)
        countResponse(slot, status: status)
        logResponse(slot, status: status)
        if exchanges[slot].rules.isActive { exchanges[slot].rules.release(buffers) }
    }

    // MARK: responses without a file

    /// The target is the usual reading of the client's path. That begins with one slash, so it can't name another host.
    @inline(never) private mutating func redirectToFolder(
        _ slot: ExchangeSlot, _ request: inout IncomingRequest, _ asked: SiteRequest
    ) {
        var line = HeadWriter(buffers, buffers.acquire())
        defer { buffers.release(line.buffer) }
        line.append(buffers, "Cache-Control: no-cache\r\nLocation: ")
        buffers.bytes(asked.clientPath) { URLPart.path.write($0, buffers, into: &line) }
        line.append(buffers, "/")
        let target = request.from.part(request.sentPath)
        if let query = buffers.bytes(target, { Bytes.find(UInt8(ascii: "?"), $0, 0..<$0.count) }) {
            line.append(buffers, target, query..<target.count)
        }
        line.append(buffers, "\r\n")
        guard !line.overflowed, line.at <= buffers.smallBytes / 2 else { return refuse(slot, .targetLength) }
        answerForSite(slot, .movedPermanently, &request, line: line.written())
    }

    private mutating func answerNotFound(_ slot: ExchangeSlot, _ site: ServedSite, _ request: inout IncomingRequest) {
        answerForSite(slot, .notFound, &request, line: site.hasFallback ? "Vary: Accept\r\n" : "")
    }

    private mutating func answerForSite(
        _ slot: ExchangeSlot, _ local: LocalAnswer, _ request: inout IncomingRequest, line text: StaticString
    ) {
        var line = HeadWriter(buffers, buffers.acquire())
        defer { buffers.release(line.buffer) }
        line.append(buffers, text)
        answerForSite(slot, local, &request, line: line.written())
    }

    /// Sends a local response that counts like a server's, not as a refusal.
    @inline(never) private mutating func answerForSite(
        _ slot: ExchangeSlot, _ local: LocalAnswer, _ request: inout IncomingRequest, line: BufferRange
    ) {
        // A dry run knows the methods, but not the files.
        beginSiteResponse(slot, &request, sampledStatus: local == .methodNotAllowed ? local.status : 0)
        countByClient(slot, status: local.status)
        noteServerResponse(slot, status: local.status)
        settle(slot, as: .served)
        answer(slot, .ofSite(local), keepingAlive: true, line: line)
    }

    @inline(never) private mutating func failSite(
        _ slot: ExchangeSlot, _ cause: ErrorCause, _ request: inout IncomingRequest
    ) {
        beginSiteResponse(slot, &request)
        answer(slot, .error(.noServer, cause), keepingAlive: true)
    }

    // MARK: sites

    mutating func install(sites: [String: PublishedSite]) {
        files.replace(sites, buffers)
        reserveFileDescriptors()
    }

    /// Takes this worker's share of the open files from its descriptors for connections.
    mutating func reserveFileDescriptors() {
        let (shared, own) = files.descriptors
        let workers = max(wakes.count, 1)
        limits = DescriptorBudget.reserving((shared + workers - 1) / workers + own, of: files.configuredLimits)
        dispatcher.limits = limits
    }
}
