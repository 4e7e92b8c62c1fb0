// Dispatcher+Tables: installs settings, servers and their health. Runs between events, so it may allocate.

extension Dispatcher {
    /// Applies a backend's settings, starting with the next request. Its servers are installed separately.
    /// - Parameter seed: must differ between workers, or all would choose the same servers.
    mutating func adopt(_ settings: BackendSettings, slot: Int, _ timeouts: ProxyTimeouts, seed: UInt64) {
        let fresh = BackendStanding(
            key: StableHash.of(settings.name.utf8), rules: settings.rules,
            balancer: Balancer(settings.balance, backend: slot, shared: balancing, seed: seed),
            budget: RetryBudget(settings.retries, nowMs: nowMs))
        while backends.count <= slot {
            backends.append(fresh)
            backends[backends.count - 1].key = 0
            forAny.addQueue()
        }
        // What the worker has learned in this slot may be about another backend.
        let isOther = backends[slot].key != fresh.key
        if isOther || backends[slot].balancer.balance != settings.balance { backends[slot].balancer = fresh.balancer }
        if isOther {
            backends[slot].key = fresh.key
            backends[slot].budget = fresh.budget
            backends[slot].failingSinceMs = nil
        }
        backends[slot].rules = settings.rules
        backends[slot].timeouts = timeouts
        backends[slot].hasCookie = settings.stickCookie != nil
        backends[slot].outlierErrors = settings.outlier?.errors ?? 0
        backends[slot].countsStatus = settings.outlier?.countsStatus ?? false
        backends[slot].budget.adopt(settings.retries)
        backends[slot].balancer.boundPercent = settings.hashBoundPercent
        // A key may name a session or a room, and keeps its server while it has few requests on each worker.
        backends[slot].balancer.boundFloor = Balancer.boundFloorPerWorker * limits.nominalWorkers
        backends[slot].balancer.usesOneBackup = settings.usesOneBackup
        backends[slot].balancer.setSlowStart(ms: UInt64(max(settings.slowStartMs, 0)))
    }

    /// Precedes a complete table. A server that it doesn't list stays unusable.
    mutating func beginTable() { for server in servers.indices { servers[server].isUsable = false } }

    /// `balance` or `reweigh` must follow.
    /// - Parameter isOther: the slot has had another server until now.
    /// - Returns: whether the server has just begun to need permits.
    mutating func adopt(_ entry: ServerSlot, backend: Int, isOther: Bool) -> Bool {
        while servers.count <= entry.slot {
            servers.append(ServerStanding())
            forOne.addQueue()
        }
        if isOther {
            adaptive.resetRatings(of: entry.slot)
            adaptive.paces.reset(server: entry.slot)
        }
        let neededPermit = servers[entry.slot].needsPermit
        servers[entry.slot].backend = Int32(backend)
        servers[entry.slot].cohort = entry.cohort
        servers[entry.slot].isCanary = entry.isCanary
        servers[entry.slot].isUsable = entry.usable
        servers[entry.slot].isLimited = entry.connectionsMax > 0
        servers[entry.slot].needsPermit = entry.connectionsMax > 0 || backends[backend].balancer.needsLoads
        return servers[entry.slot].needsPermit && !neededPermit
    }

    /// Applies a change to one server alone. Returns false if `balance` is needed.
    mutating func reweigh(_ entry: ServerSlot, was old: ServerSlot, in backend: Int, wallMs: Int64) -> Bool {
        let isSameRole =
            old.connectionsMax == entry.connectionsMax && old.selection == entry.selection
            && old.newPercent == entry.newPercent && old.cohort == entry.cohort && old.isCanary == entry.isCanary
        return isSameRole && !backends[backend].failsOpen
            && backends[backend].balancer.reweigh(entry.balanced, nowMs: nowMs, wallMs: wallMs)
    }

    /// Gives the backend's balancer the servers that may get requests.
    mutating func balance(_ table: BackendSlots, hasLease: Bool, wallMs: Int64) {
        let backend = table.slot
        let lastResorts = table.lastResorts
        var all: ContiguousArray<Balancer.Server> = []
        all.reserveCapacity(table.servers.count)
        for listed in table.servers {
            var entry = listed.applying(hasLease: hasLease)
            let isLastResort = lastResorts.contains(entry.slot)
            if isLastResort { entry.usable = true }
            if !isLastResort, servers[entry.slot].isLastResort { adaptive.ratings.resetLastResort(entry.slot) }
            servers[entry.slot].isLastResort = isLastResort
            servers[entry.slot].isUsable = entry.usable
            all.append(entry.balanced)
        }
        backends[backend].failingSinceMs = lastResorts.isEmpty ? nil : backends[backend].failingSinceMs ?? nowMs
        backends[backend].balancer.update(all, nowMs: nowMs, wallMs: wallMs)
        backends[backend].awaitsChecks = table.awaitsChecks
        backends[backend].newPercent = table.servers.reduce(0) { max($0, $1.newPercent) }
        let isSingle =
            backends[backend].rules.balance == .single || table.servers.contains { $0.selection != .unrestricted }
        backends[backend].isSingle = isSingle
        backends[backend].isLimited = isSingle || table.servers.contains { $0.connectionsMax > 0 }
        backends[backend].isAdaptive = backends[backend].rules.isAdaptive && !isSingle
        updateRated(table)
    }

    /// A server that leaves service keeps its rating for the requests that it still has, and returns with a clean one.
    private mutating func updateRated(_ table: BackendSlots) {
        let balancer = backends[table.slot].balancer
        let comparable = table.servers.count { balancer.serves(Int32($0.slot)) && !$0.isCanary }
        for entry in table.servers {
            let wasActive = servers[entry.slot].isActive
            servers[entry.slot].isActive = balancer.serves(Int32(entry.slot))
            guard servers[entry.slot].isActive else { continue }
            let isRated = backends[table.slot].isAdaptive && comparable > 1 && !entry.isCanary
            // A server that was down or drained has probably restarted.
            let hasReturned = !wasActive && servers[entry.slot].isRated
            if hasReturned || isRated != servers[entry.slot].isRated { adaptive.resetRatings(of: entry.slot) }
            if hasReturned { adaptive.paces.noteRestart(entry.slot, nowMs: nowMs) }
            servers[entry.slot].isRated = isRated
            adaptive.paces.setCompared(isRated, entry.slot)
        }
    }

    /// The servers of a removed backend get no more health checks, so its requests would wait in vain for one to come up.
    /// They try the servers that may be restarting instead. If there are none, they stop waiting.
    mutating func remove(_ table: BackendSlots, hasLease: Bool, wallMs: Int64) {
        defer { backends[table.slot].awaitsChecks = false }
        let isAwaiting = backends[table.slot].rules.serverWaitMs > 0 && !backends[table.slot].hasHealthyServer
        guard isAwaiting, !backends[table.slot].isSingle else { return }
        var last = table
        for (number, entry) in table.servers.enumerated() where entry.mayBeRestarting {
            last.servers[number].usable = true
            servers[entry.slot].failsCheck = false
            servers[entry.slot].mayBeBusy = false
            servers[entry.slot].isDown = false
        }
        balance(last, hasLease: hasLease, wallMs: wallMs)
        if backends[table.slot].balancer.candidates.isEmpty { backends[table.slot].rules.serverWaitMs = 0 }
    }

    mutating func dropServers(of backend: Int) { backends[backend].balancer.update([], nowMs: nowMs, wallMs: 0) }

    func changesHealth(_ entry: ServerSlot) -> Bool {
        servers[entry.slot].isDown != entry.isDown || servers[entry.slot].failsCheck != entry.failsCheck
            || servers[entry.slot].mayBeBusy != entry.mayBeBusy
    }

    /// Returns whether the shell must end all exchanges with the server.
    mutating func adoptHealth(_ entry: ServerSlot, backend: Int) -> Bool {
        let hasGoneDown = entry.isDown && !servers[entry.slot].isDown
        servers[entry.slot].failsCheck = entry.failsCheck
        servers[entry.slot].mayBeBusy = entry.mayBeBusy
        servers[entry.slot].isDown = entry.isDown
        return hasGoneDown && backends[backend].rules.resetsWhenDown
    }
}
