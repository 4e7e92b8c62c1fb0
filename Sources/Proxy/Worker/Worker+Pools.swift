// Worker+Pools: keeps idle connections to servers for later requests, and within the servers' `maxConnections`.
//
// A worker without a recently used link takes the node's newest one (`IdleLinks`). So a quiet node opens no more
// connections than a single worker would, and those that a peak has left expire.
//
// The node counts each server's connections. A request releases its permit only after its link is pooled or closed. So
// a request that has a permit, and finds the count at the limit, also finds an idle link.
//
// HTTP/2 connections and bound links that wait for their client can't change workers, and aren't counted.

extension Worker {
    // MARK: reusing

    /// Puts a link that can carry another request into its server's pool, or closes it if there are too many.
    @inline(__always) mutating func pool(_ link: LinkSlot, _ server: Int) {
        guard idleLinks.count(of: server) < limits.idlePerServerMax, !lacksDescriptor, !exceedsLimit(server) else {
            return closeLink(link)
        }
        links[link].isReused = true
        links[link].idleSinceMs = nowMs
        let idle = IdleLink(channel: links[link].channel, sinceMs: nowMs, maxMs: links[link].idleMaxMs)
        idleLinks.add(link, idle, server: server)
    }

    /// Takes the server's most recently used idle link; nil if the exchange cannot use any.
    @inline(__always) mutating func acquireIdleLink(_ server: Int, for slot: ExchangeSlot) -> LinkSlot? {
        let backend = Int(exchanges[slot].backend)
        if backends[backend].rules.reuse == .never || backends[backend].rules.speaksHTTP2 { return nil }
        while let link = takeNewestLink(server, backend: backend) {
            if isFresh(link), survivesIdleClose(slot) { return link }
            let isRecent = nowMs - links[link].idleSinceMs < Self.surelyOpenMs
            if isRecent, isFresh(link), links[link].channel.isQuiet { return link }
            closeLink(link)
            // A new connection replaces this one. The others are older, and may still serve other requests.
            if !isRecent, !survivesIdleClose(slot) { return nil }
        }
        return nil
    }

    /// Servers keep an idle connection open for at least this long. Gunicorn closes it after two seconds, without notice.
    private static var surelyOpenMs: UInt64 { 1_000 }

    /// Whether the request could be repeated if the server closed the connection just as it was sent.
    @inline(__always) private mutating func survivesIdleClose(_ slot: ExchangeSlot) -> Bool {
        exchanges[slot].requestFramer.isDone && exchanges[slot].framed == 0
            && dispatcher.mayRepeat(exchanges[slot].dispatched)
    }

    @inline(__always) private mutating func takeNewestLink(_ server: Int, backend: Int) -> LinkSlot? {
        let ownMs = idleLinks.newestMs(of: server)
        let isRecent = ownMs != 0 && nowMs < ownMs + ProxyLimits.recentLinkMs
        if !isRecent, let link = takeOverLink(server, backend: backend, newerThanMs: ownMs) { return link }
        return idleLinks.takeNewest(of: server)
    }

    @inline(never) private mutating func takeOverLink(_ server: Int, backend: Int, newerThanMs: UInt64) -> LinkSlot? {
        guard !lacksDescriptor, !links.isFull else { return nil }
        guard backends[backend].takeovers.spend(nowMs: nowMs) || newerThanMs == 0 && hasEnoughConnections(server),
            let idle = idleLinks.takeFromOthers(of: server, newerThanMs: newerThanMs, forUse: true)
        else { return nil }
        idle.channel.session?.changeThread()
        var taken = ServerLink(idle.channel, server: server, epoch: servers[server].epoch)
        taken.isConnected = true
        taken.isCounted = true
        taken.isReused = true
        // The other worker may have read the clock later.
        taken.idleSinceMs = min(idle.sinceMs, nowMs)
        taken.idleMaxMs = idle.maxMs
        let link = links.insert(taken)
        do {
            let token = Token(kind: TokenKind.server, slot: link.index, generation: links.generation(link))
            try reactor.register(idle.channel.descriptor, token)
            return link
        } catch {
            closeLink(link)
            return nil
        }
    }

    /// Whether a server is at its limit, or has more idle connections than busy ones and than the node has workers.
    private mutating func hasEnoughConnections(_ server: Int) -> Bool {
        if concurrency.spareConnections(server: server) <= 0 { return true }
        let open = concurrency.connectionCount(server: server)
        return open >= wakes.count && idleLinks.countOfAll(of: server) >= max(wakes.count, open / 2)
    }

    /// Frees the slots of the links that other workers have taken. Returns whether there were any.
    @discardableResult @inline(__always) mutating func forgetLostLinks() -> Bool {
        let before = links.count
        while let link = idleLinks.takeLost() { links.remove(link) }
        return links.count < before
    }

    /// Whether an idle link is safely within both the server's and the configured idle timeout. Otherwise a request
    /// could race with the server's FIN (RFC 9112, 9.3.1).
    @inline(__always) func isFresh(_ link: LinkSlot) -> Bool {
        let idleMs = nowMs - links[link].idleSinceMs
        if links[link].idleMaxMs > 0, idleMs >= UInt64(links[link].idleMaxMs) { return false }
        if links[link].isBound { return true }
        let backend = Int(servers[Int(links[link].server)].backend)
        return backend < 0 || idleMs < UInt64(backends[backend].timeouts.idleServerMs)
    }

    // MARK: the limit

    /// Counts a connection that is about to be opened. At the server's limit, it replaces an idle one.
    mutating func countConnection(to server: Int) {
        // Idle links come and go while the workers are searched, so one search can miss them.
        var searchesLeft = 4
        while servers[server].isLimited, searchesLeft > 0 {
            if concurrency.addConnectionWithinLimit(server: server) { return }
            if !closeOldestIdleLink(server), !closeLinkOfOthers(server) { searchesLeft -= 1 }
        }
        concurrency.addConnections(1, server: server)
    }

    mutating func uncount(_ link: LinkSlot) {
        guard links[link].isCounted else { return }
        links[link].isCounted = false
        concurrency.addConnections(-1, server: Int(links[link].server))
    }

    /// Whether the server has too many connections, as after a reload that lowers its limit.
    @inline(__always) private mutating func exceedsLimit(_ server: Int) -> Bool {
        servers[server].isLimited && concurrency.spareConnections(server: server) < 0
    }

    private mutating func closeLinkOfOthers(_ server: Int) -> Bool {
        guard let idle = idleLinks.takeFromOthers(of: server, forUse: false) else { return false }
        idle.channel.close()
        counters.add(.connections, slot: server, -1)
        concurrency.addConnections(-1, server: server)
        return true
    }

    // MARK: closing

    /// Handles an event on an idle link. The link is closed if the server has closed it or has sent unexpected bytes.
    mutating func checkIdle(_ link: LinkSlot, _ readiness: Readiness) {
        if readiness.contains(.writable) { links[link].channel.isWritable = true }
        if readiness != .writable, idleLinks.remove(link, unless: { $0.isQuiet }) { closeLink(link) }
    }

    /// Returns false if this worker has no idle link to the server.
    mutating func closeOldestIdleLink(_ server: Int) -> Bool {
        guard let link = idleLinks.oldest(of: server), idleLinks.remove(link) else { return false }
        closeLink(link)
        return true
    }

    /// Afterwards this worker has no slot for an idle or lost link to the server.
    mutating func closeIdleLinks(_ server: Int) {
        closeIdleParents(server, retiring: true)
        while let link = idleLinks.takeNewest(of: server) { closeLink(link) }
        forgetLostLinks()
    }

    /// Closes links that have been idle for too long or exceed their server's limit, oldest first.
    mutating func purgeIdle() {
        purgeMs = nowMs + 1_000
        for server in servers.indices {
            closeIdleParents(server)
            while let link = idleLinks.oldest(of: server), !isFresh(link) || exceedsLimit(server) {
                if idleLinks.remove(link) { closeLink(link) }
            }
        }
    }
}
