// Worker+Sticking: reads a request's sticky cookie, and sets a new one if another server responds.

extension Worker {
    /// Rebuilds the mapping between cookie fingerprints and servers. Runs between events.
    mutating func updateStick(_ backend: BackendSlots) {
        guard backends[backend.slot].stickName.hasBuffer else { return }
        let members = ContiguousArray(backend.servers.lazy.map { StickTable.Member(slot: Int32($0.slot), key: $0.key) })
        backends[backend.slot].stick.update(backends[backend.slot].stickKeys, members)
    }

    /// Records the server that the request's cookie selects. The head is in `from`, and its parsed fields are in
    /// `fields`.
    @inline(__always) mutating func findStick(_ slot: ExchangeSlot, _ from: BufferRange) {
        let backend = Int(exchanges[slot].backend)
        if backends[backend].stickName.hasBuffer {
            exchanges[slot].stick = stickCookie(backend, from) ?? RequestStick()
        }
    }

    /// Decodes the first sticky cookie whose server receives requests. A browser sends two if one was set for a
    /// narrower path.
    private mutating func stickCookie(_ backend: Int, _ from: BufferRange) -> RequestStick? {
        for index in 0..<fields.count where fields[index].name == .cookie {
            let field = fields[index]
            let found = buffers.bytes(from) { bytes -> RequestStick? in
                var cursor = Int(field.valueStart)
                while let pair = Cookies.next(bytes, &cursor, Int(field.valueEnd)) {
                    guard buffers.equals(bytes, pair.name, backends[backend].stickName),
                        let value = StickValue(bytes, pair.value),
                        let meaning = backends[backend].stick.meaning(of: value),
                        dispatcher.serves(meaning.slot, in: backend)
                    else { continue }
                    return RequestStick(nonce: value.nonce, server: meaning.slot, isFresh: meaning.isFresh)
                }
                return nil
            }
            if let found { return found }
        }
        return nil
    }

    /// Decides whether the response sets the sticky cookie, and to which value.
    @inline(__always) mutating func cookieOrder(_ slot: ExchangeSlot, _ head: ResponseHead, in from: BufferRange)
        -> CookieOrder
    {
        let backend = Int(exchanges[slot].backend)
        // Interim responses such as 100 and 103 get no cookie.
        guard backends[backend].stickName.hasBuffer, !head.isInterim || head.status == 101 else { return CookieOrder() }
        // An application that sets a cookie may have begun a new session on the responding server.
        let isInBurst = dispatcher.isInBurst(exchanges[slot].dispatched)
        let keepsCookie = isInBurst && !Rewrite.hasField("set-cookie", fields, buffers, from)
        let server = Int(keepsCookie ? exchanges[slot].stick.server : links[exchanges[slot].link].server)
        var order = CookieOrder(
            name: backends[backend].stickName, isSecure: backends[backend].stickAttributes.isSecure,
            sameSite: backends[backend].stickAttributes.sameSite)
        if Int(exchanges[slot].stick.server) != server || !exchanges[slot].stick.isFresh {
            order.value = backends[backend].stick.value(for: servers[server].key, nonce: cookieNonce())
        }
        return order
    }

    /// A new nonce for each cookie. It does not reveal which worker or node generated it.
    private mutating func cookieNonce() -> UInt64 {
        cookieCount += 1
        return sourceHash.hash(cookieCount, UInt64(index), .max)
    }
}
