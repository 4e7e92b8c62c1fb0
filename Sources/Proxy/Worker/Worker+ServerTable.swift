// Worker+ServerTable: installs server lists from the control thread. Runs between events, so it may allocate.

extension Worker {
    /// Installs a complete table.
    /// Backends that are not in the table were removed. Their remaining requests may still try their former servers.
    mutating func install(_ table: [BackendSlots]) {
        let remaining = Set(table.map(\.slot))
        for backend in serverTable where backend.slot < backends.count && !remaining.contains(backend.slot) {
            stopAwaitingChecks(of: backend)
            backends[backend.slot].awaitsChecks = false
        }
        serverTable = table
        for index in servers.indices { servers[index].isUsable = false }
        var needsCount = false
        var listed = [Bool](repeating: false, count: servers.count)
        for backend in table where backend.slot < backends.count {
            for entry in backend.servers {
                if entry.slot < listed.count { listed[entry.slot] = true }
                if adopt(leased(entry), backend: backend.slot) { needsCount = true }
            }
        }
        for index in servers.indices where !servers[index].isUsable { closeIdleLinks(index) }
        for backend in table where backend.slot < backends.count { balance(backend) }
        excludeUnlisted(listed)
        if needsCount { countPresent() }
        findSharedServers()
    }

    mutating func findSharedServers() {
        let marks = tables.sharedServers(in: serverTable, isStarting: isStarting)
        for (backend, mark) in zip(serverTable, marks) where backend.slot < backends.count {
            backends[backend.slot].setSharedServers(mark)
        }
    }

    /// The servers of a removed backend get no more health checks, so its requests would wait in vain for one to come up.
    /// They try the servers that may be restarting instead. If there are none, they stop waiting.
    private mutating func stopAwaitingChecks(of removed: BackendSlots) {
        let isAwaiting = backends[removed.slot].rules.serverWaitMs > 0 && !backends[removed.slot].hasHealthyServer
        guard isAwaiting, !backends[removed.slot].isSingle else { return }
        var last = removed
        for (number, entry) in removed.servers.enumerated() where entry.mayBeRestarting {
            last.servers[number].usable = true
            servers[entry.slot].failsCheck = false
            servers[entry.slot].mayBeBusy = false
            servers[entry.slot].isDown = false
        }
        balance(last)
        if backends[removed.slot].balancer.candidates.isEmpty { backends[removed.slot].stopAwaitingServers() }
    }

    /// Installs updates to single servers. With many servers, this is cheaper than installing a table. A backend's
    /// balancer is rebuilt at most once, however many of its servers changed.
    mutating func install(_ changes: [ServerChange]) {
        let indices = Dictionary(zip(serverTable.map(\.slot), serverTable.indices)) { first, _ in first }
        var unbalanced: Set<Int> = []
        var needsCount = false
        var hasMoved = false
        for change in changes {
            let entry = leased(change.entry)
            guard change.slot < backends.count, let index = indices[change.slot] else { continue }
            let number =
                serverTable[index].servers.indices.contains(change.number)
                    && serverTable[index].servers[change.number].slot == entry.slot
                ? change.number : serverTable[index].servers.firstIndex { $0.slot == entry.slot }
            guard let number else { continue }
            let old = serverTable[index].servers[number]
            if old.address != entry.address { hasMoved = true }
            let isSameRole =
                old.connectionsMax == entry.connectionsMax && old.selection == entry.selection
                && old.newPercent == entry.newPercent && old.cohort == entry.cohort && old.isCanary == entry.isCanary
            serverTable[index].servers[number] = change.entry
            if adopt(entry, backend: change.slot) { needsCount = true }
            if !entry.usable { closeIdleLinks(entry.slot) }
            let isDone =
                isSameRole && !backends[change.slot].failsOpen
                && backends[change.slot].balancer.reweigh(
                    standing(entry), nowMs: nowMs, wallMs: System.wallMilliseconds())
            if !isDone { unbalanced.insert(index) }
        }
        for index in unbalanced { balance(serverTable[index]) }
        if needsCount { countPresent() }
        if hasMoved { findSharedServers() }
    }

    func changesHealth(_ entry: ServerSlot) -> Bool {
        servers[entry.slot].isDown != entry.isDown || servers[entry.slot].failsCheck != entry.failsCheck
            || servers[entry.slot].mayBeBusy != entry.mayBeBusy
    }

    /// Retries the unanswered requests of servers that are down, and with `resetsWhenDown` ends their other exchanges.
    /// Runs after all updates are installed, so that retries go to the remaining servers.
    mutating func applyHealth() {
        var hasChanged = false
        for backend in serverTable where backend.slot < backends.count {
            for entry in backend.servers where changesHealth(entry) {
                let hasGoneDown = entry.isDown && !servers[entry.slot].isDown
                hasChanged = true
                servers[entry.slot].failsCheck = entry.failsCheck
                servers[entry.slot].mayBeBusy = entry.mayBeBusy
                servers[entry.slot].isDown = entry.isDown
                if hasGoneDown, backends[backend.slot].rules.resetsWhenDown { resetExchanges(of: entry.slot) }
            }
        }
        if hasChanged { leaveDownServers() }
    }

    /// - Returns: whether the server has just begun to need permits.
    private mutating func adopt(_ entry: ServerSlot, backend: Int) -> Bool {
        while servers.count <= entry.slot {
            servers.append(ServerState())
            serverNames.append(ServerNames())
            waiting.forOne.addQueue()
        }
        let hasMoved = servers[entry.slot].address != entry.address
        if entry.selection == .excluded || entry.selection == .selected && hasMoved { exclude(entry.slot) }
        servers[entry.slot].selection = entry.selection
        if servers[entry.slot].cohort != entry.cohort { counters.forgetClients(slot: entry.slot) }
        servers[entry.slot].cohort = entry.cohort
        servers[entry.slot].isCanary = entry.isCanary
        let isOtherServer = hasMoved || servers[entry.slot].key != entry.key
        if isOtherServer {
            forgetRatings(of: entry.slot)
            securedBackends[backend]?.client.forget(server: entry.slot)
        }
        if isOtherServer || serverNames[entry.slot] != entry.names {
            servers[entry.slot].address = entry.address
            serverNames[entry.slot] = entry.names
            servers[entry.slot].epoch &+= 1
            closeIdleLinks(entry.slot)
        }
        servers[entry.slot].backend = Int32(backend)
        servers[entry.slot].key = entry.key
        servers[entry.slot].isUsable = entry.usable
        let neededPermit = servers[entry.slot].needsPermit
        servers[entry.slot].isLimited = entry.connectionsMax > 0
        servers[entry.slot].needsPermit = entry.connectionsMax > 0 || backends[backend].balancer.needsLoads
        return servers[entry.slot].needsPermit && !neededPermit
    }

    private mutating func balance(_ backend: BackendSlots) {
        var all: ContiguousArray<Balancer.Server> = []
        all.reserveCapacity(backend.servers.count)
        let lastResorts = backend.lastResorts
        for listed in backend.servers {
            var entry = leased(listed)
            let isLastResort = lastResorts.contains(entry.slot)
            if isLastResort {
                entry.usable = true
            } else if servers[entry.slot].isLastResort {
                adaptive.ratings.resetLastResort(entry.slot)
            }
            servers[entry.slot].isLastResort = isLastResort
            servers[entry.slot].isUsable = entry.usable
            all.append(standing(entry))
        }
        backends[backend.slot].failingSinceMs =
            lastResorts.isEmpty ? nil : backends[backend.slot].failingSinceMs ?? nowMs
        backends[backend.slot].balancer.update(all, nowMs: nowMs, wallMs: System.wallMilliseconds())
        backends[backend.slot].awaitsChecks = backend.awaitsChecks
        updateStick(backend)
        backends[backend.slot].newPercent = backend.servers.reduce(0) { max($0, $1.newPercent) }
        let isSingle =
            backends[backend.slot].rules.balance == .single
            || backend.servers.contains { $0.selection != .unrestricted }
        backends[backend.slot].isSingle = isSingle
        backends[backend.slot].isLimited = isSingle || backend.servers.contains { $0.connectionsMax > 0 }
        backends[backend.slot].isAdaptive = backends[backend.slot].rules.isAdaptive && !isSingle
        updateRated(backend)
    }

    private func standing(_ entry: ServerSlot) -> Balancer.Server {
        Balancer.Server(
            slot: entry.slot, key: entry.key, weight: entry.weight, isUsable: entry.usable, isBackup: entry.isBackup,
            upSinceMs: entry.upSinceMs, cohort: entry.cohort)
    }
}
