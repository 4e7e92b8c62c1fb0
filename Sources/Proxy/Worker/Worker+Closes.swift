// Worker+Closes: tells a dead server from a request that it drops, after a connection has closed without a response.
//
// The request may be the cause, so at first only unpinned requests avoid the server. Pinned ones would lose their session,
// and leave it on better evidence:
//
//   the server closes                             as does
//   a connection that has carried no request      a published port of Docker, when its application is dead
//   the requests of three addresses in a row      an application that crashes on every request
//
// To get the first kind, new connections to the server stay silent for a moment, until it responds again. If it closes
// one, it has in effect refused the connection, and any request can go to another server.

extension Worker {
    private static var closesMax: Int { 3 }
    /// A close that takes longer isn't awaited, because a healthy server's clients would notice the delay.
    private static var promptCloseMs: UInt64 { 100 }
    /// Added to the silence, for a machine that is busy.
    private static var silenceMarginMs: UInt64 { 10 }

    /// Classifies the close of a connection to which the exchange has sent its request.
    mutating func faultOfClose(_ link: LinkSlot, _ slot: ExchangeSlot) -> ServerFault {
        // An HTTP/2 server sends its SETTINGS before it looks at any request (RFC 9113, 3.4).
        let parent = links[link].parent
        if parent.isThere, links[parent].session?.hasPeerSettings == false { return .notConnected }
        let attemptMs = (nowUs -| exchanges[slot].chosenUs) / 1_000
        return .closed(afterMs: attemptMs -| UInt64(links[link].opening.silenceMs))
    }

    /// - Parameter afterMs: the time from the request to the close.
    mutating func backOff(afterCloseBy server: Int, afterMs: UInt64, _ slot: ExchangeSlot) {
        let backend = Int(servers[server].backend)
        if backend >= 0 { balancing.backOffUnpinned(server, backend: backend, nowMs: nowMs) }
        guard isPinned(slot, to: server) else { return }
        if afterMs <= Self.promptCloseMs {
            balancing.beginSilences(of: UInt8(afterMs * 3 / 2 + Self.silenceMarginMs), for: server, nowMs: nowMs)
        }
        // An IPv6 client may use any address of its /64.
        let client = exchanges[slot].client.high
        let closes = balancing.countClose(by: server, client: client, sentUs: exchanges[slot].chosenUs, nowUs: nowUs)
        if closes >= Self.closesMax { backOff(server) }
    }

    /// Continues with a cleartext connection that the server has just accepted.
    mutating func connectedOrSilent(_ link: LinkSlot) {
        let slot = links[link].exchange
        let server = Int(links[link].server)
        let silenceMs = balancing.silenceMs(for: server, nowMs: nowMs)
        guard silenceMs > 0, !exchanges[slot].isTCP else { return connected(link) }
        links[link].opening.silenceMs = silenceMs
        // No health check will end this server's backoffs, so they must not grow.
        recordConnected(server)
        timers.set(slot.timer, deadlineMs: nowMs + UInt64(silenceMs))
        if links[link].channel.isReadable { endSilence(link) }
    }

    mutating func silentLinkEvent(_ link: LinkSlot, _ readiness: Readiness) {
        links[link].channel.update(readiness)
        if links[link].channel.isReadable { endSilence(link) }
    }

    /// Sends the request, unless the server has closed the connection without a byte.
    mutating func endSilence(_ link: LinkSlot) {
        if System.peek(links[link].channel.descriptor) == .ended { return connectFailed(link, .serverClosed) }
        connected(link)
    }
}
