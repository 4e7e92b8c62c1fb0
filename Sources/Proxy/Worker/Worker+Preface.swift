// Worker+Preface: reads PROXY protocol headers from clients, and writes them to servers.
//
// A frontend's `acceptProxy` lists the networks that must send the header. Until the header has been read, the client's
// address is unknown. A malformed or late header closes the connection. From other addresses no header is expected: an
// HTTP frontend treats it as a malformed request, and a TCP frontend as data.

extension Worker {
    mutating func sendsHeader(_ peer: SocketAddress, to frontend: Int) -> Bool {
        let first = Int(frontends[frontend].firstNetwork + frontends[frontend].networkCount)
        for index in first..<first + Int(frontends[frontend].proxyCount) where tables.networks[index].contains(peer) {
            return true
        }
        return false
    }

    /// Reads the PROXY header with which the connection must begin. State: preface.
    mutating func readPreface(_ slot: ConnectionSlot) {
        while true {
            if !connections[slot].input.isEmpty, parsePreface(slot) { return }
            guard connections[slot].channel.isReadable else {
                if connections[slot].input.isEmpty { buffers.release(&connections[slot].input) }
                return awaitClient(slot)
            }
            if !connections[slot].input.hasBuffer { acquireFirstBuffer(slot) }
            switch receive(slot) {
            case .moved, .wouldBlock: continue
            case .ended, .failed: return refusePreface(slot)
            }
        }
    }

    /// Parses the header in `input`. Returns false if more bytes are needed.
    private mutating func parsePreface(_ slot: ConnectionSlot) -> Bool {
        switch buffers.bytes(connections[slot].input, ProxyHeader.parse) {
        // The longest header fits into the smallest buffer.
        case .needMore: return false
        case .malformed: refusePreface(slot)
        case .complete(let header):
            connections[slot].input.start += Int32(header.count)
            connections[slot].isSecure = header.isSecure
            if let addresses = header.addresses {
                connections[slot].trustsSender = isTrusted(connections[slot].peer, by: Int(connections[slot].frontend))
                connections[slot].peer = addresses.source
                keepDestination(slot, addresses.destination)
                connections[slot].hasDestination = true
            }
            // Limits per source apply to the client that the header names, not to the proxy that sent it.
            let (frontend, peer) = (Int(connections[slot].frontend), connections[slot].peer)
            var counted: SourceCounts.Connection?
            let isAdmitted = admitConnection(frontend, peer, &counted)
            connections[slot].counted = counted
            guard isAdmitted else {
                closeConnection(slot)
                return true
            }
            start(slot)
        }
        return true
    }

    mutating func keepDestination(_ slot: ConnectionSlot, _ address: SocketAddress) {
        while destinations.count <= slot.index { destinations.append(address) }
        destinations[slot.index] = address
    }

    /// Closes a connection whose header is malformed, late or missing. No response is sent, because the peer's protocol
    /// is unknown.
    mutating func refusePreface(_ slot: ConnectionSlot) {
        counters.add(.refused)
        closeConnection(slot)
    }

    /// The connection's source and destination addresses, as the client sees them.
    func addresses(of slot: ConnectionSlot) -> ProxyHeader.Addresses {
        let peer = connections[slot].peer
        let destination =
            connections[slot].hasDestination
            ? destinations[slot.index] : connections[slot].channel.localAddress ?? peer
        return ProxyHeader.Addresses(source: peer, destination: destination)
    }

    /// Writes the PROXY header that describes a client to its server.
    func writeHeader(_ version: ProxyVersion, of slot: ConnectionSlot, to writer: inout HeadWriter) {
        let start = writer.at
        ProxyHeader.append(version, addresses(of: slot), buffers, to: &writer)
        guard version == .v2WithTLS else { return }
        ProxyHeader.appendTLS(
            isSecure: connections[slot].isSecure, connections[slot].channel.session,
            commonName: connections[slot].hasCertificate ? tls.certificates[slot.index].commonName : nil, buffers,
            to: &writer, from: start)
    }

    /// Inserts the PROXY header for the server before the client's bytes in `input`.
    mutating func prependHeader(_ slot: ExchangeSlot, _ version: ProxyVersion) {
        let connection = exchanges[slot].connection
        var writer = HeadWriter(buffers, scratch)
        writeHeader(version, of: connection, to: &writer)
        // Only a TLS session makes the header longer than the room before the first bytes, and none of its data has
        // been read yet.
        if connections[connection].input.isEmpty {
            if !connections[connection].input.hasBuffer { acquireFirstBuffer(connection) }
            connections[connection].input.start = Int32(writer.at)
            connections[connection].input.end = Int32(writer.at)
        }
        connections[connection].input.start -= Int32(writer.at)
        precondition(connections[connection].input.start >= 0)
        buffers.copy(
            scratch, 0, to: connections[connection].input.buffer, Int(connections[connection].input.start),
            count: writer.at)
    }
}
