// Worker+TLS: TLS handshakes with clients. After the handshake, TLS is transparent to the rest of the worker, because
// `Channel` reads and writes cleartext.
//
// A handshake takes up to 1.5 ms. Each turn of the loop therefore has a time budget for handshakes, and the others are
// queued. So a burst of new clients does not delay established ones.

/// A frontend's TLS server context. Each worker has its own, because threads that share a key contend for its lock.
struct FrontendTLS {
    let settings: TLSServerSettings
    let server: TLSServer
}

struct WorkerTLS {
    /// TLS contexts by frontend slot and by backend slot; nil for cleartext.
    var secured: ContiguousArray<FrontendTLS?> = []
    var securedBackends: ContiguousArray<BackendTLS?> = []
    /// By connection slot: what servers are told about the client's certificate.
    var certificates: ContiguousArray<ClientCertificate> = []
    /// Pending ACME http-01 challenges; usually empty.
    var challenges: [HTTPChallenge] = []
    /// Clients whose TLS handshake is queued, and the time spent on handshakes in this turn of the loop.
    var handshakes = FIFO<Token>()
    var handshakeNs: UInt64 = 0
}

extension Worker {
    /// Applies a frontend's TLS settings. Open connections keep their old settings.
    mutating func secure(_ frontend: Int, _ settings: TLSServerSettings?) {
        while tls.secured.count <= frontend { tls.secured.append(nil) }
        frontends[frontend].isSecure = settings != nil
        frontends[frontend].asksForCertificates = settings.map { $0.clientCertificates != .ignored } ?? false
        if tls.secured[frontend]?.settings == settings { return }
        // The settings were validated when the configuration was loaded, so this can only fail for lack of memory. Then
        // clients are refused.
        tls.secured[frontend] = settings.flatMap { settings in
            (try? TLSServer(settings)).map { FrontendTLS(settings: settings, server: $0) }
        }
    }

    /// Begins the TLS handshake of a new client.
    mutating func openTLS(_ slot: ConnectionSlot) {
        let frontend = Int(connections[slot].frontend)
        guard let session = tls.secured[frontend]?.server.open(connections[slot].channel.descriptor) else {
            return closeConnection(slot)
        }
        connections[slot].channel.secure(by: session)
        if !connections[slot].input.isEmpty {
            // These bytes arrived together with the PROXY header.
            let fits = buffers.bytes(connections[slot].input, session.begin)
            guard fits else { return closeConnection(slot) }
        }
        buffers.release(&connections[slot].input)
        connections[slot].isSecure = true
        connections[slot].state = .handshake
        timers.set(slot.timer, deadlineMs: nowMs + UInt64(clientTimeouts(slot).requestMs))
        shakeHands(slot)
    }

    /// Continues a handshake, or queues it if others are waiting or the turn's budget is used up. State: handshake.
    mutating func shakeHands(_ slot: ConnectionSlot) {
        if tls.handshakes.isEmpty, tls.handshakeNs < ProxyLimits.handshakeNsPerTurn { return continueHandshake(slot) }
        guard !connections[slot].isPending else { return }
        connections[slot].isPending = true
        tls.handshakes.append(token(slot))
    }

    /// Continues queued handshakes, oldest first, until the turn's time budget is used up.
    mutating func serveHandshakes() {
        while tls.handshakeNs < ProxyLimits.handshakeNsPerTurn, let token = tls.handshakes.popFirst() {
            let slot = ConnectionSlot(token.slot)
            guard connections.isCurrent(slot, token.generation) else { continue }
            connections[slot].isPending = false
            continueHandshake(slot)
        }
    }

    private mutating func continueHandshake(_ slot: ConnectionSlot) {
        let begunNs = System.bootNanoseconds()
        // Skip the handshake if the client disconnected while it was queued.
        let hasLeft = connections[slot].channel.peerClosed && connections[slot].channel.session?.hasBegun == false
        let outcome = hasLeft ? .failed(.closed) : connections[slot].channel.shakeHands()
        tls.handshakeNs += System.bootNanoseconds() - begunNs
        switch outcome {
        case .pending: awaitClient(slot)
        case .complete:
            if connections[slot].channel.session?.isChallenge == true {
                return closeAfterResponse(slot, isMidBody: false)
            }
            recordHandshake(slot)
            start(slot)
        case .failed(let failure):
            counters.add(.refused)
            counters.add(.failedTLS, frontend: Int(connections[slot].frontend))
            counters.add(failure.metric, frontend: Int(connections[slot].frontend))
            if failure.metric != .failedTLSLeft, failure.metric != .failedTLSForeign {
                counters.add(.rejected, of: connections[slot].peer, frontend: Int(connections[slot].frontend))
            }
            notice(slot, failure)
            recordFailedHandshake(slot, failure)
            // Use a lingering close, so that the client can read the TLS alert.
            connections[slot].channel.forgetTLS()
            if failure == .notTLS, !connections[slot].isTCP { askForHTTPS(slot) }
            closeAfterResponse(slot, isMidBody: false)
        }
    }

    /// Tells a user who has left out `https://` what is wrong. The request is not parsed, so no rule or error page
    /// applies. The socket of a new connection has room for the whole response.
    private mutating func askForHTTPS(_ slot: ConnectionSlot) {
        var response = HeadWriter(buffers, scratch)
        response.append(buffers, "HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain\r\nContent-Length: 60\r\n")
        response.append(
            buffers, "Connection: close\r\n\r\nThis port expects HTTPS. Write https:// before the address.\n")
        _ = buffers.send(&connections[slot].channel, response.written(), count: response.at)
    }

    private mutating func recordHandshake(_ slot: ConnectionSlot) {
        guard let session = connections[slot].channel.session else { return }
        let metric: FrontendMetric =
            switch (session.version, session.isResumed) {
            case (.v12, false): .newTLS12
            case (.v12, true): .resumedTLS12
            case (.v13, false): .newTLS13
            case (.v13, true): .resumedTLS13
            }
        counters.add(metric, frontend: Int(connections[slot].frontend))
        counters.add(.served, of: connections[slot].peer, frontend: Int(connections[slot].frontend))
        guard frontends[Int(connections[slot].frontend)].asksForCertificates, let peer = session.peer else { return }
        let includesDER = tls.secured[Int(connections[slot].frontend)]?.settings.forwardsCertificate == true
        var certificate = ClientCertificate(peer, includesDER: includesDER)
        if tables.rules.writesCertificates { certificate.encode(peer, chain: session.peerChain) }
        keepCertificate(slot, certificate)
        connections[slot].hasCertificate = true
    }

    mutating func keepCertificate(_ slot: ConnectionSlot, _ certificate: ClientCertificate) {
        while tls.certificates.count <= slot.index { tls.certificates.append(ClientCertificate()) }
        tls.certificates[slot.index] = certificate
    }
}
