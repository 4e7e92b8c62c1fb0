// Worker+Exchanges: an exchange begins and ends. HTTP/1.1 has one at a time on a connection, so that what ends an exchange before
// its time ends the connection, too.

extension Worker {
    /// Begins an exchange on a connection that has none; its first deadline is the caller's to set.
    mutating func openExchange(_ slot: ConnectionSlot, _ state: ExchangeState) -> ExchangeSlot {
        let backend = frontends[Int(connections[slot].frontend)].backend
        let exchange = exchanges.insert(Exchange(on: slot, connections[slot], backend: backend, state: state))
        connections[slot].exchange = exchange
        connections[slot].state = .serving
        timers.rest(slot.timer)
        return exchange
    }

    /// The response has left completely.
    mutating func finishExchange(_ slot: ExchangeSlot) {
        let connection = exchanges[slot].connection
        let persists = exchanges[slot].keepsAlive && exchanges[slot].requestDone
        let isMidBody = !exchanges[slot].requestFramer.isDone
        endLog(slot)
        releaseLink(slot)
        closeExchange(slot)
        if persists { awaitRequest(connection) } else { closeAfterResponse(connection, isMidBody: isMidBody) }
    }

    /// Ends an exchange whose client must not be told that all is well.
    mutating func abort(_ slot: ExchangeSlot) {
        if exchanges[slot].isBusy { counters.add(.aborted) }
        closeConnection(exchanges[slot].connection)
    }

    /// Cuts a response short so that its client notices: one that ends with the connection needs a reset.
    mutating func cut(_ slot: ExchangeSlot, _ cause: LogCause = .server) {
        let connection = exchanges[slot].connection
        logCause(slot, cause)
        let endsWithConnection = exchanges[slot].responseFramer.kind == .untilClose || exchanges[slot].decodes
        if endsWithConnection { connections[connection].channel.resetOnClose() }
        closeConnection(connection)
    }

    /// Gives back everything that an exchange has, whatever its state. The connection goes on, or is closed next.
    mutating func closeExchange(_ slot: ExchangeSlot) {
        breakLog(slot)
        if exchanges[slot].tunnel.isThere { closeTunnel(slot) }
        if exchanges[slot].state == .queued { abandonQueue(slot) }
        dropLink(slot)
        if exchanges[slot].isBusy { endRequest(slot) }
        buffers.release(&exchanges[slot].request)
        buffers.release(&exchanges[slot].response)
        releasePipe(slot)
        timers.rest(slot.timer)
        connections[exchanges[slot].connection].exchange = .missing
        exchanges.remove(slot)
    }

    /// Counts the head of a final response.
    @inline(__always) mutating func countResponse(_ slot: ExchangeSlot, status: Int) {
        counters.response(status: status, frontend: exchanges[slot].frontend)
        if exchanges[slot].isWaiting { counters.add(.waiting, frontend: Int(exchanges[slot].frontend), -1) }
        exchanges[slot].isWaiting = false
    }

    /// The request that was worked on is over, one way or another.
    @inline(__always) private mutating func endRequest(_ slot: ExchangeSlot) {
        exchanges[slot].isBusy = false
        if exchanges[slot].isWaiting {
            exchanges[slot].isWaiting = false
            counters.add(.waiting, frontend: Int(exchanges[slot].frontend), -1)
            counters.add(.abandoned, frontend: Int(exchanges[slot].frontend))
        }
        counters.add(.inFlight, -1)
        counters.add(.inFlight, backend: Int(exchanges[slot].backend), -1)
    }

    /// Whether this client is to close after its response: the node drains, or its frontend is gone.
    @inline(__always) func isEnding(_ slot: ExchangeSlot) -> Bool {
        isDraining || frontends[Int(exchanges[slot].frontend)].isLeaving
    }
}
