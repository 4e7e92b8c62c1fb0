// Worker+ClientEOF: what an HTTP/1.1 client's EOF means for its request. The client has either left, or only closed its
// sending side and still reads. Triad can't tell which, so the server decides, as it would without a proxy.
//
//   the request                                          the EOF
//   is queued, or unanswered with `abortOnClose`         aborts it
//   came together with the EOF, as from `nc -N`          isn't passed on
//   is at a server with `maxConnections`                 isn't passed on
//   is a GET or HEAD, or its response has begun          is passed on as a half-close; an HTTP/2 server gets a reset
//   is any other                                         isn't passed on, so that no write stops halfway
//
// nginx and Node.js close at the EOF while the application works on, so `maxConnections` would no longer bound its work.
// If the server gives up after an EOF, that is no fault, and the request isn't retried.

/// What has become of the EOF of an exchange's client.
enum ClientEOF: UInt8 {
    case none, withheld, passedOn
}

extension Worker {
    /// Acts on the client's EOF, at each event from then on. Returns false if the exchange has ended.
    mutating func handleClientEOF(_ slot: ExchangeSlot) -> Bool {
        // The protocol on a TCP connection may half-close at any time.
        if exchanges[slot].isTCP { return true }
        let link = exchanges[slot].link
        let passesOn = exchanges[slot].clientEOF == .none && shouldPassOnEOF(slot)
        // The stream to an HTTP/2 server has already ended with the request.
        if isAbandoned(slot) || passesOn && links[link].parent.isThere {
            abort(slot, .clientClosed)
            return false
        }
        noteClientEOF(slot)
        if passesOn { links[link].channel.endSending() }
        if exchanges[slot].clientEOF == .none { exchanges[slot].clientEOF = passesOn ? .passedOn : .withheld }
        return true
    }

    /// Ends an exchange whose server has given up after the client's EOF.
    mutating func endAfterEOF(_ slot: ExchangeSlot) {
        // A client that still reads must not take a part of the response for the whole.
        connections[exchanges[slot].connection].channel.resetOnClose()
        abort(slot, .clientClosed)
    }

    private mutating func isAbandoned(_ slot: ExchangeSlot) -> Bool {
        switch exchanges[slot].state {
        case .queued: return true
        case .connecting, .exchanging:
            return exchanges[slot].link.isThere && !exchanges[slot].responseStarted
                && backends[Int(exchanges[slot].backend)].rules.abortsOnClose
        case .head, .collecting, .tunnel: return false
        }
    }

    private func shouldPassOnEOF(_ slot: ExchangeSlot) -> Bool {
        let isServerAtWork =
            exchanges[slot].state == .exchanging && exchanges[slot].link.isThere && exchanges[slot].requestDone
            && !exchanges[slot].responseDone
        guard isServerAtWork, !servers[Int(links[exchanges[slot].link].server)].isLimited else { return false }
        // A question to a login service is a GET, whatever the client has sent.
        let isRead = exchanges[slot].method.isGetOrHead && !exchanges[slot].login.isPending
        return (isRead || exchanges[slot].responseStarted) && !hasJustArrived(slot)
    }
}
