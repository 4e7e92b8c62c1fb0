// Worker+ServerTable: installs server lists from the control thread. Runs between events, so it may allocate.

extension Worker {
    /// Installs a complete table.
    /// Backends that are not in the table were removed. Their remaining requests may still try their former servers.
    mutating func install(_ table: [BackendSlots]) {
        let remaining = Set(table.map(\.slot))
        for backend in serverTable where backend.slot < backends.count && !remaining.contains(backend.slot) {
            dispatcher.remove(backend, hasLease: hasSessionLease, wallMs: System.wallMilliseconds())
        }
        serverTable = table
        dispatcher.beginTable()
        var needsCount = false
        var listed = [Bool](repeating: false, count: servers.count)
        for backend in table where backend.slot < backends.count {
            for entry in backend.servers {
                if entry.slot < listed.count { listed[entry.slot] = true }
                if adopt(entry.applying(hasLease: hasSessionLease), backend: backend.slot) { needsCount = true }
            }
        }
        for index in servers.indices where !dispatcher.isUsable(index) { closeIdleLinks(index) }
        for backend in table where backend.slot < backends.count { balance(backend) }
        excludeUnlisted(listed)
        if needsCount { countPresent() }
        findSharedServers()
    }

    mutating func findSharedServers() {
        let marks = tables.sharedServers(in: serverTable, isStarting: dispatcher.isStarting)
        for (backend, mark) in zip(serverTable, marks) where backend.slot < backends.count {
            backends[backend.slot].rules.sharedServers = mark
        }
    }

    /// Installs updates to single servers. With many servers, this is cheaper than installing a table. A backend's
    /// balancer is rebuilt at most once, however many of its servers changed.
    mutating func install(_ changes: [ServerChange]) {
        let indices = Dictionary(zip(serverTable.map(\.slot), serverTable.indices)) { first, _ in first }
        var unbalanced: Set<Int> = []
        var needsCount = false
        var hasMoved = false
        for change in changes {
            let entry = change.entry.applying(hasLease: hasSessionLease)
            guard change.slot < backends.count, let index = indices[change.slot] else { continue }
            let number =
                serverTable[index].servers.indices.contains(change.number)
                    && serverTable[index].servers[change.number].slot == entry.slot
                ? change.number : serverTable[index].servers.firstIndex { $0.slot == entry.slot }
            guard let number else { continue }
            let old = serverTable[index].servers[number]
            if old.address != entry.address { hasMoved = true }
            serverTable[index].servers[number] = change.entry
            if adopt(entry, backend: change.slot) { needsCount = true }
            if !entry.usable { closeIdleLinks(entry.slot) }
            let isDone = dispatcher.reweigh(entry, was: old, in: change.slot, wallMs: System.wallMilliseconds())
            if !isDone { unbalanced.insert(index) }
        }
        for index in unbalanced { balance(serverTable[index]) }
        if needsCount { countPresent() }
        if hasMoved { findSharedServers() }
    }

    /// Retries the unanswered requests of servers that are down, and with `resetsWhenDown` ends their other exchanges.
    /// Runs after all updates are installed, so that retries go to the remaining servers.
    mutating func applyHealth() {
        var hasChanged = false
        for backend in serverTable where backend.slot < backends.count {
            for entry in backend.servers where dispatcher.changesHealth(entry) {
                hasChanged = true
                if dispatcher.adoptHealth(entry, backend: backend.slot) { resetExchanges(of: entry.slot) }
            }
        }
        if hasChanged { reviewHealth(isRepeat: false) }
    }

    /// - Returns: whether the server has just begun to need permits.
    private mutating func adopt(_ entry: ServerSlot, backend: Int) -> Bool {
        while servers.count <= entry.slot {
            servers.append(ServerState())
            serverNames.append(ServerNames())
        }
        let hasMoved = servers[entry.slot].address != entry.address
        if entry.selection == .excluded || entry.selection == .selected && hasMoved { exclude(entry.slot) }
        servers[entry.slot].selection = entry.selection
        if servers[entry.slot].cohort != entry.cohort { counters.forgetClients(slot: entry.slot) }
        servers[entry.slot].cohort = entry.cohort
        let isOtherServer = hasMoved || servers[entry.slot].key != entry.key
        if isOtherServer { tls.securedBackends[backend]?.client.forget(server: entry.slot) }
        if isOtherServer || serverNames[entry.slot] != entry.names {
            servers[entry.slot].address = entry.address
            serverNames[entry.slot] = entry.names
            servers[entry.slot].epoch &+= 1
            closeIdleLinks(entry.slot)
        }
        servers[entry.slot].backend = Int32(backend)
        servers[entry.slot].key = entry.key
        servers[entry.slot].isLimited = entry.connectionsMax > 0
        return dispatcher.adopt(entry, backend: backend, isOther: isOtherServer)
    }

    private mutating func balance(_ backend: BackendSlots) {
        dispatcher.balance(backend, hasLease: hasSessionLease, wallMs: System.wallMilliseconds())
        updateStick(backend)
    }
}
