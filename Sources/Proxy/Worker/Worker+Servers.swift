// Worker+Servers: chooses a server for a request, and connects or takes a pooled connection. Worker+Failures continues
// if the attempt fails.

import CLinux
import Glibc

extension Worker {
    // MARK: choosing

    /// Sends the exchange's request to a server of its backend, or responds itself when there is none.
    mutating func findServer(_ slot: ExchangeSlot) {
        let backend = Int(exchanges[slot].backend)
        // New requests don't overtake queued ones. Retries do, and so do clients with a bound link.
        if backends[backend].isLimited, exchanges[slot].attempts.tried.isEmpty,
            concurrency.isAwaited(.backend(backend)),
            ownServer(slot) == nil
        {
            return enqueue(slot, for: limitedStickyServer(slot))
        }
        switch choose(slot) {
        case .server(let server):
            if backends[backend].stickName.hasBuffer { adaptive.ratings.noteRoom(of: server, nowMs: nowMs) }
            send(slot, to: server)
        case .mustWait: enqueue(slot)
        case .awaits(let server): enqueue(slot, for: server)
        case .none: giveUp(slot)
        }
    }

    enum Choice {
        /// If the server has a connection limit, the exchange now counts against it.
        case server(Int)
        /// The request waits in the backend's queue: every server is full or down, a descriptor is lacking, the backend
        /// pauses before it reconnects, or its servers haven't been checked yet.
        case mustWait
        /// The request can't use every server, and waits for this full one.
        case awaits(Int)
        case none
    }

    @inline(__always) mutating func choose(_ slot: ExchangeSlot) -> Choice {
        let backend = Int(exchanges[slot].backend)
        if let server = ownServer(slot) {
            acquirePermitOverLimit(slot, server)
            return .server(server)
        }
        // A request to an HTTP/2 server needs no descriptor of its own.
        if lacksDescriptor, !canEvict, !backends[backend].rules.speaksHTTP2, !closeIdleClient() { return .mustWait }
        let limits = backends[backend].isLimited ? permits(for: slot) : nil
        if limits != nil, nowMs < backends[backend].reconnectAtMs { return .mustWait }
        if backends[backend].failsOpen, let choice = choiceWithoutLastResort(slot, backend) { return choice }
        exchanges[slot].stick.isInBurst = false
        if let limits, let choice = choiceByCookie(slot, backend, limits) { return choice }
        while true {
            if let chosen = askBalancer(slot, backend, limits: limits) {
                // Another worker may have filled the server in the meantime.
                if acquirePermit(slot, chosen) { return .server(chosen) }
            } else if backends[backend].balancer.isFull {
                let tried = exchanges[slot].attempts.tried
                guard !tried.isEmpty, mayAwaitOneServer(slot) else { return .mustWait }
                let closed = Balancer.Closed(tried: tried, avoids: true, concurrency: limits)
                return backends[backend].balancer.firstFull(closed).map { .awaits($0) } ?? .mustWait
            } else if backends[backend].isSingle, backends[backend].balancer.candidates.isEmpty {
                return .mustWait
            } else {
                let policy = retryPolicy(backend)
                switch exchanges[slot].attempts.nextRound(policy, nowMs: nowMs) {
                case .again: continue
                case .later: return .mustWait
                case .over: return lastChoice(slot, backend)
                }
            }
        }
    }

    /// For a request that has found no server, and gets no further round. Any backup that is left must be full.
    private mutating func lastChoice(_ slot: ExchangeSlot, _ backend: Int) -> Choice {
        let tried = exchanges[slot].attempts.tried
        guard let backup = backends[backend].balancer.firstReserve(after: tried) else {
            return (isStarting || backends[backend].awaitsChecks) && tried.isEmpty ? .mustWait : .none
        }
        return mayAwaitOneServer(slot) ? .awaits(backup) : .mustWait
    }

    /// For a backend that fails open; nil if the request may try a server that fails its health check.
    @inline(__always) private mutating func choiceWithoutLastResort(_ slot: ExchangeSlot, _ backend: Int) -> Choice? {
        if triesLastResort(slot) { return nil }
        guard backends[backend].rules.serverWaitMs > 0 else { return isStarting ? .mustWait : Choice.none }
        let policy = retryPolicy(backend)
        let triesAgain = exchanges[slot].attempts.nextRound(policy, nowMs: nowMs) == .again
        return triesAgain && triesLastResort(slot) ? nil : .mustWait
    }

    /// For a request whose cookie names a server with a limit; nil if it has none, or can't wait for that server.
    @inline(__always)
    private mutating func choiceByCookie(_ slot: ExchangeSlot, _ backend: Int, _ limits: ConcurrencyLimits) -> Choice? {
        guard let own = limitedStickyServer(slot) else { return nil }
        if limits.hasRoom(server: own), acquirePermit(slot, own) { return .server(own) }
        exchanges[slot].stick.isInBurst = nowMs < burstEndMs(of: own, in: backend)
        guard mayAwaitOneServer(slot) else { return nil }
        guard mayTakeSpareRoom(slot, insteadOf: own), let other = askBalancer(slot, backend, limits: concurrency),
            acquirePermit(slot, other)
        else { return .awaits(own) }
        return .server(other)
    }

    @inline(__always)
    private mutating func askBalancer(_ slot: ExchangeSlot, _ backend: Int, limits: ConcurrencyLimits?) -> Int? {
        let mayIntervene = backends[backend].isAdaptive && adaptive.mayIntervene(backend, nowMs: nowMs)
        if mayIntervene || backends[backend].failsOpen { return chooseAdaptively(slot, limits: limits) }
        return backends[backend].balancer.choose(
            nowMs: nowMs, tried: exchanges[slot].attempts.tried, key: exchanges[slot].key,
            preferred: backends[backend].stickName.hasBuffer ? exchanges[slot].stick.server : -1, concurrency: limits,
            shunned: backends[backend].newPercent == 0 ? nil : shunnedCohort(slot))
    }

    /// Sends the exchange's request to a server.
    mutating func send(_ slot: ExchangeSlot, to server: Int) {
        if !exchanges[slot].isTCP, !exchanges[slot].sendsHeader,
            let link = acquireBoundLink(slot, server) ?? acquireIdleLink(server, for: slot)
        {
            attach(slot, link, server)
            exchanges[slot].state = .exchanging
            return pump(slot)
        }
        if !connect(slot, server) { proceed(slot, after: .notConnected(hasTimedOut: false), on: server) }
    }

    // MARK: connecting

    /// Starts a connection for the exchange; false when that failed at once.
    mutating func connect(_ slot: ExchangeSlot, _ server: Int) -> Bool {
        if !exchanges[slot].isTCP, backends[Int(exchanges[slot].backend)].rules.speaksHTTP2 {
            return connectStream(slot, server)
        }
        if lacksDescriptor || links.isFull { makeRoomForLink(slot) }
        do throws(SystemError) {
            let link = try openCountedLink(to: server)
            links[link].hasHeader = exchanges[slot].sendsHeader
            links[link].isBound = backends[Int(exchanges[slot].backend)].rules.isBound
            counters.add(.connections, slot: server)
            attach(slot, link, server)
            exchanges[slot].state = .connecting
            timers.set(
                slot.timer, deadlineMs: nowMs + UInt64(backends[Int(exchanges[slot].backend)].timeouts.connectMs))
            let token = Token(kind: TokenKind.server, slot: link.index, generation: links.generation(link))
            try reactor.register(links[link].channel.descriptor, token)
            return true
        } catch {
            connectFailedAtOnce(slot, server, error)
            return false
        }
    }

    private mutating func openCountedLink(to server: Int) throws(SystemError) -> LinkSlot {
        countConnection(to: server)
        do throws(SystemError) {
            let link = addLink(Channel(try connecting(servers[server].address)), to: server)
            links[link].isCounted = true
            return link
        } catch {
            concurrency.addConnections(-1, server: server)
            throw error
        }
    }

    /// - Parameter channel: a socket on which a connect has started.
    mutating func addLink(_ channel: Channel, to server: Int) -> LinkSlot {
        var link = ServerLink(channel, server: server, epoch: servers[server].epoch)
        if let key = serverNames[server].relayKey { link.opening.relay = RelayHandshake(key) }
        return links.insert(link)
    }

    /// Handles a connection attempt that failed immediately.
    mutating func connectFailedAtOnce(_ slot: ExchangeSlot, _ server: Int, _ error: SystemError) {
        let isLocal = Probe.isShortage(error.code)
        recordFailedAttempt(slot, on: server, isLocal ? .outOfResources : .connectFailed)
        if isLocal { notice(slot, .shortage(error.code), server: server) }
        dropLink(slot)
        releasePermit(slot)
        blame(server, for: isLocal ? .localShortage : .notConnected, slot)
    }

    /// Returns a socket on which a connect has started. If descriptors or ports have run out, evicts an idle link and
    /// tries once more.
    mutating func connecting(_ address: SocketAddress) throws(SystemError) -> Int32 {
        do throws(SystemError) {
            return try Self.connecting(address)
        } catch {
            guard error.code == EMFILE || error.code == ENFILE || error.code == EADDRNOTAVAIL, evictIdle() else {
                throw error
            }
            return try Self.connecting(address)
        }
    }

    private static func connecting(_ address: SocketAddress) throws(SystemError) -> Int32 {
        let descriptor = try System.socket(address.family, SOCK_STREAM.rawValue)
        do throws(SystemError) {
            try System.setOption(descriptor, Int32(IPPROTO_TCP), TCP_NODELAY, 1)
            let code = System.connect(descriptor, address)
            if code != 0 { throw SystemError(call: "connect", code: code) }
            return descriptor
        } catch {
            System.close(descriptor)
            throw error
        }
    }

    /// Handles a readiness event on a link that is still connecting.
    mutating func connectionEvent(_ link: LinkSlot, _ readiness: Readiness) {
        if links[link].opening.isSilent { return silentLinkEvent(link, readiness) }
        if !links[link].channel.isClear { return shakeHands(link) }
        guard let isAccepted = isAccepted(link, readiness) else { return }
        guard isAccepted else { return connectFailed(link, .connectFailed) }
        if backends[Int(exchanges[links[link].exchange].backend)].isSecure { return openTLS(link) }
        beginSilenceOrSend(link)
    }

    /// Whether the server accepted a connection; nil while that isn't known.
    mutating func isAccepted(_ link: LinkSlot, _ readiness: Readiness) -> Bool? {
        guard !readiness.isDisjoint(with: [.writable, .failed, .hungUp]) else { return nil }
        guard links[link].channel.pendingError == 0 else { return false }
        links[link].channel.update(readiness)
        links[link].channel.isWritable = true
        guard var handshake = links[link].opening.relay else { return true }
        let progress = handshake.advance(on: &links[link].channel)
        links[link].opening.relay = handshake
        return progress == .pending ? nil : progress == .passed
    }

    /// Starts forwarding once the connection, including any TLS handshake, is established.
    mutating func connected(_ link: LinkSlot) {
        let slot = links[link].exchange
        links[link].isConnected = true
        recordConnected(Int(links[link].server))
        logConnected(slot)
        if exchanges[slot].isTCP {
            endWait(slot, link, hasFailed: false)
            rateConnection(slot, Int(links[link].server))
            return openTunnel(slot)
        }
        exchanges[slot].state = .exchanging
        pump(slot)
    }

    // MARK: links

    /// Gives the exchange a link.
    mutating func attach(_ slot: ExchangeSlot, _ link: LinkSlot, _ server: Int) {
        exchanges[slot].link = link
        exchanges[slot].chosenUs = nowUs
        links[link].exchange = slot
        if exchanges[slot].signsIn { links[link].isBound = true }
        exchanges[slot].hasResponseHead = false
        exchanges[slot].responseDone = false
        exchanges[slot].responseScan = HeadScan()
        exchanges[slot].responseFramer = .empty
        exchanges[slot].piped = PipedBytes()
        exchanges[slot].linkIsReusable = false
        exchanges[slot].filter = .none
        beginWatch(slot, server)
        if servers[server].isLastResort { adaptive.ratings.noteLastResortRequest(server, nowMs: nowMs) }
        logServer(slot, server)
        counters.add(.sessions, slot: server)
        counters.add(.requests, slot: server)
        counters.add(attempts: .waiting, slot: server)
        links[link].isWaiting = true
    }

    /// Ends the exchange's use of its link. The caller releases the permit once the link is pooled or closed.
    @inline(__always) private mutating func detach(_ slot: ExchangeSlot, _ link: LinkSlot) {
        let server = Int(links[link].server)
        if links[link].isWaiting { counters.add(attempts: .unanswered, slot: server) }
        endWait(slot, link, hasFailed: true)
        endWatch(slot, server)
        exchanges[slot].link = .missing
        links[link].exchange = .missing
        counters.add(.sessions, slot: server, -1)
    }

    /// Closes the exchange's link, if it has one.
    mutating func dropLink(_ slot: ExchangeSlot) {
        let link = exchanges[slot].link
        guard link.isThere else { return }
        detach(slot, link)
        closeLink(link)
        releasePermit(slot)
    }

    /// Puts the exchange's link into its server's pool, or closes it when it can't carry another request.
    mutating func releaseLink(_ slot: ExchangeSlot) {
        let connection = exchanges[slot].connection
        let link = exchanges[slot].link
        guard link.isThere else { return }
        detach(slot, link)
        defer { releasePermit(slot) }
        if links[link].parent.isThere { return closeLink(link) }
        let server = Int(links[link].server)
        // If the last receive filled its buffer exactly, more bytes may be waiting. Check the socket.
        if links[link].channel.isReadable, exchanges[slot].linkIsReusable, links[link].channel.isQuiet {
            links[link].channel.isReadable = false
        }
        let isGood =
            exchanges[slot].linkIsReusable && exchanges[slot].requestDone && !links[link].channel.peerClosed
            && !links[link].channel.isReadable && !links[link].hasHeader
        guard isGood, servers[server].isUsable, servers[server].epoch == links[link].epoch else {
            return closeLink(link)
        }
        if links[link].isBound { keepOwn(connection, link) } else { pool(link, server) }
    }

    /// - Precondition: not in a pool, not in use.
    mutating func closeLink(_ link: LinkSlot) {
        if links[link].parent.isThere { return closeStreamLink(link) }
        if links[link].session != nil { closeParent(link) }
        counters.add(.connections, slot: Int(links[link].server), -1)
        links[link].channel.close()
        uncount(link)
        links.remove(link)
    }
}
