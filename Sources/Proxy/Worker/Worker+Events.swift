// Worker+Events: handles the inputs of the event loop: descriptor readiness, deadlines and mail.

import CLinux

extension Worker {
    mutating func dispatch(_ token: Token, _ readiness: Readiness) {
        clinux_leave_request()
        switch token.kind {
        case TokenKind.client:
            let slot = ConnectionSlot(token.slot)
            if connections.isCurrent(slot, token.generation) { clientEvent(slot, readiness) }
        case TokenKind.server:
            let link = LinkSlot(token.slot)
            if links.isCurrent(link, token.generation) { serverEvent(link, readiness) }
        case TokenKind.listener:
            _ = acceptClients(token.slot)
        default:
            readMail()
        }
    }

    private mutating func clientEvent(_ slot: ConnectionSlot, _ readiness: Readiness) {
        connections[slot].channel.update(readiness)
        if connections[slot].exchange.isThere { return clientEvent(connections[slot].exchange, readiness) }
        // A client that rejects our certificate sends an alert and disconnects at once. The alert must still be read.
        if readiness.contains(.failed), connections[slot].state != .handshake { return closeConnection(slot) }
        resumeConnection(slot)
    }

    /// The connection of an exchange's client became ready.
    private mutating func clientEvent(_ slot: ExchangeSlot, _ readiness: Readiness) {
        if readiness.contains(.failed) {
            guard exchanges[slot].tunnel.isThere else { return abort(slot, .clientClosed) }
            tunnels[exchanges[slot].tunnel].clientBroke = true
        }
        let connection = exchanges[slot].connection
        if readiness.contains(.hungUp), exchanges[slot].state == .queued { return abort(slot, .clientClosed) }
        // The protocol on a TCP connection may half-close at any time.
        if connections[connection].channel.peerClosed, !exchanges[slot].isTCP {
            if isAbandoned(slot) { return abort(slot, .clientClosed) }
            noteClientEOF(slot)
        }
        switch exchanges[slot].state {
        case .head: readRequest(connection)
        case .collecting: if !exchanges[slot].awaitsBodyMemory { collect(slot) }
        case .queued, .connecting: break
        case .exchanging: pump(slot)
        case .tunnel: pumpTunnel(slot)
        }
    }

    /// Whether an HTTP client's EOF ends its exchange. The client may still want the response, so a forwarded request
    /// continues unless the backend has `abortsOnClose`.
    private mutating func isAbandoned(_ slot: ExchangeSlot) -> Bool {
        switch exchanges[slot].state {
        case .queued: return true
        case .connecting, .exchanging:
            return exchanges[slot].link.isThere && !exchanges[slot].responseStarted
                && backends[Int(exchanges[slot].backend)].rules.abortsOnClose
        case .head, .collecting, .tunnel: return false
        }
    }

    private mutating func serverEvent(_ link: LinkSlot, _ readiness: Readiness) {
        let exchange = links[link].exchange
        guard exchange.isThere else {
            if links[link].session != nil { return parentEvent(link, readiness) }
            return links[link].owner.isThere ? checkOwn(link, readiness) : checkIdle(link, readiness)
        }
        if !links[link].isConnected { return connectionEvent(link, readiness) }
        links[link].channel.update(readiness)
        guard exchanges[exchange].state == .tunnel else { return pump(exchange) }
        if readiness.contains(.failed) { tunnels[exchanges[exchange].tunnel].serverBroke = true }
        pumpTunnel(exchange)
    }

    // MARK: turns

    /// Gives the connection another turn in the next round.
    mutating func serveLater(_ slot: ConnectionSlot) {
        guard !connections[slot].isPending else { return }
        connections[slot].isPending = true
        pending.append(token(slot).raw)
    }

    mutating func serveLater(_ slot: ExchangeSlot) {
        guard !exchanges[slot].isPending else { return }
        exchanges[slot].isPending = true
        let token = Token(kind: TokenKind.exchange, slot: slot.index, generation: exchanges.generation(slot))
        pending.append(token.raw)
    }

    /// Serves the connections whose next request has already arrived, and the exchanges with more of a long response to
    /// move. Each gets one turn per round, so neither endless pipelining nor a fast download can starve other clients
    /// or deepen the stack.
    mutating func servePending() {
        let count = pending.count
        for index in 0..<count {
            let token = Token(raw: pending[index])
            if token.kind == TokenKind.client {
                let slot = ConnectionSlot(token.slot)
                guard connections.isCurrent(slot, token.generation) else { continue }
                connections[slot].isPending = false
                resumeConnection(slot)
            } else if token.kind == TokenKind.server {
                if links.isCurrent(LinkSlot(token.slot), token.generation) { serveParent(LinkSlot(token.slot)) }
            } else {
                let slot = ExchangeSlot(token.slot)
                guard exchanges.isCurrent(slot, token.generation) else { continue }
                exchanges[slot].isPending = false
                switch exchanges[slot].state {
                case .exchanging: pump(slot)
                case .tunnel: pumpTunnel(slot)
                case .head, .collecting, .queued, .connecting: break
                }
            }
        }
        pending.removeFirst(count)
    }

    private mutating func resumeConnection(_ slot: ConnectionSlot) {
        switch connections[slot].state {
        case .preface: readPreface(slot)
        case .hello: readHello(slot)
        case .handshake: shakeHands(slot)
        case .idle: readRequest(slot)
        case .serving: if exchanges[connections[slot].exchange].state == .head { readRequest(slot) }
        case .sharing: serveSession(slot)
        case .lingering: linger(slot)
        }
    }

    // MARK: deadlines

    /// How long the reactor may wait. Each deadline that `expireTimers` or `turn` acts on must be listed here too, or an
    /// idle worker would miss it.
    mutating func waitMs() -> Int32 {
        if gatherUntilUs > 0 || !pending.isEmpty || !tls.handshakes.isEmpty || dispatcher.hasDueQueues
            || accepting.mustResume
        {
            return 0
        }
        var wait = timers.waitMs(nowMs: nowMs) ?? 60_000
        if accepting.listenersPaused { wait = min(wait, Int(ProxyLimits.acceptPauseMs)) }
        if dispatcher.hasQueuedRequests || accepting.pausedFrontends > 0 { wait = min(wait, limits.queueTickMs) }
        if !idleLinks.isEmpty || idleParents > 0 { wait = min(wait, 1_000) }
        if !unwatched.isEmpty { wait = min(wait, Int(ProxyLimits.unwatchedMs)) }
        if young.dueMs != .max { wait = min(wait, Int(young.dueMs -| nowMs)) }
        if dispatcher.healthReviewMs != .max { wait = min(wait, Int(dispatcher.healthReviewMs -| nowMs)) }
        if accepting.nextLeaveMs != .max {
            wait = min(wait, Int(accepting.nextLeaveMs - min(accepting.nextLeaveMs, nowMs)))
        }
        if selection.leaseEndMs != .max {
            wait = min(wait, Int(selection.leaseEndMs - min(selection.leaseEndMs, nowMs)))
        }
        return Int32(min(wait, 60_000))
    }

    /// Acts on the deadlines that `waitMs` lists.
    mutating func expireTimers() {
        while let timer = timers.next(nowMs: seen.ms) {
            switch TimerOwner(timer) {
            case .connection(let slot): expired(slot)
            case .exchange(let slot): expired(slot)
            }
        }
        if !unwatched.isEmpty { watchLongLived() }
        if nowMs >= young.dueMs { reportLastingConnections() }
        if accepting.listenersPaused, nowMs >= accepting.resumeAcceptMs, !isFull { resumeAccepting() }
        if dispatcher.hasQueuedRequests || accepting.pausedFrontends > 0, tickQueues(), accepting.pausedFrontends > 0 {
            resumeFrontends()
        }
        if nowMs >= dispatcher.healthReviewMs { reviewHealth(isRepeat: true) }
        forgetLostLinks()
        if !idleLinks.isEmpty || idleParents > 0, nowMs >= purgeMs { purgeIdle() }
        if nowMs >= accepting.nextLeaveMs { endLeaving() }
    }

    /// Handles a connection's timeout: see the table in Connection.swift.
    private mutating func expired(_ slot: ConnectionSlot) {
        switch connections[slot].state {
        case .preface: refusePreface(slot)
        case .hello: helloTimedOut(slot)
        case .sharing: if !isDelivering(slot) { endSession(slot) }
        default: closeConnection(slot)
        }
    }

    /// Handles an exchange's timeout: see the table in Exchange.swift.
    private mutating func expired(_ slot: ExchangeSlot) {
        switch exchanges[slot].state {
        case .tunnel:
            endSilentTunnel(slot)
        case .head:
            counters.add(.refused)
            counters.add(.slowHeads)
            answer(slot, .error(.requestTimeout, .requestTimeout), keepingAlive: false)
        case .collecting:
            collectionTimedOut(slot)
        case .queued:
            queueTimedOut(exchanges[slot].dispatched)
        case .connecting:
            let link = carrier(of: exchanges[slot].link)
            if links[link].opening.isSilent { return endSilence(link) }
            retireParent(of: exchanges[slot].link)
            connectFailed(exchanges[slot].link, .connectTimeout)
        case .exchanging:
            if exchanges[slot].link.isThere, let step = dispatcher.review(exchanges[slot].dispatched, progress(slot)) {
                return carryOut(step, for: slot)
            }
            if awaitsDisk(slot) {
                failStored(slot)
                return
            }
            if !exchanges[slot].waitsForClient { return serverTimedOut(slot) }
            if extendTimeoutIfReading(slot) { return }
            reportClientTimeout(slot)
            let mayAnswer =
                !exchanges[slot].responseStarted && exchanges[slot].ready == 0 && exchanges[slot].link.isThere
            guard mayAnswer else { return abort(slot, .clientTimeout) }
            dropLink(slot)
            counters.add(.refused)
            answer(slot, .error(.requestTimeout, .clientTimeout), keepingAlive: false)
        }
    }

    private mutating func serverTimedOut(_ slot: ExchangeSlot) {
        let step = dispatcher.leaveDownServer(exchanges[slot].dispatched, progress(slot))
        if let step { return carryOut(step, for: slot) }
        // A quiet stream ends this way after its client has left, which is no fault of the server.
        if exchanges[slot].responseStarted, hasClientLeft(slot) {
            connections[exchanges[slot].connection].channel.resetOnClose()
            return abort(slot, .clientClosed)
        }
        let link = exchanges[slot].link
        let server = Int(links[link].server)
        notice(slot, .timeout(.server), server: server)
        retireParent(of: link)
        blame(server, for: .interrupted, exchanges[slot].dispatched)
        guard !exchanges[slot].responseStarted else {
            counters.add(.errors)
            return cut(slot, .serverTimeout)
        }
        dropLink(slot)
        answer(slot, .error(.gatewayTimeout, .serverTimeout), keepingAlive: true)
    }

    // MARK: mail

    /// Some steps depend on their order. Settings define the slots that the servers refer to, and changes amend the
    /// table of servers. A first session lease precedes that table, and the lease's number is confirmed only after the
    /// servers that it excludes are known. Health is applied to the final table.
    mutating func readMail() {
        // Another worker that frees capacity under a connection limit wakes this worker without posting mail.
        defer {
            dispatcher.scheduleQueues()
            if accepting.pausedFrontends > 0 { accepting.mustResume = true }
        }
        guard let mail = mailbox.drain() else { return }
        if mail.stop { isStopping = true }
        let begins = mail.draining && !isDraining
        isDraining = mail.draining
        if dispatcher.isStarting != mail.isStarting {
            dispatcher.isStarting = mail.isStarting
            findSharedServers()
        }
        young.areReported = mail.reportsConnections
        tls.challenges = mail.challenges
        if begins { leaveSessions() }
        installFirst(mail.sessionLease)
        for entry in mail.leaving { installLeaving(entry) }
        if let settings = mail.settings { install(settings) }
        if let sites = mail.sites { install(sites: sites) }
        if mail.refreshesLists { rebuildTables() }
        if let bans = mail.bans { install(bans: bans) }
        if let servers = mail.servers { install(servers) }
        if !mail.changes.isEmpty { install(mail.changes) }
        idleLinks.setTableVersion(mail.tableVersion)
        for server in mail.closedServers where server < servers.count { selection.excludedServers.append(server) }
        install(mail.sessionLease)
        if mail.servers != nil || mail.changes.contains(where: { dispatcher.changesHealth($0.entry) }) { applyHealth() }
        if !mail.passwords.isEmpty { applyPasswordResults(mail.passwords) }
        if !mail.loadedBlocks.isEmpty { resumeStored(after: mail.loadedBlocks) }
        if mail.closeIdle { closeIdleClients() }
        if mail.endsStreams { endStreams() }
        if mail.wantsSample { sampleOpenConnections() }
        if mail.wantsWaiting { reportWaiting() }
        if !mail.abandoned.isEmpty { abandonClients(of: mail.abandoned) }
    }

    /// Closes idle clients. A request that has arrived unnoticed is served first.
    /// - Parameter frontend: close only the clients of the frontend in this slot.
    mutating func closeIdleClients(of frontend: Int? = nil) {
        for slot in connections.slots where connections.isOccupied(slot) {
            if let frontend, Int(connections[slot].frontend) != frontend { continue }
            let state = connections[slot].state
            if state == .sharing { leaveSession(slot) }
            guard state == .idle || state == .preface else { continue }
            let generation = connections.generation(slot)
            connections[slot].channel.isReadable = true
            resumeConnection(slot)
            if connections.isCurrent(slot, generation), connections[slot].state == state { closeConnection(slot) }
        }
    }

    private mutating func endStreams() {
        for slot in exchanges.slots where exchanges.isOccupied(slot) {
            let mayBeEndless =
                exchanges[slot].hasResponseHead && !exchanges[slot].responseDone
                && exchanges[slot].responseFramer.kind != .length
            let isTunnel = exchanges[slot].isTCP || exchanges[slot].state == .tunnel
            guard mayBeEndless || isTunnel else { continue }
            connections[exchanges[slot].connection].channel.resetOnClose()
            closeConnection(exchanges[slot].connection, .nodeStopped)
        }
    }

    private mutating func abandonClients(of addresses: [SocketAddress]) {
        for slot in connections.slots where connections.isOccupied(slot) {
            guard let local = connections[slot].channel.localAddress,
                addresses.contains(where: local.hasSameHost)
            else { continue }
            // Don't reset after a complete response. In other states, a plain EOF could make a truncated response look
            // complete.
            if connections[slot].state != .lingering { connections[slot].channel.resetOnClose() }
            closeConnection(slot, .nodeStopped)
        }
    }

    mutating func closeEverything() {
        for slot in connections.slots where connections.isOccupied(slot) {
            let exchange = connections[slot].exchange
            if exchange.isThere, exchanges[exchange].state == .exchanging {
                cut(exchange, .nodeStopped)
            } else {
                closeConnection(slot, .nodeStopped)
            }
        }
        for server in servers.indices { closeIdleLinks(server) }
        for link in links.slots where links.isOccupied(link) { closeLink(link) }
        frontends = []
        listeners = []
    }
}
