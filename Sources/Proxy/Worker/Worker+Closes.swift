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

    /// The time since the exchange sent its request on this link.
    mutating func msSinceRequest(_ link: LinkSlot, _ slot: ExchangeSlot) -> UInt64 {
        (nowUs -| exchanges[slot].chosenUs) / 1_000 -| UInt64(links[carrier(of: link)].opening.silenceMs)
    }

    /// - Parameter afterMs: the time from the request to the close.
    mutating func backOff(afterCloseBy server: Int, afterMs: UInt64, _ slot: ExchangeSlot) {
        let backend = Int(servers[server].backend)
        if backend >= 0 { balancing.backOffUnpinned(server, backend: backend, nowMs: nowMs) }
        // A write that waits for a restart must not lose its last attempt to a port whose application isn't listening yet.
        let awaitsRestart = exchanges[slot].attempts.hasRepeatedWrite && exchanges[slot].attempts.awaitsServer
        guard awaitsRestart || isPinned(slot, to: server) else { return }
        if afterMs <= Self.promptCloseMs {
            balancing.beginSilences(of: UInt8(afterMs * 3 / 2 + Self.silenceMarginMs), for: server, nowMs: nowMs)
        }
        // An IPv6 client may use any address of its /64.
        let client = exchanges[slot].client.high
        let closes = balancing.countClose(by: server, client: client, sentUs: exchanges[slot].chosenUs, nowUs: nowUs)
        if closes >= Self.closesMax { backOff(server) }
    }

    // MARK: silent connections

    /// The link that has the socket: for an HTTP/2 stream, its parent.
    mutating func carrier(of link: LinkSlot) -> LinkSlot { links[link].parent.isThere ? links[link].parent : link }

    /// Continues with a connection that is ready for its first request. It may be an HTTP/2 parent.
    mutating func beginSilenceOrSend(_ link: LinkSlot) {
        let server = Int(links[link].server)
        let silenceMs = balancing.silenceMs(for: server, nowMs: nowMs)
        guard silenceMs > 0 else { return beginSending(link) }
        let stream = links[link].session?.anyStream.map { LinkSlot(Token(raw: $0.owner).slot) }
        let slot = links[stream ?? link].exchange
        guard slot.isThere, !exchanges[slot].isTCP else { return beginSending(link) }
        links[link].opening.silenceMs = silenceMs
        // No health check will end this server's backoffs, so they must not grow.
        recordConnected(server)
        timers.set(slot.timer, deadlineMs: nowMs + UInt64(silenceMs))
        silentLinkEvent(link, [])
    }

    mutating func silentLinkEvent(_ link: LinkSlot, _ readiness: Readiness) {
        links[link].channel.update(readiness)
        // With TLS, bytes may be session tickets, which a terminator sends for a dead application too.
        let hasSpoken = links[link].channel.isClear && links[link].channel.isReadable
        if hasSpoken || links[link].channel.peerClosed { endSilence(link) }
    }

    /// Sends the requests, unless the server has closed the connection without a byte.
    mutating func endSilence(_ link: LinkSlot) {
        let channel = links[link].channel
        let hasEnded = channel.isClear ? System.peek(channel.descriptor) == .ended : channel.peerClosed
        guard hasEnded else { return beginSending(link) }
        if links[link].session == nil { connectFailed(link, .serverClosed) } else { parentFailed(link) }
    }

    @inline(__always) private mutating func beginSending(_ link: LinkSlot) {
        if links[link].session == nil { connected(link) } else { parentConnected(link) }
    }
}
