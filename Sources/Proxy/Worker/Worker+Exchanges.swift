// Worker+Exchanges: opens and closes exchanges. An HTTP/1.1 connection has one exchange at a time, so ending an
// exchange early also closes the connection.

extension Worker {
    /// Opens an exchange on a connection that has none. The caller sets its first deadline.
    @inline(__always) mutating func openExchange(_ slot: ConnectionSlot, _ state: ExchangeState) -> ExchangeSlot {
        let connection = connections[slot]
        let backend = frontends[Int(connection.frontend)].backend
        let exchange = exchanges.insert(making: { Exchange(on: slot, connection, backend: backend, state: state) })
        connections[slot].exchange = exchange
        connections[slot].state = .serving
        timers.rest(slot.timer)
        return exchange
    }

    /// Ends an exchange whose response has been sent completely.
    @inline(__always) mutating func finishExchange(_ slot: ExchangeSlot) {
        let connection = exchanges[slot].connection
        let persists = exchanges[slot].keepsAlive && exchanges[slot].requestDone
        let isMidBody = !exchanges[slot].requestFramer.isDone || exchanges[slot].login.withholdsBody
        // A request that ends during forward authentication hasn't consumed its head.
        connections[connection].input.start += exchanges[slot].login.headBytes
        releaseLink(slot)
        closeExchange(slot)
        if persists { awaitRequest(connection) } else { closeAfterResponse(connection, isMidBody: isMidBody) }
    }

    /// Aborts an exchange by closing the client connection without completing a response.
    mutating func abort(_ slot: ExchangeSlot, _ cause: ErrorCause) {
        if exchanges[slot].isBusy { counters.add(.aborted) }
        closeConnection(exchanges[slot].connection, cause)
    }

    /// Truncates a response so that the client can detect it. A response that is delimited by EOF needs a reset.
    mutating func cut(_ slot: ExchangeSlot, _ cause: ErrorCause) {
        let connection = exchanges[slot].connection
        settle(slot, as: .failed)
        let endsWithConnection =
            exchanges[slot].responseFramer.kind == .untilClose || exchanges[slot].filter == .dechunk
        if endsWithConnection { connections[connection].channel.resetOnClose() }
        closeConnection(connection, cause)
    }

    /// Releases all resources of an exchange, in any state. The caller reuses or closes the connection.
    mutating func closeExchange(_ slot: ExchangeSlot) {
        endLog(slot)
        settleAtEnd(slot)
        if exchanges[slot].tunnel.isThere { closeTunnel(slot) }
        let hadServer = exchanges[slot].link.isThere
        if hadServer { dropLink(slot) }
        if exchanges[slot].dispatched.isThere { dispatcher.close(exchanges[slot].dispatched, hadServer: hadServer) }
        if exchanges[slot].isBusy { endRequest(slot) }
        buffers.release(&exchanges[slot].request)
        buffers.release(&exchanges[slot].response)
        if exchanges[slot].filter == .compress { endCompression(slot) }
        if let body = exchanges[slot].source.stored { endStored(slot, body) }
        if exchanges[slot].rules.isActive { exchanges[slot].rules.release(buffers) }
        releasePipe(slot)
        releaseBodyPipe(slot)
        timers.rest(slot.timer)
        connections[exchanges[slot].connection].exchange = .missing
        exchanges.remove(slot)
    }

    /// Counts the head of a final response.
    @inline(__always) mutating func countResponse(_ slot: ExchangeSlot, status: Int) {
        counters.response(status: status, frontend: exchanges[slot].frontend)
        endWaiting(slot)
    }

    @inline(__always) mutating func endWaiting(_ slot: ExchangeSlot) {
        if exchanges[slot].isWaiting { counters.add(.waiting, frontend: Int(exchanges[slot].frontend), -1) }
        exchanges[slot].isWaiting = false
    }

    /// Removes the request from the in-flight metrics, however it ended.
    @inline(__always) mutating func endRequest(_ slot: ExchangeSlot) {
        exchanges[slot].isBusy = false
        if exchanges[slot].isWaiting {
            exchanges[slot].isWaiting = false
            counters.add(.waiting, frontend: Int(exchanges[slot].frontend), -1)
            counters.add(.abandoned, frontend: Int(exchanges[slot].frontend))
        }
        counters.add(.inFlight, -1)
        counters.add(.inFlight, backend: Int(exchanges[slot].backend), -1)
    }

    /// Whether the connection must close after this response, because the node is draining or the frontend was removed.
    @inline(__always) func isEnding(_ slot: ExchangeSlot) -> Bool {
        isDraining || frontends[Int(exchanges[slot].frontend)].isLeaving
    }
}
