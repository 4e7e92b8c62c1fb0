// Worker+TLS: clients that come over TLS. Their handshake comes before everything else that they say, but for that nothing of a
// connection knows of it: `Channel` moves clear text.
//
// A handshake takes up to a millisecond and a half. So a turn of the loop has time for few, the others queue, and clients that are served
// already don't wait behind many that arrive.

/// A frontend's side of TLS. Each worker has one of its own, since threads that share a key wait for each other.
struct FrontendTLS {
    let settings: TLSServerSettings
    let server: TLSServer
}

extension Worker {
    /// Takes over what a frontend's settings say of TLS. Connections that are open keep what they have.
    mutating func secure(_ frontend: Int, _ settings: TLSServerSettings?) {
        while secured.count <= frontend { secured.append(nil) }
        frontends[frontend].isSecure = settings != nil
        frontends[frontend].asksForCertificates = settings.map { $0.clientCertificates != .ignored } ?? false
        if secured[frontend]?.settings == settings { return }
        // It was made once when the file was read, so only memory can be missing. Then clients are refused.
        secured[frontend] = settings.flatMap { settings in
            (try? TLSServer(settings)).map { FrontendTLS(settings: settings, server: $0) }
        }
    }

    /// Begins the handshake of a client that has sent nothing of its own yet.
    mutating func openTLS(_ slot: ConnectionSlot) {
        let frontend = Int(connections[slot].frontend)
        guard let session = secured[frontend]?.server.open(connections[slot].channel.descriptor) else {
            return closeConnection(slot)
        }
        connections[slot].channel.secure(by: session)
        if !connections[slot].input.isEmpty {
            // What came with a PROXY header.
            let isTaken = buffers.bytes(connections[slot].input, session.begin)
            guard isTaken else { return closeConnection(slot) }
        }
        buffers.release(&connections[slot].input)
        connections[slot].isSecure = true
        connections[slot].state = .handshake
        timers.set(slot.timer, deadlineMs: nowMs + UInt64(clientTimeouts(slot).requestMs))
        shakeHands(slot)
    }

    /// Goes on with a handshake, behind those that wait already. State handshake.
    mutating func shakeHands(_ slot: ConnectionSlot) {
        if handshakes.isEmpty, handshakeNs < ProxyLimits.handshakeNsPerTurn { return goOnShaking(slot) }
        guard !connections[slot].isPending else { return }
        connections[slot].isPending = true
        handshakes.append(token(slot))
    }

    /// The longest waiting first, while there is time for them in this turn.
    mutating func serveHandshakes() {
        while handshakeNs < ProxyLimits.handshakeNsPerTurn, let token = handshakes.popFirst() {
            let slot = ConnectionSlot(token.slot)
            guard connections.isCurrent(slot, token.generation) else { continue }
            connections[slot].isPending = false
            goOnShaking(slot)
        }
    }

    private mutating func goOnShaking(_ slot: ConnectionSlot) {
        let begunNs = System.bootNanoseconds()
        // Whoever has left while he waited costs nothing more.
        let hasLeft = connections[slot].channel.peerClosed && connections[slot].channel.session?.hasBegun == false
        let outcome = hasLeft ? .failed(.closed) : connections[slot].channel.shakeHands()
        handshakeNs += System.bootNanoseconds() - begunNs
        switch outcome {
        case .pending: awaitClient(slot)
        case .complete:
            if connections[slot].channel.session?.isChallenge == true {
                return closeAfterResponse(slot, isMidBody: false)
            }
            noteHandshake(slot)
            connections[slot].channel.session?.takeRecords()
            start(slot)
        case .failed(let failure):
            counters.add(.refused)
            counters.add(.failedTLS, frontend: Int(connections[slot].frontend))
            counters.add(failure.figure, frontend: Int(connections[slot].frontend))
            notice(slot, failure)
            // The client was told why, and is to read it: what it sends is thrown away for a while, as after a last answer.
            connections[slot].channel.forgetTLS()
            closeAfterResponse(slot, isMidBody: false)
        }
    }

    private mutating func noteHandshake(_ slot: ConnectionSlot) {
        guard let session = connections[slot].channel.session else { return }
        let figure: FrontendMetric =
            switch (session.version, session.isResumed) {
            case (.v12, false): .newTLS12
            case (.v12, true): .resumedTLS12
            case (.v13, false): .newTLS13
            case (.v13, true): .resumedTLS13
            }
        counters.add(figure, frontend: Int(connections[slot].frontend))
        guard frontends[Int(connections[slot].frontend)].asksForCertificates, let peer = session.peer else { return }
        keepCertificate(slot, peer.fields)
        connections[slot].hasCertificate = true
    }

    mutating func keepCertificate(_ slot: ConnectionSlot, _ fields: ContiguousArray<UInt8>) {
        while certificates.count <= slot.index { certificates.append([]) }
        certificates[slot.index] = fields
    }
}

extension TLSPeer {
    /// What servers are told. Clients' own fields of these names are removed (`FieldTable`).
    fileprivate var fields: ContiguousArray<UInt8> {
        // A subject is escaped already (RFC 4514); nothing that ends a line may ever get here.
        let subject = subject.utf8.map { 0x20...0x7e ~= $0 ? $0 : UInt8(ascii: "?") }
        return ContiguousArray("X-Client-Cert-Subject: ".utf8) + subject
            + "\r\nX-Client-Cert-Fingerprint: \(fingerprint)\r\n".utf8
    }
}
