// Worker+Schemes: reports a backend whose servers want HTTPS, or redirect HTTPS clients in a loop (`SchemeMistake`).
//
// Both mistakes break a whole site. So a report needs several such responses with no successful one between them, and
// a single broken URL or a scanner stays unreported while the site serves its visitors. The response is not changed.

extension Worker {
    /// Response phase: counts the responses that show a mistake since the backend's last successful one.
    @inline(__always) mutating func watchScheme(_ slot: ExchangeSlot, _ response: IncomingResponse) {
        let status = response.head.status
        let backend = Int(exchanges[slot].backend)
        if status < 300 || status == 304 {
            concurrency.forgetSchemeMistakes(backend: backend)
        } else if status <= 400, !backends[backend].isSecure {
            countSchemeMistake(slot, status: status, head: response.from)
        }
    }

    @inline(never) private mutating func countSchemeMistake(_ slot: ExchangeSlot, status: Int, head: BufferRange) {
        let mistake: SchemeMistake = status == 400 ? .plainToTLS : .redirectLoop
        guard mistake == .plainToTLS ? asksForTLS(slot, head) : redirectsToItself(slot, head) else { return }
        let backend = Int(exchanges[slot].backend)
        guard concurrency.addSchemeMistake(backend: backend) >= mistake.responsesMin else { return }
        notice(slot, .scheme(mistake), server: Int(links[exchanges[slot].link].server))
    }

    /// Looks only at the part of the body that has arrived with the head.
    private func asksForTLS(_ slot: ExchangeSlot, _ head: BufferRange) -> Bool {
        let body = BufferRange(buffer: head.buffer, start: head.end, end: exchanges[slot].response.end)
        return buffers.bytes(body) { SchemeMistake.asksForTLS($0) }
    }

    private func redirectsToItself(_ slot: ExchangeSlot, _ head: BufferRange) -> Bool {
        // A form redirects to its own page after a POST, and a long poll may do so after its wait.
        let isPrompt = nowMs &- exchanges[slot].waitingSinceMs < WaitLimits.promptMs
        let request = requestKept(slot)
        guard exchanges[slot].method.isGetOrHead, isPrompt, connections[exchanges[slot].connection].isSecure,
            request.hasBuffer
        else { return false }
        return buffers.bytes(head) { response in
            buffers.bytes(request) { SchemeMistake.redirectsToItself(response, fields, request: $0) }
        }
    }
}
