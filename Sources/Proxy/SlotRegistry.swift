// SlotRegistry: assigns each frontend and backend a slot that is stable across changes of the settings, and holds the
// listening sockets. Owned by `DataPlane`, under its lock. Control thread only; workers receive `WorkerSettings`.
//
// A frontend is identified by its address and mode (its name is only a label), and a backend by its name. One that is
// removed and soon added again gets its former slot (see `FormerSlots`). A slot is reassigned only when no worker can have
// a connection or request that refers to it. So a slot number is never ambiguous.

/// Slots of frontends, of backends, and the sockets of the frontends.
struct SlotRegistry {
    /// The identity of a frontend.
    struct FrontendKey: Equatable {
        let address: SocketAddress
        let mode: FrontendSettings.Mode
    }

    private struct Frontend {
        var key: FrontendKey
        var settings: FrontendSettings
        /// The slot of each backend, by its index in the settings that the frontend came with.
        var backendSlots: [Int] = []
        /// One per worker while the frontend is in the settings.
        var sockets: [ListenerSocket] = []
        /// Weak references to the same sockets, which workers may keep using briefly after the frontend is removed.
        var known: [WeakSocket] = []
        /// The first generation without this frontend; nil while it is in the settings.
        var goneSince: Int?
    }

    private struct Backend {
        var name: String
        var settings: BackendSettings
        var backendSlots: [Int] = []
        var goneSince: Int?
    }

    private struct WeakSocket {
        weak var socket: ListenerSocket?
    }

    /// Incremented each time settings are applied.
    private(set) var generation = 0
    private var frontends: [Frontend] = []
    private var backends: [Backend] = []
    /// The slots of the settings' frontends, in their order.
    private var order: [Int] = []
    /// The slots of the settings' backends.
    private(set) var slotsByName: [String: Int] = [:]
    /// The most backends that any settings had.
    private var backendsPeak = 0
    /// The slots that the latest settings took from former frontends and backends.
    private(set) var reassignedFrontends: [Int] = []
    private(set) var reassignedBackends: [Int] = []
    private var timeouts = ProxyTimeouts()
    private var limits = ProxyLimits()
    private var accessLog: AccessLogSettings?
    private var keepsRequests = true
    /// This is a dry run: new sockets are bound but do not listen.
    private var isRehearsal = false

    /// The port of each frontend of the settings, in their order.
    var ports: [UInt16] { order.map { frontends[$0].sockets.first?.port ?? 0 } }

    /// The frontends of the settings, with a socket per worker.
    var listeners: [(name: String, slot: Int, sockets: [ListenerSocket])] {
        order.map { (frontends[$0].settings.name, $0, frontends[$0].sockets) }
    }

    /// The backends of the settings.
    var backendSlots: [(name: String, slot: Int)] {
        backends.indices.lazy.filter { backends[$0].goneSince == nil }.map { (backends[$0].name, $0) }
    }

    /// The frontends of the settings, in their order.
    var frontendSlots: [(settings: FrontendSettings, slot: Int)] { order.map { (frontends[$0].settings, $0) } }

    /// The settings snapshot for each worker.
    func settings(forWorkers count: Int) -> [WorkerSettings] {
        let shared = backends.indices.filter { backends[$0].goneSince == nil }.map {
            BackendEntry(slot: $0, settings: backends[$0].settings, backendSlots: backends[$0].backendSlots)
        }
        return (0..<count).map { index in
            let own = order.map { slot in
                FrontendEntry(
                    slot: slot, settings: frontends[slot].settings, backendSlots: frontends[slot].backendSlots,
                    socket: frontends[slot].sockets[index])
            }
            return WorkerSettings(
                generation: generation, frontends: own, backends: shared, timeouts: timeouts, limits: limits,
                accessLog: accessLog, keepsRequests: keepsRequests)
        }
    }

    /// The names of frontends and backends by slot, including removed ones.
    var names: (frontends: [String], backends: [String]) {
        (frontends.map(\.settings.name), backends.indices.map { backends[$0].name })
    }

    /// Applies `settings`: opens missing sockets and releases those no longer needed. Clients of unchanged addresses
    /// are not affected.
    /// - Parameters:
    ///   - workers: sockets per frontend.
    ///   - usage: the slots that workers still use, which must not be reassigned.
    /// - Throws: which frontend or backend cannot be set up, and the remedy. In that case nothing has changed.
    mutating func adopt(_ settings: ProxySettings, workers: Int, usage: SlotUsage) throws(ProxyError) {
        var next = self
        next.generation += 1
        next.timeouts = settings.timeouts
        next.limits = settings.limits
        next.accessLog = settings.accessLog
        next.keepsRequests = settings.keepsRequests
        let slots = try next.assignBackends(settings.backends, usage)
        try next.assignFrontends(settings.frontends, backends: slots, workers: workers, usage)
        let held = Set(next.order.flatMap { next.frontends[$0].sockets.map(ObjectIdentifier.init) })
        for registered in next.frontends where registered.goneSince == next.generation {
            for socket in registered.known.compactMap(\.socket) where !held.contains(ObjectIdentifier(socket)) {
                socket.refuseNew(true)
            }
        }
        for slot in next.order {
            for socket in next.frontends[slot].sockets { socket.serve(next.frontends[slot].settings) }
        }
        self = next
    }

    /// A dry run of `adopt`: changes nothing, and binds new sockets without listening.
    func rehearse(_ settings: ProxySettings, usage: SlotUsage) throws(ProxyError) {
        var next = self
        next.isRehearsal = true
        next.generation += 1
        let slots = try next.assignBackends(settings.backends, usage)
        try next.assignFrontends(settings.frontends, backends: slots, workers: 1, usage)
    }

    // MARK: backends

    private mutating func assignBackends(
        _ settings: [BackendSettings], _ usage: SlotUsage
    ) throws(ProxyError) -> [Int] {
        backendsPeak = max(backendsPeak, settings.count)
        reassignedBackends = []
        let names = Set(settings.indices.map { settings[$0].name })
        let inUse = drainingBackends(usage)
        var former = FormerSlots(
            backends.indices.filter { !names.contains(backends[$0].name) }
                .compactMap { slot in backends[slot].goneSince.map { ($0, slot) } }, peak: backendsPeak)
        for slot in backends.indices where backends[slot].goneSince == nil { backends[slot].goneSince = generation }
        var known = Dictionary(backends.indices.map { (backends[$0].name, $0) }) { first, _ in first }
        var slots: [Int] = []
        slotsByName = Dictionary(minimumCapacity: settings.count)
        for backend in settings {
            let slot = if let own = known[backend.name] { own } else { try freeBackend(backend, &former, inUse) }
            if backends[slot].name != backend.name { known[backends[slot].name] = nil }
            known[backend.name] = slot
            slotsByName[backend.name] = slot
            if backends[slot].goneSince == nil { throw ProxyError("two backends are named \(backend.name)") }
            backends[slot] = Backend(name: backend.name, settings: backend)
            slots.append(slot)
        }
        for slot in slots where !backends[slot].settings.requestRules.isEmpty { backends[slot].backendSlots = slots }
        return slots
    }

    private mutating func freeBackend(
        _ settings: BackendSettings, _ former: inout FormerSlots, _ inUse: Set<Int>
    ) throws(ProxyError) -> Int {
        let isFull = backends.count == ProxyLimits.backendsMax
        if let slot = former.take(isFull: isFull, where: { !inUse.contains($0) }) {
            reassignedBackends.append(slot)
            return slot
        }
        if isFull {
            throw ProxyError(
                "backend \(settings.name): \(ProxyLimits.backendsMax) backends are in use, including removed ones "
                    + "that still have requests; use fewer, or try again later")
        }
        backends.append(Backend(name: settings.name, settings: settings, goneSince: generation))
        return backends.count - 1
    }

    /// The slots of the removed backends that have requests, or can still get one.
    func drainingBackends(_ usage: SlotUsage) -> Set<Int> {
        // The connections of a removed frontend may be routed to any backend of its time, and from there to a login
        // service.
        let leaving = frontends.indices.filter { frontends[$0].goneSince != nil && !isFree($0, usage) }
        let routed = Set(leaving.flatMap { frontends[$0].backendSlots })
        let logins = routed.flatMap { slot in
            backends[slot].settings.requestRules.flatMap(\.backends).map { backends[slot].backendSlots[$0] }
        }
        let reachable = routed.union(logins)
        return Set(
            backends.indices.filter { slot in
                guard let since = backends[slot].goneSince else { return false }
                return reachable.contains(slot) || usage.generation < since || usage.backends(slot) != 0
            })
    }

    // MARK: frontends

    private mutating func assignFrontends(
        _ settings: [FrontendSettings], backends slots: [Int], workers: Int, _ usage: SlotUsage
    ) throws(ProxyError) {
        reassignedFrontends = []
        // No peak is needed: a configuration has no more frontends than are always spared.
        var removed = FormerSlots(
            frontends.indices.compactMap { slot in frontends[slot].goneSince.map { ($0, slot) } }, peak: 0)
        for slot in order { frontends[slot].goneSince = generation }
        order = []
        var known = KnownSockets(frontends)
        for frontend in settings {
            let key = FrontendKey(address: frontend.address, mode: frontend.mode)
            let sameAddress = known.slots[key.address, default: []]
            if key.address.port != 0, sameAddress.contains(where: { frontends[$0].goneSince == nil }) {
                throw ProxyError("frontend \(frontend.name): another frontend already uses \(frontend.address)")
            }
            let former = sameAddress.first { frontends[$0].key == key && frontends[$0].goneSince != nil }
            let slot = if let former { former } else { try freeFrontend(frontend, &removed, usage) }
            if former == nil { known.move(slot, from: frontends[slot].key.address, to: key.address) }
            // On failure, the new sockets close automatically, because nothing else refers to them.
            let sockets = try sockets(for: frontend, at: slot, workers: workers, &known)
            frontends[slot] = Frontend(
                key: key, settings: frontend, backendSlots: slots, sockets: sockets,
                known: sockets.map { WeakSocket(socket: $0) })
            order.append(slot)
        }
        for slot in frontends.indices where frontends[slot].goneSince != nil { frontends[slot].sockets = [] }
    }

    private mutating func freeFrontend(
        _ settings: FrontendSettings, _ former: inout FormerSlots, _ usage: SlotUsage
    ) throws(ProxyError) -> Int {
        let isFull = frontends.count == ProxyLimits.frontendsMax
        if let slot = former.take(isFull: isFull, where: { isFree($0, usage) }) {
            reassignedFrontends.append(slot)
            return slot
        }
        if isFull {
            throw ProxyError(
                "frontend \(settings.name): \(ProxyLimits.frontendsMax) frontends are in use, including removed ones "
                    + "that still have connections; use fewer, or try again later")
        }
        let key = FrontendKey(address: settings.address, mode: settings.mode)
        frontends.append(Frontend(key: key, settings: settings, goneSince: generation))
        return frontends.count - 1
    }

    /// Whether no worker has a connection of this frontend or can get another one.
    private func isFree(_ slot: Int, _ usage: SlotUsage) -> Bool {
        guard let since = frontends[slot].goneSince else { return false }
        // WHY in this order: while a worker holds the socket, it can still accept another connection.
        return usage.generation >= since && frontends[slot].known.allSatisfy { $0.socket == nil }
            && usage.frontends(slot) == 0
    }

    // MARK: sockets

    /// Returns one socket per worker for the address. Reuses open sockets of this frontend, of a frontend in another
    /// mode, or of one that was just removed, and opens the rest.
    private func sockets(
        for frontend: FrontendSettings, at slot: Int, workers: Int, _ known: inout KnownSockets
    ) throws(ProxyError) -> [ListenerSocket] {
        // Each frontend with port 0 has a port of its own.
        let sameAddress = frontend.address.port == 0 ? [slot] : known.slots[frontend.address, default: []]
        var sockets: [ListenerSocket?] = (0..<workers).map { worker in
            sameAddress.lazy.compactMap { registered in
                let known = frontends[registered].known
                return known.indices.contains(worker) ? known[worker].socket : nil
            }.first
        }
        let missing = sockets.indices.filter { sockets[$0] == nil }
        guard !missing.isEmpty else { return sockets.compactMap(\.self) }
        let port = sockets.lazy.compactMap(\.?.port).first ?? frontend.address.port
        let ours = known.ports.contains(port)
        let opened = try Listener.open(
            frontend, count: missing.count, port: port, besideOurs: ours, listens: !isRehearsal)
        known.ports.formUnion(opened.map(\.port))
        for (worker, socket) in zip(missing, opened) { sockets[worker] = socket }
        return sockets.compactMap(\.self)
    }

    /// Releases all sockets, after the workers have stopped.
    mutating func closeSockets() {
        for slot in frontends.indices { frontends[slot].sockets = [] }
    }

    /// An index of frontends and ports, used while settings are applied, because there can be a thousand frontends.
    private struct KnownSockets {
        /// Frontend slots by address.
        var slots: [SocketAddress: [Int]]
        var ports: Set<UInt16>

        init(_ frontends: [Frontend]) {
            slots = Dictionary(grouping: frontends.indices) { frontends[$0].key.address }
            ports = Set(frontends.flatMap { $0.known.compactMap { $0.socket?.port } })
        }

        /// Records that a slot was reassigned to a frontend with another address.
        mutating func move(_ slot: Int, from old: SocketAddress, to new: SocketAddress) {
            slots[old]?.removeAll { $0 == slot }
            slots[new, default: []].append(slot)
        }
    }
}

/// The slots that workers still use, according to their metrics.
struct SlotUsage {
    /// The oldest settings generation that any worker uses.
    let generation: Int
    /// Client connections of a frontend, and requests on a backend, by slot.
    let frontends: (Int) -> Int
    let backends: (Int) -> Int
}
