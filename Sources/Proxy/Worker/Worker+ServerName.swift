// Worker+ServerName: routes connections of TCP frontends by their TLS server name (SNI). With TLS passthrough the
// worker sends no reply: it inspects the ClientHello and then forwards it like any other bytes.

extension Worker {
    /// Sends a connection to the backend that the frontend's routes select.
    mutating func routeStream(_ slot: ConnectionSlot) {
        // If TLS terminates here, the name is already known.
        if let session = connections[slot].channel.session {
            return openStream(
                slot, backend: backend(forHost: Array((session.serverName ?? "").lowercased().utf8), slot))
        }
        connections[slot].state = .hello
        let timeoutMs = min(clientTimeouts(slot).requestMs, ProxyLimits.helloMs)
        timers.set(slot.timer, deadlineMs: nowMs + UInt64(timeoutMs))
        readHello(slot)
    }

    /// Reads until the ClientHello has given the server name. State: hello.
    mutating func readHello(_ slot: ConnectionSlot) {
        while true {
            let input = connections[slot].input
            if !input.isEmpty {
                switch buffers.bytes(input, ClientHello.parse) {
                case .name(let name): return openStream(slot, backend: backend(forHost: name, slot), serverName: name)
                case .needMore(let count):
                    guard count <= buffers.size(input.buffer) - Int(input.start) else { return openStream(slot) }
                }
            }
            guard connections[slot].channel.isReadable else { return awaitClient(slot) }
            if !connections[slot].input.hasBuffer { takeFirstBuffer(slot) }
            switch receive(slot) {
            case .moved, .wouldBlock: continue
            case .ended, .failed: return closeConnection(slot)
            }
        }
    }

    private func backend(forHost name: [UInt8], _ slot: ConnectionSlot) -> Int32? {
        let frontend = Int(connections[slot].frontend)
        let first = Int(frontends[frontend].firstRoute)
        return tables.routes.backend(forHost: name.span, of: first..<first + Int(frontends[frontend].routeCount))
    }

    /// Gives a client's first bytes a buffer, with room before them for the PROXY header that the server may get.
    mutating func takeFirstBuffer(_ slot: ConnectionSlot) {
        connections[slot].input.buffer = buffers.take()
        connections[slot].input.start = Int32(ProxyHeader.writtenBytesMax)
        connections[slot].input.end = connections[slot].input.start
    }
}
